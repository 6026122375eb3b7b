//! Pure: reports how long the other hosts would wait to replace a dead leader, and what, if
//! anything, prevents a fast takeover (one that does not wait for the leader's session to end).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::watch;
use vip_core::election::lease::LeaseParams;
use vip_core::election::status::{LongLeaseReason, Phase, Status, VoterSupport};

use crate::config::{Config, Group, ShortLeaseObstacle};

/// The remedy if hosts can reach the store but do not receive each other's heartbeats.
pub(crate) const OPEN_THE_PORT: &str =
    "open UDP port 8547 (or the port of --peer-listen) between the hosts, in both directions";

/// The conditions on this host that can rule out or delay a fast takeover if it fails as leader.
#[derive(Clone, Debug)]
pub struct Obstacles {
    /// Describes the setting that rules out fast takeover, if there is one.
    pub setting: Option<&'static str>,
    /// Why the nftables fence, which mutes a VIP when its lease ends, is currently unavailable.
    pub no_fence: watch::Receiver<Option<String>>,
    /// Whether the store's raft leader runs on this host. If this host then dies, the failover
    /// takes longer, because the store must first elect a new raft leader.
    pub hosts_raft_leader: Arc<AtomicBool>,
}

impl Obstacles {
    /// Returns what rules out fast takeover on this host, if anything. That is either the nftables
    /// fence being unavailable, or a configuration setting. If both apply, the fence is reported.
    fn first(&self) -> Option<String> {
        let no_fence = self.no_fence.borrow().clone();
        no_fence.or_else(|| self.setting.map(str::to_owned))
    }
}

impl Default for Obstacles {
    /// Returns the state in which nothing prevents a fast takeover.
    fn default() -> Self {
        Self {
            setting: None,
            no_fence: watch::channel(None).1,
            hosts_raft_leader: Arc::default(),
        }
    }
}

/// Describes the setting, if any, that rules out fast takeover for `group` regardless of the kernel
/// and the other hosts. `has_too_many_groups` is true if the number of groups rules it out.
pub(crate) fn setting(
    config: &Config,
    group: &Group,
    has_too_many_groups: bool,
) -> Option<&'static str> {
    ShortLeaseObstacle::of(config, group, !has_too_many_groups).map(name_setting)
}

/// Describes, for status messages, a setting that rules out fast takeover.
pub(crate) const fn name_setting(obstacle: ShortLeaseObstacle) -> &'static str {
    match obstacle {
        ShortLeaseObstacle::NoKernelLease => "--kernel-lease=off",
        ShortLeaseObstacle::TooManyGroups => {
            "the daemon had more than 100 groups when this group started (restart it once it has fewer)"
        }
        ShortLeaseObstacle::LongLockDelay => "--lock-delay is longer than 2s",
        ShortLeaseObstacle::RareHeartbeats => {
            "--peer-interval is longer than a fifth of the lock-delay"
        }
    }
}

/// Returns the sentence for `check-config` on how soon a dead leader is replaced. `None` if the
/// daemon manages no VIP or runs in Patroni mode.
pub fn describe_failover(config: &Config) -> Option<String> {
    if !config.manage_vip || config.groups.is_empty() || config.follow.is_some() {
        return None;
    }
    let obstacle = |group: &Arc<Group>| match config.vouches() {
        true => setting(config, group, !config.pacing().allows_short_lease),
        false => Some("vouching between the hosts is disabled"),
    };
    let obstacles: Option<Vec<_>> = config.groups.iter().map(obstacle).collect();
    Some(match obstacles.as_deref() {
        Some([why, ..]) => {
            let waits = config.groups.iter().map(|group| group.session.lock_delay);
            let wait = waits.max().unwrap_or_default();
            format!(
                "failover starts {wait:?} after the leader's failure is detected; no fast \
                takeover: {why}"
            )
        }
        _ => "a failed leader is replaced after the lock-delay, provided that \
            it has voters and its kernel supports the nftables fence"
            .to_owned(),
    })
}

/// How soon another host takes over from a leader that has died.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Takeover {
    /// How long the other hosts wait: from the leader's death with fast takeover, otherwise from
    /// when they detect it.
    pub(super) lock_delay: Duration,
    /// Why fast takeover is unavailable. `None` if it is available.
    pub(super) slow_reason: Option<String>,
}

/// Returns how soon another host would take over if this one died, given the group's lease
/// parameters `params`. `None` if this host does not lead or does not manage the VIP.
pub(super) fn of(params: &LeaseParams, obstacles: &Obstacles, status: &Status) -> Option<Takeover> {
    if !matches!(status.phase, Phase::Leading(_)) || !params.is_managed() {
        return None;
    }
    let not_quick = obstacles.first().or_else(|| match &status.voter_support {
        Some(VoterSupport::NoVoters(_)) | None => Some("the leader has no voters".to_owned()),
        Some(VoterSupport::Voters { .. }) => status.long_lease_reason.map(explain),
    });
    Some(Takeover {
        lock_delay: match not_quick {
            Some(_) => params.lock_delay(),
            None => params.direct().lock_delay(),
        },
        slow_reason: not_quick,
    })
}

fn explain(caution: LongLeaseReason) -> String {
    match caution {
        LongLeaseReason::MissedVoter => "a voter has just replied late".to_owned(),
        LongLeaseReason::NotYet | LongLeaseReason::Bypassed => "this host has only just become \
            the leader"
            .to_owned(),
        LongLeaseReason::SparseVoter => {
            "another host is stopping, or had more than 100 groups when this group started there \
             (restart its daemon once it has fewer)"
                .to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::lease::{DIRECT_LOCK_DELAY, Lease};
    use vip_core::election::status::NoVotersReason;
    use vip_core::election::time::Timestamp;

    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    fn usual() -> LeaseParams {
        LeaseParams::managed(Duration::from_secs(3), TTL)
            .with_fence()
            .with_direct_lock_delay(DIRECT_LOCK_DELAY)
    }

    /// Returns the status of a leader that has voters and for which fast takeover is available.
    fn fast_status() -> Status {
        leading(usual().direct(), true)
    }

    fn leading(params: LeaseParams, has_voters: bool) -> Status {
        Status {
            phase: Phase::Leading(Lease::new(params, Timestamp::ZERO)),
            voter_support: Some(match has_voters {
                true => VoterSupport::Voters {
                    hosts: ["web2".to_owned()].into(),
                    needed: false,
                },
                false => VoterSupport::NoVoters(NoVotersReason::NoHostReplies),
            }),
            ..Status::default()
        }
    }

    #[test]
    fn takeover_report_gives_lock_delay_and_reason_why_fast_takeover_is_unavailable() {
        let none = Obstacles::default();
        let setting = Obstacles {
            setting: Some("--kernel-lease=off"),
            ..Obstacles::default()
        };
        let removed = Obstacles {
            no_fence: watch::channel(Some("somebody has removed it".to_owned())).1,
            ..setting.clone()
        };
        let new = Status {
            long_lease_reason: Some(LongLeaseReason::NotYet),
            ..leading(usual(), true)
        };
        let rows = [
            (&none, fast_status(), None),
            (
                &none,
                new,
                Some("this host has only just become the leader"),
            ),
            (
                &none,
                leading(usual(), false),
                Some("the leader has no voters"),
            ),
            (&removed, fast_status(), Some("somebody has removed it")),
            (
                &setting,
                leading(usual(), false),
                Some("--kernel-lease=off"),
            ),
        ];
        for (obstacles, status, not_quick) in rows {
            let expected = Takeover {
                lock_delay: match not_quick {
                    Some(_) => Duration::from_secs(3),
                    None => DIRECT_LOCK_DELAY,
                },
                slow_reason: not_quick.map(str::to_owned),
            };
            let found = of(&usual(), obstacles, &status);
            assert_eq!(found, Some(expected));
        }
        assert_eq!(of(&usual(), &none, &Status::default()), None);
        let companion = LeaseParams::companion(Duration::from_secs(2), TTL);
        assert_eq!(of(&companion, &none, &fast_status()), None);
    }
}
