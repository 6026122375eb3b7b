//! Wires the parts of the daemon together, and shuts them down in order.

mod addresses;
mod common;
mod control;
mod descriptors;
mod enrol;
mod follow;
mod group_runtime;
mod groups;
mod host;
mod ownership;
mod peer_network;
mod plan;
mod reload;
mod reservations;
mod spread;
mod stop;
pub(crate) mod store;
mod supervisor;
mod threads;
mod words;

use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use nix::sys::signal::{SigSet, Signal as Number};
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tracing::{error, info, warn};
use vip_base::clock::BootClock;
use vip_base::runtime_thread::RuntimeThread;
use vip_core::election::health::Health;
use vip_core::election::voters::MachineId;
use vip_store::connection::Connection;

use self::common::ProcessContext;
use self::control::ControlSocket;
pub use self::descriptors::{OpenFiles, TooFewFiles};
use self::groups::Groups;
use self::host::HostLocks;
pub(crate) use self::host::claimed_by;
use self::peer_network::PeerNetwork;
use self::plan::Scale;
pub(crate) use self::plan::terms;
use self::reload::Reloading;
pub use self::reload::Reread;
use self::reservations::AddressReservations;
use self::stop::{Stop, stalled};
use self::store::AccessError;
use self::supervisor::FailurePolicy;
use self::threads::WorkerThreads;
pub use self::threads::set_up_heap;
use crate::config::{Config, FenceNeed, KernelLease, WarningKind};
use crate::health;
use crate::logging::{Logging, code};
use crate::peers::own;
use crate::process::orphans;
use crate::runtime::RuntimeDirectory;
use crate::runtime::disk::Disk;
use crate::runtime::lock;
use crate::status::board::{Board, GroupSnapshots};
use crate::status::serve;
use crate::status::socket::StatusSocket;
use crate::systemd::{Notification, Systemd};
use crate::vip::kernel::marks_addresses;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;
use crate::wording;

/// How long the process waits, before it exits, to close connections to addresses that another host
/// has taken over.
const CLIENTS_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the daemon could not start, or ended by itself.
#[derive(Debug, Error)]
pub enum Error {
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
    /// The lock-delay is below 1 s, and the kernel cannot mute an address, for this reason.
    #[error(
        "a --lock-delay below 1s needs a kernel that can mute an address, but {0}; write 1s or more, or leave it out"
    )]
    NoFence(String),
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
}

/// Runs until SIGTERM or SIGINT stops the daemon. SIGHUP reloads the configuration.
///
/// # Errors
///
/// When the daemon cannot start, or ends without being asked to.
pub fn run(config: Config, reread: Reread, logging: Logging) -> Result<(), Error> {
    wording::choose(config.wording());
    let runtime = threads::runtime().map_err(Error::Threads)?;
    if std::process::id() == 1 {
        orphans::collect().map_err(Error::Threads)?;
    }
    let threads = WorkerThreads::start(&config).map_err(Error::Threads)?;
    let repeats = logging.repeats().clone();
    let ended = match config.follow.clone() {
        Some(follow) => runtime.block_on(follow::supervise(config, follow, reread, logging)),
        None => runtime.block_on(supervise(config, threads, reread, logging)),
    };
    repeats.tell_all();
    // Does not wait for name lookups that are still running.
    runtime.shutdown_background();
    ended
}

/// Opens the access to the kernel. Its tasks, and those of all addresses, run on this thread if there is one.
fn open_kernel(config: &Config, thread: Option<&RuntimeThread>) -> Result<SharedKernel, Error> {
    let _on_thread = thread.map(|thread| thread.runtime().enter());
    let clock = BootClock::open().map_err(setup("a timer"))?;
    SharedKernel::open(config.address_options, config.kernel_lease, clock).map_err(Error::Netlink)
}

async fn supervise(
    mut config: Config,
    WorkerThreads { network, addresses }: WorkerThreads,
    reread: Reread,
    logging: Logging,
) -> Result<(), Error> {
    let mut signals = Signals::open().map_err(setup("signal handlers"))?;
    let hangup = signal(SignalKind::hangup()).map_err(setup("signal handlers"))?;
    // From here on SIGHUP is handled, also one that came earlier.
    unblock_hangup().map_err(|errno| setup("signal handlers")(errno.into()))?;
    let unlimited = config.manage_vip && config.kernel_lease == KernelLease::Off;
    if unlimited && !marks_addresses() {
        return Err(Error::Unmarked);
    }
    OpenFiles::of(&config).check()?;
    descriptors::raise();
    let lacks_health_check = config.lacks_health_check();
    let systemd = Systemd::find(|name| std::env::var_os(name));
    let variable = RuntimeDirectory::variable();
    let directory = RuntimeDirectory::of(variable.as_deref());
    let presence = presence();
    let _directory_lock = match &presence {
        Some(presence) => presence.lock_directory(&config, &directory).await?,
        None => None,
    };
    let store = store::connect(&config, network.clone())?;
    let (health_tx, health) = watch::channel(Health::Unknown);
    let checks = health::GroupChecks::default();
    let (hooks_tx, hooks) = watch::channel(config.hooks.clone());
    let (snapshots_tx, snapshots) = watch::channel(GroupSnapshots::default());
    let (metrics, metrics_detail) = watch::channel(config.metrics);
    let (refused, refused_reload) = watch::channel(None);
    let board =
        Board::new(SystemTime::now(), metrics_detail, snapshots).with_reloads(refused_reload);
    // Background tasks. They end with this function, or before.
    let mut beside = JoinSet::new();
    let kernel = match config.manage_vip {
        true => Some(Arc::new(open_kernel(&config, addresses.as_ref())?)),
        false => None,
    };
    if let Some(why) = kernel.as_ref().and_then(|it| it.no_fence.borrow().clone()) {
        match FenceNeed::of(&config) {
            FenceNeed::Required => return Err(Error::NoFence(why)),
            FenceNeed::Advised => warn!("lock-delay {}", WarningKind::KernelTooLate),
            FenceNeed::Optional => {}
        }
    }
    let clients = kernel.as_ref().and_then(|kernel| kernel.clients.clone());
    let peer_network = PeerNetwork::open(&config, store.clone(), kernel.as_ref()).await;
    if let Some(delivering) = peer_network.deliver() {
        match &network {
            Some(network) => beside.spawn_on(delivering, network.runtime()),
            None => beside.spawn(delivering),
        };
    }
    if let Some(following) = peer_network.follow() {
        beside.spawn(following);
    }
    if let Some(presence) = presence.clone() {
        beside.spawn(presence.answer());
    }
    // Taken out, so that the copies of the first configuration do not keep them beyond a reload.
    let (texts, texts_in_force) = watch::channel(std::mem::take(&mut config.texts));
    let common = ProcessContext {
        config: config.clone(),
        directory,
        prober: Arc::new(Prober::new(kernel.clone())),
        disk: Disk::start().map_err(Error::Threads)?,
        store: store.clone(),
        process: group_runtime::random(),
        machine: machine(&config),
        kernel,
        clock: BootClock::open().map_err(setup("a timer"))?,
        peer_network,
        health,
        checks: checks.clone(),
        hooks,
        reservations: AddressReservations::new(),
        presence,
        socket: StatusSocket::new(board.clone()),
        scale: Mutex::new(Scale::of(&config, &config.groups)),
        turns: Arc::new(Semaphore::new(common::HANDOVERS)),
    };
    let (reloads, reload_requests) = mpsc::channel(1);
    if let Some(control) = ControlSocket::open(&common.directory, &common.disk).await {
        beside.spawn(control.serve(reloads, texts_in_force));
    }
    let (name, failing) = match (config.groups.as_slice(), &config.directory) {
        ([group], None) => (group.name().to_owned(), FailurePolicy::EndsTheProcess),
        (_, _) => ("all".to_owned(), FailurePolicy::IsTriedAgain),
    };
    let (health, sources) = watch::channel(health::Sources::of(&config));
    let (health_tls, tls) = watch::channel(config.health_tls.clone());
    let asked = store.clone();
    beside.spawn(async move {
        health::run_for_groups(&name, sources, tls, &checks, asked, health_tx).await
    });
    let mut groups = Groups::new(Arc::new(common), failing, snapshots_tx);
    groups.take(&config.groups).await?;
    if network.is_some() {
        beside.spawn(threads::trim_heap());
    } else {
        // A large process would double the keys that every host reads.
        beside.spawn(enrol::run(board.clone(), store.clone()));
    }
    beside.spawn(store.clone().follow_credentials());
    beside.spawn(logging.repeats().clone().run());
    beside.spawn(systemd.clone().show(board.clone()));
    beside.spawn(systemd.clone().feed(board.clone()));
    let (spread, spreads) = watch::channel(config.spread);
    beside.spawn(spread::run(board.clone(), store.clone(), spreads));
    beside.spawn(words::run(board.words(), store.clone()));
    let (listen, listened) = watch::channel(config.listen);
    beside.spawn(serve::serve_tcp(listened, board));
    let (wanted, mut newest) = watch::channel(config.groups.clone());
    let reloading = Reloading {
        health_tls,
        reread,
        in_force: config,
        prepare: store::access,
        replace: Box::new(move |access| store.replace_access(access)),
        groups: wanted,
        health,
        hooks: hooks_tx,
        spread,
        listen,
        metrics,
        texts,
        logging,
        systemd: systemd.clone(),
        refused,
    };
    beside.spawn(reloading.run(hangup, reload_requests));
    if lacks_health_check {
        info!(
            "there is no health check: this host leads even if its service stops; set {}",
            wording::store().health_checks
        );
    }
    systemd.tell(&Notification::Ready);
    let mut ended = Ok(());
    let mut stop: Option<Stop> = None;
    loop {
        let is_stopping = stop.is_some();
        tokio::select! {
            done = groups.ended(), if is_stopping || groups.are_there() => {
                let went_on = match done {
                    Some(Ok(name)) => groups.remove_or_restart(&name).await,
                    Some(Err(error)) => Err(error),
                    None => break,
                };
                ended = went_on.and(ended);
                if let Some(stop) = &mut stop {
                    stop.progress(&systemd);
                }
            }
            Ok(()) = newest.changed(), if !is_stopping => {
                let wanted = newest.borrow_and_update().clone();
                ended = groups.take(&wanted).await;
            }
            name = signals.next() => {
                if is_stopping {
                    return Err(Error::LeftAtOnce);
                }
                info!(name: code::STOPPING, signal = name, "stopping");
                systemd.tell(&Notification::Stopping);
                stop = Some(groups.stop());
            }
            () = stalled(stop.as_ref()) => {
                error!(
                    "stopping takes too long, and is cut short; see above whether {} or the kernel did not answer",
                    wording::store().name
                );
                return Err(Error::LeftAtOnce);
            }
        }
        if ended.is_err() && stop.is_none() {
            stop = Some(groups.stop());
        }
    }
    if let Some(clients) = clients {
        let _ = tokio::time::timeout(CLIENTS_TIMEOUT, clients.finish()).await;
    }
    // Lock and address are released by now. Each hook has its own timeout.
    tokio::select! {
        () = groups.finish_hooks() => {}
        name = signals.next() => warn!(
            signal = name,
            "told twice to stop, left before the last hook was done; run its command by hand, or set a shorter \
             --hook-timeout"
        ),
    }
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
pub fn unblock_hangup() -> nix::Result<()> {
    SigSet::from(Number::SIGHUP).thread_unblock()
}

/// Opens the locks against other processes of this host. If that fails, the daemon goes on without
/// them.
fn presence() -> Option<Arc<HostLocks>> {
    let opened = HostLocks::open().inspect_err(|error| {
        warn!(
            %error,
            "another process of this host that is configured as this one would not be noticed, going on \
             without; let this process open Unix sockets, and /proc/self/ns/net"
        );
    });
    opened.ok().map(Arc::new)
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn open() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

fn setup(what: &'static str) -> impl Fn(io::Error) -> Error {
    move |source| Error::Setup { what, source }
}

/// Returns the machine that this host runs on, if it vouches for the leaders of other hosts.
fn machine(config: &Config) -> Option<MachineId> {
    if !config.vouches() {
        return None;
    }
    let machine = own::machine();
    if machine.is_none() {
        info!(
            "/etc/machine-id has no id, so the hosts of a group do not vouch for one another: while {} is silent, \
             nobody keeps the address; create it with `systemd-machine-id-setup`, then restart",
            wording::store().name
        );
    }
    machine
}
