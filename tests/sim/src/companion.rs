//! Pure: simulates electors that leave the VIP to vip-manager, which may stop or lag.
//!
//! The guarantees of [`world`](crate::world) do not hold in this mode, so it has its own
//! invariants: see [`Violation`]. The store is a single server that never fails. Only the writes
//! that remove a leader's name from the trigger key, or restore it, are delayed or lost.

mod schedule;
mod world;

use std::fmt;

use vip_core::election::rules::Rule;
use vip_store::access::StoreKind;

pub use self::schedule::Schedule;

use crate::simulation::{Ended, Simulation};
use crate::trace::Trace;

/// The options of this simulation.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    /// The store that is simulated.
    pub store: StoreKind,
    /// The rule from [`COMPANION`](crate::rules::election::COMPANION) that is deliberately
    /// disabled, if any.
    pub broken: Option<Rule>,
}

/// A violated invariant. The numbers are hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// A healthy leader that was not stopping gave up the lock although it still had the VIP.
    MovedWithVip(usize),
    /// A leader kept the lock although it was stopping or failing its check.
    RefusedForcedMove(usize),
    /// A host without the VIP and with a stopped vip-manager got the lock, although a standby with a
    /// running vip-manager was ready.
    LeadsWithoutManager(usize),
    /// A leader without the VIP and with a stopped vip-manager kept the lock for too long, although
    /// a standby with a running vip-manager was ready.
    StaysWithoutVip(usize),
    /// After all faults had ended, the VIP did not settle on the leader alone.
    Unsettled,
    /// A state machine is in a busy loop: it keeps asking to be called without time passing.
    Spins(usize),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = RunOptions::kind(self);
        match self {
            Self::MovedWithVip(host)
            | Self::RefusedForcedMove(host)
            | Self::LeadsWithoutManager(host)
            | Self::StaysWithoutVip(host)
            | Self::Spins(host) => {
                write!(f, "host{host}: {kind}")
            }
            Self::Unsettled => f.write_str(kind),
        }
    }
}

impl Simulation for RunOptions {
    type Schedule = Schedule;
    type Violation = Violation;

    fn schedule(self, seed: u64, without: &[usize]) -> Schedule {
        Schedule::draw(seed, without)
    }

    fn faults(schedule: &Schedule) -> usize {
        schedule.faults.len()
    }

    fn kind(violation: &Violation) -> &'static str {
        match violation {
            Violation::MovedWithVip(_) => "planned move left the VIP behind",
            Violation::RefusedForcedMove(_) => "forced move was refused",
            Violation::LeadsWithoutManager(_) => "host with stopped vip-manager was preferred",
            Violation::StaysWithoutVip(_) => "leader without VIP did not hand over",
            Violation::Unsettled => "VIP did not settle on the leader",
            Violation::Spins(_) => "machine spins",
        }
    }

    fn run(self, schedule: &Schedule, trace: Trace) -> Ended<Violation> {
        world::run(self, schedule, trace)
    }

    fn broken(self) -> Option<Rule> {
        self.broken
    }

    fn store(self) -> StoreKind {
        self.store
    }

    fn flag(self) -> Option<&'static str> {
        Some("--companion")
    }
}
