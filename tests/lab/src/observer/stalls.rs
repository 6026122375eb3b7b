//! Driver: notices when the machine stands still, as a virtual one does while its hypervisor serves others.

use std::io;
use std::time::{Duration, Instant};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

use crate::history::History;
use crate::worker::{Stop, Worker, raise_priority};

/// How often the thread of each processor wakes up.
const RHYTHM: Duration = Duration::from_millis(50);

/// The shortest pause that counts. After it, a leader misses its voters and writes another list.
const SHORTEST: Duration = Duration::from_millis(250);

/// A record of the times for which a processor ran nothing of ours. Recording ends when this is dropped.
#[derive(Debug)]
pub struct Stalls {
    lengths: History<Duration>,
    _workers: Vec<Worker>,
}

impl Stalls {
    /// Starts a thread on each processor that this process may use: one of them may stand still alone.
    pub fn watch() -> io::Result<Self> {
        let lengths = History::default();
        let allowed = sched_getaffinity(Pid::from_raw(0))?;
        let processors = (0..CpuSet::count()).filter(|number| allowed.is_set(*number) == Ok(true));
        let workers = processors.map(|number| {
            let (mut only, lengths) = (CpuSet::new(), lengths.clone());
            only.set(number)?;
            Worker::start("stalls", move |stop| record(&stop, &only, &lengths))
        });
        Ok(Self {
            _workers: workers.collect::<io::Result<_>>()?,
            lengths,
        })
    }

    /// Returns the length of each stall so far, in order.
    pub fn lengths(&self) -> Vec<Duration> {
        self.lengths.read(<[_]>::to_vec)
    }

    /// Returns the longest stall so far, if there was one.
    pub fn longest(&self) -> Option<Duration> {
        self.lengths.read(|lengths| lengths.iter().max().copied())
    }
}

fn record(stop: &Stop, processor: &CpuSet, lengths: &History<Duration>) {
    // With its priority, the thread waits for no program under test, however busy that is.
    raise_priority();
    // A thread that may run anywhere still notices a stall of the whole machine.
    let _ = sched_setaffinity(Pid::from_raw(0), processor);
    let mut last = Instant::now();
    while stop.pause(RHYTHM) {
        let now = Instant::now();
        if now - last >= SHORTEST {
            lengths.push(now - last);
        }
        last = now;
    }
}
