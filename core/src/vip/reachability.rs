//! Pure: decides from a series of probes whether the leader's VIP is reachable from this standby.

use core::time::Duration;

use crate::election::peer::Reachability;
use crate::election::time::Timestamp;

/// How many probes in a row must go unanswered before the VIP is considered unreachable. A
/// handover, a restart of the leader's daemon or a busy machine causes fewer misses.
const MISSES: u32 = 5;

/// When probes start to go unanswered, each second since the last answered probe counts as a miss
/// too, up to this many. An outage is thus detected as quickly with a probe every three seconds as
/// with one every second.
const MAX_UNPROBED_SECONDS: u32 = 2;

/// How many probes in a row must be answered before an unreachable VIP is considered reachable
/// again. A single reply may really be an unrelated announcement of the VIP.
const ANSWERS: u32 = 2;

/// The outcome of one probe of the VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The VIP answered the probe.
    Answered,
    /// The VIP did not answer the probe.
    Missed,
    /// The probe could not be sent, or this host is itself cut off from the network.
    Unknown,
}

/// Counts the answered and missed probes of one of the leader's VIPs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AnswerCount {
    answers: u32,
    misses: u32,
    /// When the first probe of the current series of misses was sent.
    missed_since: Option<Timestamp>,
    /// When the last answered probe was sent. `None` once a miss has followed.
    answered_at: Option<Timestamp>,
    verdict: Option<Reachability>,
}

impl AnswerCount {
    /// Records the outcome of a probe that was sent at `probed_at`.
    pub(crate) fn count(&mut self, probed_at: Timestamp, outcome: Outcome) {
        match outcome {
            Outcome::Answered => {
                (self.misses, self.missed_since) = (0, None);
                self.answers = self.answers.saturating_add(1);
                self.answered_at = Some(probed_at);
                if self.answers >= ANSWERS || self.verdict.is_none() {
                    self.verdict = Some(Reachability::Answers);
                }
            }
            Outcome::Missed => {
                self.answers = 0;
                let pause = self
                    .answered_at
                    .take()
                    .map_or(Duration::ZERO, |at| probed_at.since(at));
                // The VIP may have failed right after the last answered probe. So count each whole
                // second since then as one more miss, up to a limit. An outage is then detected
                // just as fast when probes are rare. Subtract 250 ms first, so that a slightly late
                // probe adds no extra miss.
                let unprobed = pause.saturating_sub(Duration::from_millis(250)).as_secs();
                self.misses = self
                    .misses
                    .saturating_add(1 + unprobed.min(MAX_UNPROBED_SECONDS.into()) as u32);
                let since = *self.missed_since.get_or_insert(probed_at);
                if self.misses >= MISSES {
                    self.verdict = Some(Reachability::SilentSince(since));
                }
            }
            Outcome::Unknown => *self = Self::default(),
        }
    }

    /// Returns whether one more unanswered probe would mark the VIP as unreachable. Only then does
    /// the caller need to check whether this host is itself cut off.
    pub(crate) const fn is_in_doubt(&self) -> bool {
        self.misses + 1 >= MISSES
    }

    /// Returns whether the last probe suggests that the VIP's reachability is changing, such as a
    /// miss after a series of replies. The next probe should then be sent soon.
    pub(crate) const fn is_changing(&self) -> bool {
        match self.verdict {
            Some(Reachability::SilentSince(_)) => self.answers > 0,
            Some(Reachability::Answers) | None => self.misses > 0,
        }
    }

    /// Combines the reachability of a group's VIPs. The group is unreachable if any VIP is, and
    /// reachable only if all are.
    pub(crate) fn verdict_of(all: &[Self]) -> Option<Reachability> {
        let silences = all.iter().filter_map(|one| match one.verdict? {
            Reachability::SilentSince(since) => Some(since),
            Reachability::Answers => None,
        });
        let is_known = all.iter().all(|one| one.verdict.is_some());
        silences
            .min()
            .map(Reachability::SilentSince)
            .or(is_known.then_some(Reachability::Answers))
    }

    /// Returns whether the VIP is reachable, or `None` if that is unknown.
    pub(crate) const fn verdict(&self) -> Option<Reachability> {
        self.verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one probe outcome per second: `a` answered, `m` missed, or `u` unknown. Returns the
    /// verdict after each: the second at which the VIP became unreachable, or -1 if it answers.
    fn verdicts(outcomes: &str) -> Vec<Option<i64>> {
        let mut count = AnswerCount::default();
        let at = |second| Timestamp::from_boot(Duration::from_secs(second));
        let mut after = Vec::new();
        for (second, outcome) in (0..).zip(outcomes.chars()) {
            let outcome = match outcome {
                'a' => Outcome::Answered,
                'm' => Outcome::Missed,
                _ => Outcome::Unknown,
            };
            count.count(at(second), outcome);
            after.push(count.verdict().map(|verdict| match verdict {
                Reachability::Answers => -1,
                Reachability::SilentSince(since) => since.since_boot().as_secs() as i64,
            }));
        }
        after
    }

    #[test]
    fn vip_is_unreachable_after_five_consecutive_missed_probes() {
        let answers = Some(-1);
        assert_eq!(verdicts("aammmma")[1..], [answers; 6]);
        assert_eq!(verdicts("aammmmm")[5..], [answers, Some(2)]);
        assert_eq!(verdicts("mmmmmmm")[3..], [None, Some(0), Some(0), Some(0)]);
    }

    #[test]
    fn vip_is_reachable_again_after_two_consecutive_replies() {
        let silent = Some(0);
        assert_eq!(
            verdicts("mmmmmamaa")[4..],
            [silent, silent, silent, silent, Some(-1)]
        );
    }

    #[test]
    fn inconclusive_probe_resets_vip_reachability_to_unknown() {
        assert_eq!(verdicts("mmmmmu")[4..], [Some(0), None]);
        assert_eq!(
            verdicts("mmmmummmmm")[4..],
            [None, None, None, None, None, Some(5)]
        );
        assert_eq!(verdicts("aau")[1..], [Some(-1), None]);
    }

    #[test]
    fn unreachable_vip_is_detected_within_five_seconds_at_short_probe_intervals() {
        let at = |millis| Timestamp::from_boot(Duration::from_millis(millis));
        for (round, expected) in [(1000, 5000), (1560, 4560), (3000, 5000), (52_000, 54_000)] {
            let mut count = AnswerCount::default();
            count.count(at(0), Outcome::Answered);
            let silent = (round..60_000).step_by(1000).find(|now| {
                count.count(at(*now), Outcome::Missed);
                !count.is_changing()
            });
            assert_eq!(silent, Some(expected));
        }
    }
}
