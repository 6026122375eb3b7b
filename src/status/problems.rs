//! Pure: what is wrong in a group, as the page says it.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::Serialize;
use vip_core::election::status::Feature;
use vip_core::election::time::Timestamp;

use crate::status::hosts::{Host, Part};
use crate::status::mistakes::{self, IF_MISMATCHED};
use crate::status::snapshot::Snapshot;
use crate::status::twin_words;
use crate::status::words::ReasonsByHost;
use crate::wording;

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Problem {
    /// How bad it is.
    pub level: Level,
    /// What it is, as a sentence.
    pub what: String,
}

/// How bad something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Clients get no answer at the address.
    Down,
    /// Clients do get an answer.
    Warning,
}

/// What an operator should know while a leader has no proof from the store.
pub(crate) fn keep_running() -> String {
    format!(
        "If the leader's daemon, or that of a host that vouches for it, is stopped or restarted before {} answers again, \
         nobody has the address",
        wording::store().title
    )
}

/// What counts beside the groups.
#[derive(Clone, Copy)]
pub(super) struct Now<'a> {
    /// What the hosts say about themselves, if that is known.
    pub(super) words: Option<&'a ReasonsByHost>,
    pub(super) at: SystemTime,
    /// The same on the clock of leases.
    pub(super) clock: Timestamp,
}

/// A host as far as it is known.
pub(super) struct Known<'a> {
    pub(super) host: &'a str,
    pub(super) part: Part,
    pub(super) seen: Option<&'a Host>,
}

/// Returns the hosts that this daemon has seen, those that say that they take part, and this one.
pub(super) fn all_hosts<'a>(group: &'a Snapshot, now: Now<'a>) -> Vec<Known<'a>> {
    let about = &group.about;
    let hosts = group.sight.hosts();
    let mut known: Vec<_> = hosts
        .all()
        .iter()
        .filter(|host| !host.is_gone(now.at))
        .map(|seen| Known {
            host: &seen.name,
            part: seen.part,
            seen: Some(seen),
        })
        .collect();
    let says = now
        .words
        .map_or(&[][..], |words| words.of_group(&about.group));
    let others = says.iter().map(|word| word.host.as_str());
    let others = others.chain(group.roster.missing.iter().map(String::as_str));
    for host in others.chain([about.value.as_str()]) {
        if !known.iter().any(|one| one.host == host) {
            let part = Part::Out;
            known.push(Known {
                host,
                part,
                seen: None,
            });
        }
    }
    known.sort_by_key(|one| one.host);
    known
}

/// Returns why a host could not lead, as it says itself.
pub(super) fn why_out(group: &Snapshot, host: &str, now: Now<'_>) -> Option<String> {
    if host == group.about.value {
        return group.obstacle();
    }
    let why = match now.words?.of_host(&group.about.group, host) {
        Some(word) if word.is_alive => match &word.why {
            Some(why) => why,
            None => "its log says why",
        },
        Some(_) => "its daemon does not answer",
        None => &format!(
            "its daemon was stopped, or is not known to {}",
            wording::store().title
        ),
    };
    Some(why.to_owned())
}

/// Returns what is wrong, the worst first. Hosts that are in `said` are left out.
pub(super) fn problems(group: &Snapshot, now: Now<'_>, said: &BTreeSet<&str>) -> Vec<Problem> {
    let mut problems = unsorted(group, now, said);
    problems.sort_by_key(|problem| problem.level);
    problems
}

fn unsorted(group: &Snapshot, now: Now<'_>, said: &BTreeSet<&str>) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |level, what| problems.push(Problem { level, what });
    let (own, store) = (&group.about.value, wording::store().title);
    let hosts = all_hosts(group, now);
    if let Some(twin) = group.status.twin {
        let (what, remedy) = twin_words(own, twin);
        add(Level::Warning, format!("{what}; {remedy}"));
    }
    if let Some(mismatch) = group.status.mismatch.as_ref().map(mistakes::describe) {
        add(
            Level::Warning,
            format!("{own}: {mismatch}; {IF_MISMATCHED}"),
        );
    }
    let Some(leader) = group.leader() else {
        let why = group.why().unwrap_or_default();
        if group.may_be_old() {
            let what =
                "does not answer, and no leader is known. No host can take the address before";
            add(
                Level::Down,
                format!(
                    "{store} {what} most of {store}'s servers run and have elected a leader ({own}: {why})"
                ),
            );
            return problems;
        }
        let level = match group.sight.hosts().is_leaderless() {
            true => Level::Down,
            false => Level::Warning,
        };
        let left = group.unlisted_wait_left(now.clock);
        let left = left.map(|left| format!(" ({} s left)", left.as_secs()));
        add(level, format!("{own}: {why}{}", left.unwrap_or_default()));
        return problems;
    };
    let leads = group.lease().is_some();
    if leads && !group.about.vips.is_empty() && !group.held {
        add(Level::Down, format!("the address is not up on {own} yet"));
    }
    if let Some(why) = group.unrouted() {
        add(Level::Down, format!("{own}: {why}"));
    }
    if let Some(conflict) = group.conflict(now.clock) {
        let (what, remedy) = conflict.words(&group.about.group);
        add(Level::Warning, format!("{own}: {what}; {remedy}"));
    }
    for (what, remedy) in mistakes::of_network(group.status.old_holder, group.status.cut_off) {
        add(Level::Warning, format!("{own}: {what}; {remedy}"));
    }
    if let Some(unanswered) = group.unanswered() {
        let (what, remedy) = unanswered.words();
        let level = match leads && unanswered.silent == unanswered.asking {
            true => Level::Down,
            false => Level::Warning,
        };
        add(level, format!("{own}: {what}; {remedy}"));
    }
    if group.stands_on_voters() {
        let voters = group.voters().unwrap_or_default();
        let voters = voters.iter().filter(|host| *host != own);
        let voters = voters.map(String::as_str).collect::<Vec<_>>().join(", ");
        let what = format!(
            "{store} does not answer: {own} leads on the word of {voters}. {}",
            keep_running()
        );
        add(Level::Warning, what);
    } else if let Some(trouble) = &group.status.trouble {
        let what = match group.may_be_old() {
            true => format!(
                "{own} gets no answer from {store}, so this may be out of date. {}",
                keep_running()
            ),
            false => format!("{own}: {}", trouble.message),
        };
        add(Level::Warning, what);
    }
    for one in hosts.iter().filter(|one| one.part == Part::Out) {
        if !said.contains(one.host) {
            let why = why_out(group, one.host, now);
            let why = why.map_or_else(String::new, |why| format!(": {why}"));
            add(Level::Warning, format!("{} cannot lead{why}", one.host));
        }
    }
    if let Some(why) = group.status.lost.get(&Feature::Candidates) {
        let what = format!("{own} does not see who could take over: {why}");
        add(Level::Warning, what);
    } else if group.candidates.is_some()
        && !hosts
            .iter()
            .any(|one| one.part == Part::Ready && one.host != leader)
    {
        add(Level::Warning, "no other host could take over".to_owned());
    }
    problems
}
