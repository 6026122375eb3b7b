//! Tests in which the kernel stalls the daemon's requests to add or remove the VIP, and tests of
//! the nftables fence entries that a dead daemon leaves behind. A long `address-lifetime` simulates
//! a kernel that is too busy to expire addresses.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use serde_json::Value;
use vip_lab::busy::StalledAddresses;
use vip_lab::cluster::{Cluster, Host, Program, Setup, VIP};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::failover::fast_takeover::until_all_stand;
use crate::operate::doctor::{doctor_of_file, has};
use crate::single_host::LIMIT;

type TestResult<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> TestResult;

/// A wait that outlasts the leader's lease in every test of this file.
const WHILE: Duration = Duration::from_secs(4);

pub(crate) fn trials() -> Vec<Trial> {
    let lacks_nft = std::process::Command::new("nft")
        .arg("--version")
        .output()
        .is_err();
    // Columns: test name, lock-delay, whether the test needs `nft`, test function.
    let tests: [(&str, &str, bool, Test); 10] = [
        ("healthy_leader_keeps_vip", "2s", false, stays),
        (
            "healthy_leader_with_long_lease_keeps_vip",
            "3s",
            false,
            stays,
        ),
        (
            "handover_is_delayed_but_safe_when_old_leader_cannot_remove_vip",
            "2s",
            false,
            gives_up,
        ),
        (
            "successor_that_cannot_add_vip_is_replaced",
            "2s",
            false,
            cannot_add,
        ),
        (
            "interrupted_stop_leaves_no_nftables_entries",
            "2s",
            true,
            stop,
        ),
        (
            "vip_of_dead_leader_stays_blocked_until_daemon_sees_it_removed",
            "3s",
            true,
            dead,
        ),
        (
            "vip_removed_from_config_is_blocked_until_it_leaves_the_interface",
            "3s",
            true,
            taken_out,
        ),
        (
            "second_daemon_keeps_blocking_vip_of_frozen_daemon",
            "3s",
            true,
            neighbour,
        ),
        (
            "unfrozen_former_leader_does_not_report_successor_as_ip_conflict",
            "2s",
            false,
            wakes_up,
        ),
        (
            "configured_vip_lifetime_applies_only_while_nftables_fence_works",
            "3s",
            true,
            lost_fence,
        ),
    ];
    let trial = |(name, delay, needs_nft, test): (&str, &str, bool, Test)| {
        let program = Program::manager(DAEMON)
            .args(["--address-lifetime=15s", &format!("--lock-delay={delay}")]);
        let setup = Setup::new().servers(1).daemon(program);
        let checked = move |cluster: &mut Cluster, leader: &str| {
            until_all_stand(cluster, leader)?;
            let start = Instant::now();
            test(cluster, leader)?;
            assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
            Ok(())
        };
        Trial::test(format!("busy_kernel::{name}"), move || {
            setup.run(checked).map_err(Failed::from)
        })
        .with_ignored_flag(needs_nft && lacks_nft)
    };
    let mut trials = Vec::from(tests.map(trial));
    let probing = Program::manager(DAEMON).args(["--lock-delay=1s", "--probe-before-takeover=2s"]);
    trials.push(Trial::test(
        "busy_kernel::long_takeover_probe_is_not_mistaken_for_busy_kernel",
        move || {
            let setup = Setup::new().servers(1).hosts(1).daemon(probing);
            Ok(setup.run(|cluster, leader| {
                assert!(
                    !cluster
                        .host(leader)?
                        .log()
                        .tail(100)
                        .contains("did not add the VIP")
                );
                Ok(())
            })?)
        },
    ));
    trials
}

fn stays(cluster: &mut Cluster, leader: &str) -> TestResult {
    let start = Instant::now();
    let stalled = stall(cluster.host(leader)?)?;
    sleep(WHILE);
    cluster.wait_for_answers(Instant::now(), Duration::from_secs(1))?;
    drop(stalled);
    assert!(
        cluster
            .wait_for_successor(start, leader, Duration::from_secs(1))
            .is_err()
    );
    assert!(!cluster.has_lost_an_address(start..Instant::now())?);
    Ok(())
}

fn gives_up(cluster: &mut Cluster, leader: &str) -> TestResult {
    let stalled = stall(cluster.host(leader)?)?;
    let start = Instant::now();
    cluster.switch_over("")?;
    let took = cluster.wait_for_successor(start, leader, LIMIT)?.at - start;
    assert!(took > Duration::from_secs(1), "it has released the lock");
    sleep(WHILE);
    assert!(lifetime(cluster.host(leader)?)?.is_some());
    drop(stalled);
    Ok(cluster.wait_for_removal(leader, LIMIT)?)
}

fn cannot_add(cluster: &mut Cluster, leader: &str) -> TestResult {
    let next = cluster
        .others(leader)
        .next()
        .ok_or("no standby")?
        .name()
        .to_owned();
    let daemon = cluster.host(&next)?.daemon().id().ok_or("no daemon")?;
    let _stalled = StalledAddresses::of(daemon)?;
    cluster.switch_over(&next)?;
    cluster.wait_for_removal(leader, LIMIT)?;
    cluster.wait_for_successor(Instant::now() + Duration::from_millis(100), &next, LIMIT)?;
    assert!(
        cluster
            .host(&next)?
            .log()
            .tail(100)
            .contains("did not add the VIP")
    );
    Ok(())
}

fn stop(cluster: &mut Cluster, leader: &str) -> TestResult {
    let stalled = stall(cluster.host(leader)?)?;
    cluster.begin_to_stop_daemon(leader)?;
    let log = cluster.host(leader)?.log();
    wait("the stop to be cut short", || {
        Ok(log.tail(100).contains("shutdown timed out"))
    })?;
    drop(stalled);
    cluster.wait_for_daemon(leader)?;
    assert_eq!(lifetime(cluster.host(leader)?)?, None);
    assert!(!is_in_fence(cluster.host(leader)?)?);
    Ok(())
}

fn dead(cluster: &mut Cluster, leader: &str) -> TestResult {
    until_renewed(cluster.host(leader)?)?;
    let start = Instant::now();
    cluster.kill_daemon(leader)?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    cluster.wait_for_removal(leader, LIMIT)?;
    let host = cluster.host(leader)?;
    has(
        &doctor_of_file(host)?.1,
        "warning",
        "fence",
        "if another program adds this IP address",
    );
    cluster.start_daemon(leader)?;
    wait("an empty fence", || {
        Ok(!is_in_fence(cluster.host(leader)?)?)
    })
}

fn taken_out(cluster: &mut Cluster, leader: &str) -> TestResult {
    until_renewed(cluster.host(leader)?)?;
    cluster.kill_daemon(leader)?;
    let host = cluster.host(leader)?;
    std::fs::write(host.directory().join("vip-manager.yml"), other_group(host)?)?;
    cluster.start_daemon(leader)?;
    let host = cluster.host(leader)?;
    wait("an empty fence", || Ok(!is_in_fence(host)?))?;
    assert_eq!(lifetime(host)?, None);
    Ok(())
}

/// A second daemon on the host must leave a frozen daemon's VIP in the nftables fence, because the
/// frozen daemon could be about to add the VIP again.
fn neighbour(cluster: &mut Cluster, leader: &str) -> TestResult {
    until_renewed(cluster.host(leader)?)?;
    cluster.freeze_daemon(leader)?;
    cluster.wait_for_removal(leader, LIMIT)?;
    let (host, log) = (cluster.host(leader)?, Log::default());
    let mut command = host.command(DAEMON);
    let file = host.directory().join("other.yml");
    std::fs::write(&file, other_group(host)?)?;
    command.args(["--manage-vip", "--config"]).arg(file);
    let _other = Process::start(command, &log, &host.directory().join("other.log"))?;
    log.wait_for("LOCK ACQUIRED", 0, LIMIT)
        .map_err(|_| log.tail(50))?;
    sleep(WHILE);
    assert!(is_in_fence(host)?, "{}", log.tail(50));
    Ok(())
}

/// A thawed ex-leader may see its successor's announcement either before or after it removes its
/// own copy of the VIP. The test repeats to cover both orders.
fn wakes_up(cluster: &mut Cluster, leader: &str) -> TestResult {
    let mut leader = leader.to_owned();
    for _ in 0..3 {
        until_renewed(cluster.host(&leader)?)?;
        // A leader ignores address conflicts during its first second, so wait that out.
        sleep(WHILE / 2);
        let start = Instant::now();
        cluster.freeze_daemon(&leader)?;
        let next = cluster.wait_for_successor(start, &leader, LIMIT)?;
        cluster.thaw_daemon(&leader)?;
        cluster.wait_for_removal(&leader, LIMIT)?;
        let log = cluster.host(&leader)?.log().tail(200);
        assert!(!log.contains("another machine claims the VIP"), "{log}");
        leader = next.by.to_string();
    }
    Ok(())
}

fn lost_fence(cluster: &mut Cluster, leader: &str) -> TestResult {
    let host = cluster.host(leader)?;
    until_renewed(host)?;
    let start = Instant::now();
    // Replace the fence's nftables set with one of the wrong type, which the daemon can neither use
    // nor repair.
    nft(
        host,
        "flush ruleset; table ip vip-elector { set held { type ether_addr; }; }",
    )?;
    wait("a short lifetime", || Ok(lifetime(host)? <= Some(1)))?;
    assert!(start.elapsed() < WHILE, "the long one has only run out");
    sleep(WHILE);
    nft(host, "flush ruleset")?;
    until_renewed(host)?;
    wait("the fence", || is_in_fence(host))?;
    assert!(!cluster.has_lost_an_address(start..Instant::now())?);
    Ok(())
}

fn stall(leader: &Host) -> TestResult<StalledAddresses> {
    until_renewed(leader)?;
    Ok(StalledAddresses::of(
        leader.daemon().id().ok_or("no daemon")?,
    )?)
}

/// Returns the host's configuration, changed to a different VIP and trigger key.
fn other_group(host: &Host) -> TestResult<String> {
    let text = std::fs::read_to_string(host.directory().join("vip-manager.yml"))?;
    Ok(text
        .replace(&VIP.to_string(), "10.77.0.222")
        .replace("trigger-key: ", "trigger-key: other/"))
}

fn until_renewed(host: &Host) -> TestResult {
    wait("a long lifetime", || Ok(lifetime(host)? >= Some(12)))
}

fn wait(what: &str, is_there: impl Fn() -> TestResult<bool>) -> TestResult {
    Ok(until(what, LIMIT, || match is_there() {
        Ok(true) => Ok(()),
        other => Err(format!("{other:?}")),
    })?)
}

/// Returns the VIP's remaining lifetime in seconds, or `None` if the host does not have the VIP.
fn lifetime(host: &Host) -> TestResult<Option<u64>> {
    let shown: Value =
        serde_json::from_str(&host.namespace().ip(&["-j", "address", "show", "eth0"])?)?;
    let mut all = shown[0]["addr_info"].as_array().into_iter().flatten();
    let vip = all.find(|address| address["local"] == VIP.to_string().as_str());
    Ok(vip.and_then(|vip| vip["valid_life_time"].as_u64()))
}

fn is_in_fence(host: &Host) -> TestResult<bool> {
    Ok(nft(host, "list ruleset")?.contains(&VIP.to_string()))
}

pub(crate) fn nft(host: &Host, commands: &str) -> TestResult<String> {
    let output = host.command("nft").arg(commands).output()?;
    if !output.status.success() {
        // Listing can fail while the daemon is changing its tables. Return an error instead of
        // panicking, so that a polling caller can retry.
        return Err(format!("{output:?}").into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
