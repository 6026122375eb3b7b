//! Pure: finds the outages that a probing client saw, and the part of them during which the leader
//! was healthy.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Span;
use crate::observer::Answer;

/// How long a probe reply may take before the probe is considered lost.
pub const IN_FLIGHT: Duration = Duration::from_millis(100);

/// The shortest outage that is reported as unavailability. On a busy machine, even a healthy host's
/// replies may be lost briefly.
pub const NOTICED: Duration = Duration::from_millis(200);

/// An outage: a period during which no host replied to a client's probes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Silence {
    /// The host that had answered last; `None` if no host ever had.
    pub after: Option<Arc<str>>,
    /// When the outage began.
    pub from: Instant,
    /// How long the outage lasted.
    pub length: Duration,
}

/// Returns the outages among the probes sent within `window`. `questions` has the send time of each
/// probe.
///
/// An outage lasts from the first lost probe to the next answered one, or to the end of the window.
/// The last probes are given [`IN_FLIGHT`] to be answered.
///
/// A period in which the client sent no probes, because it was waiting for the CPU, is an outage
/// only if a different host replies afterwards.
pub fn silences(questions: &[Instant], answers: &[Answer], window: Range<Instant>) -> Vec<Silence> {
    let recent = answers.partition_point(|answer| answer.at < window.start);
    let (before, answers) = answers.split_at(recent);
    let answers: HashMap<u64, &Arc<str>> = answers
        .iter()
        .map(|answer| (answer.to, &answer.by))
        .collect();
    let mut last = before.last().map(|answer| &answer.by);
    let (mut silences, mut lost, mut served) = (Vec::new(), None, None);
    let silence = |after: Option<&Arc<str>>, from, until| Silence {
        after: after.cloned(),
        from,
        length: until - from,
    };
    for (number, asked) in (0..).zip(questions) {
        if !window.contains(asked) {
            continue;
        }
        let Some(by) = answers.get(&number) else {
            lost = lost.or(Some(*asked));
            continue;
        };
        let moved = served.filter(|(_, old)| old != by).map(|(asked, _)| asked);
        if let Some(since) = lost.take().or(moved) {
            silences.push(silence(last, since, *asked));
        }
        served = Some((*asked, *by));
        last = Some(by);
    }
    let end = lost.map(|since| silence(last, since, window.end));
    silences.extend(end.filter(|end| end.length > IN_FLIGHT));
    silences
}

/// Returns the length of the longest outage.
pub fn longest(silences: &[Silence]) -> Duration {
    let lengths = silences.iter().map(|silence| silence.length);
    lengths.max().unwrap_or_default()
}

/// Returns the total outage time during which the leader, the host that replied last, was healthy.
///
/// Each outage in `silences` is cut off where that host's first fault in `hurt` begins, and that
/// host's periods in `excused` are subtracted. A remainder shorter than [`NOTICED`] is ignored.
pub fn unavailable(silences: &[Silence], hurt: &[Span], excused: &[Span]) -> Duration {
    let blamed = |silence: &Silence| {
        let own = |span: &&Span| Some(&span.host) == silence.after.as_ref();
        let lasts = |span: &&Span| span.until.is_none_or(|until| until > silence.from);
        let hurt = hurt.iter().filter(own).filter(lasts);
        let end = silence.from + silence.length;
        let end = hurt.map(|span| span.from).fold(end, Instant::min);
        let common = |span: &Span| {
            let until = span.until.map_or(end, |until| until.min(end));
            until.saturating_duration_since(span.from.max(silence.from))
        };
        let excused: Duration = excused.iter().filter(own).map(common).sum();
        let length = end.saturating_duration_since(silence.from);
        length.saturating_sub(excused)
    };
    let lengths = silences.iter().map(blamed);
    lengths.filter(|length| *length >= NOTICED).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observer::measure::tests::{Clock, milliseconds};

    /// Builds probes and replies from the send time of each probe and the host that replied, if
    /// any.
    fn asked(clock: &Clock, questions: &[(u64, Option<&str>)]) -> (Vec<Instant>, Vec<Answer>) {
        let answers = (0..).zip(questions).filter_map(|(to, (at, by))| {
            Some(Answer {
                at: clock.at(*at + 1),
                by: (*by)?.into(),
                to,
            })
        });
        let instants = questions.iter().map(|(at, _)| clock.at(*at));
        (instants.collect(), answers.collect())
    }

    #[test]
    fn outage_is_longest_period_without_replies() {
        let clock = Clock(Instant::now());
        let (questions, answers) = asked(
            &clock,
            &[
                (10, None),
                (14, Some("a")),
                (18, None),
                (22, None),
                (27, Some("b")),
                (31, None),
                (35, Some("b")),
                (99, Some("b")),
                (150, Some("a")),
            ],
        );
        let outage =
            |from, until| longest(&silences(&questions, &answers, clock.window(from, until)));
        assert_eq!(outage(12, 120), milliseconds(9));
        assert_eq!(outage(28, 120), milliseconds(4));
        assert_eq!(outage(32, 120), Duration::ZERO, "nothing was asked");
        assert_eq!(outage(32, 300), milliseconds(51), "another one answers");
    }

    #[test]
    fn ongoing_outage_is_counted_up_to_the_end_of_the_measurement() {
        let clock = Clock(Instant::now());
        let (questions, answers) = asked(&clock, &[(10, Some("a")), (14, None), (18, None)]);
        let outage = |until| longest(&silences(&questions, &answers, clock.window(5, until)));
        assert_eq!(outage(214), milliseconds(200));
        assert_eq!(outage(60), Duration::ZERO, "they may be answered yet");
    }

    #[test]
    fn measured_downtime_counts_only_outages_while_the_leader_was_healthy() {
        let clock = Clock(Instant::now());
        let (questions, answers) = asked(
            &clock,
            &[
                (0, Some("a")),
                (10, None),
                (400, Some("b")),
                (500, None),
                (800, Some("b")),
                (900, None),
                (950, Some("b")),
            ],
        );
        let silences = silences(&questions, &answers, clock.window(5, 960));
        let unavailable = |hurt: &[Span]| super::unavailable(&silences, hurt, &[]);
        assert_eq!(
            unavailable(&[]),
            milliseconds(390 + 300),
            "a moment is none"
        );
        let (a, b) = (clock.span("a", 0, Some(20)), clock.span("b", 0, Some(500)));
        assert_eq!(unavailable(&[a]), milliseconds(300));
        assert_eq!(
            unavailable(&[b]),
            milliseconds(390 + 300),
            "it was well again"
        );
        assert_eq!(
            unavailable(&[clock.span("b", 500, None)]),
            milliseconds(390)
        );
        let later = clock.span("a", 260, Some(300));
        assert_eq!(
            unavailable(&[later]),
            milliseconds(250 + 300),
            "it was hurt later"
        );
        let excused = |from, until| {
            let excused = [clock.span("a", from, until)];
            super::unavailable(&silences, &[], &excused)
        };
        assert_eq!(excused(0, Some(110)), milliseconds(290 + 300));
        assert_eq!(
            excused(50, None),
            milliseconds(300),
            "what is left is a moment"
        );
    }
}
