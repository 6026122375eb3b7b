//! Pure: the one schedule in 32 that targets a rule which random faults would need thousands of
//! schedules to exercise.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, Schedule, Timed, UNLISTED_WAIT, millis, plan};
use crate::fault::{Fault, NetworkConditions, Target, Ways};

/// Returns whether the schedule of this seed targets a rarely exercised rule.
pub(super) const fn has(seed: u64) -> bool {
    seed % 32 == 27
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let mut hosts = plan::shipped_hosts(draw, 2);
    hosts.iter_mut().for_each(|host| host.has_check_id = false);
    let at = CALM + millis(draw, 1_000, 2_000);
    // Times are in milliseconds after `at`. The lock-delay of the fast takeover is 850 ms.
    let ms = Duration::from_millis;
    let timed = |from, until, fault| Timed {
        at: at + ms(from),
        until: at + ms(until),
        fault,
    };
    let (whom, ways) = (Target::LastLeader, Ways::Both);
    let unheard = Fault::CutPeers {
        whom: Target::Host(0),
        with: 1,
        ways,
    };
    let late = |by| {
        Fault::BadNetwork(NetworkConditions {
            late: 1.0,
            by: ms(by),
            ..NetworkConditions::default()
        })
    };
    let case = draw.u8(..9);
    let faults = match case {
        // The leader becomes unhealthy while the store is unreachable, so it cannot release the
        // lock.
        0 => vec![
            timed(0, 12_000, Fault::Silence),
            timed(4_000, 11_000, Fault::Unfit { whom }),
        ],
        // The standby misses the heartbeats, and has no third host to ask about the leader.
        1 => vec![timed(0, 5_000, unheard)],
        // The store is unreachable for longer than a voter may extend the leader's lease.
        2 => vec![timed(
            0,
            UNLISTED_WAIT.as_secs() * 1_000 + 3_000,
            Fault::Silence,
        )],
        // The leader re-enables the fast takeover just after its voter's last reply, and then
        // cannot write another voter list.
        3 | 4 => {
            let again = draw.u64(1_150..1_300);
            vec![
                timed(0, 400, unheard),
                timed(again, 4_000, unheard),
                timed(again + 150, 4_000, Fault::CutAgent { whom, ways }),
            ]
        }
        // The leader resumes just after its lease has ended, and finds a voter's reply that would
        // have extended it.
        5 | 6 => vec![
            timed(0, 300, late(120)),
            timed(300, draw.u64(950..1_080), Fault::Freeze { whom }),
        ],
        // The leader resumes and writes to the store while a takeover is in flight.
        _ => vec![
            timed(0, draw.u64(860..950), Fault::Freeze { whom }),
            timed(790, 860, late(1_000)),
        ],
    };
    // Case 0 needs `is_shipped`, because only then is it checked how soon an unhealthy leader gives
    // up the VIP.
    Schedule {
        is_shipped: case == 0,
        ..Schedule::new(seed, hosts, faults)
    }
}
