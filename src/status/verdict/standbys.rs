//! Pure: whether the other hosts could replace an elected leader, and keep it while the store elects its own.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::candidate::{Candidate, GroupRead, differ, is_demoted};
use vip_core::vip::leader_watch::Answerer;
use vip_store::text::shell_word;

use super::facts::{Election, Facts, HostReport, Reports};
use super::first::lacking;
use super::kind::Kind;
use super::network::{self, NetworkReport};
use super::patience::postpone;
use super::value::State::{AtRisk, Ready, Unknown};
use super::value::{Reason, State, Verdict};
use crate::status::mistakes::{IF_MISMATCHED, list};
use crate::status::reported::Reported;

/// The time allowed for taking the lock, adding the address and announcing it.
const TAKING: Duration = Duration::from_millis(500);

/// The time allowed for noticing that frequent heartbeats have stopped.
const NOTICING: Duration = Duration::from_millis(1500);

/// Returns how long the loss of a machine interrupts the service, if there is a standby.
pub(super) fn judge(
    facts: &Facts<'_>,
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
    let vips = own.map_or_else(
        || entries.vips.of_list.clone(),
        |entry| entries.vips.of(&entry.session),
    );
    let standbys = entries.candidates.iter().filter(|entry| {
        entry.value != leader
            && is_fit(election, entry)
            && !differ(&vips, &entries.vips.of(&entry.session))
    });
    let has_reported =
        |host| HostReport::stored(entries, host).is_some_and(|report| report.network.is_some());
    // Processes that have grown large leave their last reports behind.
    let shares_reports = HostReport::stored(entries, leader)
        .and_then(|report| report.at)
        .is_some_and(|at| election.at.saturating_sub(at) <= HostReport::OUTDATED);
    let network_of = |host: &str| reports.get(host)?.network.as_ref();
    for Candidate { value: standby, .. } in standbys.clone() {
        match network_of(standby) {
            Some(report) => {
                network::judge((standby, report), (leader, network_of(leader)), verdict)
            }
            // The standby does not manage the VIP itself, so it runs no network checks.
            None if !vips.is_empty() && reports.contains_key(standby.as_str()) => {
                verdict
                    .unchecked
                    .push(format!("port, firewall and hooks of {standby}"));
            }
            // The standby has just started or was resumed, and its last process did report.
            None if !reports.contains_key(standby.as_str())
                && has_reported(standby)
                && shares_reports =>
            {
                network::judge(
                    (standby, &NetworkReport::pending()),
                    (leader, None),
                    verdict,
                );
            }
            None => {}
        }
    }
    weigh_own_silence(facts, leader, reports, verdict);
    let standby = standbys.min_by_key(|standby| is_demoted(standby.priority));
    add_failing(entries, leader, standby, reports, verdict);
    verdict.notes.extend(warnings(reports));
    let absent = Vec::from_iter(absent(facts, election, leader));
    match (standby, absent.first()) {
        (Some(_), _) => verdict.notes.extend(absent),
        (None, first) => {
            let why = String::from_iter(absent.iter().map(|reason| format!("; {}", reason.what)));
            // A file written by `join` cannot be copied: it has the name and the address of its own machine.
            let second_host = match facts.store.is_private {
                true => {
                    "start vip-elector on a second host that has joined, or add one with `init --update --add-host`"
                }
                false => "start vip-elector on a second host, with the same file",
            };
            let lacking = lacking(facts);
            let why = why + &String::from_iter(lacking.iter().map(|it| format!("; {}", it.what)));
            let what = format!("there is no standby to take over from {leader}{why}");
            verdict.reasons.push(
                AtRisk
                    .because(Kind::NoStandby, what, second_host)
                    .caused_by(first.or(lacking.as_ref()))
                    .if_lost(leader),
            );
        }
    }
    verdict.reasons.extend(other_addresses(entries));
    add_reports(facts, election, leader, reports, verdict);
    let lock_delay = own.unwrap_or(standby?).lock_delay;
    judge_vouching(facts, election, leader, reports, verdict);
    Some(failover_time(
        facts, election, leader, lock_delay, reports, verdict,
    ))
}

/// Returns the longest time that a failover takes, and notes which timers it assumes.
fn failover_time(
    facts: &Facts<'_>,
    election: Election<'_>,
    leader: &str,
    lock_delay: Duration,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) -> Duration {
    let list = election.list();
    let store = facts.store;
    let wait = match list {
        // The first round of the store's election runs during the lock-delay. A split vote needs a second one.
        Some(list) if list.is_direct && store.has_known_timers => {
            let round = store.election / 2;
            return list.lock_delay.max(round) + round + TAKING;
        }
        // One late answer of a voter brings the long lock-delay back.
        Some(list) if list.is_direct => NOTICING + lock_delay.max(list.lock_delay),
        Some(list) => election.ttl + list.lock_delay,
        None => election.ttl + lock_delay,
    };
    if store.has_known_timers {
        return store.election + wait + TAKING;
    }
    let is_beside_raft_leader = match reports
        .get(leader)
        .filter(|report| report.leads && report.server.is_some())
    {
        Some(report) => report.beside_raft_leader,
        None => facts.server_on(leader, reports).is_some(),
    };
    // Without voters, the store's election costs the address wherever its leader was.
    if list.is_some() && !is_beside_raft_leader {
        return wait + TAKING;
    }
    verdict.unchecked.push(format!(
        "{}'s timers: the time allows {} s for it to elect another raft leader",
        store.title,
        store.election.as_secs()
    ));
    store.election + wait + TAKING
}

/// An address that does not answer this standby is not down while it answers another host that asks in the same way.
fn weigh_own_silence(
    facts: &Facts<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let own = facts.own_report().filter(|own| !own.leads);
    let Some(own) = own.and_then(|own| own.network.as_ref()) else {
        return;
    };
    let port = |report: &NetworkReport| report.service_port.filter(|_| !report.is_health_port);
    let others = reports
        .iter()
        .filter(|(host, _)| **host != leader && facts.own != Some(**host));
    let mut others = others.filter_map(|(_, report)| report.network.as_ref());
    if others.any(|other| other.answered_by == Answerer::Host && port(other) == port(own)) {
        let silences = verdict
            .reasons
            .iter_mut()
            .filter(|reason| reason.is(Kind::NoAddress));
        silences.for_each(|reason| reason.state = reason.state.min(AtRisk));
    }
}

/// Adds the hosts that fail a check that only lowers their priority. Such a standby is no risk if the `best` standby passes.
fn add_failing(
    entries: &GroupRead,
    leader: &str,
    best: Option<&Candidate>,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let demoted = entries
        .candidates
        .iter()
        .filter(|entry| is_demoted(entry.priority));
    // A leader may have no entry.
    let says_so = reports
        .get(leader)
        .is_some_and(|report| report.failing.is_some());
    for host in std::collections::BTreeSet::from_iter(
        demoted
            .map(|entry| entry.value.as_str())
            .chain(says_so.then_some(leader)),
    ) {
        let why = HostReport::why_failing(reports.get(host));
        let reason = |state: State, what| {
            state.because(
                Kind::CheckFails,
                format!("{host} {what}: {why}"),
                format!("mend that on {host}"),
            )
        };
        if host == leader {
            verdict
                .reasons
                .insert(0, reason(AtRisk, "leads, and is not healthy"));
        } else if best.is_some_and(|best| is_demoted(best.priority)) {
            verdict
                .reasons
                .push(reason(AtRisk, "would take over, and is not healthy").if_lost(leader));
        } else {
            verdict.notes.push(reason(Ready, "is not healthy"));
        }
    }
}

/// Returns a note for each host whose check in Consul warns without moving the address.
fn warnings<'a>(reports: &'a Reports<'_>) -> impl Iterator<Item = Reason> + 'a {
    reports.iter().filter_map(|(host, report)| {
        let what = format!("{host}: {}", report.warning.as_ref()?);
        let remedy = format!("that moves no address, so see whether the service works on {host}");
        Some(Ready.because(Kind::CheckWarns, what, remedy))
    })
}

fn is_fit(election: Election<'_>, host: &Candidate) -> bool {
    !election.entries.drained.contains(&host.value) && !election.unfit.contains_key(&host.value)
}

/// Returns the hosts that belong to the group and could not lead, each with what would bring it back. Drained ones
/// come first, because one command does it.
pub(super) fn absent(
    facts: &Facts<'_>,
    election: Election<'_>,
    leader: &str,
) -> impl Iterator<Item = Reason> {
    let GroupRead {
        known,
        members,
        drained,
        ..
    } = election.entries;
    let all = known
        .iter()
        .map(|host| &host.value)
        .chain(members.iter().map(|member| &member.value));
    let mut hosts = BTreeSet::from_iter(all.chain(drained).chain(election.unfit.keys()));
    hosts.retain(|host| {
        *host != leader
            && !election
                .live()
                .any(|entry| entry.value == **host && is_fit(election, entry))
    });
    let mut hosts = Vec::from_iter(hosts);
    hosts.sort_by_key(|host| !drained.contains(host));
    hosts.into_iter().map(move |host| {
        let word = shell_word(host);
        let server = facts.server_on(host, &Reports::new());
        let or_retire = |when| match facts.may_retire(host) {
            true => format!("; if it {when}: vip-elector retire {word}"),
            false => String::new(),
        };
        let (what, remedy) = match election.unfit.get(host) {
            why if drained.contains(host)
                || why.is_some_and(|why| why.has(Reported::Drained)) =>
            {
                return Ready.because(
                    Kind::NoStandby,
                    format!("{host} is drained"),
                    format!("to end that: vip-elector resume {word}"),
                );
            }
            Some(why) => (
                format!("cannot lead: {}", why.text),
                format!("mend that on {host}"),
            ),
            None if members.iter().any(|member| member.value == *host) => (
                "cannot lead".to_owned(),
                "vip-elector status says why".to_owned(),
            ),
            None if facts.own == Some(host) => (
                "is missing".to_owned(),
                "start vip-elector on this host, or see its log".to_owned(),
            ),
            None if facts.hides_illness => (
                "fails its check, or is missing".to_owned(),
                format!(
                    "see vip-elector status on {host}; from here, {}",
                    facts.how_to_see_illness()
                ),
            ),
            None if server.is_some_and(|server| server.is_up == Some(true)) => (
                "is missing".to_owned(),
                format!(
                    "{host} is on, so start vip-elector there; if it runs, see vip-elector status there{}",
                    or_retire("is not to return")
                ),
            ),
            None => (
                "is missing".to_owned(),
                format!(
                    "switch on {host}, or start vip-elector there{}",
                    or_retire("is gone for good")
                ),
            ),
        };
        postpone(
            Ready.because(Kind::NoStandby, format!("{host} {what}"), remedy),
            facts.daemon,
        )
    })
}

/// Adds what the daemons of the other hosts say. One standby with a fault is a risk: it may be the one that takes over.
fn add_reports(
    facts: &Facts<'_>,
    election: Election<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let mut unreported = Vec::new();
    for host in BTreeSet::from_iter(
        election
            .live()
            .map(|entry| entry.value.as_str())
            .chain([leader]),
    ) {
        match reports.get(host) {
            Some(_) if facts.daemon.is_some_and(|daemon| daemon.value == host) => {}
            Some(HostReport { at: Some(at), .. })
                if election.at.saturating_sub(*at) > HostReport::OUTDATED =>
            {
                let what = format!(
                    "{host} has written nothing to the store for minutes, and may be locked out"
                );
                verdict.reasons.push(Unknown.because(
                    Kind::NotChecked,
                    what,
                    "see vip-elector status there, and compare the clocks",
                ));
            }
            // What a host has said in its last role is out of date.
            Some(report) if report.leads == (host == leader) => {
                verdict.reasons.extend_from_slice(&report.reasons);
                verdict.unchecked.extend_from_slice(&report.unchecked);
            }
            Some(_) | None => unreported.push(host),
        }
    }
    if !unreported.is_empty() {
        verdict.unchecked.push(format!(
            "address, routes, ports and certificates on {}: there is no report from there",
            unreported.join(", ")
        ));
    }
}

fn judge_vouching(
    facts: &Facts<'_>,
    election: Election<'_>,
    leader: &str,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) {
    let store = facts.store.title;
    // If vouching is off, the failover time already allows for the store's election.
    if election.live().any(|entry| entry.machine.is_none()) {
        return;
    }
    let (others, deaf): (Vec<_>, Vec<_>) =
        election.live().partition(|entry| entry.contact.is_some());
    for host in deaf {
        let what = format!("{} has no port for heartbeats", host.value);
        verdict.reasons.push(AtRisk.because(
            Kind::ClosedPort,
            what,
            "free the port there (ss -ulnp shows who has it), or set peer-listen",
        ));
    }
    if election.lock.list().is_none()
        && !verdict
            .reasons
            .iter()
            .any(|reason| reason.is(Kind::ClosedPort))
    {
        let what = format!(
            "no other host vouches for {leader}: it gives the address up when {store} falls silent"
        );
        verdict.reasons.push(AtRisk.because(
            Kind::ClosedPort,
            what,
            format!("vip-elector status on {leader} says whom it does not hear"),
        ));
    }
    // The only other host stays a voter even while it runs the raft leader, and its server may become raft leader at any time.
    if let [only] = Vec::from_iter(
        others
            .iter()
            .map(|entry| &entry.value)
            .filter(|host| *host != leader),
    )[..]
        && facts.server_on(only, reports).is_some()
    {
        let what = format!(
            "if {only} is lost while it runs {store}'s raft leader, nobody vouches for {leader}, which drops the address and its connections"
        );
        let remedy = "run vip-elector on a third machine, as a standby or with `witness: true`";
        verdict.reasons.push(
            AtRisk
                .because(Kind::NoWitness, what, remedy)
                .caused_by(
                    absent(facts, election, leader)
                        .last()
                        .or_else(|| lacking(facts))
                        .as_ref(),
                )
                .if_lost(only.as_str()),
        );
    }
}

/// Returns which hosts have other virtual IPs than the first one, if any have.
fn other_addresses(entries: &GroupRead) -> Option<Reason> {
    let mut hosts = entries
        .candidates
        .iter()
        .filter(|one| one.addresses.is_some());
    let first = hosts.next()?;
    let others = hosts.filter(|one| one.addresses != first.addresses);
    let name = |host: &Candidate| match &*entries.vips.of(&host.session) {
        [] => host.value.clone(),
        vips => format!("{} ({})", host.value, list(vips)),
    };
    let others = Vec::from_iter(others.map(name)).join(", ");
    (!others.is_empty()).then(|| {
        let what = format!(
            "{} and {others} have different virtual IPs for this key",
            name(first)
        );
        AtRisk.because(Kind::OtherAddress, what, IF_MISMATCHED)
    })
}
