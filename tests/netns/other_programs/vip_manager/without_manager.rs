//! Tests of hosts on which the daemon only elects, and finds no vip-manager. An `on-leader` hook
//! adds the VIP. Without an `on-standby` hook, that looks like a dead vip-manager in a container.

use std::error::Error;
use std::thread::sleep;
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Program, Setup, VIP};
use vip_lab::time::until;

use crate::DAEMON;
use crate::operate::host_list::run;

type TestResult = Result<(), Box<dyn Error>>;

/// A test function. Its arguments are the cluster and the names of the leader and the standby.
type Test = fn(&mut Cluster, &str, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

/// Longer than the daemon takes to report a VIP that was left behind.
const REPORT_TIME: Duration = Duration::from_secs(9);

pub(super) fn trials() -> Vec<Trial> {
    let tests: [(&str, bool, Test); 4] = [
        ("switchover_works_if_hooks_move_the_vip", true, hooks_move),
        ("permanent_ip_is_no_split_brain", false, permanent),
        (
            "left_vip_blocks_switchover_even_after_a_restart",
            false,
            left_behind,
        ),
        (
            "former_vip_blocks_switchover_until_it_is_removed",
            false,
            former,
        ),
    ];
    Vec::from(tests.map(|(name, removes, test)| {
        Trial::test(format!("without_manager_{name}"), move || {
            run_with(removes, test)
        })
    }))
}

fn run_with(has_standby_hook: bool, test: Test) -> Result<(), Failed> {
    let hook = |role, action| format!("--on-{role}=ip address {action} {VIP}/24 dev eth0 || true");
    let daemon = Program::elector(DAEMON)
        .args([
            "--lock-delay=2s",
            "--keep-privileges",
            &hook("leader", "add"),
        ])
        .args(has_standby_hook.then(|| hook("standby", "del")));
    let with_standby = |cluster: &mut Cluster, leader: &str| {
        let standby = cluster.others(leader).next().ok_or("no standby")?;
        let standby = standby.name().to_owned();
        // The election does not wait for hooks, so the two hosts may overlap.
        cluster.provoke_overlap(leader);
        test(cluster, leader, &standby)
    };
    let setup = Setup::new().hosts(2).store_apart().daemon(daemon);
    setup.run(with_standby).map_err(Failed::from)
}

fn hooks_move(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    sleep(REPORT_TIME);
    run(cluster, standby, &["switchover", standby])?;
    // The hooks send no gratuitous ARP, so a client may keep sending to the old leader.
    for (host, is_expected) in [(leader, false), (standby, true)] {
        let namespace = cluster.host(host)?.namespace();
        until("the hooks to move the VIP", LIMIT, || {
            match namespace.ip(&["address"]) {
                Ok(shown) if shown.contains(&format!(" {VIP}/")) == is_expected => Ok(()),
                other => Err(format!("{host}: {other:?}")),
            }
        })?;
    }
    Ok(())
}

fn permanent(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    change_address(cluster, standby, "add")?;
    sleep(REPORT_TIME);
    assert!(has_split_brain(cluster, leader), "one host proves nothing");
    // Give the IP to the other host too while that is a standby.
    cluster.stop_daemon(leader)?;
    change_address(cluster, leader, "del")?;
    cluster.start_daemon(leader)?;
    sleep(REPORT_TIME);
    change_address(cluster, leader, "add")?;
    sleep(REPORT_TIME);
    assert!(!has_split_brain(cluster, standby));
    Ok(())
}

fn change_address(cluster: &Cluster, host: &str, action: &str) -> TestResult {
    let namespace = cluster.host(host)?.namespace();
    namespace.ip(&["address", action, &format!("{VIP}/24"), "dev", "eth0"])?;
    Ok(())
}

fn left_behind(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    sleep(REPORT_TIME);
    assert_refused(cluster, standby)?;
    cluster.stop_daemon(leader)?;
    cluster.start_daemon(leader)?;
    sleep(REPORT_TIME);
    let reported = || has_split_brain(cluster, standby).then_some(());
    until("two-holders", LIMIT, || {
        reported().ok_or_else(|| "not reported".to_owned())
    })?;
    Ok(())
}

fn former(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    change_vip(cluster, leader)?;
    assert_refused(cluster, standby)?;
    // A vip-manager that the standby's daemon cannot see may still run with the former VIP.
    change_vip(cluster, standby)?;
    assert_refused(cluster, standby)?;
    change_address(cluster, leader, "del")?;
    run(cluster, standby, &["switchover", standby])?;
    Ok(())
}

fn change_vip(cluster: &mut Cluster, host: &str) -> TestResult {
    let file = cluster.host(host)?.directory().join(cluster.group().file());
    let changed = std::fs::read_to_string(&file)?.replace(&VIP.to_string(), "10.77.0.201");
    std::fs::write(&file, changed)?;
    cluster.reload_daemon(host)?;
    sleep(REPORT_TIME);
    Ok(())
}

fn assert_refused(cluster: &Cluster, standby: &str) -> TestResult {
    let error = run(cluster, standby, &["switchover", standby])
        .err()
        .ok_or("it moved")?;
    assert!(
        error.contains(&format!("did not remove the VIP {VIP}")),
        "{error}"
    );
    Ok(())
}

fn has_split_brain(cluster: &Cluster, host: &str) -> bool {
    let status = run(cluster, host, &["status", "--json"]).unwrap_or_else(|output| output);
    assert!(status.contains("verdict"), "{status}");
    status.contains("two-holders")
}
