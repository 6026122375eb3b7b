//! Pure: determines when a fault excuses an outage, and when the leader was healthy and had to keep
//! answering.
//!
//! A leader is healthy while no fault affects its host, its network, its Consul agent, the
//! connection to that agent, the lock or all of Consul, no switchover is requested, and Consul
//! responds to it. So neither a standby's fault nor a fault that a leader is designed to tolerate
//! may cause an outage.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::kind::Kind;
use crate::observer::measure::{IN_FLIGHT, Span};

/// How long after a fault is healed it may still cause a VIP's removal, because a leader acts on
/// its earlier knowledge for up to one lock-delay.
const AFTERMATH: Duration = Duration::from_secs(3);

/// Which hosts a fault may keep from leading.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum AffectedHosts {
    /// None: a leader tolerates it, or it affects only those groups that its actions name.
    Nobody,
    /// The host that it affects.
    Victim,
    /// Every host.
    Everybody,
}

impl Kind {
    fn harm(self) -> AffectedHosts {
        match self {
            Self::SecondDaemon
            | Self::PauseBelowLockDelay
            | Self::HeartbeatsOfLeader
            | Self::SlowAnswers
            | Self::LogDiskStill
            | Self::TaskLimit
            | Self::ClockSteps
            | Self::KeyOverwritten
            | Self::SwitchoverToNobody
            | Self::CandidateDeleted
            | Self::HeartbeatsOneWay
            | Self::HeartbeatsBothWays
            | Self::GroupCheckFails
            | Self::GroupCheckFlaps
            | Self::GroupChecksFailInTurn
            | Self::EntryAddedAndRemoved => AffectedHosts::Nobody,
            Self::KillSupervised
            | Self::Kill
            | Self::PauseAboveLockDelay
            | Self::FreezePastLease
            | Self::FreezePastSession
            | Self::Crash
            | Self::Partition
            | Self::CutOffFromClients
            | Self::CutOffFromStore
            | Self::PortFlaps
            | Self::AddressesFlushed
            | Self::Deaf
            | Self::Mute
            | Self::PacketLoss
            | Self::AgentRestart
            | Self::AgentLeave
            | Self::LateRequests
            | Self::LateAnswers
            | Self::LostRequests
            | Self::LostAnswers
            | Self::CutAnswers
            | Self::Resets
            | Self::ServerErrors
            | Self::TooManyRequests
            | Self::DiskFull
            | Self::CheckFlaps
            | Self::CheckFails
            | Self::CheckFailsSilently
            | Self::CheckVanishes
            | Self::LocalHealth
            | Self::Drain
            | Self::Maintenance
            | Self::ServiceForgotten => AffectedHosts::Victim,
            Self::PartitionOfBothLeaders
            | Self::ServersTogether
            | Self::ServersInTurn
            | Self::KeyDeleted
            | Self::SessionDestroyed
            | Self::SessionDestroyedUnheard
            | Self::KeyDeletedUnheard
            | Self::SessionDestroyedFrozen
            | Self::Switchover
            | Self::SwitchoverByCommand => AffectedHosts::Everybody,
        }
    }

    /// Returns the periods during which each of `hosts` is excused from serving the VIP, given that
    /// this fault affected `victim` between `from` and `healed`.
    pub(super) fn hurt(
        self,
        victim: &str,
        hosts: &[Arc<str>],
        (from, healed): (Instant, Instant),
    ) -> Vec<Span> {
        let harm = self.harm();
        let hurt = |host: &&Arc<str>| match harm {
            AffectedHosts::Nobody => false,
            AffectedHosts::Victim => ***host == *victim,
            AffectedHosts::Everybody => true,
        };
        let span = |host: &Arc<str>| excuse(host, (from, healed));
        hosts.iter().filter(hurt).map(span).collect()
    }

    /// Returns whether this fault may move only the selected group.
    pub(super) fn moves_one_group(self) -> bool {
        matches!(self, Self::Switchover | Self::SwitchoverByCommand)
    }
}

/// Returns the period during which `host` is excused for a fault between `from` and `healed`.
pub(super) fn excuse(host: &str, (from, healed): (Instant, Instant)) -> Span {
    Span {
        host: host.into(),
        // Requests that were sent just before the fault are not answered either.
        from: from - IN_FLIGHT,
        until: Some(healed + AFTERMATH),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_marks_only_the_hosts_it_affects_as_impaired() {
        let hosts = ["web1", "web2", "web3"].map(Arc::from);
        let now = Instant::now();
        let hurt = |kind: Kind| {
            let spans = kind.hurt("web2", &hosts, (now, now)).into_iter();
            spans.map(|span| span.host).collect::<Vec<_>>()
        };
        assert_eq!(hurt(Kind::Partition), [Arc::from("web2")]);
        assert_eq!(hurt(Kind::ServersTogether), hosts);
        assert_eq!(hurt(Kind::SlowAnswers), []);
    }
}
