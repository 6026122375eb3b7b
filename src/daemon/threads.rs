//! Applier: the tokio runtimes, with all threads that they will ever have, and the heap that these use.
//!
//! These threads do work that may block: they access disks, look up names and start programs. Later
//! the kernel may refuse new threads (`TasksMax=`, a container's limit, a full process table), and
//! tokio panics if it has no thread and cannot start one. So all threads start before anything else
//! does, and none of them ends.

use std::io;
use std::sync::mpsc::channel;
use std::sync::{Arc, Barrier};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use tokio::runtime::{Builder, Runtime};
use vip_base::clock;
use vip_base::runtime_thread::RuntimeThread;
use vip_netlink::heap;

use crate::config::Config;
use crate::process::privileges;

/// The number of threads. Each kind of work that may hang has its share, so that nothing else waits
/// for it: four for name lookups (`store/src/names.rs`), one to start commands (`command.rs`), one for
/// the token file, one for the configuration and one for the programs of hooks. The last one is left for short work.
const COUNT: usize = 9;

/// How long to wait for the threads to run. A thread that the kernel allows runs at once, except on
/// a very busy host.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Every second task to run is one that another thread has woken, if there is any. An answer from the store
/// comes that way in a process with hundreds of groups, and would otherwise wait for all that is due.
const OTHER_THREADS_EVERY: u32 = 2;

/// Longer than any host runs.
const FOR_EVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The shortest pause between two trims of the heap, and how many times longer it is at least than the last trim.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const TRIM_REST: u32 = 1000;

/// The threads beside that of the elections. A reload does not change them.
pub(super) struct WorkerThreads {
    /// Talks to the store and to the other hosts, if there are too many groups to do that in between.
    pub(super) network: Option<RuntimeThread>,
    /// Adds, prolongs, announces and removes the addresses. It stands still while something holds rtnl.
    pub(super) addresses: Option<RuntimeThread>,
}

impl WorkerThreads {
    /// Starts those that this configuration needs.
    pub(super) fn start(config: &Config) -> io::Result<Self> {
        let are_needed = config.pacing().has_worker_threads;
        let network =
            || RuntimeThread::start("network", runtime()?, privileges::drop_thread_capabilities);
        // It keeps the capabilities. Its second thread closes packet sockets, and records addresses on old kernels.
        let addresses = || RuntimeThread::start("addresses", runtime_with(1)?, || ());
        Ok(Self {
            network: are_needed.then(network).transpose()?,
            addresses: config.manage_vip.then(addresses).transpose()?,
        })
    }
}

/// Keeps the heap from growing by its holes. Call it before the first thread starts.
pub(crate) fn set_up_heap(config: &Config) {
    heap::return_large_blocks();
    // Fewer groups need little memory, and their leases may be too short to wait for another thread.
    if config.pacing().has_worker_threads {
        heap::share_among_threads();
    }
}

/// Keeps a large process's memory at what it needs now, instead of the most that it has ever needed. Runs for as long as it
/// is polled.
pub(super) async fn trim_heap() {
    loop {
        let begun = clock::worked();
        heap::trim();
        let worked = clock::worked().saturating_sub(begun);
        tokio::time::sleep(TRIM_INTERVAL.max(worked * TRIM_REST)).await;
    }
}

/// Creates a runtime, and starts its threads.
///
/// # Errors
///
/// When the kernel refuses one of them.
pub(super) fn runtime() -> io::Result<Runtime> {
    runtime_with(COUNT)
}

fn runtime_with(count: usize) -> io::Result<Runtime> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .global_queue_interval(OTHER_THREADS_EVERY)
        .on_thread_start(privileges::drop_thread_capabilities)
        .max_blocking_threads(count)
        .thread_keep_alive(FOR_EVER)
        .build()?;
    // Tokio panics if its first thread is refused, and does not report that a later one was.
    check_thread_limit(count)?;
    let all = Arc::new(Barrier::new(count));
    let (started, starts) = channel();
    for _ in 0..count {
        let (all, started) = (Arc::clone(&all), started.clone());
        runtime.spawn_blocking(move || {
            let _ = started.send(());
            // Blocks the thread: if it were free, it would take the next job, and tokio would start
            // no other thread.
            all.wait();
        });
    }
    for _ in 0..count {
        starts
            .recv_timeout(START_TIMEOUT)
            .map_err(|_| Errno::EAGAIN)?;
    }
    Ok(runtime)
}

fn check_thread_limit(count: usize) -> io::Result<()> {
    let threads: Vec<_> = (0..count)
        .map(|_| thread::Builder::new().spawn(thread::park))
        .collect();
    let mut room = Ok(());
    for thread in threads {
        match thread {
            Ok(thread) => {
                thread.thread().unpark();
                let _ = thread.join();
            }
            Err(error) => room = Err(error),
        }
    }
    room
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn no_thread_is_started_later_and_none_ends() {
        let runtime = runtime().unwrap();
        let mut threads = HashSet::new();
        let all = Arc::new(Barrier::new(COUNT));
        for _ in 0..3 {
            let working: Vec<_> = (0..COUNT)
                .map(|_| {
                    let all = Arc::clone(&all);
                    runtime.spawn_blocking(move || {
                        all.wait();
                        thread::current().id()
                    })
                })
                .collect();
            // More jobs than there are threads.
            let more: Vec<_> = (0..100)
                .map(|_| runtime.spawn_blocking(|| thread::current().id()))
                .collect();
            for work in working.into_iter().chain(more) {
                threads.insert(runtime.block_on(work).unwrap());
            }
        }
        assert_eq!(threads.len(), COUNT);
    }
}
