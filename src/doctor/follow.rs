//! Pure: evaluates a host in Patroni mode: whether it can read the leader, reach Patroni, and
//! receive datagrams from its peers.

use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::lease::{LeaseParams, MAX_LOCK_DELAY};
use vip_core::follow::{Seen, Source};
use vip_store::access::StoreKind;

use super::report::{Findings, Subject};
use super::{AS_ROOT, address, host, speed};
use crate::config::{Follow, Vip};
use crate::follow::{Cluster, NOT_IN_V3};
use crate::status::GroupReport;

pub(super) struct FollowerFacts {
    pub(super) follow: Follow,
    pub(super) store: StoreKind,
    /// The result of reading Patroni's leader once. `took` is the duration of that read.
    pub(super) seen: Result<Seen, Failure>,
    pub(super) took: Duration,
    pub(super) cluster: Cluster,
    pub(super) daemon: Option<GroupReport>,
    pub(super) host: host::HostFacts,
    pub(super) addresses: Vec<FollowerVipFacts>,
}

pub(super) enum FollowerVipFacts {
    /// Another program has added the VIP, and the daemon would take it over.
    TakenOver(Vip),
    /// The VIP is already assigned, and the daemon would refuse to take it over for the given
    /// reason.
    Guarded(String),
    Usual(Result<Box<address::VipFacts>, String>),
}

pub(super) fn evaluate(facts: &FollowerFacts, findings: &mut Findings) {
    evaluate_leader(facts, findings);
    evaluate_patroni(facts, findings);
    host::evaluate_follower(&facts.host, findings);
    evaluate_peers(facts, findings);
    for host::Process { name, pid, .. } in facts
        .host
        .competitors
        .iter()
        .filter(|competitor| competitor.is_here)
    {
        let remedy = match name.as_str() {
            "vip-manager" => {
                "once the follower is running, run `systemctl disable --now vip-manager`; until then, two hosts can have the VIP"
            }
            _ => "check that this program does not manage the same VIP",
        };
        findings.warning(
            Subject::Rivals,
            format!("{name} is running on this host (process {pid})"),
            remedy,
        );
    }
    for address in &facts.addresses {
        match address {
            FollowerVipFacts::TakenOver(vip) => findings.ok(
                Subject::Address,
                format!("{vip} was added by another program; the follower will take it over"),
            ),
            FollowerVipFacts::Guarded(why) => findings.problem(
                Subject::Address,
                why,
                "apply one of these two fixes; until then, the follower cannot start",
            ),
            FollowerVipFacts::Usual(Ok(facts)) => address::evaluate(facts, findings),
            FollowerVipFacts::Usual(Err(why)) => findings.unknown(Subject::Address, why, AS_ROOT),
        }
    }
}

fn evaluate_leader(facts: &FollowerFacts, findings: &mut Findings) {
    let leader = match &facts.seen {
        Err(why) => {
            return findings.problem(
                Subject::Leader,
                why,
                "fix this error; until then, this host cannot get the VIP",
            );
        }
        Ok(Seen::Vacant) if facts.cluster.is_elsewhere() => {
            return findings.problem(
                Subject::Leader,
                "Patroni has a leader, but its keys are not in the store",
                NOT_IN_V3,
            );
        }
        Ok(Seen::Vacant | Seen::Unlocked { .. }) => {
            return findings.problem(
                Subject::Leader,
                "no Patroni leader found",
                "run `patronictl list`; if it shows a leader, check trigger-key",
            );
        }
        Ok(Seen::Own { .. }) => "this host",
        Ok(Seen::Other(name)) => name.as_deref().unwrap_or("another host"),
    };
    findings.ok(
        Subject::Leader,
        format!(
            "the VIP belongs on {leader} (read in {} ms)",
            facts.took.as_millis()
        ),
    );
    let params = &facts.follow.params;
    if params.source == Source::Key {
        // Patroni mode uses no session, so pass a TTL that is long enough never to be the limit.
        let params = LeaseParams::managed(params.lock_delay, MAX_LOCK_DELAY);
        speed::evaluate(facts.store, facts.took, params, findings);
    }
    if params.source == Source::Patroni && params.is_managed && !facts.follow.is_for_replicas {
        findings.warning(
            Subject::Leader,
            "only the local Patroni is queried; if two Patroni nodes both report being the leader, both get the VIP",
            "if Patroni uses Consul or etcd3, set that store and Patroni's leader key in the config file",
        );
    }
}

fn evaluate_patroni(facts: &FollowerFacts, findings: &mut Findings) {
    const LOST: &str =
        "without Patroni's API, the primary loses the VIP while the store is unreachable";
    let cluster = &facts.cluster;
    match (&cluster.own, cluster.other_name()) {
        (None, _) => {
            let what = "trigger-key does not end in /leader, so Patroni is not queried, and every VIP move waits for the lock-delay";
            return findings.warning(Subject::Patroni, what, format!("set patroni-url; {LOST}"));
        }
        (Some(Err(why)), _) => findings.warning(
            Subject::Patroni,
            why.clone(),
            format!("check that Patroni is running and reachable, or set patroni-url; {LOST}"),
        ),
        (_, Some(name)) => findings.problem(
            Subject::Patroni,
            format!("the local Patroni is named {name}, which differs from trigger-value"),
            "set trigger-value to Patroni's name",
        ),
        (Some(Ok(own)), None) => findings.ok(
            Subject::Patroni,
            format!("the local Patroni responds (scope {})", own.scope),
        ),
    }
    let members: Vec<_> = cluster.members.keys().map(String::as_str).collect();
    match &cluster.unlisted {
        Some(why) => findings.warning(
            Subject::Members,
            why.clone(),
            "fix this error; without Patroni's member list, every VIP move waits for the lock-delay",
        ),
        None if cluster.has_us() => findings.ok(Subject::Members, members.join(", ")),
        None => findings.warning(
            Subject::Members,
            format!(
                "this host is not one of Patroni's members ({})",
                members.join(", ")
            ),
            "start Patroni on this host, or set trigger-value to its Patroni name",
        ),
    }
}

fn evaluate_peers(facts: &FollowerFacts, findings: &mut Findings) {
    let Some((listen, is_bound)) = facts
        .host
        .heartbeats
        .filter(|_| facts.follow.params.is_managed)
    else {
        return;
    };
    let (port, cost) = (
        listen.port(),
        "VIP moves take at least the lock-delay, client connections are not reset, and the primary loses the VIP if the store and a member are both unreachable",
    );
    let (owner, remedy) = facts.host.port_conflict("set peer-listen on all hosts");
    match &facts.daemon {
        _ if is_bound == Some(true) && facts.host.daemon_has_port == Some(false) => findings
            .warning(
                Subject::Followers,
                format!("{owner} uses UDP {listen}, so {cost}"),
                remedy,
            ),
        Some(daemon) if daemon.silent_hosts.is_empty() => findings.ok(
            Subject::Followers,
            format!("no follower is unreachable on UDP port {port}"),
        ),
        // Unresponsive peers and a stopped daemon are already reported by the group's verdict.
        Some(_) | None => {}
    }
}
