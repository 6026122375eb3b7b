//! Pure: the faults and operator commands that a seed draws for hosts alongside vip-manager.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

/// How long a health check failure lasts.
pub(super) const ILLNESS: Duration = Duration::from_secs(8);

/// The hosts of one run, and what happens to them.
#[derive(Clone, Debug)]
pub struct Schedule {
    pub(super) seed: u64,
    pub(super) hosts: usize,
    /// Whether hosts with higher numbers have higher priorities, and preempt.
    pub(super) preempts: bool,
    /// The faults with their start times, in order.
    pub(super) faults: Vec<(Duration, Fault)>,
    /// When the last fault has ended, and the store no longer delays or loses writes.
    pub(super) healed: Duration,
}

/// A fault or command. Each hits the host that has most recently held the lock, unless it names
/// another.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// vip-manager does nothing for this long, and leaves the VIP as it is. The daemon cannot see
    /// that.
    ManagerStalls(Duration),
    /// vip-manager is stopped on `host`, and the daemon sees that.
    ManagerStops {
        host: usize,
        length: Duration,
        removes_vip: bool,
    },
    Switchover,
    /// The host is drained for this long.
    Drain(Duration),
    /// The host fails its check for [`ILLNESS`].
    CheckFails,
    /// The daemon is stopped and started.
    Restart,
    /// The daemon is killed and started, and may adopt its session.
    Kill,
}

impl Schedule {
    /// Draws the schedule of `seed`, and leaves out the faults with the numbers in `without`.
    pub(super) fn draw(seed: u64, without: &[usize]) -> Self {
        let mut rng = Rng::with_seed(seed);
        let (hosts, preempts) = (rng.usize(2..=3), rng.u8(..4) == 0);
        let (mut at, mut faults) = (Duration::from_secs(8), Vec::new());
        for number in 0..rng.usize(2..=10) {
            at += Duration::from_millis(rng.u64(50..4_000));
            let length = Duration::from_millis(rng.u64(500..20_000));
            let fault = match rng.u8(..15) {
                0..3 => Fault::ManagerStalls(length),
                3..6 => Fault::Switchover,
                6..8 => Fault::Drain(length),
                8 => Fault::CheckFails,
                9 => Fault::Restart,
                10..12 => Fault::Kill,
                _ => Fault::ManagerStops {
                    host: rng.usize(..hosts),
                    length: length * 2,
                    removes_vip: rng.bool(),
                },
            };
            if !without.contains(&number) {
                faults.push((at, fault));
            }
            // Let the next fault hit after every host knows that vip-manager is stopped.
            if matches!(fault, Fault::ManagerStops { .. }) && rng.bool() {
                at += Duration::from_secs(8);
            }
        }
        Self {
            seed,
            hosts,
            preempts,
            faults,
            healed: at + Duration::from_secs(40),
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} hosts, preemption: {}", self.hosts, self.preempts)?;
        let mut faults = self.faults.iter();
        faults.try_for_each(|(at, fault)| writeln!(f, "{at:?}: {fault:?}"))
    }
}
