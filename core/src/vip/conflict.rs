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
#[derive(Clone, Copy, Debug)]
pub struct AddressDefence {
    since: Timestamp,
    defended: Option<Timestamp>,
    /// When another machine was last heard, until the conflict is over.
    heard: Option<Timestamp>,
    /// Whether a claim has come since the last defence.
    owes_defence: bool,
    /// When an answer was last reported.
    told_answer: Option<Timestamp>,
}

impl AddressDefence {
    /// Starts at `now`, when the address has come up.
    pub const fn new(now: Timestamp) -> Self {
        Self {
            since: now,
            defended: None,
            heard: None,
            owes_defence: false,
            told_answer: None,
        }
    }

    /// Records that another machine claims the address, or only answers this host's question for it, and
    /// returns how to react.
    pub fn hear(&mut self, now: Timestamp, is_answer: bool) -> Verdict {
        self.heard = Some(now);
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
        let announces = (self.owes_defence || heard < asked_at) && self.defend(now);
        if announces && now.since(heard) >= AFTERMATH {
            self.heard = None;
        }
        announces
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
