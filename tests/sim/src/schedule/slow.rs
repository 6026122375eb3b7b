//! Pure: the one schedule in 32 whose store takes up to a second for every answer, as during a
//! backup. Meanwhile the leader dies, a host pauses, or nothing happens. Half of them have other
//! faults too.

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::LONGEST_DIRECT_LOCK_DELAY;

use super::scenarios::{disturbance, lasting};
use super::{CALM, HostPlan, Schedule, Timed, millis, plan};
use crate::fault::{Fault, Record, Target};

/// The longest delay that the store adds. Network and scheduling delays make up the rest of the
/// second.
const SLOWEST: Duration = Duration::from_millis(980);

/// Returns whether the schedule of this seed has a slow store, if each process has one group.
pub const fn has_slow_store(seed: u64) -> bool {
    seed % 32 == 16
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3, 3, 4][draw.usize(..6)];
    let mut hosts = plan::shipped_hosts(draw, count);
    if count == 3 && draw.bool() {
        hosts[2].witness = true;
    }
    if draw.bool() {
        let is_new_site = draw.bool();
        for host in &mut hosts {
            choose_delay(draw, host);
            *host = if is_new_site {
                plan::of_new_site(*host)
            } else {
                *host
            };
        }
    }
    let latency = [SLOWEST, millis(draw, 300, 980)][draw.usize(..2)];
    let there = latency.mul_f64([0.0, 1.0, draw.f64()][draw.usize(..3)]);
    let slow = Fault::SlowStore {
        there,
        back: latency - there,
        is_steady: draw.bool(),
    };
    let begins = match draw.u8(..8) {
        0 => Duration::ZERO,
        _ => CALM + millis(draw, 2_000, 4_000),
    };
    let mut faults = vec![lasting(begins, Duration::from_secs(36), slow)];
    if !begins.is_zero() {
        faults.extend(meanwhile(draw, faults[0]));
    }
    if draw.bool() {
        for _ in 0..draw.usize(1..=3) {
            let other = other(draw, &hosts, &faults);
            faults.push(other);
        }
    }
    Schedule {
        is_shipped: true,
        ..Schedule::new(seed, hosts, faults)
    }
}

/// Gives a host `lock-delay: 2s`. That is its only lock-delay if it cannot use the fast takeover.
fn choose_delay(draw: &mut Rng, host: &mut HostPlan) {
    let chosen = LONGEST_DIRECT_LOCK_DELAY;
    host.direct = Some(chosen);
    match draw.u8(..16) {
        0 => (host.lock_delay, host.has_fence, host.direct) = (chosen, false, None),
        1..4 => host.lock_delay = chosen,
        _ => {}
    }
}

/// Draws at most one everyday fault that occurs while the store is slow.
fn meanwhile(draw: &mut Rng, slow: Timed) -> Option<Timed> {
    let (whom, record) = (Target::Leader, Record::Kept);
    let at = slow.at + millis(draw, 0, 5_000);
    let (pause, rest) = (millis(draw, 300, 4_000), slow.until - at);
    let (time, fault) = match draw.u8(..12) {
        0..3 => (rest, Fault::Crash { whom }),
        3 => (rest, Fault::Kill { whom, record }),
        4 => (rest, Fault::Stop { whom }),
        5 => (rest, Fault::Unfit { whom }),
        6 => (Duration::ZERO, Fault::Switchover { to: None }),
        7 | 8 => (pause, Fault::Freeze { whom }),
        9 | 10 => {
            let whom = Target::Standby;
            (pause, Fault::Freeze { whom })
        }
        _ => return None,
    };
    Some(lasting(at, time, fault))
}

/// Draws an additional fault. Half of them hit the fence or the daemon at about the time when a
/// late response grants a lease.
fn other(draw: &mut Rng, hosts: &[HostPlan], faults: &[Timed]) -> Timed {
    let whom = Target::Host(draw.usize(..hosts.len()));
    let (goes_on, record) = (draw.bool(), Record::Kept);
    let fault = match draw.u8(..8) {
        0 => Fault::RemoveFence { whom, goes_on },
        1 => Fault::HoldNftables { whom },
        2 => Fault::Kill { whom, record },
        3 => Fault::Freeze { whom },
        _ => return disturbance(draw, hosts, faults),
    };
    let at = faults[faults.len() - 1].at.max(CALM) + millis(draw, 0, 6_000);
    lasting(at, millis(draw, 200, 10_000), fault)
}
