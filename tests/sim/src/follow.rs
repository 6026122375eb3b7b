//! Pure: the simulation of followers: the shipped machine and reconciler on up to three hosts, beside a model of Patroni.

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

/// How the schedules are run.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    /// The broken rule, if any.
    pub broken: Option<Rule>,
    /// The broken rule about a busy kernel, if any.
    pub broken_kernel_rule: Option<KernelRule>,
}

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// These hosts have the address.
    TwoHolders(usize, usize),
    /// Each of these hosts has the address or a lease. An overlap needs many rare events in a row, so this does not wait for one.
    TwoLeases(usize, usize),
    /// The faults are long over, and Patroni's leader does not have the address.
    NoHolder,
    /// Nothing but a switchover has happened, and the address was not handed over.
    SlowSwitchover,
    /// Nothing but a death has happened, and the next leader has waited too long.
    SlowFailover,
    /// Nothing has happened that the primary must not ride out, and it has lost the address.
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
