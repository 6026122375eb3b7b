//! Applier: creates the tokio runtimes, starts all of their threads up front, and tunes the heap.
//!
//! The threads do blocking work: disk access, DNS lookups and spawning programs. Later on, the
//! kernel may refuse new threads (`TasksMax=`, a container's limit, a full process table), and
//! tokio panics if it has no thread and cannot start one. So all threads are started first, and
//! none ever exits.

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

/// The number of threads for blocking work. It is the sum of what each kind of work that may hang
/// can occupy, so that no kind can starve the others:
///
/// - four for DNS lookups (`store/src/names.rs`);
/// - one each for spawning commands, reading the token file, reading the configuration, and
///   checking hook programs;
/// - one for short jobs.
const COUNT: usize = 9;

/// How long to wait for each thread to start. Threads normally start at once, except on a very busy
/// host.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes tokio check for tasks woken by other threads on every second poll. With hundreds of
/// groups, store responses arrive from another thread, and would otherwise queue behind all local
/// tasks.
const OTHER_THREADS_EVERY: u32 = 2;

/// A thread keep-alive that is effectively infinite.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The minimum interval between heap trims. The interval is also at least `TRIM_COST_FACTOR` times the
/// duration of the last trim.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const TRIM_COST_FACTOR: u32 = 1000;

/// The threads that run alongside the main thread, which runs the elections. A reload does not
/// change them.
pub(super) struct WorkerThreads {
    /// Handles communication with the store and the other hosts. `None` unless there are too many
    /// groups to do that on the main thread.
    pub(super) network: Option<RuntimeThread>,
    /// Adds, refreshes, announces and removes the VIPs. It stalls while the kernel's rtnl lock is
    /// held. `None` if this process manages no VIPs.
    pub(super) addresses: Option<RuntimeThread>,
}

impl WorkerThreads {
    /// Starts the worker threads that `config` needs.
    pub(super) fn start(config: &Config) -> io::Result<Self> {
        let are_needed = config.is_large();
        let network =
            || RuntimeThread::start("network", runtime()?, privileges::drop_thread_capabilities);
        // The thread that manages the VIPs keeps its capabilities. Its tokio runtime has a blocking
        // pool of one thread, which closes packet sockets and, on old kernels, records the added
        // VIPs on disk.
        let addresses = || RuntimeThread::start("addresses", runtime_with(1)?, || ());
        Ok(Self {
            network: are_needed.then(network).transpose()?,
            addresses: config.manage_vip.then(addresses).transpose()?,
        })
    }
}

/// Configures the allocator to limit heap fragmentation. Call this before the first thread starts.
pub(crate) fn set_up_heap(config: &Config) {
    heap::return_large_blocks();
    // With many groups, save memory by making all threads share one malloc arena. With few groups
    // there is little to save, and leases may be too short to risk waiting for another thread's
    // arena lock.
    if config.is_large() {
        heap::share_among_threads();
    }
}

/// Periodically returns free heap memory to the kernel, so that a process with many groups does not
/// stay at its peak size. Runs until the future is dropped.
pub(super) async fn trim_heap() {
    loop {
        let begun = clock::thread_cpu_time();
        heap::trim();
        let worked = clock::thread_cpu_time().saturating_sub(begun);
        tokio::time::sleep(TRIM_INTERVAL.max(worked * TRIM_COST_FACTOR)).await;
    }
}

/// Creates a tokio runtime, and starts all of its blocking threads.
///
/// # Errors
///
/// Fails if the kernel refuses to start a thread.
pub(super) fn runtime() -> io::Result<Runtime> {
    runtime_with(COUNT)
}

fn runtime_with(count: usize) -> io::Result<Runtime> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .global_queue_interval(OTHER_THREADS_EVERY)
        .on_thread_start(privileges::drop_thread_capabilities)
        .max_blocking_threads(count)
        .thread_keep_alive(FOREVER)
        .build()?;
    // Check the limit ourselves: tokio panics if its first thread is refused, and stays silent if a
    // later one is.
    check_thread_limit(count)?;
    let all = Arc::new(Barrier::new(count));
    let (started, starts) = channel();
    for _ in 0..count {
        let (all, started) = (Arc::clone(&all), started.clone());
        runtime.spawn_blocking(move || {
            let _ = started.send(());
            // Keep this thread busy, so that tokio has to start a new thread for the next job.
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
    let mut capacity = Ok(());
    for thread in threads {
        match thread {
            Ok(thread) => {
                thread.thread().unpark();
                let _ = thread.join();
            }
            Err(error) => capacity = Err(error),
        }
    }
    capacity
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn blocking_pool_keeps_fixed_set_of_threads() {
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
