//! Tests the failover-readiness verdict in Patroni mode. Each test begins and ends with two healthy
//! hosts.

use vip_lab::cluster::Cluster;
use vip_lab::verdict_check::Expected::{self, AtRisk, Down, Ready};
use vip_lab::verdict_check::wait_for;

use super::TestResult;
use super::stand_in::Patroni;
use crate::single_host::LIMIT;

pub(super) fn replica_gone(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    all_report(cluster, Ready)?;
    cluster.stop_daemon("web2")?;
    all_report(cluster, AtRisk(&["no-follower"]))?;
    exits_with(cluster, "web1", &["status"], 0)?;
    exits_with(cluster, "web1", &["status", "--check"], 1)?;
    cluster.start_daemon("web2")?;
    all_report(cluster, Ready)
}

/// Blocks Patroni's API port between the hosts. Each daemon can still reach the Patroni on its own
/// host.
pub(super) fn closed_port(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let firewall = |verb| {
        cluster.hosts().iter().try_for_each(|host| {
            let rule = ["rule", verb, "ipproto", "tcp", "dport", "8008", "blackhole"];
            host.namespace().ip(&rule).map(drop)
        })
    };
    all_report(cluster, Ready)?;
    firewall("add")?;
    all_report(cluster, AtRisk(&["patroni-port"]))?;
    firewall("delete")?;
    all_report(cluster, Ready)
}

pub(super) fn primary_gone(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    all_report(cluster, Ready)?;
    exits_with(cluster, "web2", &["status"], 0)?;
    exits_with(cluster, "web2", &["doctor"], 0)?;
    cluster.kill_daemon("web1")?;
    cluster.wait_for_removal("web1", LIMIT)?;
    all_report(cluster, Down(&["no-follower"]))?;
    exits_with(cluster, "web2", &["status"], 1)?;
    exits_with(cluster, "web2", &["doctor"], 1)?;
    exits_with(cluster, "web2", &["status", "--check"], 2)?;
    cluster.start_daemon("web1")?;
    all_report(cluster, Ready)
}

fn all_report(cluster: &Cluster, expected: Expected) -> TestResult {
    Ok(expected.check(&wait_for(cluster, expected))?)
}

fn exits_with(cluster: &Cluster, host: &str, words: &[&str], code: i32) -> TestResult {
    let (status, printed) = cluster.host(host)?.output(words)?;
    assert_eq!(status.code(), Some(code), "{words:?} on {host}: {printed}");
    Ok(())
}
