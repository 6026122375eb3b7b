//! Pure: debounces probe results. The health changes after `fall` failures or `rise` successes in a
//! row.

use vip_core::election::health::Health;
use vip_store::explanation::Explanation;

/// Counts consecutive probe results that contradict the current health.
#[derive(Debug)]
pub(super) struct HealthCounter {
    fall: u32,
    rise: u32,
    health: Health,
    against: u32,
    /// The reason of the last failure.
    last: Explanation,
}

impl HealthCounter {
    /// Creates a counter that starts from `health`. If that is unknown, the first result decides.
    pub(super) fn new(fall: u32, rise: u32, health: Health) -> Self {
        Self {
            fall,
            rise,
            health,
            against: 0,
            last: Explanation::default(),
        }
    }

    /// Records one probe result, and returns the updated health.
    pub(super) fn take(&mut self, answer: Result<(), Explanation>) -> &Health {
        if let Err(reason) = &answer
            && *reason != self.last
        {
            self.last.clone_from(reason);
            if let Health::Bad(shown) = &mut self.health {
                shown.clone_from(reason);
            }
        }
        let needed = match (&self.health, &answer) {
            (Health::Good, Ok(()))
            | (Health::Bad(_) | Health::Failing { .. } | Health::Drained, Err(_)) => {
                self.against = 0;
                return &self.health;
            }
            (Health::Unknown | Health::Stale, Ok(()) | Err(_)) => 1,
            (Health::Good, Err(_)) => self.fall,
            (Health::Bad(_) | Health::Failing { .. } | Health::Drained, Ok(())) => self.rise,
        };
        self.against += 1;
        if self.against >= needed {
            self.health = match answer {
                Ok(()) => Health::Good,
                Err(reason) if needed > 1 => {
                    Health::Bad(reason.map(|why| format!("{why}, {needed} times in a row")))
                }
                Err(reason) => Health::Bad(reason),
            };
            self.against = 0;
        }
        &self.health
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the health after each of `answers`: `+` good, `-` bad.
    fn believed(fall: u32, rise: u32, answers: &str) -> String {
        believed_after(Health::Unknown, fall, rise, answers)
    }

    fn believed_after(before: Health, fall: u32, rise: u32, answers: &str) -> String {
        let mut counter = HealthCounter::new(fall, rise, before);
        let believed = answers.chars().map(|answer| {
            let answer = match answer {
                '+' => Ok(()),
                _ => Err("x".into()),
            };
            match counter.take(answer) {
                Health::Unknown | Health::Stale => '?',
                Health::Good => '+',
                Health::Bad(_) | Health::Failing { .. } | Health::Drained => '-',
            }
        });
        believed.collect()
    }

    #[test]
    fn health_changes_after_fall_or_rise_consecutive_results() {
        for (fall, rise, answers, expected) in [
            // The first result sets the health immediately.
            (3, 2, "+", "+"),
            (3, 2, "-", "-"),
            // A change needs `fall` or `rise` consecutive results.
            (3, 2, "+---", "+++-"),
            (3, 2, "+--+--+---", "+++++++++-"),
            (3, 2, "-++", "--+"),
            (3, 2, "-+-+-++", "------+"),
            // With `fall` and `rise` of 1, every result sets the health.
            (1, 1, "+-+-", "+-+-"),
            // Counting starts again after each change.
            (3, 2, "+---++---", "+++--+++-"),
            (2, 3, "--+++--", "----++-"),
        ] {
            assert_eq!(
                believed(fall, rise, answers),
                expected,
                "fall {fall}, rise {rise}: {answers}"
            );
        }
    }

    #[test]
    fn health_changes_only_after_several_consecutive_results_even_at_startup() {
        assert_eq!(believed_after(Health::Good, 3, 2, "---"), "++-");
        let bad = Health::Bad("x".into());
        assert_eq!(believed_after(bad, 3, 2, "++"), "-+");
    }

    #[test]
    fn reason_shows_last_error_and_failure_count() {
        let mut counter = HealthCounter::new(2, 1, Health::Unknown);
        let failed = |why: &str| Err(why.into());
        assert_eq!(counter.take(failed("a")), &Health::Bad("a".into()));
        assert_eq!(counter.take(Ok(())), &Health::Good);
        assert_eq!(counter.take(failed("b")), &Health::Good);
        let twice = Health::Bad("c, 2 times in a row".into());
        assert_eq!(counter.take(failed("c")), &twice);
        assert_eq!(counter.take(failed("c")), &twice);
        assert_eq!(counter.take(failed("d")), &Health::Bad("d".into()));
    }
}
