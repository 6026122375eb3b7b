//! Pure: how long the other hosts wait for the lock of a leader that has died, and why that is not as
//! short as it could be.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::watch;
use vip_core::election::lease::{LeaseTerms, QUICK_LOCK_DELAY};
use vip_core::election::status::{LongLeaseReason, Phase, Status, VoterSupport};

use crate::config::{Config, Group, ShortLeaseObstacle, quick_limit};

/// What may keep the leaders of a group on this host from being quick.
#[derive(Clone, Debug)]
pub struct Obstacles {
    /// A setting that does.
    pub setting: Option<&'static str>,
    /// Why the kernel cannot mute an address at present.
    pub no_fence: watch::Receiver<Option<String>>,
    /// Whether Consul's raft leader runs on this host. If both are lost, Consul elects another one
    /// before anybody can take over.
    pub beside_store_leader: Arc<AtomicBool>,
}

impl Obstacles {
    /// Returns the obstacle that must be removed first.
    fn first(&self) -> Option<String> {
        let no_fence = self.no_fence.borrow().clone();
        no_fence.or_else(|| self.setting.map(str::to_owned))
    }
}

impl Default for Obstacles {
    /// There are none.
    fn default() -> Self {
        Self {
            setting: None,
            no_fence: watch::channel(None).1,
            beside_store_leader: Arc::default(),
        }
    }
}

/// Returns the setting that keeps the leaders of a group from being quick, whatever the kernel can do
/// and the other hosts say. `has_too_many_groups` says whether the pacing rules that out.
pub fn setting(config: &Config, group: &Group, has_too_many_groups: bool) -> Option<&'static str> {
    ShortLeaseObstacle::of(config, group, !has_too_many_groups).map(name_setting)
}

/// Returns how reports name an obstacle.
pub(crate) const fn name_setting(obstacle: ShortLeaseObstacle) -> &'static str {
    match obstacle {
        ShortLeaseObstacle::NoKernelLease => "--kernel-lease=off",
        ShortLeaseObstacle::TooManyGroups => {
            "this process had more than 100 groups when the group began; with fewer, a restart ends that"
        }
        ShortLeaseObstacle::ChosenLockDelay => "--lock-delay is set",
        ShortLeaseObstacle::RareHeartbeats => "--peer-interval is longer than 300ms",
    }
}

/// Says for `check-config` whether leaders shorten their lock-delay. `None` if no address is managed.
pub fn outlook(config: &Config) -> Option<String> {
    if !config.manage_vip || config.groups.is_empty() {
        return None;
    }
    let obstacle = |group: &Arc<Group>| match config.vouches() {
        true => setting(config, group, false),
        false => Some("the hosts do not vouch for one another"),
    };
    let obstacles: Option<Vec<_>> = config.groups.iter().map(obstacle).collect();
    let shortened =
        "a default lock-delay is shortened to 0.5 s while other hosts vouch for the leader";
    let limit = quick_limit(config.groups.len());
    Some(match (obstacles.as_deref(), limit) {
        (Some([why, ..]), _) => format!("the lock-delay is never shortened to 0.5 s: {why}"),
        (_, Some(limit)) => format!("{shortened}, but not with more than {limit}"),
        (_, None) => shortened.to_owned(),
    })
}

/// How soon another host takes over from a leader that has died.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Takeover {
    /// How long the other hosts wait once they have noticed it.
    pub(super) lock_delay: Duration,
    /// Why they do not wait for [`QUICK_LOCK_DELAY`] only.
    pub(super) not_quick: Option<String>,
}

/// Returns how soon another host takes over from this one. `None` if this host does not lead, or does
/// not manage the address. `terms` are those of the group, and `is_fenced` says whether the kernel has
/// said that it mutes the address in time.
pub(super) fn of(
    terms: &LeaseTerms,
    obstacles: &Obstacles,
    status: &Status,
    is_fenced: bool,
) -> Option<Takeover> {
    let Phase::Leading(lease) = &status.phase else {
        return None;
    };
    if !terms.is_managed() {
        return None;
    }
    // A leader shortens its lease before it lets the others wait for no longer.
    let is_short = lease.terms().lock_delay() < terms.lock_delay();
    let not_quick = obstacles.first().or_else(|| {
        let why = match (&status.backing, status.caution) {
            (Some(VoterSupport::Nobody(_)) | None, _) => "nobody vouches for it",
            (_, Some(caution)) => return Some(explain(caution)),
            _ if !is_short => {
                "consul or a host that vouches answers late, or the only such host runs its raft leader"
            }
            _ if !is_fenced => "it has just begun to lead",
            _ => return None,
        };
        Some(why.to_owned())
    });
    Some(Takeover {
        lock_delay: match not_quick {
            Some(_) => terms.lock_delay(),
            None => QUICK_LOCK_DELAY,
        },
        not_quick,
    })
}

fn explain(caution: LongLeaseReason) -> String {
    match caution {
        LongLeaseReason::Bypassed => {
            "another interface of the leader answers for the address, and nothing mutes it there; its log names the \
             interface, which needs arp_ignore=1 and arp_announce=2"
                .to_owned()
        }
        LongLeaseReason::TooManyHosts(most) => {
            format!("with as many groups as this process had when the group began, that needs {most} hosts or fewer")
        }
        LongLeaseReason::Lapsed => {
            "a lease of 0.5 s has run out in the last 10 minutes: a host or consul may be too busy for it"
                .to_owned()
        }
        LongLeaseReason::Calming => {
            "with more than 16 groups, it first waits for 5 s without a handover, a restart or a late answer"
                .to_owned()
        }
        LongLeaseReason::SeldomVoter => {
            "another host is stopping, or had more than 100 groups when the group began there; with fewer, a restart of \
             that host ends that"
                .to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::lease::Lease;
    use vip_core::election::status::NoVotersReason;
    use vip_core::election::time::Timestamp;

    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    fn usual() -> LeaseTerms {
        LeaseTerms::managed(Duration::from_secs(3), TTL)
    }

    /// A leader that is quick, and whom others vouch for.
    fn quick() -> Status {
        leading(LeaseTerms::managed(QUICK_LOCK_DELAY, TTL), true)
    }

    fn leading(terms: LeaseTerms, has_voters: bool) -> Status {
        Status {
            phase: Phase::Leading(Lease::new(terms, Timestamp::ZERO)),
            backing: Some(match has_voters {
                true => VoterSupport::Voters {
                    hosts: ["web2".to_owned()].into(),
                    needed: false,
                },
                false => VoterSupport::Nobody(NoVotersReason::NobodyAnswers),
            }),
            ..Status::default()
        }
    }

    #[test]
    fn how_soon_a_dead_leader_is_replaced_and_why_not_sooner() {
        let none = Obstacles::default();
        let setting = Obstacles {
            setting: Some("--lock-delay is set"),
            ..Obstacles::default()
        };
        let removed = Obstacles {
            no_fence: watch::channel(Some("somebody has removed it".to_owned())).1,
            ..setting.clone()
        };
        let on_many_hosts = Status {
            caution: Some(LongLeaseReason::TooManyHosts(5)),
            ..leading(usual(), true)
        };
        let rows = [
            (
                &none,
                on_many_hosts,
                true,
                Some(
                    "with as many groups as this process had when the group began, that needs 5 hosts or fewer",
                ),
            ),
            (&none, quick(), true, None),
            (&none, quick(), false, Some("it has just begun to lead")),
            (
                &none,
                leading(usual(), false),
                true,
                Some("nobody vouches for it"),
            ),
            (
                &none,
                leading(usual(), true),
                true,
                Some(
                    "consul or a host that vouches answers late, or the only such host runs its raft leader",
                ),
            ),
            (&removed, quick(), true, Some("somebody has removed it")),
            (
                &setting,
                leading(usual(), false),
                true,
                Some("--lock-delay is set"),
            ),
        ];
        for (obstacles, status, is_fenced, not_quick) in rows {
            let expected = Takeover {
                lock_delay: match not_quick {
                    Some(_) => Duration::from_secs(3),
                    None => Duration::from_millis(500),
                },
                not_quick: not_quick.map(str::to_owned),
            };
            let found = of(&usual(), obstacles, &status, is_fenced);
            assert_eq!(found, Some(expected));
        }
        assert_eq!(of(&usual(), &none, &Status::default(), false), None);
        let companion = LeaseTerms::companion(Duration::from_secs(2), TTL);
        assert_eq!(of(&companion, &none, &quick(), false), None);
    }
}
