//! Pure: adds fence removals and data loss to one schedule in eight. The other schedules stay
//! unchanged, so that a seed that once found a bug still reproduces it.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, HostPlan, Timed, direct_lock_delay, millis};
use crate::fault::{Fault, Target};

/// Returns whether the schedule of this seed gets fence removals and data loss.
pub(super) const fn has(seed: u64) -> bool {
    seed % 8 == 6
}

/// Adds one or more fence removals, and often a loss of all data. In a single-fault schedule, a
/// fence removal may replace the fault instead, unless that kills or freezes a daemon.
pub(super) fn to(seed: u64, hosts: &mut [HostPlan], faults: &mut Vec<Timed>) {
    let mut draw = Rng::with_seed(seed.rotate_left(32));
    give_fences(seed, &mut draw, hosts);
    if let [alone] = faults.as_mut_slice() {
        if !ends_a_daemon(&alone.fault) && draw.bool() {
            alone.fault = removal(&mut draw, Target::Leader);
        }
        return;
    }
    let last = faults.last().map_or(CALM, |timed| timed.at);
    let ends: Vec<Duration> = faults
        .iter()
        .filter(|timed| ends_a_daemon(&timed.fault))
        .map(|timed| timed.at)
        .collect();
    let span = (last - CALM).as_millis() as u64 + 1_000;
    let moment = |at, fault| {
        let until = at;
        Timed { at, until, fault }
    };
    for _ in 0..draw.usize(1..=3) {
        // A removed fence matters most when the daemon is killed or frozen, and so cannot restore
        // it.
        let at = match ends.as_slice() {
            [_, ..] if draw.u8(..4) > 0 => {
                let end = ends[draw.usize(..ends.len())];
                end + millis(&mut draw, 0, 1_000) - Duration::from_millis(400)
            }
            _ => CALM + millis(&mut draw, 0, span),
        };
        let whom = if draw.u8(..4) > 0 {
            Target::LastLeader
        } else {
            Target::Host(draw.usize(..hosts.len()))
        };
        faults.push(moment(at, removal(&mut draw, whom)));
    }
    if draw.u8(..8) < 5 {
        let at = CALM + millis(&mut draw, 0, span);
        faults.push(moment(at, Fault::LoseData));
    }
    faults.sort_by_key(|timed| timed.at);
}

/// Gives a fence to every host, or to all but one.
fn give_fences(seed: u64, draw: &mut Rng, hosts: &mut [HostPlan]) {
    let without = draw.bool().then(|| draw.usize(..hosts.len()));
    for (number, host) in hosts.iter_mut().enumerate() {
        host.has_fence = host.kernel_lease && !host.ignores_voters && without != Some(number);
        host.direct = direct_lock_delay(seed, host, draw);
    }
}

fn removal(draw: &mut Rng, whom: Target) -> Fault {
    let goes_on = draw.u8(..3) == 0;
    Fault::RemoveFence { whom, goes_on }
}

const fn ends_a_daemon(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Kill { .. } | Fault::Freeze { .. } | Fault::FreezeBoth { .. }
    )
}
