//! Pure: statistics of what happened in a simulation. They reveal a simulation that passed only
//! because it exercised nothing.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use vip_core::election::machine::{Event, Observation};

use crate::digest::Digest;

macro_rules! inputs {
    ($($name:ident),*) => {
        /// A variant of [`Event`] or [`Observation`]. The election has no other inputs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "each is named after its event or observation")]
        pub enum Given {
            $($name),*
        }

        impl Given {
            /// All inputs.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

inputs! {
    DeadlineReached, Completed, Vip, Remembered, Heard, Vouched, Neighbours, Probed, HolderAnswer,
    Looked, Reachability, Moved, Health, Withdraw, Stop, Turn, Fence, DelegatedVouch, Listened,
    NewAddressesProbed, AddressLost, VipManager, HookEnded, Hooks, VipMuted
}

impl Given {
    pub(crate) const fn of_observation(observation: Observation) -> Self {
        match observation {
            Observation::Fence { .. } => Self::Fence,
            Observation::VipMuted => Self::VipMuted,
            Observation::Vouched { .. } => Self::DelegatedVouch,
            Observation::Listened { .. } => Self::Listened,
            Observation::Hooks(_) => Self::Hooks,
        }
    }

    pub(crate) const fn of(event: &Event) -> Self {
        match event {
            Event::DeadlineReached => Self::DeadlineReached,
            Event::Completed { .. } => Self::Completed,
            Event::Vip(_) => Self::Vip,
            Event::Remembered { .. } => Self::Remembered,
            Event::Received { .. } => Self::Heard,
            Event::Vouched(_) => Self::Vouched,
            Event::Neighbours(_) => Self::Neighbours,
            Event::Probed(_) => Self::Probed,
            Event::NewAddressesProbed(_) => Self::NewAddressesProbed,
            Event::HolderAnswer { .. } => Self::HolderAnswer,
            Event::AddressChecked { .. } => Self::Looked,
            Event::Reachability { .. } => Self::Reachability,
            Event::Moved(Some(_)) => Self::Moved,
            Event::Moved(None) => Self::AddressLost,
            Event::Health(_) => Self::Health,
            Event::VipManager(_) => Self::VipManager,
            Event::HookEnded { .. } => Self::HookEnded,
            Event::Withdraw => Self::Withdraw,
            Event::Stop => Self::Stop,
            Event::Permit => Self::Turn,
        }
    }
}

/// Counts over one or several schedules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Schedules run.
    pub schedules: u64,
    /// Events processed.
    pub events: u64,
    /// True time simulated.
    pub simulated: Duration,
    /// Faults by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// Counters for other notable events, by name.
    pub seen: BTreeMap<&'static str, u64>,
    /// The number of excused split brains, keyed by the documented exception and by the reason why
    /// a probe could not detect the other host.
    pub excused: BTreeMap<(&'static str, &'static str), u64>,
    /// The longest excused split brain for each documented exception.
    pub longest_overlap: BTreeMap<&'static str, Duration>,
    /// The longest time from the end of the last fault to a stable leader.
    pub longest_recovery: Duration,
    /// The longest takeover after a leader's daemon failed, absent other faults. Index 0 is for
    /// failures that the store detected, and index 1 for those that other hosts detected.
    pub longest_takeover: [Duration; 2],
    /// A hash of what the daemons did, and when.
    pub digest: Digest,
    /// One bit for each [`Given`] input that any state machine has received.
    pub(crate) given: u32,
}

impl Tally {
    /// Counts one fault of this kind.
    pub fn fault(&mut self, kind: &'static str) {
        *self.faults.entry(kind).or_default() += 1;
    }

    /// Increments the counter named `what`.
    pub fn saw(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    pub(crate) const fn gave(&mut self, input: Given) {
        self.given |= 1 << input as u32;
    }

    /// Returns whether any state machine has received this input.
    pub const fn has_given(&self, input: Given) -> bool {
        self.given & 1 << input as u32 != 0
    }

    /// Records how long it took to replace a failed leader. `watched` is whether other hosts
    /// monitored its heartbeats.
    pub fn takeover(&mut self, time: Duration, watched: bool) {
        self.saw("takeovers from a dead or frozen daemon alone");
        let longest = &mut self.longest_takeover[usize::from(watched)];
        *longest = time.max(*longest);
    }

    /// Returns the value of the counter named `what`.
    pub fn count(&self, what: &str) -> u64 {
        self.seen.get(what).copied().unwrap_or_default()
    }

    /// Adds the counts of another tally.
    pub fn add(&mut self, other: &Self) {
        self.schedules += other.schedules;
        self.events += other.events;
        self.given |= other.given;
        self.digest.add(other.digest);
        self.simulated += other.simulated;
        for (kind, count) in &other.faults {
            *self.faults.entry(kind).or_default() += count;
        }
        for (what, count) in &other.seen {
            *self.seen.entry(what).or_default() += count;
        }
        for (cause, count) in &other.excused {
            *self.excused.entry(*cause).or_default() += count;
        }
        for (cause, time) in &other.longest_overlap {
            let longest = self.longest_overlap.entry(cause).or_default();
            *longest = (*time).max(*longest);
        }
        self.longest_recovery = self.longest_recovery.max(other.longest_recovery);
        for (longest, other) in self.longest_takeover.iter_mut().zip(other.longest_takeover) {
            *longest = other.max(*longest);
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hours = self.simulated.as_secs_f64() / 3600.0;
        writeln!(
            f,
            "{} schedules, {hours:.1} simulated hours, {} events, longest recovery {:.1} s",
            self.schedules,
            self.events,
            self.longest_recovery.as_secs_f64()
        )?;
        let [agent, peers] = self.longest_takeover.map(|longest| longest.as_secs_f64());
        writeln!(
            f,
            "longest takeover from a dead daemon: {agent:.1} s by its agent, {peers:.1} s by other hosts"
        )?;
        for (cause, time) in &self.longest_overlap {
            writeln!(f, "longest overlap, {cause}: {:.1} s", time.as_secs_f64())?;
        }
        for (title, counts) in [("faults", &self.faults), ("seen", &self.seen)] {
            writeln!(f, "{title}:")?;
            for (what, count) in counts {
                writeln!(f, "  {what:<36} {count:>10}")?;
            }
        }
        Ok(())
    }
}
