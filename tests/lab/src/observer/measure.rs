//! Pure: computes takeover times, overlaps and outages from the observers' records.

mod answering;
mod following;
mod silence;

use std::collections::HashMap;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) use answering::{Series, answering, mute, note, note_unasked};
pub use following::{Following, connected, following};
pub use silence::{IN_FLIGHT, NOTICED, Silence, longest, silences, unavailable};

use super::{AddressEvent, Answer, Change};

/// A time during which a host was in a certain state: it had an address, or was down.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Span {
    /// The host's name.
    pub host: Arc<str>,
    /// When it began.
    pub from: Instant,
    /// When it ended; `None` while it lasts.
    pub until: Option<Instant>,
}

impl Span {
    fn contains(&self, at: Instant) -> bool {
        self.from <= at && self.until.is_none_or(|until| at < until)
    }
}

/// Returns the times during which each host had `address`.
pub fn tenures(events: &[AddressEvent], address: IpAddr) -> Vec<Span> {
    let mut tenures: Vec<Span> = Vec::new();
    for event in events.iter().filter(|event| event.address == address) {
        let open = tenures
            .iter_mut()
            .rfind(|tenure| tenure.host == event.host && tenure.until.is_none());
        match (event.change, open) {
            (Change::Appeared, None) => {
                let host = Arc::clone(&event.host);
                tenures.push(Span {
                    host,
                    from: event.at,
                    until: None,
                });
            }
            (Change::Gone, Some(tenure)) => tenure.until = Some(event.at),
            (Change::Appeared, Some(_)) | (Change::Gone, None) => {}
        }
    }
    tenures
}

/// Returns the events of each address, in order.
pub fn by_address(events: &[AddressEvent]) -> HashMap<IpAddr, Vec<AddressEvent>> {
    let mut sorted: HashMap<IpAddr, Vec<AddressEvent>> = HashMap::new();
    for event in events {
        sorted.entry(event.address).or_default().push(event.clone());
    }
    sorted
}

/// The times at which a VIP left one host and reached another.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Move {
    /// When the old host lost the VIP; `None` if it kept the VIP to the end.
    pub off: Option<Instant>,
    /// When the first other host got the VIP.
    pub on: Instant,
}

/// Returns how an address left `host` after `start`, or `None` if no other host has got it since.
pub fn moved(events: &[AddressEvent], host: &str, start: Instant) -> Option<Move> {
    let since = |change| {
        let new = events.iter().filter(move |event| event.at >= start);
        new.filter(move |event| event.change == change)
    };
    let on = since(Change::Appeared).find(|event| *event.host != *host)?;
    let off = since(Change::Gone).find(|event| *event.host == *host);
    Some(Move {
        off: off.map(|event| event.at),
        on: on.at,
    })
}

/// Returns how long, within `window`, more than one running host had the VIP. `tenures` are the
/// periods in which each host had it, and `dead` those in which a host was down.
pub fn overlap(tenures: &[Span], dead: &[Span], window: Range<Instant>) -> Duration {
    let ends = tenures
        .iter()
        .chain(dead)
        .flat_map(|span| [Some(span.from), span.until]);
    let mut instants: Vec<Instant> = ends
        .flatten()
        .chain([window.start, window.end])
        .filter(|at| *at <= window.end)
        .collect();
    instants.retain(|at| *at >= window.start);
    instants.sort_unstable();
    // Nothing changes between two neighbouring instants, so the state at the first one holds until
    // the second one.
    let is_double = |at: Instant| {
        let alive = |host| {
            !dead
                .iter()
                .any(|span| span.host == host && span.contains(at))
        };
        let holds = |tenure: &&Span| tenure.contains(at) && alive(Arc::clone(&tenure.host));
        tenures.iter().filter(holds).count() > 1
    };
    let pairs = instants.windows(2).filter(|pair| is_double(pair[0]));
    pairs.map(|pair| pair[1] - pair[0]).sum()
}

/// Returns the longest time within `window` for which no host had the VIP. `tenures`, the periods
/// in which each host had it, must be sorted by start time.
pub fn gap(tenures: &[Span], window: Range<Instant>) -> Duration {
    let (mut longest, mut held_until) = (Duration::ZERO, window.start);
    for tenure in tenures.iter().filter(|tenure| tenure.from < window.end) {
        longest = longest.max(tenure.from.saturating_duration_since(held_until));
        held_until = held_until.max(tenure.until.unwrap_or(window.end));
    }
    longest.max(window.end.saturating_duration_since(held_until))
}

/// Returns the first probe reply after the time `fault` from a host other than `old`.
pub fn successor<'a>(answers: &'a [Answer], fault: Instant, old: &str) -> Option<&'a Answer> {
    answers
        .iter()
        .find(|answer| answer.at >= fault && answer.by.as_ref() != old)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 0, 200));

    /// Converts times in milliseconds into instants after a common start.
    pub(super) struct Clock(pub(super) Instant);

    impl Clock {
        pub(super) fn at(&self, milliseconds: u64) -> Instant {
            self.0 + Duration::from_millis(milliseconds)
        }

        pub(super) fn window(&self, from: u64, until: u64) -> Range<Instant> {
            self.at(from)..self.at(until)
        }

        pub(super) fn span(&self, host: &str, from: u64, until: Option<u64>) -> Span {
            let until = until.map(|until| self.at(until));
            Span {
                host: host.into(),
                from: self.at(from),
                until,
            }
        }

        fn answers(&self, answers: &[(u64, &str)]) -> Vec<Answer> {
            let answer = |(at, by): &(u64, &str)| Answer {
                at: self.at(*at),
                by: (*by).into(),
                to: 0,
            };
            answers.iter().map(answer).collect()
        }
    }

    pub(super) fn milliseconds(number: u64) -> Duration {
        Duration::from_millis(number)
    }

    #[test]
    fn each_vip_addition_is_paired_with_its_removal_on_the_same_host() {
        let clock = Clock(Instant::now());
        let event = |at, host: &str, change| AddressEvent {
            at: clock.at(at),
            host: host.into(),
            address: VIP,
            change,
        };
        let events = [
            event(1, "web1", Change::Appeared),
            event(5, "web2", Change::Appeared),
            event(7, "web1", Change::Gone),
            event(9, "web1", Change::Appeared),
        ];
        let expected = [
            clock.span("web1", 1, Some(7)),
            clock.span("web2", 5, None),
            clock.span("web1", 9, None),
        ];
        assert_eq!(tenures(&events, VIP), expected);
        assert_eq!(tenures(&events, IpAddr::from([10, 77, 0, 1])), []);
    }

    #[test]
    fn move_ends_when_first_other_host_gets_vip() {
        let clock = Clock(Instant::now());
        let event = |at, host: &str, change| AddressEvent {
            at: clock.at(at),
            host: host.into(),
            address: VIP,
            change,
        };
        let events = [
            event(1, "web2", Change::Appeared),
            event(2, "web2", Change::Gone),
            event(3, "web1", Change::Appeared),
            event(10, "web1", Change::Gone),
            event(12, "web3", Change::Appeared),
            event(20, "web3", Change::Gone),
            event(21, "web2", Change::Appeared),
        ];
        let found = moved(&events, "web1", clock.at(5));
        let (off, on) = (Some(clock.at(10)), clock.at(12));
        assert_eq!(found, Some(Move { off, on }));
        let never = moved(&events, "web2", clock.at(21));
        assert_eq!(never, None);
        let other = IpAddr::from([10, 77, 0, 1]);
        let sorted = by_address(&events);
        assert_eq!(sorted[&VIP], events);
        assert!(!sorted.contains_key(&other));
    }

    #[test]
    fn overlap_is_time_with_vip_on_two_hosts() {
        let clock = Clock(Instant::now());
        let tenures = [
            clock.span("web1", 0, Some(100)),
            clock.span("web2", 80, None),
        ];
        assert_eq!(
            overlap(&tenures, &[], clock.window(0, 200)),
            milliseconds(20)
        );
        let cut = clock.window(90, 200);
        assert_eq!(overlap(&tenures, &[], cut), milliseconds(10));
    }

    #[test]
    fn vip_moving_between_hosts_at_the_same_instant_does_not_count_as_split_brain() {
        let clock = Clock(Instant::now());
        let tenures = [
            clock.span("web1", 0, Some(100)),
            clock.span("web2", 100, None),
        ];
        assert_eq!(overlap(&tenures, &[], clock.window(0, 200)), Duration::ZERO);
    }

    #[test]
    fn overlap_of_three_hosts_is_counted_once() {
        let clock = Clock(Instant::now());
        let tenures = ["web1", "web2", "web3"].map(|host| clock.span(host, 10, Some(30)));
        assert_eq!(
            overlap(&tenures, &[], clock.window(0, 200)),
            milliseconds(20)
        );
    }

    #[test]
    fn measured_split_brain_time_excludes_periods_when_one_host_was_crashed() {
        let clock = Clock(Instant::now());
        let tenures = [clock.span("web1", 0, None), clock.span("web2", 50, None)];
        let dead = [clock.span("web1", 40, Some(150))];
        assert_eq!(
            overlap(&tenures, &dead, clock.window(0, 160)),
            milliseconds(10)
        );
    }

    #[test]
    fn successor_is_first_other_host_to_reply_after_fault() {
        let clock = Clock(Instant::now());
        let answers = clock.answers(&[(5, "b"), (10, "a"), (14, "a"), (60, "b")]);
        let found = successor(&answers, clock.at(12), "a").map(|answer| answer.at);
        assert_eq!(found, Some(clock.at(60)));
        assert_eq!(successor(&answers, clock.at(61), "a"), None);
    }

    #[test]
    fn longest_gap_without_vip_includes_gaps_at_start_and_end_of_measured_period() {
        let clock = Clock(Instant::now());
        let tenures = [
            clock.span("a", 40, Some(200)),
            clock.span("b", 50, Some(60)),
            clock.span("b", 230, Some(300)),
        ];
        for (from, until, expected) in [(50, 200, 0), (50, 300, 30), (0, 300, 40), (50, 390, 90)] {
            let found = gap(&tenures, clock.window(from, until));
            assert_eq!(found, Duration::from_millis(expected));
        }
    }
}
