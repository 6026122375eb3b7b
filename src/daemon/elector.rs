//! Sets up the daemon for election mode on top of the shared [`Services`], and runs its groups
//! until they have stopped.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Once};

use tokio::sync::{Semaphore, watch};
use tracing::info;
use vip_base::clock::BootClock;
use vip_base::runtime_thread::RuntimeThread;
use vip_core::election::voters::MachineId;
use vip_store::connection::Connection;

use super::active_config::Newest;
use super::checks::certificates::Reach;
use super::common::{HANDOVERS, ProcessContext};
use super::descriptors::{self, OpenFiles};
use super::groups::Groups;
use super::history::HistoryWriter;
use super::peer_network::PeerNetwork;
use super::plan::Scale;
use super::services::Services;
use super::shutdown::{Shutdown, ShutdownAction};
use super::store::{self, StoreConnection};
use super::threads::{self, WorkerThreads};
use super::{Error, checks, group_keys, group_runtime, host_reasons, moves, setup};
use crate::config::{Config, KernelLease};
use crate::peers::own;
use crate::runtime::session;
use crate::status::socket::StatusSocket;
use crate::systemd::Notification;
use crate::vip::kernel::supports_protocol_id;
use crate::vip::probe::Prober;
use crate::{health, wording};

/// Runs until a signal or an error stops the elector.
pub(super) async fn supervise(
    config: Config,
    WorkerThreads { network, addresses }: WorkerThreads,
    mut services: Services,
) -> Result<(), Error> {
    if config.manage_vip && config.kernel_lease == KernelLease::Off && !supports_protocol_id() {
        return Err(Error::Unmarked);
    }
    OpenFiles::of(&config).check()?;
    descriptors::raise();
    let _directory_lock = match &services.presence {
        Some(presence) => {
            presence
                .lock_directory(&config, &services.directory)
                .await?
        }
        None => None,
    };
    let store = store::connect(&config, network.clone())?;
    services
        .open_kernel(&config, config.kernel_lease, addresses)
        .await?;
    let common = Arc::new(context(&config, &services, store.clone()).await?);
    start_peer_network(&mut services, &common.peer_network, network.as_ref());
    let history = Arc::new(HistoryWriter {
        histories: Arc::clone(&common.histories),
        store: store.admin(),
        groups: config.groups.len().into(),
    });
    let writing = services.tasks.spawn(Arc::clone(&history).run());
    let ((reach_tx, reach), admin) = (watch::channel(Reach::of(&config)), store.admin());
    store.spawn(checks::store::run(
        services.registry.clone(),
        move || Some(admin.clone()),
        reach,
        false,
    ));
    services.start_checks(!config.is_large(), common.healths.clone());
    services.open_control().await;

    common.expect_groups(&config);
    let name = match config.groups.as_slice() {
        [group] if !config.has_many_groups() => group.name().to_owned(),
        _ => "all".to_owned(),
    };
    let sources = services.active.derive(health::Sources::of);
    let (healths, checked_store) = (common.healths.clone(), store.clone());
    services
        .tasks
        .spawn(async move { health::run(&name, sources, &healths, checked_store).await });
    let mut groups = Groups::new(Arc::clone(&common), services.snapshots.clone());
    groups.take(&config).await?;
    services.clear_leftovers();
    start_store_tasks(&mut services, &common);

    let (newest, systemd) = (services.active.subscribe(), services.systemd.clone());
    let replace = move |(access, reach)| {
        store.replace_access(access);
        reach_tx.send_replace(reach);
    };
    let prepare = |config: &Config| Ok((store::access(config)?, Reach::of(config)));
    let prober = Some(Arc::clone(&common.prober));
    let (mut shutdown, _tasks) = services.serve(prober, prepare, replace);
    let mut unchecked = config
        .groups
        .iter()
        .filter(|group| config.lacks_health_check(group));
    if let Some(first) = unchecked.next() {
        let is_one_of_several = 1 + unchecked.count() < config.groups.len();
        info!(
            group = is_one_of_several.then(|| first.name()),
            "no health check is configured, so this host keeps the VIP even if its service stops; \
             set {}",
            wording::store().health_checks
        );
    }
    drop(config);
    systemd.send_notification(&Notification::Ready);

    let Some(ended) = run_groups(&mut groups, newest, &history, &mut shutdown).await else {
        shutdown.settle().await;
        return Err(Error::LeftAtOnce);
    };
    writing.abort();
    let last_write = async {
        // Write the final leader history only after a clean stop. The error may be that the trigger
        // key belongs to another program, and nothing may then be written below it.
        if ended.is_ok() {
            history.finish().await;
        }
    };
    tokio::join!(shutdown.finish(groups.finish_hooks()), last_write);
    ended
}

/// Creates the resources that all groups share. Call this after `Services::open_kernel`.
async fn context(
    config: &Config,
    services: &Services,
    store: StoreConnection,
) -> Result<ProcessContext, Error> {
    let (kernel, directory, groups) = (
        &services.kernel,
        services.directory.clone(),
        config.groups.clone(),
    );
    let orphaned = services
        .disk
        .run(move || session::of_other_groups(&directory, groups.iter().map(|group| group.name())));
    let orphaned_sessions = orphaned.await.unwrap_or_default();
    Ok(ProcessContext {
        config: config.clone(),
        newest: services.active.subscribe(),
        directory: services.directory.clone(),
        prober: Arc::new(Prober::new(kernel.clone())),
        host_checks: services.registry.checks.subscribe(),
        disk: services.disk.clone(),
        orphaned_sessions,
        peer_network: PeerNetwork::open(config, store.clone(), kernel.as_ref()),
        store,
        process: group_runtime::random(),
        machine: machine(config),
        kernel: kernel.clone(),
        clock: BootClock::open().map_err(setup("a timer"))?,
        healths: health::GroupHealths::default(),
        histories: Arc::default(),
        report_due: Arc::default(),
        reservations: services.reservations.clone(),
        presence: services.presence.clone(),
        socket: StatusSocket::new(services.registry.clone()),
        scale: Mutex::new(Scale::of(config, None)),
        lock_delay_warning: Once::new(),
        handover_permits: Arc::new(Semaphore::new(HANDOVERS)),
    })
}

/// Starts the tasks that exchange datagrams with the other hosts and run the network checks.
fn start_peer_network(
    services: &mut Services,
    peers: &PeerNetwork,
    thread: Option<&RuntimeThread>,
) {
    let tasks = &mut services.tasks;
    if let Some(delivering) = peers.deliver() {
        match thread {
            Some(thread) => tasks.spawn_on(delivering, thread.runtime()),
            None => tasks.spawn(delivering),
        };
    }
    if let Some(following) = peers.follow() {
        tasks.spawn(following);
    }
    if let Some(checks) = peers.checks() {
        tasks.spawn(checks.run(services.registry.clone(), services.active.subscribe()));
    }
}

/// Starts the background tasks, other than the elections, that use the store.
fn start_store_tasks(services: &mut Services, common: &ProcessContext) {
    let Services {
        tasks,
        registry: board,
        active,
        ..
    } = services;
    let (store, is_large) = (&common.store, common.config.is_large());
    if is_large {
        tasks.spawn(threads::trim_heap());
    }
    tasks.spawn(group_keys::run(
        board.clone(),
        store.admin(),
        active.subscribe(),
        Arc::clone(&common.report_due),
        is_large,
    ));
    tasks.spawn(store.clone().follow_credentials());
    tasks.spawn(moves::run(board.clone(), store.admin(), active.subscribe()));
    tasks.spawn(host_reasons::run(board.host_reasons(), store.admin()));
}

/// Starts, restarts and stops groups until all have stopped, and returns the error, if any, that
/// ended them. Returns `None` if the process must exit without waiting for them.
async fn run_groups(
    groups: &mut Groups,
    mut newest: Newest,
    history: &HistoryWriter,
    shutdown: &mut Shutdown,
) -> Option<Result<(), Error>> {
    let mut ended = Ok(());
    loop {
        let is_stopping = shutdown.has_begun();
        tokio::select! {
            done = groups.ended(), if is_stopping || groups.are_there() => {
                let went_on = match done {
                    Some(Ok(name)) => groups.remove_or_restart(&name).await,
                    Some(Err(error)) => Err(error),
                    None => return Some(ended),
                };
                ended = went_on.and(ended);
                shutdown.progress();
            }
            Ok(()) = newest.changed(), if !is_stopping => {
                let wanted = newest.borrow_and_update().clone();
                history.groups.store(wanted.groups.len(), Ordering::Relaxed);
                ended = groups.take(&wanted).await;
            }
            order = shutdown.next_action() => match order {
                ShutdownAction::Stop => shutdown.begin(groups.stop()),
                ShutdownAction::LeaveAtOnce => return None,
            },
        }
        if ended.is_err() && !shutdown.has_begun() {
            shutdown.begin(groups.stop());
        }
    }
}

/// Returns this machine's ID, which hosts need in order to extend each other's leases during a
/// store outage (vouching). Returns `None` if vouching is disabled, or `/etc/machine-id` is missing
/// or invalid.
fn machine(config: &Config) -> Option<MachineId> {
    if !config.vouches() {
        return None;
    }
    let machine = own::machine();
    if machine.is_none() {
        info!(
            "/etc/machine-id is missing or invalid, so the hosts cannot vouch for each other, and \
             the VIP goes down whenever {} is unreachable; run `systemd-machine-id-setup`, then \
             restart",
            wording::store().title
        );
    }
    machine
}
