//! Pure: the invariants that must hold at every instant. They are checked against the simulated
//! kernels and the store's log, not against what a daemon believes.
//!
//! - Two hosts never have the VIP at the same time, whether or not clients can reach them.
//! - While a healthy, undrained leader or voter can reach the clients and the store, some host
//!   answers the clients within [`answer_bound`], whatever faults persist. That time is suspended
//!   while the lock is held by a daemon whose requests arrive but whose responses do not, and
//!   during the wait for a leader that a restored store has forgotten. Hosts without heartbeats
//!   cannot detect a dead switch port. The time restarts once when a host on which the rtnl or
//!   nftables lock is held becomes leader. It is suspended while a process with very many groups,
//!   which has no watchdog, holds the lock and waits for rtnl.
//! - Absent other faults, a leader keeps its VIP while the rtnl or nftables lock is held, and
//!   remains leader afterwards.
//! - No host releases or hands over the lock while its kernel has the VIP, or may still add it.
//! - If a host's probe is answered by a VIP holder that the lock's history does not explain, the
//!   host does not lead for one lock-delay.
//! - No session leads a group after it has sent a release or a handover of the group's lock.
//! - No host has the VIP for longer than its lock-delay after the true send time of the request
//!   that last confirmed its lock, or of the last heartbeat for which a voter vouched. A running
//!   leader vouches for itself once the store has confirmed a voter list that names only the
//!   leader.
//! - A leader-only voter list is sent only after a warning that the store will lose its quorum, and
//!   never permits a fast takeover.
//! - No lease lasts until another host may lead under a voter list that is active or may still be
//!   committed. No host acquires the lock while ignoring a voter list that does not name it.
//! - With the default settings, each [`Promise`] is kept in time.
//! - A process with one group has at most one live session. A second, unrenewed session is allowed
//!   if Consul created it after the request had timed out, or by executing a duplicated request
//!   twice.
//! - After the last fault, a stable leader emerges within [`recovery_bound`].
//! - Absent other faults, a leader whose daemon is killed or frozen is replaced within
//!   [`takeover_bound`]. A broken link between two hosts leads to at most one leader being deposed.
//!   A fault that affects only a standby leads to none being deposed.
//! - Absent other faults, a drained host gives up the VIP, and does not get it while it is drained.
//! - The first leader of a key requests the lock only after its probes have gone unanswered for as
//!   long as the manual specifies. No host has to lead during that time, or while another program
//!   has the VIP.
//! - Absent other faults, no host adds the VIP while another program has it, a switchover target
//!   that has waited in advance replaces that program at once, and only a leader that skipped its
//!   wait steps down for that program. Any other overlap with such a program is counted.
//! - Absent other faults, a host whose `prefer` check fails is handed the lock only by a switchover
//!   from another host whose check fails.
//! - While the store responds within a second, a host with a fence leads within 20 s of a crash or
//!   a pause, and remains leader.
//! - No host that knows of a pause takes the lock from the paused leader, or steps down for its
//!   health or a better host, unless an operator asks for a move. If all hosts know of the pause,
//!   the VIP does not move, and the paused leader answers even while it is unhealthy.
//! - No leader adds the VIP before `before-leader` has succeeded in its tenure. No `before-leader`
//!   starts while another host runs `before-standby` within its lease, unless the store has lost
//!   data or the lock-delays differ. Time in which a hook runs is excused as an outage.
//! - A fault in one of several groups costs no other group its leader. At the end, every live
//!   session is used by a group, and every locked key is held by a session of its own group.
//!
//! The time within which some host must answer is also suspended or restarted in these cases:
//!
//! - Messages are lost or delayed, etcd is full, or the trigger key has been overwritten with
//!   something that is not a lock.
//! - A switch port is cut, and the hosts lack the permissions that they need to act on that, or one
//!   of them runs an elector that does not support voters.
//! - The leader's switch port is dead, but its heartbeats arrive over another network, and the
//!   standby cannot prove that the port is dead: there is no third machine to probe, or the leader
//!   cannot reach the store and the VIP has never answered this standby.
//! - The lock is held by a session that its own host no longer knows about, and a new raft leader
//!   restarts that session's TTL.
//!
//! There are nine known exceptions, which apply only exactly as written here. If clients can reach
//! both hosts, an exception alone is not enough: the new leader's probe for the VIP must also have
//! been unable to detect the other host. Each such overlap is counted.
//!
//! - The two hosts hold their locks in different stores.
//! - The lock-delay is below [`STRICT_LOCK_DELAY`], and the daemon is killed or frozen. Then only
//!   the expiry of its lifetime removes the VIP, up to one whole second plus the kernel's lateness
//!   after the lease ends. This excuses a split brain only if the session ended for a reason other
//!   than that daemon's failure ([`Cause`]): a liveness check, a TTL or a host that misses the
//!   heartbeats must leave the kernel enough time.
//! - With `--kernel-lease off`, nothing removes the VIP while the daemon is killed or frozen.
//! - Lock-delays differ between hosts. The next leader's process never learnt the last leader's
//!   lock-delay, which is longer than its own wait, and Consul does not refuse the lock for that
//!   long. This happens if the key was deleted without a session ending, or if Consul forgot the
//!   lock-delay. (If a server starts two lock-delays for one key, both end when the first one does.
//!   A lagging server that becomes raft leader may start two at once although the sessions ended
//!   far apart.) etcd never refuses the lock, and only candidate entries reveal lock-delays there.
//!   The host that leads too early may also pass the lock on. On etcd, this does not excuse the
//!   time by which voters extended the last leader's lease.
//! - Consul was restored from a snapshot in which the lock is free or belongs to another host. As a
//!   result, the lock was taken or passed on by a host that had not seen the last leader, or whose
//!   request was sent before the restore. The last leader may keep the VIP until its lease ends. If
//!   Consul lost all data, or the restored holder's session has ended, all hosts wait one
//!   lock-delay, so the exception applies only to a leader whose voters have extended its lease.
//! - Another program removed the fence, and the daemon was killed or frozen before restoring it.
//!   The VIP then answers until its lifetime expires.
//! - A host has no fence, or its fence was removed and not restored. Its VIP then outlasts the
//!   lease while rtnl is held, and for the lifetime set by a request that waited for a kernel lock.
//! - etcd was restored, and the lock has reached an index that it had before the restore. A host
//!   that saw that index then, and no other state since, has taken or freed the lock based on it.
//!   The last leader may keep the VIP until its lease ends.
//! - The voter list was deleted together with the lock, the leader's lock has not been confirmed
//!   since, and voters extend its lease beyond its lock-delay. No daemon on that list has vouched
//!   after reading the lock since the deletion.

mod bounds;
mod death;
mod first_wait;
mod promise;
mod restored;
mod sessions;
#[cfg(test)]
mod tests;
mod violation;

use std::time::Duration;

use vip_core::election::lease::{KERNEL_LATENESS, STRICT_LOCK_DELAY};

pub use self::bounds::{TIDYING, answer_bound, recovery_bound, takeover_bound};
pub use self::death::Cause;
use self::death::Death;
pub(crate) use self::first_wait::{FirstWait, is_unused};
pub use self::promise::Promise;
pub use self::restored::{Restored, Shows};
pub use self::sessions::Sessions;
pub use self::violation::Violation;
use crate::world::CountedViolations;

/// How long a daemon may need after a start or a freeze until it can remove the VIP itself.
const COMING_TO: Duration = Duration::from_millis(100);

/// A duration that is longer than any simulation.
const FOREVER: Duration = Duration::from_secs(86_400);

/// The state of one host, as far as the invariants need it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seen {
    /// Whether the host's kernel has the VIP.
    pub up: bool,
    /// When the kernel added the VIP; meaningful only if `up` is set.
    pub since: Duration,
    /// When the daemon was started or last resumed; `None` if it is not running, or is frozen.
    pub running_since: Option<Duration>,
    /// When the host's daemon was last killed or frozen.
    pub gone: Duration,
    /// The longest lock-delay that the host's last daemon knew of: its own, or one of another host
    /// that it read from the store.
    pub known_lock_delay: Duration,
    /// Whether the VIP is added with a limited lifetime (`kernel-lease`).
    pub kernel_lease: bool,
    /// Whether the host has the nftables fence, which mutes the VIP exactly when the lease ends.
    pub has_fence: bool,
    /// When the fence would have muted the VIP. Set only if another program removed the fence, and
    /// the daemon was killed or frozen before restoring it.
    pub unfenced_since: Option<Duration>,
    /// The latest time at which the VIP's lifetime expires.
    pub gone_by: Option<Duration>,
    /// Whether a busy kernel has kept the VIP beyond the lease, with no working fence to mute it.
    pub is_overdue: bool,
    /// Whether the host got its last lease from the second store, to which hosts are migrated.
    pub is_moved: bool,
}

impl Seen {
    /// Returns whether the VIP still answers only because another program removed the fence.
    fn is_left_unfenced(&self, now: Duration) -> bool {
        // The extra 220 ms are a margin, since the host's clock may be slow.
        let lifetime = Duration::from_millis(1220) + KERNEL_LATENESS;
        self.unfenced_since.is_some_and(|since| {
            since <= now && (now <= since + lifetime || Some(now) <= self.gone_by)
        })
    }
}

/// Checks the invariants of one group.
#[derive(Debug)]
pub struct Invariants {
    /// How long a host that is not on the voter list must wait before it takes the lock.
    unlisted_wait: Duration,
    /// For each host: the send time of the request that last confirmed its lock, and its
    /// lock-delay.
    confirmations: Vec<(Duration, Duration)>,
    /// For each host: the send time of its newest heartbeat for which a voter vouched, which
    /// extends the lease.
    vouches: Vec<Duration>,
    /// When an operator last deleted the trigger key.
    deleted: Option<Duration>,
    /// When an operator last deleted the voter list together with the lock.
    list_deleted: Option<Duration>,
    /// For each host: the send time of the newest lock read that one of its voters had completed
    /// before vouching for it.
    read_by_voters: Vec<Duration>,
    /// When a host last took or freed the lock based on an index that etcd reused after a restore.
    index_reused: Option<Duration>,
    /// The last leader that was replaced too early because its successor did not know its
    /// lock-delay, and the time of that leader's last lock confirmation.
    cut_short: Option<(usize, Duration)>,
    /// When a session that held the trigger key last ended.
    died: Option<Duration>,
    /// The last restore of Consul from a snapshot, if there was one.
    pub restored: Option<Restored>,
    /// For each host: when and why its last lock-holding session ended.
    deaths: Vec<Option<Death>>,
}

impl Invariants {
    /// Returns the invariants for this many hosts.
    pub fn new(hosts: usize, unlisted_wait: Duration) -> Self {
        Self {
            unlisted_wait,
            confirmations: vec![(Duration::ZERO, Duration::ZERO); hosts],
            vouches: vec![Duration::ZERO; hosts],
            deleted: None,
            list_deleted: None,
            read_by_voters: vec![Duration::ZERO; hosts],
            index_reused: None,
            cut_short: None,
            died: None,
            restored: None,
            deaths: vec![None; hosts],
        }
    }

    /// Records that the response to a request sent at `sent` has confirmed that `host` holds the
    /// lock.
    pub fn record_confirmation(&mut self, host: usize, sent: Duration, lock_delay: Duration) {
        self.confirmations[host] = self.confirmations[host].max((sent, lock_delay));
    }

    /// Returns the send time of the request that last confirmed that `host` holds the lock.
    pub fn last_confirmation(&self, host: usize) -> Duration {
        self.confirmations[host].0
    }

    /// Records that a voter has vouched for `host`, replying to a heartbeat sent at `asked`.
    /// Returns whether the host's lease would have ended without its voters.
    pub fn vouched(&mut self, host: usize, asked: Duration) -> bool {
        self.vouches[host] = self.vouches[host].max(asked);
        let (confirmation, lock_delay) = self.confirmations[host];
        asked > confirmation + lock_delay && asked < confirmation + self.unlisted_wait
    }

    /// Records that a voter vouches for `host`, and that this voter sent its last successful lock
    /// read at `read`.
    pub fn vouches_after(&mut self, host: usize, read: Duration) {
        self.read_by_voters[host] = self.read_by_voters[host].max(read);
    }

    /// Returns whether more than one lock-delay has passed since the store last confirmed the lock
    /// of `host`.
    pub fn is_confirmation_expired(&self, now: Duration, host: usize) -> bool {
        let (confirmation, lock_delay) = self.confirmations[host];
        now > confirmation + lock_delay
    }

    /// Records that an operator deletes the trigger key.
    pub const fn deleted(&mut self, now: Duration) {
        self.deleted = Some(now);
    }

    /// Records that an operator deletes the voter list together with the lock.
    pub const fn list_deleted(&mut self, now: Duration) {
        self.list_deleted = Some(now);
    }

    /// Records that a host takes or frees the lock based on an index that etcd reused after a
    /// restore.
    pub const fn index_reused(&mut self, now: Duration) {
        self.index_reused = Some(now);
    }

    /// Records that another host added the VIP too early because it did not know the lock-delay of
    /// `host`. Later leaders that get the lock from that other host are excused too.
    pub fn cut_short(&mut self, host: usize) {
        self.cut_short = Some((host, self.last_confirmation(host)));
    }

    /// Returns whether a host that knows no lock-delay longer than `known` may take the lock too
    /// early from `host`, whose session has just ended.
    pub fn may_be_cut_short(&self, now: Duration, host: usize, known: Duration) -> bool {
        let (_, lock_delay) = self.confirmations[host];
        known < lock_delay && self.died.is_some_and(|at| now < at + lock_delay)
    }

    /// Records that the session with which a host held the trigger key has ended.
    pub fn died(&mut self, now: Duration, host: usize, cause: Cause) {
        self.died = Some(now);
        self.deaths[host] = Some(Death { at: now, cause });
    }

    /// Checks for split brain and for a VIP without a lease. The state in `hosts` must have been
    /// unchanged since the last check.
    ///
    /// # Errors
    ///
    /// The violation that was found.
    pub fn check(
        &self,
        now: Duration,
        hosts: &[Seen],
        heed: CountedViolations,
    ) -> Result<Excused, Violation> {
        let mut excused = Excused::Nothing;
        let mut holder: Option<usize> = None;
        for (host, seen) in hosts.iter().enumerate().filter(|(_, seen)| seen.up) {
            let (end, excuse) = self.lease(now, host, seen);
            let is_left_unfenced = seen.is_left_unfenced(now);
            if now > end + excuse
                && !is_left_unfenced
                && !seen.is_overdue
                && heed == CountedViolations::All
            {
                return Err(Violation::NoLease(host, now.saturating_sub(end)));
            }
            if let Some(other) = holder.replace(host) {
                let late = |host: usize| {
                    let (end, excuse) = self.lease(now, host, &hosts[host]);
                    // The lease may end one lock-delay after the last confirmation, because the
                    // voters' replies may not have extended it.
                    let (confirmation, lock_delay) = self.confirmations[host];
                    !excuse.is_zero()
                        && now > confirmation + lock_delay
                        && now <= end + excuse
                        && !self.had_its_time(host, &hosts[host])
                };
                if seen.is_moved != hosts[other].is_moved {
                    excused = Excused::TwoStores;
                } else if is_left_unfenced || hosts[other].is_left_unfenced(now) {
                    excused = Excused::FenceRemoved;
                } else if seen.is_overdue || hosts[other].is_overdue {
                    excused = Excused::KernelBusy;
                } else if late(host) || late(other) {
                    let limited = seen.kernel_lease && hosts[other].kernel_lease;
                    excused = if limited {
                        Excused::KernelAlone
                    } else {
                        Excused::NoKernelLease
                    };
                } else {
                    excused = self
                        .unknown_delay_exception(now, (other, &hosts[other]), (host, seen))
                        .ok_or(Violation::TwoHolders(other, host))?;
                }
            }
        }
        Ok(excused)
    }

    /// Returns whether the host's session ended only because its daemon was killed or frozen. Such
    /// a session must last long enough for the kernel to expire the VIP.
    fn had_its_time(&self, host: usize, seen: &Seen) -> bool {
        let (confirmation, _) = self.confirmations[host];
        seen.kernel_lease
            && self.deaths[host]
                .is_some_and(|death| death.at >= confirmation && death.is_of_the_daemon(seen.gone))
    }

    /// Returns a sort key that puts the older of two VIP holders first. It compares lock
    /// confirmations first, because the old leader may briefly lose the VIP and so be the last to
    /// add it.
    pub fn seniority(&self, host: usize, seen: &Seen) -> (Duration, Duration) {
        (self.last_confirmation(host), seen.since)
    }

    /// Returns the exception that applies if the newer of two VIP holders could not know how long
    /// the older one's lease lasts.
    fn unknown_delay_exception(
        &self,
        now: Duration,
        one: (usize, &Seen),
        other: (usize, &Seen),
    ) -> Option<Excused> {
        let (elder, younger) = if self.seniority(one.0, one.1) <= self.seniority(other.0, other.1) {
            (one, other)
        } else {
            (other, one)
        };
        let (confirmation, lock_delay) = self.confirmations[elder.0];
        let is_passed_over = |host: usize| {
            self.index_reused
                .is_some_and(|at| self.last_confirmation(host) <= at)
        };
        let has_lost_list = |host: usize| {
            let last_read = self.last_confirmation(host).max(self.read_by_voters[host]);
            self.list_deleted.is_some_and(|at| last_read <= at)
                && self.is_confirmation_expired(now, host)
        };
        let lately = |at: Option<Duration>| at.is_some_and(|at| now < at + lock_delay);
        let forgotten = |host: usize| {
            let confirmation = self.confirmations[host];
            self.restored
                .as_ref()
                .is_some_and(|restored| restored.excuses(now, confirmation))
        };
        if forgotten(elder.0) || forgotten(younger.0) {
            Some(Excused::Restored)
        } else if is_passed_over(elder.0) {
            Some(Excused::IndexReused)
        } else if has_lost_list(elder.0) {
            Some(Excused::ListDeleted)
        } else if younger.1.known_lock_delay >= lock_delay {
            (self.cut_short == Some((elder.0, confirmation))).then_some(Excused::LockDelayUnknown)
        } else if lately(self.deleted) {
            Some(Excused::LockDelayUnknown)
        } else if lately(self.died) {
            Some(Excused::LockDelayForgotten)
        } else {
            None
        }
    }

    /// Returns when a host's lease ends, and how much longer the VIP may stay if only the kernel
    /// can remove it.
    fn lease(&self, now: Duration, host: usize, seen: &Seen) -> (Duration, Duration) {
        let (_, lock_delay) = self.confirmations[host];
        let alone = seen
            .running_since
            .is_none_or(|since| now.saturating_sub(since) < COMING_TO);
        let excuse = if alone && !seen.kernel_lease {
            FOREVER
        } else if alone && !seen.has_fence && lock_delay < STRICT_LOCK_DELAY {
            Duration::from_secs(1) + KERNEL_LATENESS
        } else {
            Duration::ZERO
        };
        (self.lease_end(host), excuse)
    }

    /// Returns when a host's lease ends at the latest.
    pub fn lease_end(&self, host: usize) -> Duration {
        let (confirmation, lock_delay) = self.confirmations[host];
        // Voters extend a leader's lease, but only up to `unlisted_wait` after the last
        // confirmation.
        let vouched = (self.vouches[host] + lock_delay).min(confirmation + self.unlisted_wait);
        vouched.max(confirmation + lock_delay)
    }
}

/// The documented exception that explains why two hosts have the VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Excused {
    /// No exception was needed.
    Nothing,
    /// Two hosts have the VIP. On one of them only the expiry of its lifetime can remove it, and
    /// the lock-delay is below [`STRICT_LOCK_DELAY`].
    KernelAlone,
    /// Two hosts have the VIP. On one of them it has no lifetime, and no daemon is running.
    NoKernelLease,
    /// Two hosts with different lock-delays have the VIP after the trigger key was deleted
    /// manually.
    LockDelayUnknown,
    /// Two hosts with different lock-delays have the VIP after Consul forgot a lock-delay.
    LockDelayForgotten,
    /// Two hosts have the VIP after the store was restored from a snapshot, or lost all data.
    Restored,
    /// Two hosts have the VIP after a restored etcd reused a lock index.
    IndexReused,
    /// Two hosts have the VIP after the voter list was deleted together with the lock.
    ListDeleted,
    /// Two hosts answer for the VIP. On one of them the fence was removed, and the daemon was then
    /// killed or frozen.
    FenceRemoved,
    /// Two hosts answer for the VIP because the kernel's rtnl lock is or was held on one that has
    /// no working fence.
    KernelBusy,
    /// Two hosts have the VIP, and hold their locks in different stores.
    TwoStores,
}

impl Excused {
    /// Returns a short name of the exception, for reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::KernelAlone => "the kernel alone",
            Self::NoKernelLease => "no kernel lease",
            Self::LockDelayUnknown => "lock-delay unknown",
            Self::LockDelayForgotten => "lock-delay forgotten",
            Self::Restored => "store restored",
            Self::IndexReused => "index used again",
            Self::ListDeleted => "list deleted",
            Self::FenceRemoved => "fence removed",
            Self::KernelBusy => "rtnl without a fence",
            Self::TwoStores => "two stores",
        }
    }
}
