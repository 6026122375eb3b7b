//! Wires the parts of the daemon together, and shuts them down in order.

mod addresses;
pub(crate) mod certificates;
pub(crate) mod checks;
mod common;
mod control;
mod descriptors;
mod elector;
mod enrol;
mod follow;
mod group_runtime;
mod groups;
mod held;
mod history;
mod host;
mod knock;
mod leftovers;
mod links;
mod moves;
mod network_checks;
mod own_files;
mod ownership;
mod peer_network;
mod plan;
mod probes;
mod reload;
mod reload_addresses;
mod reload_guard;
mod reservations;
mod services;
mod shutdown;
mod stop;
pub(crate) mod store;
mod stray_vips;
mod supervisor;
mod threads;
mod words;

use std::io;

use nix::sys::signal::{SigSet, Signal as Number};
use thiserror::Error;

pub(crate) use self::descriptors::{OpenFiles, TooFewFiles};
pub(crate) use self::host::claimed_by;
pub(crate) use self::own_files::Reread;
pub(crate) use self::plan::{direct_terms, terms, unfenced_terms};
use self::services::Services;
use self::store::AccessError;
use self::threads::WorkerThreads;
pub(crate) use self::threads::set_up_heap;
use crate::config::Config;
use crate::logging::Logging;
use crate::process::orphans;
use crate::runtime::lock;
use crate::wording;

/// Why the daemon could not start, or ended by itself.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// The connection to the store could not be prepared from the configuration.
    #[error("preparing the connection to {}", wording::store().name)]
    Client(#[from] AccessError),
    /// No netlink socket or no packet socket could be opened.
    #[error("opening the connection to the kernel's addresses")]
    Netlink(#[source] vip_netlink::Error),
    /// A timer, a signal handler or the record of the session could not be set up.
    #[error("preparing {what}")]
    Setup {
        /// What could not be prepared.
        what: &'static str,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// The limit of open files is too low for the configuration.
    #[error(transparent)]
    Files(#[from] TooFewFiles),
    /// The kernel refused to start a thread.
    #[error(
        "starting the threads that it will need; let this process have more tasks (TasksMax=, ulimit -u)"
    )]
    Threads(#[source] io::Error),
    /// Another process already runs for a group.
    #[error(transparent)]
    AlreadyRunning(lock::Error),
    /// Another process already manages an address.
    #[error(transparent)]
    AddressTaken(#[from] host::Taken),
    /// Another process already runs the groups of `--config-dir`.
    #[error(transparent)]
    DirectoryTaken(#[from] host::DirectoryTaken),
    /// The kernel cannot mark addresses. Without a mark, no process could recognize an address
    /// without a lifetime as ours.
    #[error(
        "--kernel-lease=off needs Linux 5.18 or later, which marks addresses as vip-elector's own; leave \
         it out, or write auto"
    )]
    Unmarked,
    /// A group's trigger key is not a lock: something else uses it. Everything else was released in
    /// order.
    #[error("{0}")]
    NotALock(String),
    /// A follower has found its address on the interface, and must not take it over, for this reason.
    #[error("{0}")]
    NotTakenOver(String),
    /// The same, because it has not learnt who leads, or by which addresses Patroni names its members.
    #[error("{0}")]
    LeaderUnknown(String),
    /// A task ended that must run on, or the kernel's state cannot be read.
    #[error("the election of {0} ended by itself; this is a bug in vip-elector, please report it")]
    Crashed(String),
    /// The stop took too long, or a second signal came.
    #[error(
        "left without giving the lock up; it is free when the session's ttl and lock-delay are over, if this host held it"
    )]
    LeftAtOnce,
    /// The same for a follower.
    #[error(
        "left without handing the address over; if this host still has it, the kernel removes it within the lock-delay"
    )]
    FollowerLeftAtOnce,
}

/// Runs until SIGTERM or SIGINT stops the daemon. SIGHUP reloads the configuration.
///
/// # Errors
///
/// When the daemon cannot start, or ends without being asked to.
pub(crate) fn run(mut config: Config, reread: Reread, logging: Logging) -> Result<(), Error> {
    wording::choose(config.wording());
    wording::aim_at(&config.access.endpoints);
    let runtime = threads::runtime().map_err(Error::Threads)?;
    if std::process::id() == 1 {
        orphans::collect().map_err(Error::Threads)?;
    }
    let threads = WorkerThreads::start(&config).map_err(Error::Threads)?;
    let repeats = logging.repeats().clone();
    let ended = runtime.block_on(async {
        let services = Services::open(&mut config, reread, logging)?;
        match config.follow.clone() {
            Some(follow) => follow::supervise(config, follow, threads, services).await,
            None => elector::supervise(config, threads, services).await,
        }
    });
    repeats.tell_all();
    // Does not wait for name lookups that are still running.
    runtime.shutdown_background();
    ended
}

/// Blocks SIGHUP until [`unblock_hangup`] is called. It would end a process that has no handler for it
/// yet.
///
/// # Errors
///
/// Those of `pthread_sigmask(3)`, which has none for this call.
pub fn block_hangup() -> nix::Result<()> {
    SigSet::from(Number::SIGHUP).thread_block()
}

/// Unblocks SIGHUP. One that came in the meantime is delivered now.
///
/// # Errors
///
/// As for [`block_hangup`].
pub(crate) fn unblock_hangup() -> nix::Result<()> {
    SigSet::from(Number::SIGHUP).thread_unblock()
}

fn setup(what: &'static str) -> impl Fn(io::Error) -> Error {
    move |source| Error::Setup { what, source }
}
