//! Tests of `vip-elector follow` with a real Patroni and PostgreSQL on each host.

use std::error::Error;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use vip_lab::chain;
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::drill::CLIENTS;
use vip_lab::observer::Change;
use vip_lab::patroni_drill::Scene;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;

type TestResult = Result<(), Box<dyn Error>>;

/// The longest outage allowed for a handover. Without a handover, no host would have the VIP for
/// the whole lock-delay of 4 s.
const HANDED_OVER: Duration = Duration::from_secs(2);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |name: &str, store, test: fn(&mut Cluster) -> TestResult| {
        Trial::test(name, move || {
            let follower = Program::follower(Path::new(DAEMON));
            let setup = Setup::patroni(store, follower).map_err(|error| chain(&error))?;
            setup.run(|cluster, _| test(cluster)).map_err(Failed::from)
        })
    };
    vec![
        trial(
            "replica_vip_is_held_by_first_replica",
            Store::Consul,
            replica,
        ),
        trial(
            "patroni_primary_keeps_vip_while_store_is_frozen",
            Store::Etcd,
            kept,
        ),
        trial(
            "frozen_patroni_follower_causes_no_split_brain",
            Store::Etcd,
            frozen,
        ),
        trial(
            "patroni_switchover_moves_vip_and_notifies_clients",
            Store::Consul,
            handed_over,
        ),
    ]
}

fn handed_over(cluster: &mut Cluster) -> TestResult {
    let cost = Scene::Switchover.play(cluster)?;
    assert_eq!(cost.overlap, Duration::ZERO);
    assert!(cost.outage < HANDED_OVER, "{cost:?}");
    assert!(
        cost.reached.is_some_and(|time| time < HANDED_OVER),
        "{cost:?}"
    );
    let told = cost.clients.map(|counts| counts.clients - counts.hanging);
    assert_eq!(told, Some(CLIENTS), "{cost:?}");
    Ok(())
}

fn frozen(cluster: &mut Cluster) -> TestResult {
    let cost = Scene::FrozenFollower.play(cluster)?;
    assert_eq!(cost.overlap, Duration::ZERO);
    assert!(cost.reached.is_some(), "{cost:?}");
    Ok(())
}

fn kept(cluster: &mut Cluster) -> TestResult {
    let cost = Scene::SilentStore.play(cluster)?;
    assert_eq!(
        (cost.removals, cost.overlap),
        (0, Duration::ZERO),
        "{cost:?}"
    );
    Ok(())
}

fn replica(cluster: &mut Cluster) -> TestResult {
    let primary = cluster.settle_on_primary()?;
    let hosts = ["web1", "web2", "web3"].map(|name| cluster.host(name));
    let hosts = hosts.into_iter().collect::<Result<Vec<_>, _>>()?;
    let addresses = cluster.addresses();
    let address: IpAddr = "10.77.0.201".parse()?;
    let followers = hosts.iter().map(|host| {
        let mut command = host.command(DAEMON);
        command.args(["follow", "--dcs-type=patroni", "--trigger-key=/replica"]);
        command.args([
            &format!("--ip={address}"),
            "--netmask=24",
            "--interface=eth0",
        ]);
        Process::start(
            command,
            &Log::default(),
            &host.directory().join("replica.log"),
        )
    });
    let _followers = followers.collect::<Result<Vec<_>, _>>()?;
    let settled_beside = |primary: &str| {
        let first = hosts
            .iter()
            .map(|host| host.name())
            .find(|name| *name != primary)
            .unwrap_or_default();
        until(
            &format!("only {first} to have it"),
            Duration::from_secs(60),
            || match &addresses.holders(address)[..] {
                [only] if **only == *first => Ok(first),
                others => Err(format!("{others:?}")),
            },
        )
    };
    let first = settled_beside(&primary)?;
    cluster.switch_primary(&primary, first)?;
    settled_beside(first)?;
    // Additions and removals must alternate: each host removes the VIP before the next one adds it.
    let changes = addresses
        .events()?
        .into_iter()
        .filter(|event| event.address == address);
    let mut changes = Vec::from_iter(changes);
    changes.sort_by_key(|event| event.at);
    let appears = changes.iter().map(|event| event.change == Change::Appeared);
    assert!(
        appears
            .zip([true, false].into_iter().cycle())
            .all(|(is, should)| is == should),
        "{changes:?}"
    );
    Ok(())
}
