//! Pure: the schedules in which the hosts have `before-leader` and `before-standby`.

use fastrand::Rng;
use vip_core::election::hook::ConfiguredHooks;

use super::{CALM, Schedule, Timed, millis, pauses, spread};
use crate::fault::Fault;

/// Gives the hosts hooks. Also adds switchovers, each with a fault that may hit while its hooks
/// run.
pub(super) fn add(mut schedule: Schedule) -> Schedule {
    let draw = &mut Rng::with_seed(schedule.seed ^ 0x400c5);
    let lacks = draw.u8(..8);
    schedule.surroundings.hooks = ConfiguredHooks {
        before_leader: lacks != 0,
        before_standby: lacks != 1,
    };
    for _ in 0..draw.usize(1..=3) {
        let at = CALM + millis(draw, 0, 30_000);
        let (until, fault) = (at, Fault::Switchover { to: None });
        schedule.faults.push(Timed { at, until, fault });
        let at = at + spread(draw, 10.0, 8_000.0);
        let until = at + spread(draw, 50.0, 10_000.0);
        let fault = pauses::work(draw, &schedule.hosts, schedule.store);
        schedule.faults.push(Timed { at, until, fault });
    }
    schedule.faults.sort_by_key(|timed| timed.at);
    schedule
}
