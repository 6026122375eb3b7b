//! Tests of `vip-elector follow` with a real Patroni and PostgreSQL on each host.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use vip_lab::chain;
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::drill::CLIENTS;
use vip_lab::scene::Scene;

use crate::DAEMON;

type Tried = Result<(), Box<dyn Error>>;

/// Less than the lock-delay of 4 s, for which the address would be nowhere without a handover.
const HANDED_OVER: Duration = Duration::from_secs(2);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |name: &str, store, test: fn(&mut Cluster) -> Tried| {
        Trial::test(name, move || {
            let follower = Program::follower(Path::new(DAEMON));
            let setup = Setup::patroni(store, follower).map_err(|error| chain(&error))?;
            setup.run(|cluster, _| test(cluster)).map_err(Failed::from)
        })
    };
    vec![
        trial(
            "patronis_primary_keeps_the_address_while_the_store_is_frozen",
            Store::Etcd,
            kept,
        ),
        trial(
            "a_frozen_follower_of_patroni_makes_no_second_holder",
            Store::Etcd,
            frozen,
        ),
        trial(
            "patronis_switchover_is_handed_over_and_clients_are_told",
            Store::Consul,
            handed_over,
        ),
    ]
}

fn handed_over(cluster: &mut Cluster) -> Tried {
    let cost = Scene::Switchover.play(cluster)?;
    assert_eq!(cost.overlap, Duration::ZERO);
    assert!(cost.outage < HANDED_OVER, "{cost:?}");
    assert!(cost.reached.is_some_and(|it| it < HANDED_OVER), "{cost:?}");
    let told = cost.clients.map(|it| it.clients - it.hanging);
    assert_eq!(told, Some(CLIENTS), "{cost:?}");
    Ok(())
}

fn frozen(cluster: &mut Cluster) -> Tried {
    let cost = Scene::FrozenFollower.play(cluster)?;
    assert_eq!(cost.overlap, Duration::ZERO);
    assert!(cost.reached.is_some(), "{cost:?}");
    Ok(())
}

fn kept(cluster: &mut Cluster) -> Tried {
    let cost = Scene::SilentStore.play(cluster)?;
    assert_eq!(
        (cost.removals, cost.overlap),
        (0, Duration::ZERO),
        "{cost:?}"
    );
    Ok(())
}
