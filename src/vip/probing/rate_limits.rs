//! Applier: the rate limits for probes, shared by all groups. They are needed because a switch with
//! ARP inspection disables a port that sends 15 ARP frames a second.
//!
//! They do not cover a standby's probes of the leader's VIP, which follow a
//! [timetable](vip_core::vip::timetable).

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::sleep;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::vip::rate_limit::RateLimit;

/// The interval between periodic ARP announcements, and between periodic ARP probes. It keeps each
/// below one per second.
pub(in crate::vip) const ARP_GAP: Duration = Duration::from_millis(1100);

/// The interval between periodic NDP probes. It can be short, because a switch's ARP inspection
/// does not count NDP. It is not zero, because every machine on the network receives the probes.
const NDP_GAP: Duration = Duration::from_millis(20);

pub(super) struct ProbeRateLimits {
    /// The rate limit for probes that must not be delayed, such as those at startup and from CLI
    /// commands. It allows the same rate as the limit for gratuitous ARP.
    pub(super) urgent: ProbeRateLimit,
    /// The rate limit for the ping by which a standby checks, before a takeover, that the old
    /// leader no longer has the VIP. The first 100 pings go out at once, since at most that many
    /// groups can be configured for a fast failover. Further pings follow at one per millisecond.
    pub(super) takeover: ProbeRateLimit,
    /// The rate limit for probes that check whether another machine has a VIP, and may repeat for
    /// days. They are sent in these situations:
    ///
    /// - A new group cannot elect its first leader, because its VIP is in use.
    /// - A VIP is new to its group, and is not yet known to be free.
    /// - A leader has not added one of its VIPs, because that VIP is in use.
    pub(super) routine: ProbeRateLimit,
    /// The rate limit for rechecking a VIP's previous holder, which may also repeat for days.
    pub(super) recheck: ProbeRateLimit,
}

pub(super) struct ProbeRateLimit(Mutex<RateLimit>);

impl ProbeRateLimits {
    pub(super) const fn new() -> Self {
        Self {
            urgent: ProbeRateLimit::new(URGENT),
            takeover: ProbeRateLimit::new(TAKEOVER),
            routine: ProbeRateLimit::new(ROUTINE),
            recheck: ProbeRateLimit::new(RateLimit::new(1, ARP_GAP)),
        }
    }
}

const URGENT: RateLimit = RateLimit::new(32, Duration::from_millis(1));
const TAKEOVER: RateLimit = RateLimit::new(100, Duration::from_millis(1));
const ROUTINE: RateLimit = RateLimit::new(1, Duration::from_millis(500));

impl ProbeRateLimit {
    const fn new(rate: RateLimit) -> Self {
        Self(Mutex::new(rate))
    }

    /// Reserves the next send slot, and returns the delay until it.
    pub(super) fn reserve(&self) -> Duration {
        let (mut rate, now) = (lock(&self.0), clock::now());
        let at = rate.next(now);
        rate.sent(at);
        at.since(now)
    }

    /// Waits for the next send slot. It avoids a zero-length sleep, which would delay a takeover by
    /// a millisecond.
    pub(super) async fn wait(&self) {
        let pause = self.reserve();
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }

    /// Reserves a send slot only if one is free now, and returns whether it did.
    pub(super) fn allows_now(&self) -> bool {
        let now = clock::now();
        let is_due = lock(&self.0).next(now) <= now;
        is_due && self.reserve().is_zero()
    }
}

/// Returns the minimum interval between periodic conflict probes for this address family.
pub(in crate::vip) const fn least_gap(address: IpAddr) -> Duration {
    if address.is_ipv4() { ARP_GAP } else { NDP_GAP }
}
