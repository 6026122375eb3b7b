//! Tests that a host whose vip-manager is stopped leads only as a last resort.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::time::until;
use vip_lab::{chain, parts};

use crate::DAEMON;
use crate::operate::host_list::run;

const LIMIT: Duration = Duration::from_secs(30);

pub(super) fn trials() -> Vec<Trial> {
    let stores = [("consul", Store::Consul), ("etcd", Store::Etcd)];
    Vec::from(stores.map(|(name, store)| {
        let name =
            format!("stopped_manager_makes_leader_without_vip_choose_working_standby_on_{name}");
        Trial::test(name, move || run_on(store))
    }))
}

fn run_on(store: Store) -> Result<(), Failed> {
    let vip_manager = match store {
        Store::Consul => parts::vip_manager(),
        Store::Etcd => parts::vip_manager2(),
    };
    let vip_manager = Program::new(vip_manager.map_err(|error| chain(&error))?);
    let setup = Setup::new()
        .hosts(3)
        .store(store)
        .store_apart()
        .daemon(Program::elector(DAEMON).args(["--lock-delay=2s"]))
        .companion(vip_manager.args(["--config={config}"]));
    setup.run(hands_over).map_err(Failed::from)
}

fn hands_over(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let others = Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
    let (working, stopped) = (&others[0], &others[1]);
    // Among equals, the leader would choose the standby that has joined last.
    cluster.stop_daemon(stopped)?;
    cluster.start_daemon(stopped)?;
    until("all hosts to be candidates", LIMIT, || cluster.ready())?;
    // A daemon reports a stop only if it has seen vip-manager run, which it checks every 2 s.
    sleep(Duration::from_secs(3));
    cluster.freeze_companion(stopped)?;
    cluster.freeze_companion(leader)?;

    sleep(Duration::from_secs(14));
    let status = run(cluster, working, &["status", "--json"])?;
    assert!(
        status.contains(&format!(r#""leader": "{leader}""#)),
        "{status}"
    );

    let (start, vip) = (Instant::now(), format!("{}/24", cluster.vip()));
    let namespace = cluster.host(leader)?.namespace();
    namespace.ip(&["address", "del", &vip, "dev", "eth0"])?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    assert!(start.elapsed() >= Duration::from_secs(10));
    let status = run(cluster, working, &["status", "--json"])?;
    assert!(
        status.contains(&format!(r#""leader": "{working}""#)),
        "{status}"
    );
    let log = cluster.host(leader)?.log();
    log.wait_for(&format!("to=\"{working}\""), 0, LIMIT)?;
    Ok(())
}
