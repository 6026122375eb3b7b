//! Pure: the configuration of the hosts in a schedule.

use std::net::SocketAddr;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::candidate::Contact;
use vip_core::election::lease::{
    DIRECT_LOCK_DELAY, LONGEST_DIRECT_LOCK_DELAY, LeaseParams, STRICT_LOCK_DELAY,
};
use vip_core::election::status::Feature;

use super::{HostPlan, lock_delay, millis};
use crate::group::Identity;

/// By how many millionths a host's clock may run fast or slow. Any two clocks then differ by no
/// more than the 1 % that the lease's margin covers.
const DRIFT_PPM: i64 = 5_000;

/// The default TTL of the liveness check.
pub(super) const LIVENESS_TTL: Duration = Duration::from_secs(3);

/// The shortest TTL of the liveness check that can be configured, unless the kernel needs more.
const MIN_LIVENESS_TTL: Duration = Duration::from_secs(1);

/// The interval between heartbeats: twice the default, which halves the number of simulated
/// heartbeats.
const PEER_INTERVAL: Duration = Duration::from_millis(100);

/// The settings that all hosts of a schedule share. `lock_delay` is `None` if each host draws its
/// own.
struct Common {
    lock_delay: Option<Duration>,
    kernel_lease: bool,
    candidates: bool,
    liveness_ttl: Option<Duration>,
    peer_interval: Option<Duration>,
    vouch: bool,
    /// Whether the hosts have different priorities.
    ranked: bool,
    preempt_after: Option<Duration>,
    unknown: bool,
    denied: Option<Feature>,
}

pub(super) fn hosts(draw: &mut Rng, count: usize) -> Vec<HostPlan> {
    let common = common(draw);
    (0..count)
        .map(|number| host(draw, &common, number))
        .collect()
}

/// Draws hosts that have the defaults of the daemon.
pub(super) fn shipped_hosts(draw: &mut Rng, count: usize) -> Vec<HostPlan> {
    let common = Common {
        lock_delay: Some(Duration::from_secs(3)),
        kernel_lease: true,
        candidates: true,
        liveness_ttl: Some(LIVENESS_TTL),
        peer_interval: Some(PEER_INTERVAL / 2),
        vouch: true,
        ranked: false,
        preempt_after: None,
        unknown: draw.bool(),
        denied: None,
    };
    let has_check_id = draw.u8(..4) > 0;
    let shipped = |number| HostPlan {
        has_check_id,
        has_fence: true,
        direct: Some(DIRECT_LOCK_DELAY),
        ignores_voters: false,
        ..host(draw, &common, number)
    };
    (0..count).map(shipped).collect()
}

/// Gives a host the heartbeat interval and liveness TTL that `init` writes together with
/// `lock-delay: 2s`.
pub(super) const fn of_new_site(host: HostPlan) -> HostPlan {
    HostPlan {
        peer_interval: Some(Duration::from_millis(150)),
        liveness_ttl: Some(Duration::from_secs(4)),
        ..host
    }
}

/// Gives a host all timing settings that `init` writes, and the defaults that they depend on.
pub(super) const fn set_up_by_init(host: &mut HostPlan) {
    *host = HostPlan {
        lock_delay: Duration::from_secs(3),
        direct: Some(LONGEST_DIRECT_LOCK_DELAY),
        kernel_lease: true,
        has_fence: true,
        candidates: true,
        vouch: true,
        ignores_voters: false,
        denied: None,
        ..of_new_site(*host)
    };
}

fn common(draw: &mut Rng) -> Common {
    let lock_delay = lock_delay(draw);
    let mixed = draw.u8(..4) == 0;
    let kernel_lease = draw.u8(..8) > 0;
    let candidates = draw.u8(..4) > 0;
    let (least, shipped) = (Some(MIN_LIVENESS_TTL), Some(LIVENESS_TTL));
    let liveness_ttl = [None, shipped, shipped, least];
    let ranked = draw.bool();
    Common {
        lock_delay: (!mixed).then_some(lock_delay),
        kernel_lease,
        candidates,
        liveness_ttl: liveness_ttl[draw.usize(..4)],
        peer_interval: (candidates && draw.u8(..8) < 5).then_some(PEER_INTERVAL),
        vouch: draw.u8(..4) > 0,
        ranked,
        preempt_after: (ranked && draw.u8(..3) == 0).then(|| millis(draw, 500, 8_000)),
        unknown: draw.u8(..4) == 0,
        denied: match draw.u8(..48) {
            0 => Some(Feature::Candidates),
            1 => Some(Feature::Liveness),
            2 => Some(Feature::PeerWatch),
            _ => None,
        },
    }
}

impl HostPlan {
    /// Returns the address of the UDP socket of this host.
    pub fn udp_address(&self, host: usize) -> SocketAddr {
        SocketAddr::new(crate::group::address(host).ip(), self.udp_port)
    }

    /// Returns the UDP address and secret by which other hosts reach the process. Returns `None` if
    /// it sends no heartbeats, or has no address (port 0).
    pub fn contact(&self, host: usize, secret: u64) -> Option<Contact> {
        let has_address = self.peer_interval.is_some() && self.udp_port != 0;
        has_address.then(|| Contact {
            address: self.udp_address(host),
            ..crate::group::contact(host, secret)
        })
    }

    /// Returns the TTL of the liveness check for a daemon with these lease parameters. TTLs below
    /// the default are used only below `STRICT_LOCK_DELAY`, because only there do they matter.
    pub(crate) fn liveness(&self, params: &LeaseParams) -> Option<Duration> {
        let strict = self.lock_delay >= STRICT_LOCK_DELAY;
        let least = if strict {
            LIVENESS_TTL
        } else {
            params.min_liveness_ttl()
        };
        self.liveness_ttl.map(|ttl| ttl.max(least))
    }
}

fn host(draw: &mut Rng, common: &Common, number: usize) -> HostPlan {
    HostPlan {
        identity: Identity::of(number),
        has_check_id: false,
        lock_delay: common.lock_delay.unwrap_or_else(|| lock_delay(draw)),
        kernel_lease: common.kernel_lease,
        has_fence: false,
        address_lifetime: 0,
        direct: None,
        clock_reads: Duration::from_secs(draw.u64(10..1_000_000)),
        // Extreme drifts are drawn more often, because they are the most likely to reveal bugs.
        drift_ppm: match draw.u8(..4) {
            0 => DRIFT_PPM,
            1 => -DRIFT_PPM,
            _ => draw.i64(-DRIFT_PPM..=DRIFT_PPM),
        },
        starts: millis(draw, 0, 2_000),
        candidates: common.candidates,
        priority: if common.ranked { draw.i32(0..3) } else { 0 },
        preempt_after: common.preempt_after,
        liveness_ttl: common.liveness_ttl,
        peer_interval: common.peer_interval,
        vouch: common.vouch,
        witness: false,
        ignores_voters: draw.u8(..24) == 0,
        unknown: common.unknown,
        denied: common.denied,
        is_moved: false,
        udp_port: crate::group::PORT,
        shared_address: None,
    }
}
