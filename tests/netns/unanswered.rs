//! Tests of a leader that holds the lock and the VIP, but that no other host can reach on the VIP.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Setup};
use vip_lab::time::until;

use crate::answers::{fetch, report};
use crate::site_daemon;
use crate::takeover::until_all_stand;

type TestResult<T> = Result<T, Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(40);

/// A wait that exceeds the time after which a leader steps down once all standbys report the VIP as
/// unreachable.
const WHILE: Duration = Duration::from_secs(6);

/// Daemon options that use its own status port as the service that standbys probe on the VIP.
const ARGUMENTS: [&str; 3] = [
    "--give-up-when-unreachable",
    "--listen=0.0.0.0:8548",
    "--service-port=8548",
];

pub(crate) fn trials() -> Vec<Trial> {
    let name = "unreachable_vip_is_reported_and_fails_over_only_once";
    let test = || {
        let program = site_daemon().args(ARGUMENTS);
        let setup = Setup::new().daemon(program);
        setup.run(moves_once).map_err(Failed::from)
    };
    let by_default = || {
        let program = site_daemon().args(ARGUMENTS[1..].iter().copied());
        let setup = Setup::new().daemon(program);
        setup.run(moves_if_lost).map_err(Failed::from)
    };
    vec![
        Trial::test(name, test),
        Trial::test(
            "unreachable_vip_moves_by_default_only_if_it_stops_answering_arp",
            by_default,
        ),
    ]
}

/// Adds or deletes (as `verb` says) a routing rule that drops the service's replies to other hosts.
/// Other traffic is unaffected.
pub(crate) fn silence_service(host: &Host, verb: &str) -> TestResult<()> {
    let rule = ["rule", verb, "priority", "8548", "ipproto", "tcp"];
    let which = ["sport", "8548", "blackhole"];
    host.namespace().ip(&[&rule[..], &which].concat())?;
    Ok(())
}

/// Waits until the metric `vip_elector_address_answers` equals `answers` on every standby.
fn until_standbys_report(cluster: &Cluster, leader: &str, answers: bool) -> TestResult<()> {
    let sample = format!(
        "vip_elector_address_answers{{group=\"{}\"}} {}",
        cluster.key(),
        u8::from(answers)
    );
    Ok(until("all standbys to agree", LIMIT, || {
        for host in cluster.others(leader) {
            let metrics = fetch(host, "/metrics").map_err(|error| error.to_string())?;
            if !metrics.body.contains(&sample) {
                return Err(format!("{} does not say {sample}", host.name()));
            }
        }
        Ok(())
    })?)
}

fn moves_once(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    until_standbys_report(cluster, leader, true)?;
    let since = Instant::now();
    silence_service(cluster.host(leader)?, "add")?;
    let log = cluster.host(leader)?.log();
    log.wait_for("no standby could reach the VIP", 0, LIMIT)?;
    let answer = cluster.wait_for_successor(since, leader, LIMIT)?;
    let next = answer.by.to_string();
    until_standbys_report(cluster, &next, true)?;

    // Move the fault to the new leader. It must report the problem, but not hand over a second
    // time.
    silence_service(cluster.host(leader)?, "delete")?;
    silence_service(cluster.host(&next)?, "add")?;
    let key = cluster.key().to_owned();
    until("the leader to say that nobody reaches it", LIMIT, || {
        let host = cluster.host(&next).map_err(|error| error.to_string())?;
        let report = report(host, &key).map_err(|error| error.to_string())?;
        let group = report.groups.first().ok_or("no group")?;
        let unanswered = group.unanswered.as_ref();
        match unanswered.map(|counts| (counts.silent, counts.asking)) {
            Some((Some(2), Some(2))) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    std::thread::sleep(WHILE);
    let holder = cluster.host(&next)?.agent().key(&key)?;
    assert_eq!(holder.and_then(|key| key.value).as_ref(), Some(&next));

    // Restore the service, and then stop the leader from answering ARP for the VIP.
    silence_service(cluster.host(&next)?, "delete")?;
    until_standbys_report(cluster, &next, true)?;
    let namespace = cluster.host(&next)?.namespace();
    namespace.sysctl("net/ipv4/conf/eth0/arp_ignore", "8")?;
    until_standbys_report(cluster, &next, false)?;
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn moves_if_lost(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    until_standbys_report(cluster, leader, true)?;
    let host = cluster.host(leader)?;
    silence_service(host, "add")?;
    until_standbys_report(cluster, leader, false)?;
    std::thread::sleep(WHILE);
    let holder = host.agent().key(cluster.key())?;
    assert_eq!(holder.and_then(|key| key.value).as_deref(), Some(leader));

    // The leader's own address must keep working, so ignore only the requests for the VIP.
    let (since, vip) = (Instant::now(), cluster.vip().to_string());
    let rule = [
        "rule",
        "add",
        "priority",
        "0",
        "to",
        &vip,
        "iif",
        "eth0",
        "blackhole",
    ];
    let namespace = host.namespace();
    namespace.ip(&["rule", "add", "priority", "1", "table", "local"])?;
    namespace.ip(&["rule", "delete", "priority", "0"])?;
    namespace.ip(&rule)?;
    host.log()
        .wait_for("no standby could reach the VIP", 0, LIMIT)?;
    let next = cluster.wait_for_successor(since, leader, LIMIT)?.by;
    until_standbys_report(cluster, &next, true)
}
