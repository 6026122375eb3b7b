//! Pure: checks whether the other hosts could replace the leader, and could extend its lease while
//! the store elects a new raft leader.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::candidate::{Candidate, Demotion, GroupRead, differ, is_demoted};
use vip_core::election::hook::Hook;
use vip_core::vip::leader_watch::Answerer;
use vip_store::text::shell_word;

use super::facts::{Election, HostReport, Reports, VerdictFacts};
use super::kind::Kind;
use super::network::{self, NetworkReport};
use super::repair_delay::postpone;
use super::setup_hints::lacking;
use super::value::State::{AtRisk, Ready, Unknown};
use super::value::{Reason, State, Verdict};
use crate::status::mistakes::{IF_MISMATCHED, list};
use crate::status::reported::Reported;
use crate::status::why::cannot_lead;

/// The time that the failover estimate allows for taking the lock, adding the VIP and announcing
/// it.
const TAKEOVER_ALLOWANCE: Duration = Duration::from_millis(500);

/// The time that the failover estimate allows for detecting that the leader's heartbeats have
/// stopped.
const DETECTION_ALLOWANCE: Duration = Duration::from_millis(1500);

/// Adds to `verdict` the problems of the hosts that could replace the leader or extend its lease.
/// Returns the estimated failover time, or `None` if there is no standby.
pub(super) fn evaluate(
    facts: &VerdictFacts<'_>,
    election: Election<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) -> Option<Duration> {
    let entries = election.entries;
    let own = entries
        .candidates
        .iter()
        .find(|entry| entry.value == leader);
    let of_entry = own.map(|entry| entries.vips.of(&entry.session));
    let vips = of_entry.unwrap_or_else(|| entries.vips.of_list.clone());
    let standbys = entries.candidates.iter().filter(|entry| {
        entry.value != leader
            && is_fit(election, entry)
            && !differ(&vips, &entries.vips.of(&entry.session))
    });
    let has_reported =
        |host| HostReport::stored(entries, host).is_some_and(|report| report.network.is_some());
    // Expect the standbys to write status reports only if the leader has written one recently. A
    // daemon that starts with more than 100 groups writes no reports, but those from before its
    // restart stay in the store.
    let shares_reports = HostReport::stored(entries, leader)
        .and_then(|report| report.at)
        .is_some_and(|at| election.at.saturating_sub(at) <= HostReport::OUTDATED);
    let network_of = |host: &str| reports.get(host)?.network.as_ref();
    for Candidate { value: standby, .. } in standbys.clone() {
        let is_reporting = reports.contains_key(standby.as_str());
        if let Some(report) = network_of(standby) {
            network::evaluate((standby, report), (leader, network_of(leader)), verdict);
        } else if is_reporting && !vips.is_empty() {
            // The standby's report has no network checks. That means that its daemon leaves the VIP
            // to another program, such as vip-manager.
            let what = format!("port, firewall and hooks of {standby}");
            verdict.unchecked.push(what);
        } else if !is_reporting && has_reported(standby) && shares_reports {
            // The standby's report in the store is from an earlier session, so the standby has just
            // been restarted or resumed. Show its network checks as pending until it writes a new
            // report.
            verdict.push(network::awaits_answer(standby));
        }
    }
    downgrade_local_probe_failure(facts, leader, reports, verdict);
    let hook_time = hook_time(facts, leader, standbys.clone(), reports);
    let standby = standbys.min_by_key(|standby| Demotion::of(standby.priority));
    add_failing(entries, leader, standby, reports, verdict);
    verdict.notes.extend(warnings(reports));
    let absent = Vec::from_iter(absent(facts, election, leader));
    match standby {
        Some(_) => verdict.notes.extend(absent),
        None => verdict.push(no_standby(facts, leader, absent)),
    }
    verdict.reasons.extend(other_addresses(entries));
    add_reports(facts, election, leader, reports, verdict);
    let lock_delay = own.unwrap_or(standby?).lock_delay;
    evaluate_vouching(facts, election, leader, reports, verdict);
    Some(hook_time + failover_time(facts, election, leader, lock_delay, reports, verdict))
}

/// Returns by how much hooks can prolong a failover: the leader's `before-standby`, which runs if
/// its daemon survives the failure, and then the slowest `before-leader` of a standby. A host
/// without a report is assumed to have this host's hooks.
fn hook_time<'a>(
    facts: &VerdictFacts<'_>,
    leader: &str,
    standbys: impl Iterator<Item = &'a Candidate>,
    reports: &Reports<'_>,
) -> Duration {
    let timeout = |host: &str, hook| {
        let report = reports.get(host).or(facts.own_report())?;
        report.hooks.as_ref()?.timeout(hook)
    };
    let promotion = standbys.filter_map(|standby| timeout(&standby.value, Hook::BeforeLeader));
    timeout(leader, Hook::BeforeStandby).unwrap_or_default() + promotion.max().unwrap_or_default()
}

/// Returns the problem to report if no standby could replace the leader. `absent` explains why each
/// other host cannot lead, and its first item supplies the remedy.
fn no_standby(facts: &VerdictFacts<'_>, leader: &str, mut absent: Vec<Reason>) -> Reason {
    absent.extend(lacking(facts));
    let why = String::from_iter(absent.iter().map(|reason| format!("; {}", reason.what)));
    let what = format!("there is no standby to take over from {leader}{why}");
    // Normally the advice is to use the same file on a second host. That is wrong on a site set up
    // with `join`, which writes each machine's own name and address into its file.
    let remedy = match facts.store.is_private {
        true => {
            "start vip-elector on a second host that has joined, or add one with `init --update --add-host`"
        }
        false => "start vip-elector on a second host, with the same configuration file",
    };
    let reason = AtRisk.because(Kind::NoStandby, what, remedy);
    reason.caused_by(absent.first()).if_lost(leader)
}

/// Returns the worst-case failover time. If the estimate has to assume the store's default raft
/// timers, adds that caveat to `verdict.unchecked`.
fn failover_time(
    facts: &VerdictFacts<'_>,
    election: Election<'_>,
    leader: &str,
    lock_delay: Duration,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) -> Duration {
    let list = election.list();
    let store = facts.store;
    let wait = match list {
        // Fast takeover is available, and we know the store's raft timers. Assume the worst case,
        // in which the store's raft leader dies together with the host that has the VIP.
        //
        // A standby must then wait for both the lock-delay and a round of the raft election, which
        // run at the same time. Add a second round in case of a split vote.
        Some(list) if list.is_direct && store.has_known_timers => {
            let round = store.election / 2;
            return list.lock_delay.max(round) + round + TAKEOVER_ALLOWANCE;
        }
        // Fast takeover is available now, but a single late heartbeat reply disables it. So
        // estimate a normal takeover: the time to detect the failure, plus the lock-delay. Both the
        // host's registration and the leader's voter list state a lock-delay, so use the longer
        // one.
        Some(list) if list.is_direct => DETECTION_ALLOWANCE + lock_delay.max(list.lock_delay),
        Some(list) => election.ttl + list.lock_delay,
        None => election.ttl + lock_delay,
    };
    if store.has_known_timers {
        return store.election + wait + TAKEOVER_ALLOWANCE;
    }
    let report = reports.get(leader);
    let hosts_raft_leader = match report.filter(|own| own.leads && own.server.is_some()) {
        Some(report) => report.beside_raft_leader,
        None => facts.server_on(leader, reports).is_some(),
    };
    // Leave the store's Raft election out of the estimated failover time if both of these hold:
    //
    // - The Raft leader and the VIP are on different hosts, so they do not fail together.
    // - Peers extend the VIP holder's lease, so the VIP stays up if only the Raft leader fails.
    if list.is_some() && !hosts_raft_leader {
        return wait + TAKEOVER_ALLOWANCE;
    }
    verdict.unchecked.push(format!(
        "{}'s raft timers (the estimate includes {} s for a raft leader election)",
        store.title,
        store.election.as_secs()
    ));
    store.election + wait + TAKEOVER_ALLOWANCE
}

/// Lowers "the VIP does not respond" from `Down` to `AtRisk` if only this standby has the problem,
/// that is, if another standby gets replies to the same kind of probe.
fn downgrade_local_probe_failure(
    facts: &VerdictFacts<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let own = facts.own_report().filter(|own| !own.leads);
    let Some(own) = own.and_then(|own| own.network.as_ref()) else {
        return;
    };
    let port = |report: &NetworkReport| report.service_port.filter(|_| !report.is_health_port);
    let is_answered = |(host, report): (&&str, &HostReport)| {
        let is_other = *host != leader && facts.own != Some(host);
        let other = report.network.as_ref().filter(|_| is_other);
        other.is_some_and(|other| other.answered_by == Answerer::Host && port(other) == port(own))
    };
    for reason in &mut verdict.reasons {
        if reason.is(Kind::NoAddress) && reports.iter().any(is_answered) {
            reason.state = reason.state.min(AtRisk);
        }
    }
}

/// Reports the hosts whose health check fails under `health-mode: prefer`, where a failure only
/// lowers the host's priority.
///
/// The group is at risk if the leader is unhealthy, or if `best`, the standby that would take over,
/// is. Otherwise an unhealthy standby is mentioned without affecting the group's state.
fn add_failing(
    entries: &GroupRead,
    leader: &str,
    best: Option<&Candidate>,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let candidates = entries.candidates.iter();
    let demoted = candidates.filter(|entry| is_demoted(entry.priority));
    let mut hosts = BTreeSet::from_iter(demoted.map(|entry| entry.value.as_str()));
    // An unhealthy candidate publishes a lowered priority, which is how `hosts` was filled above.
    // But a host can be the leader without being registered as a candidate. So also check the
    // leader's status report.
    if reports.get(leader).is_some_and(|own| own.failing.is_some()) {
        hosts.insert(leader);
    }
    for host in hosts {
        let why = HostReport::why_failing(reports.get(host));
        let reason = |state: State, role| {
            let what = format!("{host} {role}is unhealthy: {why}");
            state.because(Kind::CheckFails, what, format!("fix the service on {host}"))
        };
        if host == leader {
            verdict
                .reasons
                .insert(0, reason(AtRisk, "is the leader, but "));
        } else if best.is_some_and(|best| is_demoted(best.priority)) {
            verdict.push(reason(AtRisk, "would take over, but ").if_lost(leader));
        } else {
            verdict.push(reason(Ready, ""));
        }
    }
}

/// Returns a note for each host whose Consul check has a warning that does not cause a failover.
fn warnings<'a>(reports: &'a Reports<'_>) -> impl Iterator<Item = Reason> + 'a {
    reports.iter().filter_map(|(host, report)| {
        let what = format!("{host}: {}", report.warning.as_ref()?);
        let remedy = format!("a warning does not move the VIP; check the service on {host}");
        Some(Ready.because(Kind::CheckWarns, what, remedy))
    })
}

fn is_fit(election: Election<'_>, host: &Candidate) -> bool {
    !election.entries.drained.contains(&host.value) && !election.unfit.contains_key(&host.value)
}

/// Returns a note, with a remedy, for each host of the group that cannot lead. Drained hosts come
/// first, because a single command brings them back.
pub(super) fn absent(
    facts: &VerdictFacts<'_>,
    election: Election<'_>,
    leader: &str,
) -> impl Iterator<Item = Reason> {
    let entries = election.entries;
    let known = entries.known.iter().map(|host| &host.value);
    let members = entries.members.iter().map(|member| &member.value);
    let all = known.chain(members).chain(&entries.drained);
    let mut hosts = BTreeSet::from_iter(all.chain(election.unfit.keys()));
    for entry in election.live().filter(|entry| is_fit(election, entry)) {
        hosts.remove(&entry.value);
    }
    let mut hosts = Vec::from_iter(hosts.into_iter().filter(|host| *host != leader));
    hosts.sort_by_key(|host| !entries.drained.contains(host));
    hosts
        .into_iter()
        .map(move |host| why_absent(facts, election, host))
}

/// Returns a note that explains why `host` cannot lead.
fn why_absent(facts: &VerdictFacts<'_>, election: Election<'_>, host: &String) -> Reason {
    let (entries, word, why) = (election.entries, shell_word(host), election.unfit.get(host));
    let note =
        |what: &str, remedy: &str| Ready.because(Kind::NoStandby, format!("{host} {what}"), remedy);
    if entries.drained.contains(host) || why.is_some_and(|why| why.has(Reported::Drained)) {
        let remedy = format!("run `vip-elector resume {word}`");
        return note("is drained", &remedy);
    }
    let or_retire = |when| match facts.may_retire(host) {
        true => format!("; if the host {when}, run `vip-elector retire {word}`"),
        false => String::new(),
    };
    let server = facts.server_on(host, &Reports::new());
    let reason = if let Some(why) = why {
        note(
            &cannot_lead(&why.text),
            &format!("fix the problem on {host}"),
        )
    } else if entries.members.iter().any(|member| member.value == *host) {
        note("cannot lead", "run `vip-elector status` to see why")
    } else if facts.own == Some(host) {
        let remedy = "start vip-elector on this host, or check its log";
        note("is missing", remedy)
    } else if facts.hides_failing_check {
        let how = facts.failing_check_advice();
        let remedy = format!("run `vip-elector status` on {host}; from other hosts, {how}");
        note("is failing its health check, or is missing", &remedy)
    } else if server.is_some_and(|server| server.is_up == Some(true)) {
        let start =
            "start vip-elector there, or run `vip-elector status` there if it is already running";
        let retire = or_retire("has left permanently");
        note("is missing", &format!("{host} is up, so {start}{retire}"))
    } else {
        let retire = or_retire("is gone permanently");
        let remedy = format!("power on {host}, or start vip-elector there{retire}");
        note("is missing", &remedy)
    };
    postpone(reason, facts.daemon)
}

/// Adds the problems that the other hosts' daemons have reported. A fault on any one standby is a
/// risk, because that standby may be the one that takes over.
fn add_reports(
    facts: &VerdictFacts<'_>,
    election: Election<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let mut unreported = Vec::new();
    let live = election.live().map(|entry| entry.value.as_str());
    for host in BTreeSet::from_iter(live.chain([leader])) {
        match reports.get(host) {
            Some(_) if facts.daemon.is_some_and(|daemon| daemon.value == host) => {}
            Some(HostReport { at: Some(at), .. })
                if election.at.saturating_sub(*at) > HostReport::OUTDATED =>
            {
                let what = format!(
                    "{host} has not written to the store for minutes, and may have lost access"
                );
                let remedy = "run `vip-elector status` on that host, and compare the hosts' clocks";
                verdict.push(Unknown.because(Kind::NotChecked, what, remedy));
            }
            // Use a report only if it matches the host's current role; otherwise it predates the
            // last leader change.
            Some(report) if report.leads == (host == leader) => {
                verdict.reasons.extend_from_slice(&report.reasons);
                verdict.unchecked.extend_from_slice(&report.unchecked);
            }
            Some(_) | None => unreported.push(host),
        }
    }
    if !unreported.is_empty() {
        verdict.unchecked.push(format!(
            "VIP, routes, ports and certificates on {} (no report received)",
            unreported.join(", ")
        ));
    }
}

fn evaluate_vouching(
    facts: &VerdictFacts<'_>,
    election: Election<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let store = facts.store.title;
    // The checks below test whether the peers can keep the leader's lease alive during a store
    // outage (vouching). Skip them if any host has vouching disabled. Losing the VIP during a raft
    // election is then expected, and the estimated failover time includes that election.
    if election.live().any(|entry| entry.machine.is_none()) {
        return;
    }
    let (others, without_port): (Vec<_>, Vec<_>) =
        election.live().partition(|entry| entry.contact.is_some());
    for host in without_port {
        let what = format!("{} could not open its UDP port for heartbeats", host.value);
        let remedy = "free the port on that host (`ss -ulnp` shows which process uses it), or set \
            peer-listen";
        verdict.push(AtRisk.because(Kind::ClosedPort, what, remedy));
    }
    if election.lock.list().is_none() && !verdict.has(Kind::ClosedPort) {
        let what = format!(
            "{leader} has no voters, so it releases the VIP if {store} becomes unreachable"
        );
        let remedy =
            format!("run `vip-elector status` on {leader} to see which hosts do not respond");
        verdict.push(AtRisk.because(Kind::ClosedPort, what, remedy));
    }
    // Report a risk if only one peer extends the leader's lease, and that peer also runs a store
    // server. The server may become raft leader at any time. A leader normally drops such a peer
    // from its voters, but not if it is the only one. If that machine then fails, the leader loses
    // both the store and its only voter, and drops the VIP.
    let voters = others.iter().map(|entry| entry.value.as_str());
    if let [only] = Vec::from_iter(voters.filter(|host| *host != leader))[..]
        && facts.server_on(only, reports).is_some()
    {
        let remedy = "run vip-elector on a third machine, as a standby or with `witness: true`";
        let cause = absent(facts, election, leader).last();
        let cause = cause.or_else(|| lacking(facts));
        let situation = match &cause {
            Some(cause) => cause.what.clone(),
            None => format!("only {leader} and {only} run vip-elector for this VIP"),
        };
        let what = format!(
            "{situation}; without a third host, {leader} may drop the VIP and its connections if \
             {only} fails"
        );
        let reason = AtRisk.because(Kind::NoWitness, what, remedy);
        verdict.push(reason.caused_by(cause.as_ref()).if_lost(only));
    }
}

/// Returns a reason if some candidates are configured with different VIPs than the first one.
fn other_addresses(entries: &GroupRead) -> Option<Reason> {
    let candidates = entries.candidates.iter();
    let mut hosts = candidates.filter(|host| host.addresses.is_some());
    let first = hosts.next()?;
    let others = hosts.filter(|one| one.addresses != first.addresses);
    let name = |host: &Candidate| match &*entries.vips.of(&host.session) {
        [] => host.value.clone(),
        vips => format!("{} ({})", host.value, list(vips)),
    };
    let others = Vec::from_iter(others.map(name)).join(", ");
    let first = name(first);
    let what = format!("{first} and {others} have different VIPs for the same trigger key");
    (!others.is_empty()).then(|| AtRisk.because(Kind::OtherAddress, what, IF_MISMATCHED))
}
