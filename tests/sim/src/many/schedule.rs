//! Pure: everything that a seed decides before a simulation of several groups begins.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::LONGEST_DIRECT_LOCK_DELAY;
use vip_store::access::StoreKind;

use crate::fault::{NetworkConditions, Target, Ways};
use crate::network::LATEST;

/// How much later than the lock-delay the first fault may begin, so that every group has had the
/// time to get a leader.
const CALM: Duration = Duration::from_secs(4);

/// The plan of one simulation.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// Decides what the schedule leaves open, such as delays and losses.
    pub seed: u64,
    /// The store.
    pub store: StoreKind,
    /// For each host, by how many millionths its clock runs fast (slow if negative), and when its
    /// daemon starts.
    pub hosts: Vec<(i64, Duration)>,
    /// The session class of each group.
    pub session_classes: Vec<usize>,
    /// The lock-delay of all sessions.
    pub lock_delay: Duration,
    /// Whether the hosts are candidates.
    pub candidates: bool,
    /// Whether they send each other heartbeats, and vouch for the leaders while Consul is silent.
    pub vouches: bool,
    /// Whether the processes have few enough groups for direct lists, and kernels with a fence.
    pub is_direct: bool,
    /// If set, all faults concern only this group.
    pub alone: Option<usize>,
    /// The faults, in the order in which they begin.
    pub faults: Vec<Timed>,
}

/// A fault and its time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Timed {
    /// When it begins.
    pub at: Duration,
    /// When it ends.
    pub until: Duration,
    /// The group that it concerns, or whose leader it hits.
    pub group: usize,
    /// The host that it hits.
    pub target: Target,
    /// The fault itself.
    pub fault: Fault,
}

/// What can go wrong.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The daemon gets SIGKILL. When the fault ends, another one is started.
    Kill,
    /// The daemon gets SIGSTOP, and SIGCONT when the fault ends.
    Freeze,
    /// The daemon gets SIGTERM. When the fault ends, another one is started.
    Stop,
    /// The group is removed from the daemon's configuration, and put back when the fault ends.
    StopGroup,
    /// The host is not fit to lead this group.
    Unfit,
    /// An operator drains the host for this group, and resumes it when the fault ends.
    Drain,
    /// An operator requests a switchover of this group.
    Switchover,
    /// An operator deletes the group's trigger key, or on etcd the key that has the holder's lease.
    DeleteKey,
    /// Somebody ends the session of the group's leader.
    EndSession,
    /// On this host, the check of the group's session class is critical. etcd has no checks, so there the
    /// host is not fit to lead any group of that class.
    Check,
    /// Messages between the host's daemon and Consul are lost.
    Cut(Ways),
    /// Consul answers nobody.
    Silence,
    /// Messages are lost, late or duplicated.
    Weather(NetworkConditions),
    /// The host's notes cannot be written.
    NoNotes,
}

impl Schedule {
    /// Draws the schedule of a seed. The same seed always gives the same schedule.
    pub fn draw_on(store: StoreKind, seed: u64) -> Self {
        let mut draw = Rng::with_seed(seed ^ 0x6d61_6e79);
        let hosts = (0..draw.usize(2..=3))
            .map(|_| (draw.i64(-5_000..=5_000), millis(&mut draw, 0, 1_500)))
            .collect();
        let groups = draw.usize(2..=5);
        let two = draw.bool();
        let session_classes = (0..groups)
            .map(|group| usize::from(two && group > 0 && draw.bool()))
            .collect();
        let lock_delay = [2_500, 3_000, 3_000, 3_000, 5_000][draw.usize(..5)];
        let mut schedule = Self {
            seed,
            store,
            hosts,
            session_classes,
            lock_delay: Duration::from_millis(lock_delay),
            candidates: draw.u8(..4) > 0,
            vouches: false,
            is_direct: false,
            alone: (draw.u8(..4) == 0).then(|| draw.usize(..groups)),
            faults: Vec::new(),
        };
        schedule.vouches = schedule.candidates && draw.u8(..4) > 0;
        if schedule.vouches && seed % 4 == 3 {
            (schedule.is_direct, schedule.lock_delay) = (true, LONGEST_DIRECT_LOCK_DELAY);
        }
        schedule.strike(&mut draw);
        schedule
    }

    /// Returns the same schedule without some of its faults.
    #[must_use]
    pub fn without(&self, faults: &[usize]) -> Self {
        let kept = self.faults.iter().enumerate();
        let kept = kept.filter(|(number, _)| !faults.contains(number));
        Self {
            faults: kept.map(|(_, timed)| *timed).collect(),
            ..self.clone()
        }
    }

    /// Returns when the first fault may begin.
    pub fn begins(&self) -> Duration {
        self.lock_delay + CALM
    }

    /// Returns when the last fault is over.
    pub fn healed(&self) -> Duration {
        let last = self.faults.iter().map(|timed| timed.until).max();
        last.unwrap_or_default().max(self.begins()) + Duration::from_millis(500)
    }

    fn strike(&mut self, draw: &mut Rng) {
        let mut at = self.begins();
        // Late requests only matter if the network is bad for the whole life of a group.
        let bad = self.alone.is_none() && draw.bool();
        if bad {
            let fault = Fault::Weather(weather(draw));
            let until = at + millis(draw, 10_000, 30_000);
            self.add(draw, at, until, fault);
        }
        for _ in 0..draw.usize(3..=9) {
            at += match draw.u8(..4) {
                0 => millis(draw, 0, 100),
                1 | 2 => millis(draw, 100, 2_000),
                _ => millis(draw, 2_000, 8_000),
            };
            let (fault, from, to) = match self.alone {
                Some(_) => alone(draw),
                None => any(draw),
            };
            let until = at + millis(draw, from, to);
            self.add(draw, at, until, fault);
        }
        self.faults.sort_by_key(|timed| timed.at);
    }

    fn add(&mut self, draw: &mut Rng, at: Duration, until: Duration, fault: Fault) {
        let group = draw.usize(..self.session_classes.len());
        let host = Target::Host(draw.usize(..self.hosts.len()));
        self.faults.push(Timed {
            at,
            until,
            group: self.alone.unwrap_or(group),
            target: if draw.bool() { Target::Leader } else { host },
            fault,
        });
    }
}

impl Fault {
    /// Returns the name of the fault's kind.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Freeze => "freeze",
            Self::Stop => "stop",
            Self::StopGroup => "group stopped",
            Self::Unfit => "group unfit",
            Self::Drain => "drain",
            Self::Switchover => "switchover",
            Self::DeleteKey => "key deleted",
            Self::EndSession => "session ended",
            Self::Check => "check fails",
            Self::Cut(_) => "cut",
            Self::Silence => "silence",
            Self::Weather(_) => "weather",
            Self::NoNotes => "no notes",
        }
    }

    /// The names of all kinds.
    pub const KINDS: [&str; 14] = [
        "kill",
        "freeze",
        "stop",
        "group stopped",
        "group unfit",
        "drain",
        "switchover",
        "key deleted",
        "session ended",
        "check fails",
        "cut",
        "silence",
        "weather",
        "no notes",
    ];
}

/// Draws a fault that concerns a single group, with its shortest and its longest duration in
/// milliseconds.
fn alone(draw: &mut Rng) -> (Fault, u64, u64) {
    match draw.u8(..8) {
        0 | 1 => (Fault::StopGroup, 20, 6_000),
        2 => (Fault::Unfit, 500, 6_000),
        3 => (Fault::Drain, 500, 6_000),
        4 => (Fault::DeleteKey, 0, 0),
        _ => (Fault::Switchover, 0, 0),
    }
}

fn any(draw: &mut Rng) -> (Fault, u64, u64) {
    match draw.u8(..16) {
        0..6 => alone(draw),
        6 | 7 => (Fault::Kill, 20, 6_000),
        8 => (Fault::Freeze, 200, 15_000),
        9 => (Fault::Stop, 100, 5_000),
        10 => (Fault::EndSession, 0, 0),
        11 => (Fault::Check, 300, 6_000),
        12 => {
            let ways = [Ways::Both, Ways::Out, Ways::In][draw.usize(..3)];
            (Fault::Cut(ways), 200, 12_000)
        }
        13 => (Fault::Silence, 500, 30_000),
        14 => (Fault::Weather(weather(draw)), 1_000, 12_000),
        _ => (Fault::NoNotes, 1_000, 10_000),
    }
}

fn weather(draw: &mut Rng) -> NetworkConditions {
    NetworkConditions {
        loss: draw.f64() * 0.1,
        twice: draw.f64() * 0.3,
        late: draw.f64() * 0.3,
        by: LATEST,
    }
}

/// Draws a duration between `from` and `to` milliseconds.
fn millis(draw: &mut Rng, from: u64, to: u64) -> Duration {
    Duration::from_millis(draw.u64(from..=to))
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "lock-delay {:?}, candidates {}, vouches {}, direct {}, bonds of the groups {:?}, hosts (ppm, start) {:?}",
            self.lock_delay,
            self.candidates,
            self.vouches,
            self.is_direct,
            self.session_classes,
            self.hosts
        )?;
        for (number, timed) in self.faults.iter().enumerate() {
            let (at, until) = (timed.at.as_secs_f64(), timed.until.as_secs_f64());
            writeln!(
                f,
                "{number:>3} {at:>8.3} to {until:>8.3} s: {:?}, group {}, {:?}",
                timed.fault, timed.group, timed.target
            )?;
        }
        Ok(())
    }
}
