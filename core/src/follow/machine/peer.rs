//! Pure: what this follower owes one other, and what it knows of that one's lease.
//!
//! The other has no lease at an instant of this host's wait if it has said that it was idle then. Otherwise two things must be
//! over:
//!
//! - What reads have given it. They ended when the wait began, so that takes D, or the short lock-delay if it has announced that.
//! - What this host has promised it. It uses that only while its Patroni says 200, so a 503 for all of D ends it early.
//!
//! A new process assumes that the last one has promised and announced all that it could. So nothing has to be remembered.

use core::time::Duration;

use super::requests::Single;
use super::wait::Span;
use crate::election::time::Timestamp;
use crate::follow::heartbeat::{Claim, Heartbeat, Times};
use crate::follow::patroni::Answer;
use crate::follow::rules::Rule;
use crate::follow::terms::{SHORT_LOCK_DELAY, Terms};

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) is_listed: bool,
    /// When it was last listed or heard.
    pub(super) present_at: Timestamp,
    pub(super) owed: Owed,
    pub(super) said: Said,
    pub(super) request: Single,
    /// Since when its Patroni says 503.
    pub(super) denial: Option<Span>,
    /// When its Patroni was asked, if that has said 200.
    led_at: Option<Timestamp>,
}

/// What this host has told the other, or may have.
#[derive(Debug, Default)]
pub(super) struct Owed {
    /// Its last stamp, and what this host says in answer to that.
    pub(super) echo: u128,
    pub(super) promise: Duration,
    pub(super) short_for: Duration,
    /// When the last promise was made, and in answer to which stamp.
    promised_at: Timestamp,
    promised_to: u128,
    /// When the last one was made that may have gone to another process than that.
    promised_another_at: Timestamp,
    pub(super) promised_until: Timestamp,
    pub(super) short_until: Timestamp,
}

/// What the other has told this host, by this host's clock.
#[derive(Debug, Default)]
pub(super) struct Said {
    /// When the stamp was sent that its newest heartbeat repeats.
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
    /// Assumes the most that a process can have said which ended at `at`.
    pub(super) fn after_start(terms: &Terms, at: Timestamp, times: Times) -> Self {
        let until = |rule, time| if terms.keeps(rule) { at + time } else { at };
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

    /// Records a heartbeat that was sent after `after`. This host has not been idle from `busy_since` on.
    pub(super) fn hear(
        &mut self,
        terms: &Terms,
        now: Timestamp,
        after: Timestamp,
        beat: &Heartbeat,
        busy_since: Option<Timestamp>,
    ) {
        let said = &mut self.said;
        if after < said.after {
            return;
        }
        (said.after, said.leads, said.has_lease) = (after, beat.leads, beat.claim == Claim::Lease);
        if said.short_until < now {
            said.short_since = now;
        }
        said.short_until = match beat.short_for.is_zero() {
            true => Timestamp::ZERO,
            false => after + surely(beat.short_for),
        };
        // An earlier promise has ended when this host said that it was idle.
        if busy_since.is_some_and(|since| since <= after) {
            if said.promised_until < now {
                said.promised_since = now;
            }
            said.promised_until = said.promised_until.max(after + surely(beat.promise));
        }
        said.idle = match beat.claim {
            Claim::Idle(time) => Some(Span {
                from: now.before(surely(time)),
                to: if terms.keeps(Rule::IdleCountsUntilEcho) {
                    after
                } else {
                    now + terms.lock_delay
                },
            }),
            Claim::Pending | Claim::Lease => None,
        };
        // A process uses no answer to a stamp from before it was idle, not even one that is still under way.
        let promised_at = match is_later(beat.stamp, self.owed.promised_to) {
            true => self.owed.promised_another_at,
            false => self.owed.promised_at,
        };
        if said.idle.is_some() && promised_at <= after {
            self.owed.promised_until = self.owed.promised_until.min(now);
        }
    }

    /// Returns whether another heartbeat has overtaken this one.
    pub(super) fn has_answered_later(&self, beat: &Heartbeat) -> bool {
        is_later(self.owed.echo, beat.stamp)
    }

    /// Its follower keeps nothing that an earlier one has said, and relies on nothing that this host's last process has.
    pub(super) fn forget_heartbeats(&mut self) {
        self.said = Said::default();
        if self.owed.echo == 0 {
            self.owed = Owed::default();
        }
    }

    /// Binds this host to its answer to a stamp that has just arrived.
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

    pub(super) fn hear_patroni(
        &mut self,
        terms: &Terms,
        now: Timestamp,
        sent: Timestamp,
        answer: Option<Answer>,
    ) {
        self.request.is_open = false;
        self.led_at = answer.filter(Answer::says_yes).map(|_| sent);
        let before = self.denial.filter(|it| sent <= it.to + terms.timeout());
        self.denial = answer.filter(Answer::says_no).map(|_| Span {
            from: before.map_or(now, |it| it.from),
            to: sent,
        });
    }

    /// Returns whether its Patroni or its follower has said since then that it leads.
    pub(super) fn has_led_since(&self, since: Timestamp) -> bool {
        self.led_at.is_some_and(|at| at >= since) || self.said.leads && self.said.after >= since
    }

    pub(super) fn is_idle_at(&self, at: Timestamp) -> bool {
        self.said
            .idle
            .is_some_and(|it| it.from <= at && at <= it.to)
    }

    /// Returns when the leases are over that it had from reads before `from`.
    pub(super) fn reads_end(
        &self,
        terms: &Terms,
        from: Timestamp,
        lock_delay: Duration,
    ) -> Timestamp {
        let is_short =
            from <= self.said.short_until || !terms.keeps(Rule::ShortWaitNeedsAnnouncement);
        // Its announcement says nothing about the time before.
        match is_short {
            true => (from + SHORT_LOCK_DELAY)
                .max(self.said.short_since)
                .min(from + lock_delay),
            false => from + lock_delay,
        }
    }

    /// Returns when this host's promise stops holding up a wait that began at `from`.
    pub(super) fn promise_ends(
        &self,
        terms: &Terms,
        from: Timestamp,
        lock_delay: Duration,
    ) -> Timestamp {
        let until = self.owed.promised_until;
        match self
            .denial
            .map(|it| (it.from.max(from) + lock_delay, it.to))
        {
            _ if !terms.keeps(Rule::WaitOutlastsPromise) => from,
            Some((end, denied_until)) if end <= denied_until => until.min(end),
            Some(_) | None => until,
        }
    }
}

/// Returns how much of a time on another host's clock has passed on this one at least. Each may be off by 1 %.
fn surely(time: Duration) -> Duration {
    time - time / 50
}

/// Returns whether one process has sent both stamps, and the first after the second. Those of two processes are far apart.
fn is_later(stamp: u128, than: u128) -> bool {
    (1..Duration::from_secs(60).as_nanos()).contains(&stamp.wrapping_sub(than))
}
