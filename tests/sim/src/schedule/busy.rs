//! Pure: adds a held rtnl or nftables lock to one schedule in seven, of any kind. The other
//! schedules stay unchanged.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, Schedule, Timed, millis, spread};
use crate::fault::{Fault, Record, Target, Ways};

/// Returns whether the schedule of this seed holds the kernel's rtnl or nftables lock. Applies to
/// both electors and followers.
pub const fn has_busy_kernel(seed: u64) -> bool {
    // These two seeds are exempt, so that they keep their original faults.
    seed % 7 == 3 && !matches!(seed, 90_730 | 698_694)
}

/// Draws for how long a kernel lock is held. The longest times exceed every bound on an outage.
pub(crate) fn hold_time(draw: &mut Rng) -> Duration {
    match draw.u8(..8) {
        0 => millis(draw, 30_000, 90_000),
        1..4 => millis(draw, 4_000, 20_000),
        _ => spread(draw, 50.0, 6_000.0),
    }
}

/// Draws the `address-lifetime` of a host, in seconds; 0 if it has none.
pub(crate) fn address_lifetime(draw: &mut Rng) -> u64 {
    [0, 0, 0, 0, 4, 15][draw.usize(..6)]
}

pub(super) fn add(mut schedule: Schedule) -> Schedule {
    if !has_busy_kernel(schedule.seed) {
        return schedule;
    }
    let draw = &mut Rng::with_seed(schedule.seed ^ 0x7274_6e6c);
    let all_have_fences = draw.u8(..4) > 0;
    for host in &mut schedule.hosts {
        // An older elector would simply block on the kernel lock, which the freeze faults already
        // cover.
        host.ignores_voters = false;
        host.has_fence |= all_have_fences && host.kernel_lease;
        host.address_lifetime = address_lifetime(draw);
    }
    if schedule.is_alone() || schedule.only_group.is_some() {
        let at = CALM + schedule.longest_lock_delay() + millis(draw, 0, 3_000);
        schedule.faults = vec![hold(draw, at, Target::Leader)];
        if draw.bool() {
            return schedule;
        }
        schedule.only_group = None;
        let then = meanwhile(draw, &schedule, schedule.faults[0]);
        schedule.faults.push(then);
    }
    for _ in 0..draw.usize(1..=2) {
        // The kernel lock is held on the victim of another fault, or on a host that may take over
        // from it.
        let other = schedule.faults[draw.usize(..schedule.faults.len())];
        let at = (other.at + millis(draw, 0, 3_000)).saturating_sub(Duration::from_secs(2));
        let victim = other.fault.whom().unwrap_or(Target::Leader);
        let whom = [victim, Target::LastLeader, Target::Standby][draw.usize(..3)];
        let held = hold(draw, at.max(CALM), whom);
        schedule.faults.push(held);
        for _ in 0..draw.usize(..3) {
            let then = meanwhile(draw, &schedule, held);
            schedule.faults.push(then);
        }
    }
    schedule.faults.sort_by_key(|timed| timed.at);
    schedule
}

fn hold(draw: &mut Rng, at: Duration, whom: Target) -> Timed {
    let fault = match draw.u8(..4) {
        0 => Fault::HoldNftables { whom },
        _ => Fault::HoldRtnl { whom },
    };
    let until = at + hold_time(draw);
    Timed { at, until, fault }
}

/// Draws a fault that hits the leader soon after the kernel lock of `held` was taken.
fn meanwhile(draw: &mut Rng, schedule: &Schedule, held: Timed) -> Timed {
    let (whom, record, ways) = (Target::LastLeader, Record::Kept, Ways::Both);
    let fault = match draw.u8(..8) {
        0 => Fault::Kill { whom, record },
        1 => Fault::Stop { whom },
        2 => Fault::Restart { whom, record },
        3 => Fault::Freeze { whom },
        4 => Fault::Isolate { whom, ways },
        5 => Fault::Switchover { to: None },
        6 => Fault::Unfit { whom },
        _ if schedule.groups() > 1 => Fault::StopGroup { whom },
        _ => Fault::RemoveFence {
            whom,
            goes_on: false,
        },
    };
    let at = held.at + (held.until - held.at).min(CALM).mul_f64(draw.f64());
    let until = at + spread(draw, 200.0, 20_000.0);
    Timed { at, until, fault }
}
