//! Pure: schedules the gratuitous ARPs or neighbour advertisements that announce a VIP.

use core::net::IpAddr;
use core::time::Duration;

use crate::election::time::Timestamp;

/// The time between two announcements of a burst. Linux neighbours ignore a second change within
/// their `locktime` of 1 s, and RFC 4861 section 10 asks for a `RetransTimer` of 1 s between
/// advertisements.
const DEFAULT_INTERVAL: Duration = Duration::from_millis(1100);

/// The number of gratuitous ARPs in a burst. Several are needed because each may be lost, and a
/// switch port may take a second to start forwarding.
const ARP_BURST: u32 = 5;

/// The number of unsolicited neighbour advertisements in a burst: `MAX_NEIGHBOR_ADVERTISEMENT` of
/// RFC 4861 section 10.
const NA_BURST: u32 = 3;

/// The interval between the periodic announcements that follow a burst. It is well below the 300 s
/// after which switches forget a MAC address.
const DEFAULT_REFRESH: Duration = Duration::from_secs(60);

/// How often a VIP is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcing {
    /// The number of announcements in a burst; at least 1. A burst is sent when the VIP is added,
    /// and when earlier announcements have become outdated, for example because the interface's MAC
    /// address has changed.
    pub count: u32,
    /// The time between two announcements of a burst.
    pub interval: Duration,
    /// The time between two announcements after the burst; `None` for no further announcements.
    pub refresh: Option<Duration>,
}

impl Announcing {
    /// Returns the default settings for this VIP's address family.
    pub fn of(address: IpAddr) -> Self {
        let count = match address {
            IpAddr::V4(_) => ARP_BURST,
            IpAddr::V6(_) => NA_BURST,
        };
        Self {
            count,
            interval: DEFAULT_INTERVAL,
            refresh: Some(DEFAULT_REFRESH),
        }
    }
}

/// The announcement schedule of one VIP: an initial burst, followed by single announcements at long
/// intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Schedule {
    announcing: Announcing,
    burst_left: u32,
    next: Option<Timestamp>,
}

impl Schedule {
    /// Creates a schedule whose first announcement is due at `now`.
    pub(crate) fn start(announcing: Announcing, now: Timestamp) -> Self {
        Self {
            announcing,
            burst_left: announcing.count,
            next: Some(now),
        }
    }

    /// Returns when the next announcement is due, if there is one.
    pub(crate) fn next(&self) -> Option<Timestamp> {
        self.next
    }

    /// Records an announcement sent at `now`.
    pub(crate) fn sent(&mut self, now: Timestamp) {
        self.burst_left = self.burst_left.saturating_sub(1);
        let pause = match self.burst_left {
            0 => self.announcing.refresh,
            1.. => Some(self.announcing.interval),
        };
        self.next = pause.map(|pause| now + pause);
    }
}

/// Returns whether an announcement of the VIP is just a periodic reminder, which may be queued
/// behind those of other VIPs. That is the case for an IPv4 VIP whose previous announcement was
/// about a minute ago or longer (`pause`).
///
/// A minute is the default interval. If the operator has configured a shorter one, announcements
/// are never delayed.
pub fn is_routine(address: IpAddr, pause: Duration) -> bool {
    // Allow some slack, because the schedule and the caller read the clock at different moments.
    let pause = pause + Duration::from_millis(500);
    address.is_ipv4() && Some(pause) >= Announcing::of(address).refresh
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent_at(address: &str, count: usize) -> Vec<u64> {
        let announcing = Announcing::of(address.parse().unwrap());
        sent(announcing, count)
    }

    /// Returns the times in ms of the first `count` announcements, or of fewer if the schedule
    /// ends.
    fn sent(announcing: Announcing, count: usize) -> Vec<u64> {
        let mut schedule = Schedule::start(announcing, Timestamp::ZERO);
        let mut sent = Vec::new();
        while sent.len() < count
            && let Some(now) = schedule.next()
        {
            sent.push(now.since_boot().as_millis().try_into().unwrap());
            schedule.sent(now);
        }
        sent
    }

    #[test]
    fn ipv4_vip_is_announced_five_times_then_every_minute() {
        assert_eq!(
            sent_at("192.0.2.1", 7),
            [0, 1100, 2200, 3300, 4400, 64_400, 124_400]
        );
    }

    #[test]
    fn ipv6_vip_is_announced_three_times_then_every_minute() {
        assert_eq!(sent_at("2001:db8::1", 5), [0, 1100, 2200, 62_200, 122_200]);
    }

    #[test]
    fn announcements_follow_configured_count_and_intervals() {
        let mut announcing = Announcing {
            count: 2,
            interval: Duration::from_millis(200),
            refresh: Some(Duration::from_secs(30)),
        };
        assert_eq!(sent(announcing, 4), [0, 200, 30_200, 60_200]);
        announcing.refresh = None;
        assert_eq!(sent(announcing, 4), [0, 200]);
        announcing.count = 1;
        assert_eq!(sent(announcing, 4), [0]);
    }

    #[test]
    fn only_the_once_a_minute_gratuitous_arp_is_sent_with_low_priority() {
        let waits = |address: &str| {
            [1, 30, 60]
                .map(|pause| is_routine(address.parse().unwrap(), Duration::from_secs(pause)))
        };
        assert_eq!(waits("192.0.2.1"), [false, false, true]);
        assert_eq!(waits("2001:db8::1"), [false; 3]);
    }
}
