//! Pure: simulates Patroni mode. Up to three hosts run the production follower state machine and
//! reconciler, alongside a model of Patroni.

mod patroni;
mod schedule;
mod story;
mod world;

use std::fmt;

use vip_core::follow::Rule;

pub use self::schedule::{Fault, Schedule};

use crate::kernel::KernelRule;
use crate::rules::ModelRule;
use crate::simulation::{Ended, Simulation};
use crate::trace::Trace;

const HOSTS: usize = 3;

/// The options of a simulation of Patroni mode.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    /// The follower rule that is deliberately disabled, if any.
    pub broken: Option<Rule>,
    /// The rule for coping with a busy kernel that is deliberately disabled, if any.
    pub broken_kernel_rule: Option<KernelRule>,
}

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Split brain: both of these hosts have the VIP.
    TwoHolders(usize, usize),
    /// Both of these hosts have the VIP or a lease on it. This is reported early, because an actual
    /// split brain needs many rare events in a row.
    TwoLeases(usize, usize),
    /// Long after the last fault, Patroni's leader is not the only holder of the VIP.
    NoHolder,
    /// A switchover was the only fault, but the VIP was not handed over in time.
    SlowSwitchover,
    /// After the primary failed, Patroni's next leader did not get the VIP in time.
    SlowFailover,
    /// The primary lacks the VIP, although it should have tolerated all faults so far.
    Gap,
}

impl Violation {
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::TwoHolders(..) => "two holders",
            Self::TwoLeases(..) => "two leases",
            Self::NoHolder => "no holder within the bound",
            Self::SlowSwitchover => "a switchover without a handover",
            Self::SlowFailover => "a slow failover",
            Self::Gap => "a primary without its address",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind())?;
        match self {
            Self::TwoHolders(one, other) | Self::TwoLeases(one, other) => {
                write!(f, ": host{one} and host{other}")
            }
            Self::NoHolder | Self::SlowSwitchover | Self::SlowFailover | Self::Gap => Ok(()),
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
        schedule.strikes.len()
    }

    fn kind(violation: &Violation) -> &'static str {
        violation.kind()
    }

    fn run(self, schedule: &Schedule, trace: Trace) -> Ended<Violation> {
        world::run(schedule, self, trace)
    }

    fn broken_in_model(self) -> Option<ModelRule> {
        self.broken_kernel_rule.map(ModelRule::Kernel)
    }

    fn flag(self) -> Option<&'static str> {
        Some("--follow")
    }
}
