//! Pure: the one schedule in 128 in which a switch port drops the frames of the VIP, but not those
//! of its host. The hosts have the default settings, and a third of these schedules have other
//! faults too.

use std::time::Duration;

use fastrand::Rng;

use super::scenarios::{disturbance, lasting};
use super::{CALM, Schedule, Surroundings, millis, plan};
use crate::fault::{Fault, Target};

/// Returns whether the single-group schedule of this seed has a switch port that filters the VIP.
pub const fn has_filter(seed: u64) -> bool {
    seed % 128 == 100
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3, 4][draw.usize(..5)];
    let hosts = plan::shipped_hosts(draw, count);
    let filter = |whom| Fault::FilterVip { whom };
    let (whom, at) = (Target::Leader, CALM + millis(draw, 4_000, 8_000));
    let (later, long) = (at + millis(draw, 15_000, 20_000), Duration::from_secs(40));
    let first = lasting(at, long, filter(whom));
    let mut faults = match draw.u8(..5) {
        0 => vec![lasting(at, millis(draw, 1_000, 16_000), filter(whom))],
        // The fault follows the VIP to its next host.
        1 => vec![first, lasting(later, long / 2, filter(whom))],
        // The next host has a reason to hand the VIP back.
        2 => vec![
            first,
            lasting(later, long / 2, Fault::FailPreferredCheck { whom }),
        ],
        // The VIP never answers a standby.
        3 => (0..count)
            .map(|host| lasting(Duration::ZERO, long, filter(Target::Host(host))))
            .collect(),
        _ => vec![first],
    };
    if draw.u8(..3) == 0 {
        let others = (0..draw.usize(1..=3)).map(|_| disturbance(draw, &hosts, &faults));
        faults.extend(Vec::from_iter(others));
    }
    Schedule {
        is_shipped: true,
        surroundings: Surroundings {
            probes_leader: true,
            has_heartbeat_network: draw.bool(),
            ..Surroundings::default()
        },
        ..Schedule::new(seed, hosts, faults)
    }
}
