//! Pure: this follower's promises to one other follower (the peer), and its knowledge of the peer's
//! lease.
//!
//! Let D be the lock-delay. The peer has no lease at an instant of this host's wait if it has
//! reported being idle at that instant. Otherwise, both of the following must have ended:
//!
//! - Any lease that the peer got from reads. Such reads ended when the wait began, so that lease
//!   ends within D, or within the short lock-delay if the peer has announced short leases.
//! - This host's promise to the peer. The peer uses a promise only while its own Patroni responds
//!   200, so the promise ends early if that Patroni responds 503 for all of D.
//!
//! A new process assumes that the previous one has promised and announced all that it could. So no
//! state has to survive a restart.

use core::time::Duration;

use super::requests::Single;
use super::wait::Span;
use crate::election::time::Timestamp;
use crate::follow::heartbeat::{Claim, Heartbeat, Times};
use crate::follow::params::{FollowerParams, SHORT_LOCK_DELAY};
use crate::follow::patroni::Answer;
use crate::follow::rules::Rule;

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) is_listed: bool,
    /// When Patroni last listed the peer, or the peer last sent a heartbeat.
    pub(super) present_at: Timestamp,
    pub(super) owed: Owed,
    pub(super) reported: PeerReport,
    pub(super) request: Single,
    /// The period in which the peer's Patroni has continuously responded 503 ("not the leader").
    pub(super) denial: Option<Span>,
    /// The send time of the last request to the peer's Patroni, if the response was 200 ("the
    /// leader").
    led_at: Option<Timestamp>,
}

/// What this host has promised the peer: not to take the VIP, and to limit its own leases to 1 s.
/// Includes promises that it may have made before a restart.
#[derive(Debug, Default)]
pub(super) struct Owed {
    /// The timestamp in the peer's last heartbeat, which this host echoes. The next two fields are
    /// the durations of the commitments that this host made in reply to that heartbeat.
    pub(super) echo: u128,
    pub(super) promise: Duration,
    pub(super) short_for: Duration,
    /// When this host last promised the peer not to take the VIP.
    promised_at: Timestamp,
    /// The `stamp` of the peer's heartbeat that this host last answered with a promise not to take
    /// the VIP.
    promised_to: u128,
    /// When this host last made a promise that may have gone to another process of the peer, such
    /// as the one before a restart. The peer's current process cannot release this host from that
    /// promise.
    promised_another_at: Timestamp,
    pub(super) promised_until: Timestamp,
    pub(super) short_until: Timestamp,
}

/// What the peer has reported in its heartbeats, with all times converted to this host's clock.
#[derive(Debug, Default)]
pub(super) struct PeerReport {
    /// A time before which the peer cannot have sent its newest heartbeat. That heartbeat echoes a
    /// timestamp of this host, and this is when this host sent the timestamp.
    pub(super) after: Timestamp,
    pub(super) leads: bool,
    pub(super) has_lease: bool,
    pub(super) idle: Option<Span>,
    pub(super) promised_since: Timestamp,
    pub(super) promised_until: Timestamp,
    short_since: Timestamp,
    pub(super) short_until: Timestamp,
}

impl Peer {
    /// Returns the initial state for a peer. `at` is when this daemon started.
    ///
    /// The daemon does not know what it promised the peer before it restarted. So it assumes that
    /// it made both possible promises at startup, each for the longest possible time: not to take
    /// the VIP, and to use only 1 s leases.
    pub(super) fn after_start(params: &FollowerParams, at: Timestamp, times: Times) -> Self {
        let until = |rule, time| if params.keeps(rule) { at + time } else { at };
        Self {
            present_at: at,
            owed: Owed {
                promised_at: at,
                promised_another_at: at,
                promised_until: until(Rule::StartIsAPromise, times.promise),
                short_until: until(Rule::StartIsAnAnnouncement, times.failover),
                ..Owed::default()
            },
            ..Self::default()
        }
    }

    /// Records a heartbeat from the peer. `after` is a lower bound on its send time. `busy_since`
    /// is when this host began to hold or wait for the VIP, or `None` if it does neither.
    pub(super) fn record_beat(
        &mut self,
        params: &FollowerParams,
        now: Timestamp,
        after: Timestamp,
        beat: &Heartbeat,
        busy_since: Option<Timestamp>,
    ) {
        let reported = &mut self.reported;
        if after < reported.after {
            return;
        }
        (reported.after, reported.leads, reported.has_lease) =
            (after, beat.leads, beat.claim == Claim::Lease);
        if reported.short_until < now {
            reported.short_since = now;
        }
        reported.short_until = match beat.short_for.is_zero() {
            true => Timestamp::ZERO,
            false => after + surely(beat.short_for),
        };
        // Accept the peer's promise not to take the VIP only if the peer already knew that this
        // host holds or wants the VIP. An earlier promise may be void, because the peer cancels its
        // promises whenever this host reports being idle.
        if busy_since.is_some_and(|since| since <= after) {
            if reported.promised_until < now {
                reported.promised_since = now;
            }
            reported.promised_until = reported.promised_until.max(after + surely(beat.promise));
        }
        reported.idle = match beat.claim {
            Claim::Idle(time) => Some(Span {
                from: now.before(surely(time)),
                to: if params.keeps(Rule::IdleCountsUntilEcho) {
                    after
                } else {
                    now + params.lock_delay
                },
            }),
            Claim::Pending | Claim::Lease => None,
        };
        // A peer that neither holds nor wants the VIP does not need our promise not to take it, so
        // cancel the promise. That is safe even if our latest promise is still in transit, because
        // the peer ignores promises that answer heartbeats from before it became idle.
        //
        // Keep a promise that may have gone to another daemon process on the peer's host, which
        // could still rely on it.
        let promised_at = match is_later(beat.stamp, self.owed.promised_to) {
            true => self.owed.promised_another_at,
            false => self.owed.promised_at,
        };
        if reported.idle.is_some() && promised_at <= after {
            self.owed.promised_until = self.owed.promised_until.min(now);
        }
    }

    /// Returns whether `beat` arrived out of order, after a newer heartbeat from the same process.
    pub(super) fn has_answered_later(&self, beat: &Heartbeat) -> bool {
        is_later(self.owed.echo, beat.stamp)
    }

    /// Records the promises that this host makes in reply to the heartbeat `stamp`. Both count from
    /// `now`:
    ///
    /// - `promise` is how long this host will not take the VIP.
    /// - `short_for` is how long it will limit its own leases to 1 s.
    pub(super) fn answer(
        &mut self,
        now: Timestamp,
        stamp: u128,
        promise: Duration,
        short_for: Duration,
    ) {
        let owed = &mut self.owed;
        (owed.echo, owed.promise, owed.short_for) = (stamp, promise, short_for);
        if !promise.is_zero() {
            if stamp != owed.promised_to && !is_later(stamp, owed.promised_to) {
                owed.promised_another_at = owed.promised_at;
            }
            owed.promised_to = stamp;
            (owed.promised_at, owed.promised_until) = (now, owed.promised_until.max(now + promise));
        }
        if !short_for.is_zero() {
            owed.short_until = owed.short_until.max(now + short_for);
        }
    }

    pub(super) fn record_patroni(
        &mut self,
        params: &FollowerParams,
        now: Timestamp,
        sent: Timestamp,
        answer: Option<Answer>,
    ) {
        self.request.is_open = false;
        self.led_at = answer.filter(Answer::confirms_leader).map(|_| sent);
        let before = self
            .denial
            .filter(|denial| sent <= denial.to + params.longest_gap());
        self.denial = answer.filter(Answer::denies_leader).map(|_| Span {
            from: before.map_or(now, |denial| denial.from),
            to: sent,
        });
    }

    /// Returns whether the peer or its Patroni has claimed to lead at or after `since`.
    pub(super) fn has_led_since(&self, since: Timestamp) -> bool {
        self.led_at.is_some_and(|at| at >= since)
            || self.reported.leads && self.reported.after >= since
    }

    pub(super) fn is_idle_at(&self, at: Timestamp) -> bool {
        self.reported
            .idle
            .is_some_and(|idle| idle.from <= at && at <= idle.to)
    }

    /// Returns when the peer's lease expires at the latest, given that Patroni's leader key has not
    /// named the peer since `from`. Extensions through other hosts' promises are not considered.
    pub(super) fn reads_end(
        &self,
        params: &FollowerParams,
        from: Timestamp,
        lock_delay: Duration,
    ) -> Timestamp {
        let is_short =
            from <= self.reported.short_until || !params.keeps(Rule::ShortWaitNeedsAnnouncement);
        // The peer's lease ends at most one lock-delay after `from`, or 1 s after it if the peer
        // has announced that it uses only short leases. But the peer may have had a long lease
        // until that announcement arrived, so the shortened end is never earlier than the arrival.
        match is_short {
            true => (from + SHORT_LOCK_DELAY)
                .max(self.reported.short_since)
                .min(from + lock_delay),
            false => from + lock_delay,
        }
    }

    /// Returns when this host is released from its promise to the peer not to take the VIP. `from`
    /// is when this host began to wait for the VIP.
    ///
    /// The peer relies on the promise only while its own Patroni says that it leads. So the promise
    /// ends early once that Patroni has responded 503 ("not the leader") without a break for one
    /// lock-delay after `from`.
    pub(super) fn promise_ends(
        &self,
        params: &FollowerParams,
        from: Timestamp,
        lock_delay: Duration,
    ) -> Timestamp {
        let until = self.owed.promised_until;
        match self
            .denial
            .map(|denial| (denial.from.max(from) + lock_delay, denial.to))
        {
            _ if !params.keeps(Rule::WaitOutlastsPromise) => from,
            Some((end, denied_until)) if end <= denied_until => until.min(end),
            Some(_) | None => until,
        }
    }
}

/// Returns the shortest time that passes on this host's clock while `time` passes on another host's
/// clock. Each clock may be off by 1 %.
fn surely(time: Duration) -> Duration {
    time - time / 50
}

/// Compares two heartbeat timestamps. Returns `true` if both come from the same process and `stamp`
/// is the later one. Each process adds its own random offset, so timestamps over 60 s apart are
/// treated as unrelated.
fn is_later(stamp: u128, than: u128) -> bool {
    (1..Duration::from_secs(60).as_nanos()).contains(&stamp.wrapping_sub(than))
}
