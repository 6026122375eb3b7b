//! Pure: the states of a host that reports and the store only carry as sentences.
//!
//! Released hosts write these words, so they cannot change. Only this file looks for them.

use std::fmt;

use vip_core::election::status::NoVotersReason;
use vip_core::election::target::Blocker;

/// A state of a host that a command or the verdict acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reported {
    Drained,
    /// It pauses after it has lost the address several times.
    Pausing,
    /// Another program has added the address.
    ForeignAddress,
    /// That program may be stopped now.
    Prepared,
    /// It does not lead because the address is in use, and keepalived runs on it.
    Keepalived,
    /// It leads, and no other host answers it.
    Unheard,
}

impl Reported {
    /// Returns whether a sentence about a host tells of this state.
    pub(crate) fn is_in(self, sentence: &str) -> bool {
        let words = self.to_string();
        match self {
            Self::Drained => sentence.starts_with(&words),
            Self::Unheard => sentence == words,
            Self::Pausing | Self::ForeignAddress | Self::Prepared | Self::Keepalived => {
                sentence.contains(&words)
            }
        }
    }

    /// Returns whether a sentence about a host says that another program has the address there.
    pub(crate) fn is_inheritable(sentence: &str) -> bool {
        Self::ForeignAddress.is_in(sentence) || Self::Prepared.is_in(sentence)
    }
}

impl fmt::Display for Reported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drained => f.write_str("drained"),
            Self::Pausing => f.write_str("lets others go first"),
            Self::ForeignAddress => Blocker::Foreign.fmt(f),
            Self::Prepared => f.write_str(
                "the address is already on this host, which leads as soon as the program that added it is stopped",
            ),
            Self::Keepalived => f.write_str("keepalived runs on this host"),
            Self::Unheard => NoVotersReason::NobodyAnswers.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Reported::*;
    use super::*;
    use crate::status::why::NotLeading;

    #[test]
    fn a_state_is_read_as_it_was_written() {
        let read = |sentence: &dyn fmt::Display| {
            let all = [Drained, Pausing, ForeignAddress, Prepared, Unheard].into_iter();
            Vec::from_iter(all.filter(|state| state.is_in(&sentence.to_string())))
        };
        let foreign = &Blocker::Foreign;
        assert_eq!(read(&NotLeading::Blocked(foreign)), [ForeignAddress]);
        assert_eq!(
            read(&NotLeading::WasBlocked(foreign)),
            [Pausing, ForeignAddress]
        );
        assert_eq!(read(&NotLeading::Prepared), [Prepared]);
        assert_eq!(read(&NotLeading::Unhealthy("the pool is drained")), []);
        // As released hosts write them.
        assert_eq!(read(&"drained by root@web1"), [Drained]);
        assert_eq!(
            read(&"it lets others go first for up to 10 minutes"),
            [Pausing]
        );
        assert_eq!(read(&"no other host answers"), [Unheard]);
    }
}
