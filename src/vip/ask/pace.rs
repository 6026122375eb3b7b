//! Applier: how fast the groups of a process may ask. A switch with ARP inspection shuts a port at 15 frames a second.
//!
//! A standby's questions for its leader's address have a [timetable](vip_core::vip::timetable) instead.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::sleep;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::vip::pace::RateLimit;

/// The time between two routine announcements by ARP, and between two routine probes: no second has two.
pub(in crate::vip) const ARP_GAP: Duration = Duration::from_millis(1100);

/// The same for NDP, which ARP inspection does not count. Every machine of the network receives these frames.
const NDP_GAP: Duration = Duration::from_millis(20);

pub(super) struct Paces {
    /// For a start and for a command, as for announcements.
    pub(super) urgent: Pace,
    /// For the ping before a takeover. All groups that can have a short lock-delay ask at once, and the others no slower
    /// than their addresses are announced.
    pub(super) takeover: Pace,
    /// For questions that may go on for days: those of a first leader, and those for withheld addresses.
    pub(super) routine: Pace,
    /// For making sure of an old holder once more, which may also go on for days.
    pub(super) recheck: Pace,
}

pub(super) struct Pace(Mutex<RateLimit>);

impl Paces {
    pub(super) const fn new() -> Self {
        Self {
            urgent: Pace::new(URGENT),
            takeover: Pace::new(TAKEOVER),
            routine: Pace::new(ROUTINE),
            recheck: Pace::new(RateLimit::new(1, ARP_GAP)),
        }
    }
}

const URGENT: RateLimit = RateLimit::new(32, Duration::from_millis(1));
const TAKEOVER: RateLimit = RateLimit::new(100, Duration::from_millis(1));
const ROUTINE: RateLimit = RateLimit::new(1, Duration::from_millis(500));

impl Pace {
    const fn new(rate: RateLimit) -> Self {
        Self(Mutex::new(rate))
    }

    /// Takes the next turn, and returns how long it is until then.
    pub(super) fn reserve(&self) -> Duration {
        let (mut rate, now) = (lock(&self.0), clock::now());
        let at = rate.next(now);
        rate.sent(at);
        at.since(now)
    }

    /// Waits for the next turn. Even a sleep of no time would cost a takeover a millisecond.
    pub(super) async fn wait(&self) {
        let pause = self.reserve();
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }

    /// Takes a turn only if that needs no wait.
    pub(super) fn allows_now(&self) -> bool {
        let now = clock::now();
        let is_due = lock(&self.0).next(now) <= now;
        is_due && self.reserve().is_zero()
    }
}

/// Returns the shortest time between two routine questions for addresses that this host has.
pub(in crate::vip) const fn least_gap(address: IpAddr) -> Duration {
    if address.is_ipv4() { ARP_GAP } else { NDP_GAP }
}
