//! Pure: what is wrong in a group, as the page says it.

use std::time::SystemTime;

use serde::Serialize;
use vip_core::election::time::Timestamp;

use crate::status::checks::Checks;
use crate::status::hosts::{Host, Part};
use crate::status::reported::Statement;
use crate::status::snapshot::Snapshot;
use crate::status::verdict::{Reason, State, Verdict};
use crate::status::words::ReasonsByHost;
use crate::wording;

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) struct Problem {
    /// How bad it is.
    pub level: Level,
    /// What it is, as a sentence.
    pub what: String,
}

/// How bad something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Level {
    /// Clients get no answer at the address.
    Down,
    /// Clients do get an answer.
    Warning,
}

/// What counts beside the groups.
#[derive(Clone, Copy)]
pub(super) struct Now<'a> {
    /// What the hosts say about themselves, if that is known.
    pub(super) words: Option<&'a ReasonsByHost>,
    pub(super) checks: &'a Checks,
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

/// Returns the verdict of a group, with what the other hosts say about themselves.
pub(super) fn verdict(group: &Snapshot, now: Now<'_>) -> Verdict {
    let hosts = all_hosts(group, now)
        .into_iter()
        .filter(|it| it.part == Part::Out);
    let said = |host| {
        let said = now.words?.of_host(&group.about.group, host)?;
        let why = said.why.as_ref().filter(|_| said.is_alive)?;
        Some(Statement::read(why, &said.codes))
    };
    let unfit = hosts.filter_map(|it| Some((it.host.to_owned(), said(it.host)?)));
    group
        .judged(now.clock, now.checks, unfit.collect())
        .verdict
        .unwrap_or_default()
}

impl From<&Reason> for Problem {
    fn from(reason: &Reason) -> Self {
        let level = if reason.state == State::Down {
            Level::Down
        } else {
            Level::Warning
        };
        Self {
            level,
            what: reason.what.clone(),
        }
    }
}
