//! Wires the parts of the daemon together, and shuts them down in order.

mod active_config;
mod addresses;
pub(crate) mod checks;
mod common;
mod control;
mod descriptors;
mod elector;
mod follow;
mod group_keys;
mod group_runtime;
mod groups;
mod history;
mod host_reasons;
mod instance_lock;
mod leftovers;
mod moves;
mod ownership;
mod peer_network;
mod plan;
mod probes;
mod reload;
mod reload_addresses;
mod reload_entries;
mod reload_guard;
mod reservations;
mod services;
mod shutdown;
mod stop;
pub(crate) mod store;
mod supervisor;
mod threads;

use std::io;

use nix::sys::signal::{SigSet, Signal as Number};
use thiserror::Error;

pub(crate) use self::checks::own_files::Reread;
pub(crate) use self::descriptors::{OpenFiles, TooFewFiles};
pub(crate) use self::instance_lock::claimed_by;
pub(crate) use self::plan::{fast_takeover_lease_params, lease_params, unfenced_lease_params};
use self::services::Services;
use self::store::AccessError;
use self::threads::WorkerThreads;
pub(crate) use self::threads::set_up_heap;
use crate::config::Config;
use crate::logging::Logging;
use crate::process::orphans;
use crate::runtime::lock;
use crate::wording;

/// Why the daemon could not start, or exited with an error.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// The store client could not be built from the configuration.
    #[error("cannot set up the connection to {}", wording::store().title)]
    Client(#[from] AccessError),
    /// Opening a netlink or packet socket failed.
    #[error("cannot open a netlink socket to manage IP addresses")]
    Netlink(#[source] vip_netlink::Error),
    /// Setting up a timer, a signal handler or the session record failed.
    #[error("cannot set up {what}")]
    Setup {
        /// The resource that could not be set up, such as "a timer".
        what: &'static str,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The open file limit is too low for the configuration.
    #[error(transparent)]
    Files(#[from] TooFewFiles),
    /// The kernel refused to start a thread.
    #[error("cannot start threads; raise the task limit (TasksMax=, ulimit -u)")]
    Threads(#[source] io::Error),
    /// Another process on this host already runs one of the configured groups.
    #[error(transparent)]
    AlreadyRunning(lock::Error),
    /// Another process on this host already manages one of the configured VIPs.
    #[error(transparent)]
    AddressTaken(#[from] instance_lock::Taken),
    /// Another process already runs the groups of `--config-dir`.
    #[error(transparent)]
    DirectoryTaken(#[from] instance_lock::DirectoryTaken),
    /// `--kernel-lease=off` is set, but the kernel cannot tag addresses with a protocol ID. In that
    /// mode a VIP never expires, and after a crash the next process needs the tag to recognise the
    /// VIP as ours.
    #[error(
        "--kernel-lease=off needs Linux 5.18 or later, which can tag VIPs as added by \
         vip-elector; omit the option, or set it to auto"
    )]
    Unmarked,
    /// Another program uses a group's trigger key, so the key is not a lock. The group has stopped
    /// cleanly.
    #[error("{0}")]
    NotALock(String),
    /// A follower (a daemon in Patroni mode) found its VIP already on the interface, and must not
    /// take it over. The string gives the reason.
    #[error("{0}")]
    NotTakenOver(String),
    /// A follower (a daemon in Patroni mode) cannot start safely, because it could not determine
    /// Patroni's leader or the addresses of Patroni's members.
    #[error("{0}")]
    LeaderUnknown(String),
    /// A task that must keep running has ended unexpectedly. The string names the affected group.
    #[error(
        "the election task of {0} ended unexpectedly; this is a bug in vip-elector, please report it"
    )]
    Crashed(String),
    /// An elector exited without releasing its locks, because the shutdown timed out or a second
    /// signal arrived.
    #[error(
        "exited without releasing the lock; if this host held the lock, it becomes free after the \
         session's ttl and the lock-delay"
    )]
    LeftAtOnce,
    /// A follower (a daemon in Patroni mode) exited without handing over its VIP, because the
    /// shutdown timed out or a second signal arrived.
    #[error(
        "exited without handing the VIP over; if the VIP is still on this host, the kernel \
         removes it within the lock-delay"
    )]
    FollowerLeftAtOnce,
}

/// Runs the daemon until SIGTERM or SIGINT stops it. SIGHUP reloads the configuration.
///
/// # Errors
///
/// Fails if the daemon cannot start, or cannot continue or shut down cleanly.
pub(crate) fn run(mut config: Config, reread: Reread, logging: Logging) -> Result<(), Error> {
    wording::choose(config.wording());
    wording::set_endpoints(&config.access.endpoints);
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
    repeats.log_suppressed();
    // Shut down without waiting for DNS lookups that are still running.
    runtime.shutdown_background();
    ended
}

/// Blocks SIGHUP until [`unblock_hangup`] is called, because the signal would kill the process
/// before its handler is installed.
///
/// # Errors
///
/// Passes on errors of `pthread_sigmask(3)`, which documents none for these arguments.
pub fn block_hangup() -> nix::Result<()> {
    SigSet::from(Number::SIGHUP).thread_block()
}

/// Unblocks SIGHUP. A SIGHUP that arrived while it was blocked is delivered now.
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
