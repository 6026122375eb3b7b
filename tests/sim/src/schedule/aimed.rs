//! Pure: the one schedule in 32 that aims at a rule which random faults need thousands of schedules to test.

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::LONGEST_DIRECT_LOCK_DELAY;

use super::{CALM, HostPlan, Schedule, Timed, UNLISTED_WAIT, millis, plan};
use crate::fault::{Fault, NetworkConditions, Target, Ways};

/// Returns whether the schedule of this seed is such a one.
pub(super) const fn has(seed: u64) -> bool {
    seed % 32 == 27
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let mut hosts = plan::shipped_hosts(draw, 2);
    hosts.iter_mut().for_each(|host| host.has_check_id = false);
    let at = CALM + millis(draw, 1_000, 2_000);
    let soon = at + millis(draw, 300, 1_500);
    let timed = |at, lasts, fault| Timed {
        at,
        until: at + lasts,
        fault,
    };
    let (whom, seconds) = (Target::LastLeader, Duration::from_secs);
    let unheard = timed(
        at,
        seconds(5),
        Fault::CutPeers {
            whom: Target::Host(0),
            with: 1,
            ways: Ways::Both,
        },
    );
    let frozen = timed(soon, millis(draw, 1_200, 2_600), Fault::Freeze { whom });
    let late = Fault::Weather(NetworkConditions {
        late: 1.0,
        by: millis(draw, 300, 1_500),
        ..NetworkConditions::default()
    });
    match draw.u8(..8) {
        // The standby has nobody to ask about the leader.
        0 => Schedule::new(seed, hosts, vec![unheard]),
        // The voter vouches for longer than other hosts wait.
        1 => Schedule::new(
            seed,
            hosts,
            vec![timed(at, UNLISTED_WAIT + seconds(3), Fault::Silence)],
        ),
        // The leader falls ill when it cannot give the lock away.
        2 => {
            let ill = timed(soon + seconds(3), seconds(7), Fault::Unfit { whom });
            Schedule {
                is_shipped: true,
                ..Schedule::new(
                    seed,
                    hosts,
                    vec![timed(at, seconds(12), Fault::Silence), ill],
                )
            }
        }
        // The leader writes after the last vouch, and then stands still.
        3 | 4 => Schedule::new(seed, always_direct(hosts), vec![unheard, frozen]),
        // It wakes up to late answers of its voter, or to a takeover that is under way.
        _ => Schedule::new(
            seed,
            always_direct(hosts),
            vec![timed(at, seconds(5), late), frozen],
        ),
    }
}

/// With such a lock-delay, a leader has no longer one to fall back on.
fn always_direct(mut hosts: Vec<HostPlan>) -> Vec<HostPlan> {
    for host in &mut hosts {
        (host.lock_delay, host.direct) =
            (LONGEST_DIRECT_LOCK_DELAY, Some(LONGEST_DIRECT_LOCK_DELAY));
    }
    hosts
}
