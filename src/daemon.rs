//! Wires the parts of the daemon together, and shuts them down in order.

mod addresses;
pub(crate) mod certificates;
pub(crate) mod checks;
mod common;
mod control;
mod descriptors;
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
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use nix::sys::signal::{SigSet, Signal as Number};
use thiserror::Error;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};
use vip_base::clock::BootClock;
use vip_base::runtime_thread::RuntimeThread;
use vip_core::election::health::Health;
use vip_core::election::voters::MachineId;
use vip_store::connection::Connection;

use self::certificates::Reach;
use self::common::ProcessContext;
pub(crate) use self::descriptors::{OpenFiles, TooFewFiles};
use self::groups::Groups;
use self::host::HostLocks;
pub(crate) use self::host::claimed_by;
pub(crate) use self::own_files::Reread;
use self::peer_network::PeerNetwork;
use self::plan::Scale;
pub(crate) use self::plan::{direct_terms, terms, unfenced_terms};
use self::reservations::AddressReservations;
use self::services::Services;
use self::shutdown::Order;
use self::store::AccessError;
use self::supervisor::FailurePolicy;
use self::threads::WorkerThreads;
pub(crate) use self::threads::set_up_heap;
use crate::config::{Config, KernelLease};
use crate::health;
use crate::hooks;
use crate::interfaces;
use crate::logging::Logging;
use crate::peers::own;
use crate::process::orphans;
use crate::runtime::disk::Disk;
use crate::runtime::lock;
use crate::status::socket::StatusSocket;
use crate::systemd::Notification;
use crate::vip::kernel::marks_addresses;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;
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
            None => supervise(config, threads, services).await,
        }
    });
    repeats.tell_all();
    // Does not wait for name lookups that are still running.
    runtime.shutdown_background();
    ended
}

/// Opens the access to the kernel, if there is a thread for the addresses. Its tasks run there.
async fn open_kernel(
    config: &Config,
    lease: KernelLease,
    thread: Option<RuntimeThread>,
) -> Result<Option<Arc<SharedKernel>>, Error> {
    let open = |thread: RuntimeThread| {
        let _on_thread = thread.runtime().enter();
        let clock = BootClock::open().map_err(setup("a timer"))?;
        SharedKernel::open(config.address_options, lease, clock).map_err(Error::Netlink)
    };
    let kernel = thread.map(open).transpose()?.map(Arc::new);
    interfaces::follow(kernel.as_ref().map(|kernel| Arc::clone(&kernel.netlink))).await;
    Ok(kernel)
}

async fn supervise(
    config: Config,
    WorkerThreads { network, addresses }: WorkerThreads,
    services: Services,
) -> Result<(), Error> {
    let unlimited = config.manage_vip && config.kernel_lease == KernelLease::Off;
    if unlimited && !marks_addresses() {
        return Err(Error::Unmarked);
    }
    OpenFiles::of(&config).check()?;
    descriptors::raise();
    let lacks_health_check = config.lacks_health_check();
    let (systemd, board) = (services.systemd.clone(), services.board.clone());
    let (directory, settings) = (services.directory.clone(), &services.settings);
    let presence = presence();
    let _directory_lock = match &presence {
        Some(presence) => presence.lock_directory(&config, &directory).await?,
        None => None,
    };
    let store = store::connect(&config, network.clone())?;
    let (health_tx, health) = watch::channel(Health::Unknown);
    let checks = health::GroupChecks::default();
    // Background tasks. They end with this function, or before.
    let mut beside = JoinSet::new();
    let kernel = open_kernel(&config, config.kernel_lease, addresses).await?;
    let clients = kernel.as_ref().and_then(|kernel| kernel.clients.clone());
    let peer_network = PeerNetwork::open(&config, store.clone(), kernel.as_ref());
    if let Some(delivering) = peer_network.deliver() {
        match &network {
            Some(network) => beside.spawn_on(delivering, network.runtime()),
            None => beside.spawn(delivering),
        };
    }
    if let Some(following) = peer_network.follow() {
        beside.spawn(following);
    }
    if let Some(checks) = peer_network.checks() {
        beside.spawn(checks.run(
            board.clone(),
            settings.groups.subscribe(),
            settings.health.subscribe(),
        ));
    }
    beside.spawn(hooks::check(board.clone(), settings.hooks.subscribe()));
    if let Some(presence) = presence.clone() {
        beside.spawn(presence.answer());
    }
    let history = Arc::new(history::HistoryWriter {
        histories: Arc::default(),
        store: store.admin(),
        groups: config.groups.len().into(),
    });
    let writing = beside.spawn(Arc::clone(&history).run());
    // A witness adds no routes. A large process writes no reports: it would double the keys that every host reads.
    let (routing, reporting) = (
        kernel
            .clone()
            .filter(|_| !config.address_options.is_witness),
        network.is_none().then(|| store.admin()),
    );
    beside.spawn(checks::of_host(
        board.clone(),
        settings.groups.subscribe(),
        routing,
        reporting,
        checks.clone(),
    ));
    let ((reach_tx, reach), admin) = (watch::channel(Reach::of(&config)), store.admin());
    store.spawn(checks::of_store(
        board.clone(),
        move || Some(admin.clone()),
        reach,
        false,
    ));
    let reservations = AddressReservations::new();
    let prober = Arc::new(Prober::new(kernel.clone()));
    let common = ProcessContext {
        config: config.clone(),
        directory,
        prober: Arc::clone(&prober),
        disk: Disk::start().map_err(Error::Threads)?,
        store: store.clone(),
        process: group_runtime::random(),
        machine: machine(&config),
        kernel: kernel.clone(),
        clock: BootClock::open().map_err(setup("a timer"))?,
        peer_network,
        health,
        checks: checks.clone(),
        hooks: settings.hooks.subscribe(),
        has_machine_file: settings.has_machine_file.subscribe(),
        histories: Arc::clone(&history.histories),
        reservations: reservations.clone(),
        presence: presence.clone(),
        socket: StatusSocket::new(board.clone()),
        scale: Mutex::new(Scale::of(&config, &config.groups)),
        lock_delay_warning: std::sync::Once::new(),
        turns: Arc::new(Semaphore::new(common::HANDOVERS)),
    };
    services.open_control(&mut beside, &common.disk).await;
    let (name, failing) = match (config.groups.as_slice(), &config.directory) {
        ([group], None) => (group.name().to_owned(), FailurePolicy::EndsTheProcess),
        (_, _) => ("all".to_owned(), FailurePolicy::IsTriedAgain),
    };
    let (sources, tls) = (settings.health.subscribe(), settings.health_tls.subscribe());
    let asked = store.clone();
    beside.spawn(async move { health::run(&name, sources, tls, &checks, asked, health_tx).await });
    let mut groups = Groups::new(Arc::new(common), failing, services.snapshots.clone());
    groups.take(&config.groups).await?;
    leftovers::start(&mut beside, kernel.as_ref(), presence, reservations);
    if network.is_some() {
        beside.spawn(threads::trim_heap());
    } else {
        // A large process would double the keys that every host reads.
        beside.spawn(enrol::run(board.clone(), store.clone()));
    }
    if config.manage_vip {
        beside.spawn(held::run(
            board.clone(),
            store.admin(),
            network.is_some(),
            settings.has_machine_file.subscribe(),
        ));
    }
    beside.spawn(store.clone().follow_credentials());
    beside.spawn(moves::run(
        board.clone(),
        store.clone(),
        settings.reclaim_after.subscribe(),
        settings.spread.subscribe(),
    ));
    beside.spawn(words::run(board.words(), store.clone()));
    let mut newest = settings.groups.subscribe();
    let replace = move |(access, reach)| {
        store.replace_access(access);
        reach_tx.send_replace(reach);
    };
    let prepare = |config: &Config| Ok((store::access(config)?, Reach::of(config)));
    let mut shutdown = services.serve(&mut beside, config, Some(prober), prepare, replace);
    if lacks_health_check {
        info!(
            "there is no health check: this host leads even if its service stops; set {}",
            wording::store().health_checks
        );
    }
    systemd.tell(&Notification::Ready);
    let mut ended = Ok(());
    loop {
        let is_stopping = shutdown.has_begun();
        tokio::select! {
            done = groups.ended(), if is_stopping || groups.are_there() => {
                let went_on = match done {
                    Some(Ok(name)) => groups.remove_or_restart(&name).await,
                    Some(Err(error)) => Err(error),
                    None => break,
                };
                ended = went_on.and(ended);
                shutdown.progress();
            }
            Ok(()) = newest.changed(), if !is_stopping => {
                let wanted = newest.borrow_and_update().clone();
                history.groups.store(wanted.len(), Ordering::Relaxed);
                ended = groups.take(&wanted).await;
            }
            order = shutdown.next_order() => match order {
                Order::Stop => shutdown.begin(groups.stop()),
                Order::LeaveAtOnce => {
                    settle(kernel.as_deref()).await;
                    return Err(Error::LeftAtOnce);
                }
            },
        }
        if ended.is_err() && !shutdown.has_begun() {
            shutdown.begin(groups.stop());
        }
    }
    writing.abort();
    let last_write = async {
        // After an error, the key may be another program's.
        if ended.is_ok() {
            history.finish().await;
        }
    };
    tokio::join!(shutdown.finish(clients, groups.finish_hooks()), last_write);
    ended
}

/// Waits for what the kernel has been asked to do. No process ends while one of its threads waits for a lock there, and an
/// address that goes meanwhile would stay in the fence.
async fn settle(kernel: Option<&SharedKernel>) {
    if let Some(SharedKernel {
        runtime,
        fence: Some(fence),
        ..
    }) = kernel
    {
        let _ = runtime.spawn(tokio::task::yield_now()).await;
        fence.hand_back(&[]).await;
    }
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
