//! Pure: the one schedule in 32 in which the whole network fails for a while. The hosts have the
//! shipped defaults, and half of these schedules have other faults too.

use fastrand::Rng;

use super::scenarios::{disturbance, lasting};
use super::{CALM, Schedule, millis, plan, spread};
use crate::fault::Fault;

/// Returns whether the single-group schedule of this seed has a total network outage.
pub const fn has_outage(seed: u64) -> bool {
    seed % 32 == 10
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3, 3, 4][draw.usize(..6)];
    let mut hosts = plan::shipped_hosts(draw, count);
    if let [_, _, .., last] = &mut hosts[..] {
        last.witness = draw.u8(..4) == 0;
    }
    let outage = Fault::Outage {
        splits_store: draw.bool(),
    };
    let at = CALM + millis(draw, 2_000, 5_000);
    let mut faults = vec![lasting(at, spread(draw, 2_000.0, 30_000.0), outage)];
    if draw.bool() {
        let others = (0..draw.usize(1..=3)).map(|_| disturbance(draw, &hosts, &faults));
        faults.extend(Vec::from_iter(others));
    }
    Schedule {
        is_shipped: true,
        ..Schedule::new(seed, hosts, faults)
    }
}
