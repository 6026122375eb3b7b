//! Pure: derives from each host's ping replies when it answered for a VIP, and when it had the VIP
//! but was muted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Span;

/// How long a host that has a VIP must ignore pings before it is considered muted. A shorter gap
/// may only mean that the VIP's removal was recorded late.
const MUTE: Duration = Duration::from_millis(30);

/// A run of consecutive pings that a host replied to. One lost ping ends the run, because the VIP
/// may have been on another host at that moment.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::observer) struct Series {
    host: Arc<str>,
    /// When the first reply arrived.
    heard: Instant,
    /// The sequence number of the last ping that got a reply.
    last: usize,
    /// The sequence number of the last of the unsendable pings that directly follow `last`, or
    /// `last` itself if there are none.
    unasked: usize,
}

/// Records a host's reply to ping `number`, by extending its latest run of replies or starting a
/// new one.
pub(in crate::observer) fn note(
    series: &mut Vec<Series>,
    host: &Arc<str>,
    number: usize,
    at: Instant,
) {
    match latest(series, host) {
        Some(series) if number <= series.last + 1 => {
            series.last = number.max(series.last);
            series.unasked = series.unasked.max(series.last);
        }
        Some(_) | None => series.push(Series {
            host: Arc::clone(host),
            heard: at,
            last: number,
            unasked: number,
        }),
    }
}

/// Records that ping `number` could not be sent, so that the missing reply is not taken as evidence
/// of muting.
pub(in crate::observer) fn note_unasked(series: &mut [Series], host: &Arc<str>, number: usize) {
    if let Some(series) = latest(series, host)
        && number == series.unasked + 1
    {
        series.unasked = number;
    }
}

fn latest<'a>(series: &'a mut [Series], host: &Arc<str>) -> Option<&'a mut Series> {
    series.iter_mut().rfind(|series| series.host == *host)
}

/// Returns the periods during which each host certainly answered for the VIP.
///
/// Each period lasts from the arrival of the first reply in a run to the sending of the last
/// answered ping. `questions` has the send time of each ping.
pub(in crate::observer) fn answering(series: &[Series], questions: &[Instant]) -> Vec<Span> {
    let span = |series: &Series| Span {
        host: Arc::clone(&series.host),
        from: series.heard,
        until: Some(series.end(questions)),
    };
    series.iter().map(span).collect()
}

/// Returns the periods during which a host had the VIP but was muted, each from the first
/// unanswered ping until the next reply. `tenures` are the periods during which each host had the
/// VIP.
///
/// Muting needs evidence. A host that could not be pinged keeps its previous state, and a host that
/// has never replied since it got the VIP may be unreachable for another reason.
pub(in crate::observer) fn mute(
    tenures: &[Span],
    series: &[Series],
    questions: &[Instant],
) -> Vec<Span> {
    let silence = |(number, answered): (usize, &Series)| {
        let end = answered.end(questions);
        let mut tenures = tenures.iter().filter(|span| span.host == answered.host);
        let tenure = tenures.find(|tenure| tenure.contains(end))?;
        let mut later = series[number + 1..].iter();
        let again = later.find(|later| later.host == answered.host);
        let ends = [again.map(|again| again.heard), tenure.until];
        let until = ends.into_iter().flatten().min();
        let next = until.map_or(questions.len(), |until| {
            questions.partition_point(|at| *at < until)
        });
        let lost = questions.get(answered.unasked + 1..next)?;
        let (from, last) = (*lost.first()?, *lost.last()?);
        (last - from >= MUTE).then(|| Span {
            host: Arc::clone(&answered.host),
            from,
            until,
        })
    };
    series.iter().enumerate().filter_map(silence).collect()
}

impl Series {
    /// Returns when the last answered ping was sent, or when the first reply arrived if that is
    /// later.
    fn end(&self, questions: &[Instant]) -> Instant {
        let sent = questions.get(self.last).copied();
        sent.map_or(self.heard, |sent| sent.max(self.heard))
    }
}

#[cfg(test)]
mod tests {
    use super::super::overlap;
    use super::super::tests::{Clock, milliseconds};
    use super::*;

    /// Returns the send times of `number` pings, 10 ms apart and starting at 0.
    fn questions(clock: &Clock, number: u64) -> Vec<Instant> {
        (0..number).map(|number| clock.at(10 * number)).collect()
    }

    /// Returns the runs of replies of a host that replied to the `answered` pings, each after 1 ms.
    fn series(clock: &Clock, host: &str, answered: impl IntoIterator<Item = u64>) -> Vec<Series> {
        let (mut series, host) = (Vec::new(), host.into());
        for number in answered {
            let at = clock.at(10 * number + 1);
            note(&mut series, &host, number.try_into().unwrap(), at);
        }
        series
    }

    #[test]
    fn consecutive_ping_replies_are_merged_into_one_period_of_reachability() {
        let clock = Clock(Instant::now());
        let questions = questions(&clock, 30);
        let found = |answered: &[u64]| {
            answering(&series(&clock, "a", answered.iter().copied()), &questions)
        };
        assert_eq!(found(&[2, 3, 4]), [clock.span("a", 21, Some(40))]);
        let apart = [clock.span("a", 21, Some(30)), clock.span("a", 51, Some(60))];
        assert_eq!(found(&[2, 3, 5, 6]), apart);
        // A single reply yields a period of zero length.
        assert_eq!(found(&[2]), [clock.span("a", 21, Some(21))]);
    }

    #[test]
    fn late_reply_to_old_ping_does_not_count_as_split_brain() {
        let clock = Clock(Instant::now());
        let (questions, mut all) = (questions(&clock, 30), Vec::new());
        let (a, b) = ("a".into(), "b".into());
        for number in 0..10 {
            note(&mut all, &a, number, clock.at(10 * number as u64 + 1));
        }
        // The reply of host a to the ping sent at 100 ms arrives after host b has begun to reply.
        note(&mut all, &b, 11, clock.at(111));
        note(&mut all, &a, 10, clock.at(115));
        note(&mut all, &b, 12, clock.at(121));
        let window = clock.window(0, 300);
        let found = answering(&all, &questions);
        assert_eq!(overlap(&found, &[], window.clone()), Duration::ZERO);
        note(&mut all, &a, 11, clock.at(122));
        note(&mut all, &a, 12, clock.at(123));
        let found = answering(&all, &questions);
        assert_eq!(overlap(&found, &[], window), milliseconds(9));
    }

    #[test]
    fn host_that_has_vip_is_considered_unresponsive_while_it_does_not_answer_pings() {
        let clock = Clock(Instant::now());
        let questions = questions(&clock, 30);
        let answered = series(&clock, "a", (0..=5).chain(20..=21));
        let mute = |from, until| mute(&[clock.span("a", from, until)], &answered, &questions);
        let last = clock.span("a", 220, None);
        assert_eq!(mute(0, None), [clock.span("a", 60, Some(201)), last]);
        assert_eq!(mute(0, Some(130)), [clock.span("a", 60, Some(130))]);
        // The VIP was already gone, but its removal was recorded late.
        assert_eq!(mute(0, Some(85)), []);
        // The host has not replied since it got the VIP.
        assert_eq!(mute(70, Some(190)), []);
    }

    #[test]
    fn host_is_not_considered_unresponsive_while_no_pings_are_sent_to_it() {
        let clock = Clock(Instant::now());
        let tenures = [clock.span("a", 0, None)];
        let delayed = [0, 10, 20, 200, 210].map(|at| clock.at(at));
        let answered = series(&clock, "a", 0..=4);
        assert_eq!(
            answering(&answered, &delayed),
            [clock.span("a", 1, Some(210))]
        );
        assert_eq!(mute(&tenures, &answered, &delayed), []);

        let (questions, mut answered) = (questions(&clock, 30), series(&clock, "a", 0..=4));
        for number in 5..20 {
            note_unasked(&mut answered, &"a".into(), number);
        }
        assert_eq!(
            answering(&answered, &questions),
            [clock.span("a", 1, Some(40))]
        );
        assert_eq!(mute(&tenures, &answered, &questions[..20]), []);
        let since = [clock.span("a", 200, None)];
        assert_eq!(mute(&tenures, &answered, &questions), since);
        // The host was already muted when it became impossible to ping it.
        let mut answered = series(&clock, "a", 0..=4);
        note_unasked(&mut answered, &"a".into(), 10);
        let since = [clock.span("a", 50, None)];
        assert_eq!(mute(&tenures, &answered, &questions), since);
    }
}
