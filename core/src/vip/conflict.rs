//! Pure: how to react when another machine claims an address of ours.
//!
//! This follows RFC 5227 section 2.4, except for its outcome: the store decides who holds the address.
//! So a conflict neither makes a host give the address up nor makes it keep the address. It is
//! logged, counted, and answered at intervals. Only the claims that a first leader gives way to do not come here.
//!
//! Clients that have gone to the other machine stay there after it has given the address up, which it does in
//! silence. So it is asked until it no longer answers, and then the address is announced again.

use core::time::Duration;

use crate::election::time::Timestamp;

/// The minimum time between two answers (RFC 5227 section 1.1).
const DEFEND_INTERVAL: Duration = Duration::from_secs(10);

/// For how long claims are ignored after the address has come up. They may date from before that:
/// frames of the last holder that were still queued, or its answers to questions. Our own burst of
/// announcements answers them.
const GRACE: Duration = Duration::from_secs(1);

/// For how long the address is announced after the other machine was last heard. Once would not do: a frame may be
/// lost, and a switch may drop the questions, so that the machine only seems to be gone.
const AFTERMATH: Duration = Duration::from_secs(60);

/// How many questions in a row a machine must have missed before it counts as gone. Frames get lost.
const MISSED: u32 = 8;

/// How to react to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Do nothing.
    Ignore,
    /// Log and count the conflict.
    Tell,
    /// Log and count the conflict, and announce the address once.
    Defend,
}

/// Decides how to react to claims of one address that is held.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddressDefence {
    since: Timestamp,
    defended: Option<Timestamp>,
    /// When another machine was last heard, until the conflict is over.
    heard: Option<Timestamp>,
    /// Whether a claim has come since the last defence.
    owes_defence: bool,
    /// When an answer was last reported.
    told_answer: Option<Timestamp>,
    /// How many questions have got no answer since the last one that did; `None` unless one did in this conflict.
    missed: Option<u32>,
}

impl AddressDefence {
    /// Starts at `now`, when the address has come up.
    pub fn new(now: Timestamp) -> Self {
        Self {
            since: now,
            ..Self::default()
        }
    }

    /// Records that another machine claims the address, or only answers this host's question for it, and
    /// returns how to react.
    pub fn hear(&mut self, now: Timestamp, is_answer: bool) -> Verdict {
        self.heard = Some(now);
        self.missed = (is_answer || self.missed.is_some()).then_some(0);
        // No neighbour has heard an answer, so none has to be told where the address is.
        self.owes_defence |= !is_answer;
        if now.since(self.since) < GRACE || is_answer && !take_turn(&mut self.told_answer, now) {
            Verdict::Ignore
        } else if !is_answer && self.defend(now) {
            Verdict::Defend
        } else {
            Verdict::Tell
        }
    }

    /// Returns whether clients may be with another machine.
    pub const fn is_contested(&self) -> bool {
        self.heard.is_some()
    }

    /// Returns whether to announce the address now, after the other machines were asked for it at `asked_at` and
    /// have had time to answer.
    pub fn follow_up(&mut self, now: Timestamp, asked_at: Timestamp) -> bool {
        let Some(heard) = self.heard else {
            return false;
        };
        if heard < asked_at {
            self.missed = self.missed.map(|it| it.saturating_add(1));
        }
        let announces = (self.owes_defence || heard < asked_at) && self.defend(now);
        if announces && now.since(heard) >= AFTERMATH {
            (self.heard, self.missed) = (None, None);
        }
        announces
    }

    /// Returns whether the conflicting host has stopped replying.
    ///
    /// Silence from a host that has never replied proves nothing, because a switch may drop the
    /// probes. If the host replies again, the conflict is reported at once, because its rate limit
    /// has expired by then.
    pub fn has_rival_gone(&self, now: Timestamp) -> bool {
        self.missed >= Some(MISSED)
            && self
                .heard
                .is_some_and(|at| now.since(at) >= DEFEND_INTERVAL)
    }

    fn defend(&mut self, now: Timestamp) -> bool {
        let may = take_turn(&mut self.defended, now);
        self.owes_defence &= !may;
        may
    }
}

/// Returns whether the `last` time is [`DEFEND_INTERVAL`] ago, and then makes it `now`.
fn take_turn(last: &mut Option<Timestamp>, now: Timestamp) -> bool {
    let is_due = last.is_none_or(|last| now.since(last) >= DEFEND_INTERVAL);
    if is_due {
        *last = Some(now);
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_is_told_each_time_and_answered_each_ten_seconds() {
        let start = Timestamp::from_boot(Duration::from_secs(100));
        let mut guard = AddressDefence::new(start);
        // Milliseconds since the address came up, and the expected reaction.
        for (at, expected) in [
            (0, Verdict::Ignore),
            (999, Verdict::Ignore),
            (1000, Verdict::Defend),
            (1001, Verdict::Tell),
            (10_999, Verdict::Tell),
            (11_000, Verdict::Defend),
            (20_999, Verdict::Tell),
            (60_000, Verdict::Defend),
        ] {
            let now = start + Duration::from_millis(at);
            assert_eq!(guard.hear(now, false), expected, "{at} ms");
        }
    }

    #[test]
    fn an_answer_is_told_and_keeps_no_claim_from_being_answered() {
        let start = Timestamp::from_boot(Duration::from_secs(100));
        let mut guard = AddressDefence::new(start);
        assert_eq!(guard.hear(start, true), Verdict::Ignore);
        let later = start + Duration::from_secs(5);
        assert_eq!(guard.hear(later, true), Verdict::Tell);
        assert_eq!(guard.hear(later, false), Verdict::Defend);
    }

    /// Asks every 600 ms for ten minutes, after a claim. Returns when the other machine first counts as gone.
    fn gone_at(answers: impl Fn(u64) -> bool) -> Option<u64> {
        let at = |ms| Timestamp::from_boot(Duration::from_millis(ms));
        let mut guard = AddressDefence::new(at(0));
        guard.hear(at(3000), false);
        (6..1000).map(|turn| turn * 600).find(|ms| {
            if answers(*ms) {
                guard.hear(at(ms + 1), true);
            }
            guard.follow_up(at(ms + 600), at(*ms));
            guard.has_rival_gone(at(ms + 600))
        })
    }

    #[test]
    fn only_a_machine_that_has_stopped_answering_has_gone() {
        assert_eq!(gone_at(|ms| ms <= 300_000), Some(309_600));
        assert_eq!(gone_at(|_| true), None);
        assert_eq!(gone_at(|ms| ms % 9000 == 0), None, "most frames are lost");
        assert_eq!(gone_at(|_| false), None, "a switch drops the questions");
    }

    /// Returns the seconds at which the address is announced, if another machine has it from second 5 until `gone`.
    fn announced(claims: &[u64], gone: u64) -> Vec<u64> {
        let mut guard = AddressDefence::new(Timestamp::ZERO);
        let announces = |second: &u64| {
            let now = Timestamp::from_boot(Duration::from_secs(*second));
            let verdict = (*second < gone).then(|| guard.hear(now, !claims.contains(second)));
            verdict == Some(Verdict::Defend) || guard.follow_up(now, now)
        };
        (5..1000).filter(announces).collect()
    }

    #[test]
    fn a_claim_is_answered_when_it_may_be_and_again_when_the_machine_has_gone() {
        let after = [500, 510, 520, 530, 540, 550, 560];
        assert_eq!(announced(&[], 500), after);
        assert_eq!(announced(&[5, 7], 500), [&[5, 15][..], &after].concat());
        assert_eq!(announced(&[5, 7], 8), [5, 15, 25, 35, 45, 55, 65, 75]);
    }
}
