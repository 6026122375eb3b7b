//! Pure: holds back a follower's VIP while a machine outside Patroni's cluster answers ARP or NDP
//! for it, as a server does whose address was entered by mistake. Such a server may drop pings.
//!
//! The probes run from the daemon's start, so that a takeover finds their result ready. They end
//! permanently once a member has held the VIP, so that no other machine can block a failover.

use crate::election::status::Occupant;

/// How many probes in a row must go unanswered before a VIP that was in use counts as free. One is
/// not enough, because a frame may be lost.
const SILENT_PROBES: u8 = 3;

/// The result of probing a follower's VIPs once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// No probe could be sent, because an interface is missing or has no carrier.
    NoLink,
    /// No machine has answered, except for proxies.
    Silence,
    /// A machine outside Patroni's cluster has answered.
    UnknownHost(Occupant),
    /// A member of Patroni's cluster, possibly this host, holds the VIP.
    Member,
}

/// What a follower's probes have shown so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipCheck {
    /// The first probe has not ended yet.
    Pending,
    /// No other machine is known to have the VIP.
    Free,
    /// This machine has the VIP, and has missed the last `silent` probes.
    InUse { occupant: Occupant, silent: u8 },
    /// A member has held the VIP, so no more probes are needed.
    Over,
}

impl VipCheck {
    /// Updates the state with the result of a probe.
    pub const fn record(&mut self, finding: Finding) {
        *self = match (*self, finding) {
            (Self::Over, _) | (_, Finding::Member) => Self::Over,
            (_, Finding::UnknownHost(occupant)) => Self::InUse {
                occupant,
                silent: 0,
            },
            (Self::InUse { .. }, Finding::NoLink) => *self,
            (Self::InUse { occupant, silent }, Finding::Silence) if silent + 1 < SILENT_PROBES => {
                Self::InUse {
                    occupant,
                    silent: silent + 1,
                }
            }
            (_, Finding::NoLink | Finding::Silence) => Self::Free,
        };
    }

    /// Returns the machine because of which this host must not take the VIP, if any.
    pub const fn occupant(&self) -> Option<Occupant> {
        match self {
            Self::InUse { occupant, .. } => Some(*occupant),
            Self::Pending | Self::Free | Self::Over => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;

    /// Feeds one finding per letter: `u` an unknown host, `m` a member, `n` no link, or silence.
    /// Returns after each whether the VIP is held back (`x`) or not (`.`).
    fn play(findings: &str) -> String {
        let (address, mac) = ([10, 0, 0, 9].into(), [2; 6]);
        let mut check = VipCheck::Pending;
        let step = |letter| {
            check.record(match letter {
                'u' => Finding::UnknownHost(Occupant { address, mac }),
                'm' => Finding::Member,
                'n' => Finding::NoLink,
                _ => Finding::Silence,
            });
            check.occupant().map_or('.', |_| 'x')
        };
        findings.chars().map(step).collect()
    }

    #[test]
    fn used_vip_is_held_back_until_three_probes_in_a_row_go_unanswered() {
        assert_eq!(play("-u--u---"), ".xxxxxx.");
        assert_eq!(play("nunnn---"), ".xxxxxx.");
    }

    #[test]
    fn unknown_host_is_ignored_once_a_member_has_held_vip() {
        assert_eq!(play("umu"), "x..");
    }
}
