//! Pure: what must be true at every instant. It is checked from outside, on the kernels and on
//! Consul's log, and not on what a daemon believes.
//!
//! - Two hosts never have the address at the same time, whether or not clients reach them.
//! - While a healthy leader or voter that is not drained reaches the clients and the store, somebody answers them within
//!   [`answer_bound`], whatever faults last. That time does not run while the lock is held by a daemon whose requests arrive
//!   and whose answers do not, or during the wait for a leader that a restored store has forgotten. Hosts without heartbeats
//!   cannot notice a cut port.
//!   The time begins anew, once, when a host leads on which rtnl or nftables is held. It does not run while a large process,
//!   which has no watchdog, has the lock and waits for rtnl.
//! - If nothing else goes wrong, a leader keeps its address while rtnl or nftables is held, and leads on afterwards.
//! - No host releases the lock or hands it over while its kernel has the address, or may still add it.
//! - A host that was answered by a holder which its lock does not account for does not lead for a lock-delay.
//! - No session leads a group after it has sent a release or a handover of its lock.
//! - No host has the address for longer than its lock-delay after the true sending time of the
//!   request that last proved its lock, or of the last question that another host has answered by
//!   vouching for it. A running leader vouches for itself once the store has confirmed a list with no other host.
//! - Such a list is sent only after a warning, and is never direct.
//! - No lease lasts until another host may lead by a list of voters that is in force or can still be
//!   carried out. No host takes the lock as unguarded beside a list that it is not on.
//! - With the shipped settings, each [`Promise`] is kept in time.
//! - A process with one group has at most one live session. A second one that nobody renews is allowed if Consul
//!   created it after the daemon had given up the request, or by carrying out a duplicated request
//!   twice.
//! - After the last fault, there is a leader again within [`recovery_bound`], and it stays the
//!   leader.
//! - If nothing else goes wrong, a leader whose daemon is killed or frozen is replaced within
//!   [`takeover_bound`]. A broken link between two hosts makes one of them end the session of at
//!   most one leader. What happens only to a standby makes no host end a leader's session.
//! - If nothing else goes wrong, a drained host gives up the address, and does not get it while it
//!   is drained.
//! - The first leader of a key asks for the lock only after its probes have gone unanswered for as long as the manual says.
//!   No host has to lead during that time, or while another program has the address.
//! - If nothing else goes wrong, no host adds the address beside another program's, a prepared host replaces that program at
//!   once, and only a leader that has skipped its wait gives way to it. Any other overlap with such a program is counted.
//! - If nothing else goes wrong, a host whose preferred check fails is handed the lock only by a switchover from another such.
//! - While the store answers within a second, one host with a fence leads within 20 s of a death or a pause, and stays.
//! - What happens to one of several groups costs no other its leader. In the end, a group uses each live session, and each
//!   key is locked by a session that its group uses.
//!
//! There are nine known exceptions. They are no wider than they are written here. If clients reach both hosts, an exception
//! is not enough: the question to the network must have been unable to show the other host. Each such overlap is counted.
//!
//! - The two hosts have their locks in different stores.
//! - The lock-delay is below [`STRICT_LOCK_DELAY`], and the daemon is killed or frozen. Then only
//!   the kernel's own expiry removes the address, up to one whole second plus the kernel's lateness
//!   after the end of the lease. This excuses two hosts with the address only if something other
//!   than the end of that daemon has ended the session ([`Cause`]): a liveness check, a TTL or
//!   another host that no longer hears the daemon must leave the kernel enough time.
//! - With `--kernel-lease off`, nothing removes the address while the daemon is killed or frozen.
//! - Lock-delays differ between hosts. The process of the next leader never learnt the lock-delay
//!   of the last one, which is longer than its own wait, and Consul does not refuse the lock for
//!   that long. The reason is that somebody deleted the key and no session ended, or that Consul
//!   forgot the lock-delay. (If a server begins two lock-delays for one key, both end when the
//!   first of them does. A server that has lagged and becomes raft leader may begin two at the same
//!   time although the sessions ended far apart.) etcd never refuses the lock, and only a candidate
//!   entry tells of a lock-delay there. The host that leads too early may also pass the lock on. On etcd,
//!   this excuses nothing of the time that the last leader has from its voters.
//! - Consul was restored from a snapshot in which the lock is free or belongs to another host.
//!   Because of that, a host got the lock, or passed it on, that had not seen the last leader, or whose request was
//!   sent before the restore. The last leader may go on until its lease ends. If Consul has lost
//!   everything, or the restored holder's session has ended, that is so only for a leader for whom others vouch: these states
//!   are waited out.
//! - Somebody has removed the fence, and the daemon is killed or frozen before it has put it back.
//!   The address then answers until its lifetime is over.
//! - A host has no fence, or it was removed and is not back. Its address then outlasts its order while rtnl is held, and for
//!   the lifetime of a request that has waited for a lock.
//! - etcd was restored, and the lock has come to an index again that it had before. A host that had
//!   seen that index then, and no other state since, has taken or freed the lock by it. The last leader
//!   may go on until its lease ends.
//! - Somebody has deleted the list of voters together with the lock, the leader has had no proof
//!   since, and others vouch for it for longer than its lock-delay. No daemon of a host on that list has done so after
//!   it had read the lock since.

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

/// How long a daemon that was just started or thawed may need before it can remove the address
/// itself again.
const COMING_TO: Duration = Duration::from_millis(100);

/// A duration that is longer than any simulation.
const FOR_EVER: Duration = Duration::from_secs(86_400);

/// What the invariants look at on one host.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seen {
    /// Whether the kernel has the address.
    pub up: bool,
    /// Since when the kernel has the address, if it has it.
    pub since: Duration,
    /// Since when the daemon has been running without a break; `None` if it is not running or
    /// frozen.
    pub running_since: Option<Duration>,
    /// When its daemon was last killed or frozen.
    pub gone: Duration,
    /// The longest lock-delay that the host's last daemon knew of: its own, and those that the store
    /// has shown it of other hosts.
    pub known_lock_delay: Duration,
    /// Whether the kernel gets the address with a limited lifetime.
    pub kernel_lease: bool,
    /// Whether the kernel mutes the address where it would remove it too late.
    pub has_fence: bool,
    /// When the fence would have muted the address, if somebody has removed the fence and the daemon
    /// was killed or frozen before it had put it back.
    pub forsaken_since: Option<Duration>,
    /// When the lifetime of the address is over at the latest.
    pub gone_by: Option<Duration>,
    /// Whether a busy kernel has kept the address beyond its order, and no working fence mutes it.
    pub is_overdue: bool,
    /// Whether its last lease is from the second store.
    pub is_moved: bool,
}

impl Seen {
    /// Returns whether the address only answers because somebody has removed the fence.
    fn is_forsaken(&self, now: Duration) -> bool {
        // The clock of the host may be slow.
        let lifetime = Duration::from_millis(1220) + KERNEL_LATENESS;
        self.forsaken_since.is_some_and(|since| {
            since <= now && (now <= since + lifetime || Some(now) <= self.gone_by)
        })
    }
}

/// Checks the invariants of one group.
#[derive(Debug)]
pub struct Invariants {
    /// How long a host that is no voter waits.
    unlisted_wait: Duration,
    /// For each host: when the request was sent whose answer last proved that the host has the
    /// lock, and the host's lock-delay.
    proofs: Vec<(Duration, Duration)>,
    /// For each host: when the newest question was sent that another host has answered by vouching
    /// for it.
    vouches: Vec<Duration>,
    /// When somebody last deleted the trigger key.
    deleted: Option<Duration>,
    /// When somebody last deleted the list of voters together with the lock.
    list_deleted: Option<Duration>,
    /// For each host: when the newest read was sent that another host had made before it vouched for this one.
    read_by_voters: Vec<Duration>,
    /// When a host last took or freed the lock by an index that etcd had used before.
    index_reused: Option<Duration>,
    /// The last leader whose lock another host has taken too early for lack of its lock-delay, and its proof then.
    cut_short: Option<(usize, Duration)>,
    /// When a session that held the trigger key last ended.
    died: Option<Duration>,
    /// The last restore of Consul from a snapshot, if there was one.
    pub restored: Option<Restored>,
    /// For each host, the last end of a session that held the trigger key.
    deaths: Vec<Option<Death>>,
}

impl Invariants {
    /// Returns the invariants for this many hosts.
    pub fn new(hosts: usize, unlisted_wait: Duration) -> Self {
        Self {
            unlisted_wait,
            proofs: vec![(Duration::ZERO, Duration::ZERO); hosts],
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

    /// Records that an answer has proved to a host that it has the lock. The request was sent at
    /// `sent`.
    pub fn proven(&mut self, host: usize, sent: Duration, lock_delay: Duration) {
        self.proofs[host] = self.proofs[host].max((sent, lock_delay));
    }

    /// Returns when the request was sent whose answer last proved that a host has the lock.
    pub fn last_proof(&self, host: usize) -> Duration {
        self.proofs[host].0
    }

    /// Records that another host has vouched for this one, in answer to a question sent at `asked`.
    /// Returns whether the lease of the host would have been over without such answers.
    pub fn vouched(&mut self, host: usize, asked: Duration) -> bool {
        self.vouches[host] = self.vouches[host].max(asked);
        let (proof, lock_delay) = self.proofs[host];
        asked > proof + lock_delay && asked < proof + self.unlisted_wait
    }

    /// Records that another host vouches for this one, and when it has sent its last read that was answered.
    pub fn vouches_after(&mut self, host: usize, read: Duration) {
        self.read_by_voters[host] = self.read_by_voters[host].max(read);
    }

    /// Returns whether the lease that a host has from its last proof is over.
    pub fn is_past_its_proof(&self, now: Duration, host: usize) -> bool {
        let (proof, lock_delay) = self.proofs[host];
        now > proof + lock_delay
    }

    /// Records that somebody deletes the trigger key.
    pub const fn deleted(&mut self, now: Duration) {
        self.deleted = Some(now);
    }

    /// Records that somebody deletes the list of voters together with the lock.
    pub const fn list_deleted(&mut self, now: Duration) {
        self.list_deleted = Some(now);
    }

    /// Records that a host takes or frees the lock by an index that etcd had used before.
    pub const fn index_reused(&mut self, now: Duration) {
        self.index_reused = Some(now);
    }

    /// Records that another host has the address beside this one, because it did not know this one's lock-delay. Whoever gets
    /// the lock from that host goes by its word.
    pub fn cut_short(&mut self, host: usize) {
        self.cut_short = Some((host, self.last_proof(host)));
    }

    /// Records that the session with which a host held the trigger key has ended.
    pub fn died(&mut self, now: Duration, host: usize, cause: Cause) {
        self.died = Some(now);
        self.deaths[host] = Some(Death { at: now, cause });
    }

    /// Checks the kernels of all hosts. What is true now has been true since the last check.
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
            let is_forsaken = seen.is_forsaken(now);
            if now > end + excuse
                && !is_forsaken
                && !seen.is_overdue
                && heed == CountedViolations::All
            {
                return Err(Violation::NoLease(host, now.saturating_sub(end)));
            }
            if let Some(other) = holder.replace(host) {
                let late = |host: usize| {
                    let (end, excuse) = self.lease(now, host, &hosts[host]);
                    // Nobody may vouch for it although it was asked to.
                    let (proof, lock_delay) = self.proofs[host];
                    !excuse.is_zero()
                        && now > proof + lock_delay
                        && now <= end + excuse
                        && !self.had_its_time(host, &hosts[host])
                };
                if seen.is_moved != hosts[other].is_moved {
                    excused = Excused::TwoStores;
                } else if is_forsaken || hosts[other].is_forsaken(now) {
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
                        .was_not_told(now, (other, &hosts[other]), (host, seen))
                        .ok_or(Violation::TwoHolders(other, host))?;
                }
            }
        }
        Ok(excused)
    }

    /// Returns whether a host's session ended only because its daemon did. In that case, the
    /// session lasted long enough for the kernel to remove the address.
    fn had_its_time(&self, host: usize, seen: &Seen) -> bool {
        let (proof, _) = self.proofs[host];
        seen.kernel_lease
            && self.deaths[host]
                .is_some_and(|death| death.at >= proof && death.is_of_the_daemon(seen.gone))
    }

    /// Returns what orders two holders, the elder first. It goes by the proofs: a leader that has lost the lock may lose the
    /// address for a moment, and so be the one that has added it last.
    pub fn seniority(&self, host: usize, seen: &Seen) -> (Duration, Duration) {
        (self.last_proof(host), seen.since)
    }

    /// Returns the exception that applies if the younger of two holders could not know how long the
    /// lease of the elder lasts.
    fn was_not_told(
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
        let (proof, lock_delay) = self.proofs[elder.0];
        let is_passed_over = |host: usize| {
            self.index_reused
                .is_some_and(|at| self.last_proof(host) <= at)
        };
        let has_lost_list = |host: usize| {
            let last_read = self.last_proof(host).max(self.read_by_voters[host]);
            self.list_deleted.is_some_and(|at| last_read <= at) && self.is_past_its_proof(now, host)
        };
        let lately = |at: Option<Duration>| at.is_some_and(|at| now < at + lock_delay);
        let forgotten = |host: usize| {
            let proof = self.proofs[host];
            self.restored
                .as_ref()
                .is_some_and(|it| it.excuses(now, proof))
        };
        if forgotten(elder.0) || forgotten(younger.0) {
            Some(Excused::Restored)
        } else if is_passed_over(elder.0) {
            Some(Excused::IndexReused)
        } else if has_lost_list(elder.0) {
            Some(Excused::ListDeleted)
        } else if younger.1.known_lock_delay >= lock_delay {
            (self.cut_short == Some((elder.0, proof))).then_some(Excused::LockDelayUnknown)
        } else if lately(self.deleted) {
            Some(Excused::LockDelayUnknown)
        } else if lately(self.died) {
            Some(Excused::LockDelayForgotten)
        } else {
            None
        }
    }

    /// Returns when a host's lease ends, and how much later the kernel may remove the address by
    /// itself.
    fn lease(&self, now: Duration, host: usize, seen: &Seen) -> (Duration, Duration) {
        let (_, lock_delay) = self.proofs[host];
        let alone = seen
            .running_since
            .is_none_or(|since| now.saturating_sub(since) < COMING_TO);
        let excuse = if alone && !seen.kernel_lease {
            FOR_EVER
        } else if alone && !seen.has_fence && lock_delay < STRICT_LOCK_DELAY {
            Duration::from_secs(1) + KERNEL_LATENESS
        } else {
            Duration::ZERO
        };
        (self.lease_end(host), excuse)
    }

    /// Returns when a host's lease ends at the latest.
    pub fn lease_end(&self, host: usize) -> Duration {
        let (proof, lock_delay) = self.proofs[host];
        // A leader that others vouch for may act for longer, but not for ever.
        let vouched = (self.vouches[host] + lock_delay).min(proof + self.unlisted_wait);
        vouched.max(proof + lock_delay)
    }
}

/// Which documented exception has occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Excused {
    /// None.
    Nothing,
    /// Two hosts have the address. On one of them, only the kernel's own expiry can remove it, and
    /// the lock-delay is below [`STRICT_LOCK_DELAY`].
    KernelAlone,
    /// Two hosts have the address, one of them without a lifetime and without a running daemon.
    NoKernelLease,
    /// Two hosts have the address after the key was deleted by hand, while lock-delays differ.
    LockDelayUnknown,
    /// Two hosts have the address after Consul forgot a lock-delay, while lock-delays differ.
    LockDelayForgotten,
    /// Two hosts have the address after Consul was restored from a snapshot, or has lost everything.
    Restored,
    /// Two hosts have the address after a restored etcd has come to an index for the second time.
    IndexReused,
    /// Two hosts have the address after the list of voters was deleted together with the lock.
    ListDeleted,
    /// Two hosts answer after somebody has removed the fence of one whose daemon was then killed or
    /// frozen.
    FenceRemoved,
    /// Two hosts answer because rtnl is or was held on one that has no working fence.
    KernelBusy,
    /// Two hosts have the address, and their locks are in different stores.
    TwoStores,
}

impl Excused {
    /// Returns the cause, in words.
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
