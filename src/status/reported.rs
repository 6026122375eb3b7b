//! Pure: the states, such as "drained", that a host reports to other processes. Each is sent both
//! as a code and as a sentence.

use serde::{Deserialize, Serialize};
use vip_core::election::target::Blocker;
use vip_store::reason::NotLeadingReason;
use vip_store::text::{cut, printable};

/// A state of a host that a command or the verdict acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reported {
    Drained,
    /// The host lets others lead first, because it has lost the VIP several times (hold-down).
    HoldDown,
    /// Another program has added the VIP on the host.
    ForeignAddress,
    /// Another program holds the VIP on the host, and the host will lead as soon as that program is
    /// stopped.
    Prepared,
    /// The VIP is in use, and keepalived runs on the host.
    Keepalived,
    /// The host leads, and no other host answers its heartbeats.
    NoHostReplies,
}

impl Reported {
    const ALL: [Self; 6] = [
        Self::Drained,
        Self::HoldDown,
        Self::ForeignAddress,
        Self::Prepared,
        Self::Keepalived,
        Self::NoHostReplies,
    ];

    /// Returns the state's machine-readable code. Other processes depend on it, so it must never
    /// change.
    pub(crate) const fn code(self) -> &'static str {
        match self {
            Self::Drained => "drained",
            Self::HoldDown => "hold-down",
            Self::ForeignAddress => "foreign-address",
            Self::Prepared => "prepared",
            Self::Keepalived => "keepalived",
            Self::NoHostReplies => "no-host-answers",
        }
    }

    /// Returns the state to report for a condition that keeps this host from holding the VIP, if
    /// there is one.
    pub(super) fn of_blocker(blocker: &Blocker) -> Option<Self> {
        (*blocker == Blocker::Foreign).then_some(Self::ForeignAddress)
    }
}

/// A host's status in two forms: a sentence for people, and machine-readable states, such as
/// `Drained`, for programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Statement {
    pub(crate) text: String,
    pub(crate) states: Vec<Reported>,
}

impl Statement {
    /// Parses what a host has sent. Ignores unknown codes, which a later version may send.
    pub(crate) fn read(text: &str, codes: &[String]) -> Self {
        let is_stated = |state: &Reported| codes.iter().any(|code| code == state.code());
        Self {
            text: text.to_owned(),
            states: Reported::ALL.into_iter().filter(is_stated).collect(),
        }
    }

    pub(crate) fn has(&self, state: Reported) -> bool {
        self.states.contains(&state)
    }

    /// Returns whether another program, such as keepalived, holds the VIP on the host, so that
    /// vip-elector could take it over there.
    pub(crate) fn is_inheritable(&self) -> bool {
        self.has(Reported::ForeignAddress) || self.has(Reported::Prepared)
    }
}

impl From<String> for Statement {
    fn from(text: String) -> Self {
        Self {
            text,
            states: Vec::new(),
        }
    }
}

/// The maximum length of a reason in a report, in characters.
const MAX_REASON: usize = 500;

/// Why a host cannot lead a group, as the host writes it into its report for that group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct ReportedReason {
    why: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    codes: Vec<String>,
    since: String,
    /// The ID of the writer's session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
}

impl ReportedReason {
    pub(crate) fn new(reason: NotLeadingReason, session: Option<String>) -> Self {
        Self {
            why: cut(&reason.why, MAX_REASON),
            codes: reason.codes,
            since: reason.since,
            session,
        }
    }

    /// Returns whether `self` and `other` are the same reason, possibly in different words.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        (&self.since, &self.codes, &self.session) == (&other.since, &other.codes, &other.session)
    }

    /// Returns the reason in a form that is safe to show.
    pub(crate) fn read(self) -> NotLeadingReason {
        let line = |text: &str| cut(&printable(text), MAX_REASON);
        NotLeadingReason {
            why: line(&self.why),
            codes: self.codes,
            since: line(&self.since),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Reported::*;
    use super::*;
    use crate::status::why::NotLeading;

    #[test]
    fn reasons_for_not_leading_have_their_states() {
        let foreign = &Blocker::Foreign;
        for (reason, states) in [
            (NotLeading::Blocked(foreign), &[ForeignAddress][..]),
            (NotLeading::WasBlocked(foreign), &[HoldDown, ForeignAddress]),
            (NotLeading::Prepared, &[Prepared]),
            (NotLeading::Unhealthy(&"the pool is drained".into()), &[]),
        ] {
            assert_eq!(reason.states(), states);
        }
    }

    #[test]
    fn codes_sent_by_previous_release_are_recognised() {
        for (name, states) in [
            ("codes", &[ForeignAddress][..]),
            ("code-drained", &[Drained]),
            ("code-hold-down", &[HoldDown]),
            ("code-prepared", &[Prepared]),
            ("code-keepalived", &[ForeignAddress, Keepalived]),
            ("code-no-host-answers", &[NoHostReplies]),
        ] {
            let root = env!("CARGO_MANIFEST_DIR");
            let path = format!("{root}/tests/released/3cdee8f6/status-{name}.json");
            let report: crate::status::Report =
                serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
            assert_eq!(report.groups[0].statement().states, states, "{name}");
        }
    }

    #[test]
    fn state_codes_are_parsed_regardless_of_message_text() {
        let codes = "drained hold-down foreign-address prepared keepalived no-host-answers later";
        let codes = Vec::from_iter(codes.split(' ').map(str::to_owned));
        assert_eq!(Statement::read("reworded", &codes).states, Reported::ALL);
        assert_eq!(Statement::read("drained by root@web1", &[]).states, []);
    }
}
