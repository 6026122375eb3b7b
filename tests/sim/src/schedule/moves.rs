//! Pure: the one schedule in 32 in which an operator restores the store, or copies the keys to a
//! second store, and then restarts the daemons one by one. A new process then cannot learn from the
//! store which host has the VIP.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, Schedule, Timed, millis, plan, shipped, spread};
use crate::fault::{Fault, Record, Target};

/// Returns whether the schedule of this seed restores or migrates the store.
pub(super) const fn has(seed: u64) -> bool {
    seed % 32 == 21
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 3, 3, 3][draw.usize(..4)];
    let mut hosts = plan::shipped_hosts(draw, count);
    hosts.iter_mut().for_each(|host| host.has_check_id = false);
    let timed = |at, until, fault| Timed { at, until, fault };
    let saved = CALM + millis(draw, 1_000, 4_000);
    let mut at = saved + Duration::from_secs(5);
    let moves = draw.bool();
    let mut faults = vec![timed(
        saved,
        at,
        if moves {
            Fault::CopyKeys
        } else {
            Fault::Restore
        },
    )];
    // These faults make the leader or the voters differ from those in the snapshot or copy.
    for fault in [Fault::Switchover { to: None }, Fault::ChangeRaftLeader] {
        let at = saved + millis(draw, 100, 2_000);
        faults.extend((draw.u8(..4) > 0).then_some(timed(at, at, fault)));
    }
    let mut order = Vec::from_iter((0..count).map(Target::Host));
    draw.shuffle(&mut order);
    for whom in order {
        at += millis(draw, 100, 10_000);
        let record = [Record::Kept, Record::Lost][draw.usize(..2)];
        let fault = match moves {
            true => Fault::Move { whom, record },
            false => Fault::Restart { whom, record },
        };
        faults.push(timed(at, at, fault));
    }
    if draw.u8(..4) == 0 {
        let at = saved + (at - saved).mul_f64(draw.f64());
        faults.push(timed(
            at,
            at + spread(draw, 100.0, 10_000.0),
            shipped::fault(draw, &hosts),
        ));
    }
    Schedule::new(seed, hosts, faults)
}
