//! Pure: the check for which Consul has refused a session.
//!
//! The check is parsed from the failure's message, because the doctor gets only that text from a
//! daemon's status report. The log keeps Consul's own words, as the Go tool's does.

use std::fmt;

use vip_core::election::cause::Cause;

/// The check that shows whether Consul's gossip still reaches the node.
pub(super) const SERF_HEALTH: &str = "serfHealth";

/// What Consul says before and after the ID of a critical check, and of a missing one.
const CRITICAL: [&str; 2] = ["Check '", "' is in critical state"];
const MISSING: [&str; 2] = ["Missing check '", "' registration"];

/// A check that keeps a host from getting a session. It is displayed like the health of a host that polls the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedCheck<'a> {
    id: &'a str,
    is_critical: bool,
    /// What follows Consul's words: the check's output, or a remedy.
    rest: &'a str,
}

impl<'a> RefusedCheck<'a> {
    /// Returns the check that the message of a failure names, if it is such a refusal.
    pub fn in_message(message: &'a str) -> Option<Self> {
        let read = |[before, after]: [&str; 2], is_critical| {
            let (id, rest) = message.split_once(before)?.1.split_once(after)?;
            Some(Self {
                id,
                is_critical,
                rest,
            })
        };
        read(CRITICAL, true).or_else(|| read(MISSING, false))
    }

    /// Returns this refusal as the cause of a failure.
    pub(super) fn cause(self) -> Cause {
        match self.is_critical {
            true => Cause::CriticalCheck(self.id.to_owned()),
            false => Cause::MissingCheck(self.id.to_owned()),
        }
    }

    /// Returns whether a message refuses a session because this check is critical.
    pub fn is_critical(message: &str, id: &str) -> bool {
        RefusedCheck::in_message(message).is_some_and(|it| it.is_critical && it.id == id)
    }
}

impl fmt::Display for RefusedCheck<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.is_critical {
            true => "critical",
            false => "missing",
        };
        write!(f, "check '{}' is {state}{}", self.id, self.rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_check_and_what_follows_are_shown() {
        for (said, shown) in [
            (
                "rpc error making call: Check 'db' is in critical state: Check 'x' is in critical state",
                Some("check 'db' is critical: Check 'x' is in critical state"),
            ),
            (
                "Missing check 'db' registration; register it",
                Some("check 'db' is missing; register it"),
            ),
            ("Missing node registration", None),
        ] {
            let message = format!("cannot create session 'a': http://h answered 500: {said}");
            let read = RefusedCheck::in_message(&message).map(|it| it.to_string());
            assert_eq!(read.as_deref(), shown);
            assert!(!RefusedCheck::is_critical(&message, "x"));
        }
    }
}
