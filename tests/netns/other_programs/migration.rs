//! Tests that the daemon takes over the VIP from another program on the same host, such as
//! keepalived.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Setup, Store};
use vip_lab::time::until;

use crate::failover::forced::{FORCE, LIMIT, Outcome, set_address};
use crate::operate::host_list::run;
use crate::site_daemon;

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(on, store)| {
        let setup = move || Setup::new().store(store).servers(1).store_apart();
        let name = format!("{on}migration_from_keepalived_skips_initial_wait_after_switchover");
        let forgotten =
            format!("{on}migration_makes_new_leader_step_down_if_keepalived_backup_still_runs");
        [
            Trial::test(name, move || Ok(setup().run_unsettled(migrate)?)),
            Trial::test(forgotten, move || Ok(setup().run_unsettled(step_down)?)),
        ]
    };
    [("", Store::Consul), ("on_etcd_", Store::Etcd)]
        .into_iter()
        .flat_map(trial)
        .collect()
}

fn migrate(cluster: &mut Cluster) -> Outcome {
    let began = Instant::now();
    cluster.wait_for_store(LIMIT)?;
    set_address(cluster, "web1", "add")?;
    start(cluster, "web3", "--witness")?;
    start(cluster, "web1", "--priority=0")?;
    run(cluster, "web1", &["switchover", "web1"])?;

    start(cluster, "web2", "--priority=10")?;
    cluster
        .host("web2")?
        .log()
        .wait_for("its VIP is already in use", 0, LIMIT)?;
    assert!(run(cluster, "web2", &["switchover", "web2"]).is_err());
    let output = run(cluster, "web1", &["switchover", "web1"])?;
    assert!(output.contains("Now stop keepalived"), "{output}");

    set_address(cluster, "web1", "del")?;
    // Every lock-delay wait takes at least 3 s, so this timeout shows that the daemon did not wait.
    until("the address", Duration::from_millis(2_900), || {
        let host = cluster.host("web1").map_err(|error| error.to_string())?;
        let shown = host
            .namespace()
            .ip(&["address"])
            .map_err(|error| error.to_string())?;
        shown
            .contains(&format!(" {}/", cluster.vip()))
            .then_some(())
            .ok_or(shown)
    })?;
    assert_eq!(cluster.overlap(began..Instant::now())?, Duration::ZERO);
    let output = run(cluster, "web1", &["switchover", "web1"]);
    assert!(
        output
            .as_ref()
            .is_err_and(|error| error.contains("already")),
        "{output:?}"
    );
    Ok(())
}

/// Simulates a forgotten keepalived backup on web3, which claims the VIP after web1's daemon has
/// added it. web3 runs no daemon and ignores pings, so only its gratuitous ARP reveals it. web1
/// must step down, and web2 must not take over.
fn step_down(cluster: &mut Cluster) -> Outcome {
    cluster.wait_for_store(LIMIT)?;
    set_address(cluster, "web1", "add")?;
    start(cluster, "web1", "--priority=0")?;
    start(cluster, "web2", "--priority=0")?;
    run(cluster, "web1", &["switchover", "web1"])?;
    let backup = cluster.host("web3")?.namespace().clone();
    backup.enter(|| std::fs::write("/proc/sys/net/ipv4/icmp_echo_ignore_all", "1"))??;
    backup.enter(|| std::fs::write("/proc/sys/net/ipv4/conf/eth0/arp_notify", "1"))??;

    set_address(cluster, "web1", "del")?;
    let log = cluster.host("web1")?.log().clone();
    log.wait_for("address added", 0, LIMIT)?;
    cluster.provoke_overlap("web3");
    set_address(cluster, "web3", "add")?;
    // With `arp_notify` set, changing the MAC address makes the kernel send gratuitous ARP.
    backup.ip(&["link", "set", "eth0", "address", "02:00:00:00:99:99"])?;
    log.wait_for("its VIP is already in use", 0, LIMIT)?;
    for host in ["web1", "web2"] {
        until("the wait of a first leader", LIMIT, || {
            let output = run(cluster, host, &["status"]).unwrap_or_else(|output| output);
            output
                .contains("has never had a leader")
                .then_some(())
                .ok_or(output)
        })?;
        let shown = cluster.host(host)?.namespace().ip(&["address"])?;
        assert!(!shown.contains(&format!(" {}/", cluster.vip())), "{shown}");
    }

    set_address(cluster, "web3", "del")?;
    run(cluster, "web1", &FORCE)?;
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    Ok(())
}

fn start(cluster: &mut Cluster, host: &str, flag: &str) -> Outcome {
    cluster.install_daemon(host, site_daemon().args([flag]))?;
    cluster.start_daemon(host)?;
    until("the daemon to take part", LIMIT, || {
        let output = run(cluster, host, &["status", "--json"]).unwrap_or_else(|output| output);
        output
            .contains(r#""session": ""#)
            .then_some(())
            .ok_or(output)
    })?;
    Ok(())
}
