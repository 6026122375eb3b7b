//! Pure: the types of a verdict, and their formatting.

use std::cmp::Reverse;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vip_store::text::{cut, printable};

use super::kind::Kind;

/// The maximum length of a message in characters. It is bounded because messages quote the store,
/// health checks and other hosts.
const MAX_SENTENCE: usize = 600;

/// The kinds of problems that concern whether clients reach the VIP right now. If one of them has
/// the state `Unknown`, the verdict must not claim that the VIP is served.
const OF_SERVICE: &[Kind] = &[
    Kind::CutOff,
    Kind::Firewall,
    Kind::Hook,
    Kind::NoAddress,
    Kind::NoLeader,
    Kind::TwoHolders,
];

/// Whether a failover would work. Worse states compare as greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// The VIP is served, and a failover would succeed if any one machine failed.
    Ready,
    /// The state could not be determined, because a necessary check has no result.
    #[default]
    Unknown,
    /// The VIP is served, but would not survive some failure, either now or in the near future.
    AtRisk,
    /// No host serves the VIP, or two hosts do.
    Down,
}

/// One problem in a verdict, with its severity and remedy.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// The state that this reason puts the group in.
    pub state: State,
    /// The machine-readable kind of the problem, such as `no-standby`.
    pub code: String,
    /// What is wrong, as a sentence.
    pub what: String,
    /// The advice on how to fix the problem.
    pub remedy: String,
    /// The host or store server, if any, whose failure would take the VIP down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// The repair advice that is withheld until the problem has [persisted](super::repair_delay).
    /// Meanwhile, `remedy` only tells the operator to check again.
    #[serde(skip)]
    pub(crate) postponed: Option<String>,
    /// The kind of problem. This can be more specific than `code`, because several kinds share one
    /// code. `None` if the reason was parsed from JSON, which has only the code.
    #[serde(skip)]
    kind: Option<Kind>,
}

/// Whether a failover of one group would work, and if not, why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Verdict {
    /// The worst state of the reasons.
    pub state: State,
    /// The longest outage, in milliseconds, that the failure of one machine would cause. `None`
    /// unless the state is `Ready`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
    /// The problems that keep the group from being ready, the worst first.
    pub reasons: Vec<Reason>,
    /// Problems that do not currently put the group at risk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<Reason>,
    /// Descriptions of what could not be checked.
    pub unchecked: Vec<String>,
    /// Whether another host would take over if the leader's host were lost.
    #[serde(skip)]
    pub(crate) replaces_leader: bool,
}

impl State {
    pub(crate) const ALL: [Self; 4] = [Self::Ready, Self::AtRisk, Self::Down, Self::Unknown];

    /// Returns the exit status that monitoring plugins use for this state.
    pub(crate) const fn number(self) -> u8 {
        match self {
            Self::Ready => 0,
            Self::AtRisk => 1,
            Self::Down => 2,
            Self::Unknown => 3,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::AtRisk => "at risk",
            Self::Down => "down",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn because(
        self,
        kind: Kind,
        what: impl AsRef<str>,
        remedy: impl AsRef<str>,
    ) -> Reason {
        Reason {
            state: self,
            code: kind.code().to_owned(),
            what: line(what.as_ref()),
            remedy: line(remedy.as_ref()),
            machine: None,
            postponed: None,
            kind: Some(kind),
        }
    }
}

impl Reason {
    /// Returns the reason's kind, or `None` for an unknown code, such as one from a later version.
    pub(super) fn kind(&self) -> Option<Kind> {
        self.kind.or_else(|| Kind::of_code(&self.code))
    }

    /// Returns whether this problem is of the given `kind`. A general kind also matches the more
    /// specific kinds that share its code: for example, `NoAddress` matches a `NotUp` problem.
    pub(crate) fn is(&self, kind: Kind) -> bool {
        self.kind == Some(kind)
            || self.code == kind.code() && Kind::of_code(&self.code) == Some(kind)
    }

    pub(crate) fn is_any(&self, kinds: &[Kind]) -> bool {
        kinds.iter().any(|kind| self.is(*kind))
    }

    /// Sets the machine whose failure would take the VIP down.
    pub(crate) fn if_lost<'a>(mut self, machine: impl Into<Option<&'a str>>) -> Self {
        self.machine = machine.into().map(line);
        self
    }

    /// Replaces this reason's remedy with that of `cause`, if one is given.
    pub(super) fn caused_by(mut self, cause: Option<&Self>) -> Self {
        if let Some(cause) = cause {
            (self.remedy, self.postponed) = (cause.remedy.clone(), cause.postponed.clone());
        }
        self
    }

    /// Returns a copy in which each serialized string is cut to one line of limited length. These
    /// strings may come from another host, so their size cannot be trusted.
    fn bounded(&self) -> Self {
        Self {
            machine: self.machine.as_deref().map(line),
            postponed: self.postponed.clone(),
            code: line(&self.code),
            what: line(&self.what),
            remedy: line(&self.remedy),
            ..*self
        }
    }
}

/// Ignores `kind`, so that a reason still equals itself after a round trip through JSON.
impl PartialEq for Reason {
    fn eq(&self, other: &Self) -> bool {
        let [one, other] = [self, other].map(|reason| {
            let texts = [&reason.code, &reason.what, &reason.remedy];
            (reason.state, texts, &reason.machine, &reason.postponed)
        });
        one == other
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what, self.remedy)
    }
}

impl Verdict {
    pub(crate) fn unknown(what: impl AsRef<str>, remedy: impl AsRef<str>) -> Self {
        Self::of(State::Unknown.because(Kind::NotChecked, what, remedy))
    }

    pub(crate) fn of(reason: Reason) -> Self {
        Self {
            state: reason.state,
            reasons: vec![reason],
            ..Self::default()
        }
    }

    /// Adds a reason, or a note if its state is `Ready`.
    pub(super) fn push(&mut self, reason: Reason) {
        match reason.state == State::Ready {
            true => self.notes.push(reason),
            false => self.reasons.push(reason),
        }
    }

    pub(super) fn reasons_and_notes(&self) -> impl Iterator<Item = &Reason> {
        self.reasons.iter().chain(&self.notes)
    }

    /// Returns the first reason of this `kind`, or of a special case of it.
    pub(super) fn find(&self, kind: Kind) -> Option<&Reason> {
        self.reasons.iter().find(|reason| reason.is(kind))
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.find(kind).is_some()
    }

    /// Records that we cannot tell whether the VIP is up. The explanation `what` becomes the first
    /// problem in the verdict, and replaces any others of the same `kind`.
    ///
    /// Problems with the severity `AtRisk` are changed to `Unknown`, because `AtRisk` would imply
    /// that the VIP is up.
    pub(super) fn mark_unknown(&mut self, kind: Kind, what: &str, remedy: &str) {
        self.drop_risks();
        self.reasons.retain(|reason| !reason.is(kind));
        self.reasons
            .insert(0, State::Unknown.because(kind, what, remedy));
    }

    /// Removes the reasons that are only symptoms of a problem of the kind `cause`.
    pub(super) fn hide_symptoms(&mut self, cause: Kind) {
        self.reasons
            .retain(|reason| !reason.is_any(cause.rules().hides));
    }

    /// Turns each `AtRisk` into `Unknown`, because `AtRisk` would imply that the VIP is served.
    pub(super) fn drop_risks(&mut self) {
        for reason in &mut self.reasons {
            if reason.state == State::AtRisk {
                reason.state = State::Unknown;
            }
        }
    }

    /// Sorts and deduplicates the reasons, and derives the verdict's state from them. `takeover` is
    /// the estimated failover time, or `None` if a failover would fail, which rules out `Ready`.
    pub(crate) fn conclude(mut self, takeover: Option<Duration>) -> Self {
        let is_service_unknown =
            |reason: &Reason| reason.state == State::Unknown && reason.is_any(OF_SERVICE);
        if self.reasons.iter().any(is_service_unknown) {
            // If all other machines of a site are off, this host reports both "the store is
            // unreachable" and "no neighbour replies". List the store first. The other message
            // would send the operator to check this host's network connection, which is fine.
            let is_cause =
                |reason: &Reason| reason.state == State::Unknown && reason.is(Kind::StoreSilent);
            self.reasons
                .sort_by_key(|reason| (!is_cause(reason), !is_service_unknown(reason)));
            self.drop_risks();
        }
        // Do not report that hosts have different VIPs while a new VIP is still being probed. That
        // message tells the operator to configure the VIP on the other hosts, which must wait until
        // the VIP is known to be free.
        if self.has(Kind::NewAddress) {
            self.hide_symptoms(Kind::NewAddress);
        }
        let mut reasons = distinct(self.reasons.iter().map(Reason::bounded));
        // Sort by severity. Within one severity, `Removed` (an outdated config file) comes first,
        // because it explains other problems such as differing VIPs or a missing standby.
        // `NoWitness` comes last.
        reasons.sort_by_key(|reason| (!reason.is(Kind::Removed), reason.is(Kind::NoWitness)));
        reasons.sort_by_key(|reason| Reverse(reason.state));
        let worst = reasons.first().map(|reason| reason.state);
        let state = worst
            .or(takeover.and(Some(State::Ready)))
            .unwrap_or_default();
        let within = takeover.filter(|_| state == State::Ready);
        Self {
            state,
            within_ms: within.and_then(|time| time.as_millis().try_into().ok()),
            reasons,
            notes: distinct(self.notes.iter().map(Reason::bounded)),
            unchecked: distinct(self.unchecked.iter().map(|what| line(what))),
            replaces_leader: takeover.is_some() && state != State::Down,
        }
    }

    /// Returns the worst problem or, if there is none, the expected failover time, as a sentence.
    pub(crate) fn summary(&self) -> String {
        let tenths = self.within_ms.map(|millis| millis.div_ceil(100));
        match (self.reasons.first(), tenths) {
            (Some(reason), _) => reason.what.clone(),
            (None, Some(tenths)) => format!(
                "if any one machine fails, the VIP is served again within {}.{} s",
                tenths / 10,
                tenths % 10
            ),
            (None, None) => "nothing was checked".to_owned(),
        }
    }
}

/// Returns the output line and exit status of a Nagios-style monitoring plugin, based on the worst
/// of these groups.
pub(crate) fn check_line(all: &[(String, Verdict)]) -> (String, u8) {
    let severity = |(_, verdict): &&(String, Verdict)| (verdict.state, verdict.within_ms);
    let Some((group, worst)) = all.iter().rev().max_by_key(severity) else {
        let line = "UNKNOWN: there is no group".to_owned();
        return (line, State::Unknown.number());
    };
    let alike = all.iter().filter(|(_, other)| other.state == worst.state);
    let subject = match all.len() {
        _ if group.is_empty() => String::new(),
        1 => format!("{group}: "),
        total if worst.state == State::Ready => format!("{total} groups: "),
        total => format!("{} of {total} groups: {group}: ", alike.count()),
    };
    let (summary, unchecked) = (worst.summary(), worst.unchecked.join("; "));
    let mut what = match &worst.reasons[..] {
        [] if unchecked.is_empty() => summary,
        [] => format!("{summary} (not checked: {unchecked})"),
        [only] => only.to_string(),
        [first, more @ ..] => format!(
            "{first} (and {} more; see `vip-elector status`)",
            more.len()
        ),
    };
    // This one-line summary normally describes only the worst group. Make an exception for a
    // manually added VIP in any other group. The operator must remove that VIP before following any
    // advice to power on a host.
    let mut others = all.iter().filter(|(other, _)| other != group);
    if let Some(manual) = others.find_map(|(_, verdict)| verdict.find(Kind::ByHand)) {
        what += &format!("; also, {manual}");
    }
    let shown = [
        Kind::LacksCheck,
        Kind::OtherFile,
        Kind::CheckWarns,
        Kind::UnreadFile,
    ];
    let note = all.iter().find_map(|(group, verdict)| {
        let note = &verdict.notes.iter().find(|note| note.is_any(&shown))?.what;
        Some(match all.len() {
            1 => format!("; note: {note}"),
            _ => format!("; note on {group}: {note}"),
        })
    });
    what.extend(note.filter(|_| worst.state == State::Ready));
    // Replace `|`, because monitoring systems treat what follows it as performance data.
    let text = format!("{}: {subject}{what}", worst.state.name().to_uppercase()).replace('|', "/");
    (printable(&text), worst.state.number())
}

fn distinct<T: PartialEq>(all: impl Iterator<Item = T>) -> Vec<T> {
    all.fold(Vec::new(), |mut distinct, item| {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
        distinct
    })
}

pub(crate) fn line(text: &str) -> String {
    let words = Vec::from_iter(text.split_whitespace());
    cut(&printable(&words.join(" ")), MAX_SENTENCE)
}
