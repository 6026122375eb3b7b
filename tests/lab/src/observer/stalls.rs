//! Driver: detects stalls of the test machine, such as when a hypervisor deschedules a VM.

use std::io;
use std::time::{Duration, Instant};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

use crate::history::History;
use crate::worker::{Stop, Worker, raise_priority};

/// How often the thread of each processor wakes up.
const INTERVAL: Duration = Duration::from_millis(50);

/// The shortest pause that is recorded. A pause this long makes a leader consider its voters
/// missing and rewrite its voter list.
const SHORTEST: Duration = Duration::from_millis(250);

/// A record of the pauses in which a CPU ran none of the lab's threads. Dropping it stops the
/// recording.
#[derive(Debug)]
pub struct Stalls {
    lengths: History<Duration>,
    _workers: Vec<Worker>,
}

impl Stalls {
    /// Starts one monitoring thread per available CPU, because a single CPU can stall while the
    /// others run.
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
    // With a raised priority, a busy daemon cannot delay this thread.
    raise_priority();
    // If pinning fails, the thread still detects a stall of the whole machine.
    let _ = sched_setaffinity(Pid::from_raw(0), processor);
    let mut last = Instant::now();
    while stop.pause(INTERVAL) {
        let now = Instant::now();
        if now - last >= SHORTEST {
            lengths.push(now - last);
        }
        last = now;
    }
}
