//! Pure: the one schedule in 32 in which a host's switch port is dead for a long time, while the
//! store stays reachable over its own network. The hosts have the default settings.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, Schedule, Timed, millis, plan, shipped};
use crate::fault::{Fault, Record, Target};

/// Returns whether the schedule of this seed has a switch port that is dead for a long time.
pub(super) const fn has(seed: u64) -> bool {
    seed % 32 == 5
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 2, 3, 3, 4][draw.usize(..6)];
    let hosts = plan::shipped_hosts(draw, count);
    let cut = draw.usize(..count);
    // If the port fails before the daemons start, no other host ever hears from this one.
    let begins = match draw.u8(..4) {
        0 => Duration::ZERO,
        _ => CALM + millis(draw, 0, 4_000),
    };
    let at = begins.max(CALM) + millis(draw, 0, 5_000);
    let until = at + millis(draw, 500, 9_000);
    let others = (0..count).filter(|host| *host != cut).map(Target::Host);
    let record = Record::Kept;
    // Each of these may bring the lock to the host that is cut off.
    let meanwhile: Vec<Fault> = match draw.u8(..8) {
        0 | 1 => others
            .map(|whom| shipped::illness(draw, &hosts, whom))
            .collect(),
        2 => others.map(|whom| Fault::Stop { whom }).collect(),
        3 => others.map(|whom| Fault::Kill { whom, record }).collect(),
        4 => others.map(|whom| Fault::Drain { whom }).collect(),
        5 => vec![Fault::Switchover { to: Some(cut) }],
        _ => (0..draw.usize(..3))
            .map(|_| shipped::fault(draw, &hosts))
            .collect(),
    };
    let lasting = Timed {
        at: begins,
        until: until + millis(draw, 22_000, 30_000),
        fault: Fault::CutPort {
            whom: Target::Host(cut),
        },
    };
    let faults = meanwhile
        .into_iter()
        .map(|fault| Timed { at, until, fault });
    Schedule {
        is_shipped: true,
        ..Schedule::new(seed, hosts, faults.chain([lasting]).collect())
    }
}
