//! Pure: the states, such as "drained", that a host reports to other processes. Each is sent both
//! as a code and as a sentence.
//!
//! Version 0.8 has no codes, and recognises a state by a fixed phrase in the sentence. So our
//! sentences must keep those phrases. We must also look for them in what 0.8 sends, which only
//! [`Statement::read`] does.

use vip_core::election::target::Blocker;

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

    /// Returns the phrase that describes this state in status messages. Do not reword it: hosts
    /// that run version 0.8 recognize the state by this exact text.
    pub(crate) const fn phrase(self) -> &'static str {
        match self {
            Self::Drained => "drained",
            Self::HoldDown => "lets others go first",
            Self::ForeignAddress => {
                "the address is already on this host and was not put there by vip-elector; choose \
                 another virtual IP if it is this host's own, else remove it, or stop what adds it"
            }
            Self::Prepared => {
                "the address is already on this host, which leads as soon as the program that \
                 added it is stopped"
            }
            Self::Keepalived => "keepalived runs on this host",
            Self::NoHostReplies => "no other host answers",
        }
    }

    /// Returns the state to report for a condition that keeps this host from holding the VIP, if
    /// there is one.
    pub(super) fn of_blocker(blocker: &Blocker) -> Option<Self> {
        (*blocker == Blocker::Foreign).then_some(Self::ForeignAddress)
    }

    fn is_in(self, sentence: &str) -> bool {
        match self {
            Self::Drained => sentence.starts_with(self.phrase()),
            Self::NoHostReplies => sentence == self.phrase(),
            Self::HoldDown | Self::ForeignAddress | Self::Prepared | Self::Keepalived => {
                sentence.contains(self.phrase())
            }
        }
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
        let is_stated =
            |state: &Reported| codes.iter().any(|code| code == state.code()) || state.is_in(text);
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

#[cfg(test)]
mod tests {
    use vip_core::election::status::NoVotersReason;

    use super::Reported::*;
    use super::*;
    use crate::status::why::NotLeading;

    #[test]
    fn status_messages_keep_phrases_parsed_by_version_0_8() {
        let read = |sentence: &dyn ToString| Statement::read(&sentence.to_string(), &[]).states;
        let foreign = &Blocker::Foreign;
        for (reason, states) in [
            (NotLeading::Blocked(foreign), &[ForeignAddress][..]),
            (NotLeading::WasBlocked(foreign), &[HoldDown, ForeignAddress]),
            (NotLeading::Prepared, &[Prepared]),
            (NotLeading::Unhealthy(&"the pool is drained".into()), &[]),
        ] {
            assert_eq!(read(&reason), states);
            assert_eq!(reason.states(), states);
        }
        assert_eq!(read(&NoVotersReason::NoHostReplies), [NoHostReplies]);
        // These two sentences are worded as version 0.8 sends them.
        assert_eq!(read(&"drained by root@web1"), [Drained]);
        assert_eq!(
            read(&"it lets others go first for up to 10 minutes"),
            [HoldDown]
        );
    }

    #[test]
    fn state_codes_are_parsed_regardless_of_message_text() {
        let codes = "drained hold-down foreign-address prepared keepalived no-host-answers later";
        let codes = Vec::from_iter(codes.split(' ').map(str::to_owned));
        assert_eq!(Statement::read("reworded", &codes).states, Reported::ALL);
    }
}
