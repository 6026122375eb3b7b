//! Pure: the per-group results that `failover` prints.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use thiserror::Error;

use super::plan::{OperatorClaim, Refusal};
use crate::operate::render::reasons::{Reason, Reasons, without_numbers};

/// A placeholder for any IP address, so that results that differ only in their VIP are grouped
/// together.
const ANY: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// A group's trigger key and the result to print for that group.
pub(super) type Line<'a> = (&'a str, Outcome);

/// The progress or result of `failover` for one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
pub(super) enum Outcome {
    #[error("{0}")]
    Waits(OperatorClaim),
    #[error(
        "nothing was changed: to fail over now, power off the previous leader, then run `vip-elector failover --force`"
    )]
    NotForced,
    #[error("nothing was changed: {0}")]
    Refused(Refusal),
    /// The write to the store failed with this error message.
    #[error("{0}")]
    NotWritten(String),
    #[error("failover forced; a standby takes over after the lock-delay")]
    Forced,
    #[error(
        "wait skipped; the leader now adds the VIP. If the leader's config file lacks the VIP, add it there and reload now"
    )]
    Recorded,
    #[error("{0} leads now")]
    NewLeader(String),
    #[error("no leader yet; run `vip-elector status` to see why")]
    NoLeaderYet,
}

impl Reason for Outcome {
    fn kind(&self) -> Self {
        let mut kind = self.clone();
        match &mut kind {
            Self::Waits(OperatorClaim::Unused(quoted) | OperatorClaim::Released(quoted))
            | Self::Refused(Refusal::StillHeld(quoted))
            | Self::NotWritten(quoted) => {
                *quoted = without_numbers(quoted);
            }
            Self::Refused(Refusal::DaemonResponds(_, at)) => *at = SocketAddr::new(ANY, 0),
            Self::Refused(
                Refusal::VipInUse(address, quoted) | Refusal::CannotProbe(address, quoted),
            ) => (*address, *quoted) = (ANY, without_numbers(quoted)),
            Self::Waits(OperatorClaim::LeaderIsOff { .. })
            | Self::Refused(
                Refusal::Held(_)
                | Refusal::NotALock
                | Refusal::Paused(_)
                | Refusal::SessionlessLeader(_)
                | Refusal::VipUnknown
                | Refusal::Changed
                | Refusal::NotNamed
                | Refusal::NewVip(_),
            )
            | Self::NotForced
            | Self::Forced
            | Self::Recorded
            | Self::NewLeader(_)
            | Self::NoLeaderYet => {}
        }
        kind
    }
}

/// Formats the results, printing each distinct message once together with the groups that it
/// applies to.
pub(super) fn show(lines: Vec<Line<'_>>) -> String {
    if let [(key, outcome)] = lines.as_slice() {
        return format!("{key}: {outcome}");
    }
    let mut reasons = Reasons::new();
    for (key, outcome) in lines {
        reasons.add(key, outcome);
    }
    reasons.show().trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_differing_only_in_vip_are_merged() {
        let answers = |last| {
            let location = "on this host".to_owned();
            Outcome::Refused(Refusal::VipInUse([192, 0, 2, last].into(), location))
        };
        let shown = show(vec![("a", answers(1)), ("b", answers(2))]);
        assert!(shown.contains("192.0.2.1 is still in use"), "{shown}");
        assert!(shown.ends_with("\n    a, b"), "{shown}");
    }

    #[test]
    fn output_suggests_a_separate_failover_command_for_each_waiting_group() {
        let lines = ["vip/a", "vip/b c"].map(crate::operate::failover::waits_for_new_vip);
        let shown = show(lines.into());
        for command in ["failover --force vip/a`", "failover --force 'vip/b c'`"] {
            assert!(shown.contains(command), "{shown}");
        }
    }

    #[test]
    fn output_does_not_merge_different_leaders_whose_names_are_ip_addresses() {
        let led = |host: &str| Outcome::NewLeader(host.to_owned());
        assert_eq!(
            show(vec![("a", led("10.0.0.1")), ("b", led("10.0.0.2"))]),
            "  10.0.0.1 leads now\n    a\n  10.0.0.2 leads now\n    b"
        );
    }
}
