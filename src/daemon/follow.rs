//! Sets up the daemon for Patroni mode (a follower), and shuts it down in order.

mod takeover;

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{info, warn};
use vip_base::clock::{self, BootClock};
use vip_core::election::health::Health;
use vip_core::election::peer::GroupId;
use vip_core::follow::{Abilities, Machine};

use self::takeover::Takeover;
use super::addresses::GroupAddresses;
use super::checks::certificates::Reach;
use super::ownership::Ownership;
use super::services::Services;
use super::shutdown::Shutdown;
use super::stop::Stop;
use super::threads::WorkerThreads;
use super::{Error, checks, setup, store};
use crate::config::{Config, Follow, Group, Hooks, KernelLease};
use crate::follow::memory::Memory;
use crate::follow::network::Network;
use crate::follow::peers::Peers;
use crate::follow::reachability::ReachabilityProbes;
use crate::follow::{self, Cluster, Source, driver, hetzner, wire};
use crate::health;
use crate::hooks::{self, FirstReport};
use crate::logging::code;
use crate::peers::own;
use crate::runtime::follower::FollowerFile;
use crate::status::Role;
use crate::status::registry::GroupSnapshots;
use crate::status::snapshot::{About, Snapshot};
use crate::status::socket::StatusSocket;
use crate::status::takeover::Obstacles;
use crate::systemd::{Notification, Systemd};
use crate::vip::shared_kernel::SharedKernel;
use crate::vip::task::LeftOut;

/// Runs until a signal stops the follower.
pub(super) async fn supervise(
    config: Config,
    follow: Follow,
    threads: WorkerThreads,
    mut services: Services,
) -> Result<(), Error> {
    let group = config.groups.first().cloned().ok_or_else(crashed)?;
    let (name, lock_delay) = (group.name().to_owned(), follow.params.lock_delay);
    let clock = BootClock::open().map_err(setup("a timer"))?;
    let (snapshot_tx, snapshot) = watch::channel(first_snapshot(&group, &follow));
    let (present, gone) = (vec![snapshot.clone()], Arc::default());
    services
        .snapshots
        .send_replace(GroupSnapshots { present, gone });
    let (directory, registry) = (services.directory.clone(), services.registry.clone());
    let _ownership = Ownership::take(&directory, &StatusSocket::new(registry), &name)?;
    let mut reservation = services.reservations.wait(&group.addresses()).await;
    if let Some(presence) = &services.presence {
        reservation.hold(presence, &group, &config.access).await?;
    }
    let source = Arc::new(store::source(&config)?);
    let memory = Memory::new(FollowerFile::of(&directory, &name), services.disk.clone());
    let (cluster, was_holder) = ClusterWatch::start(&mut services, &source, &memory);
    info!(name: code::GROUP_STARTED, group = name, value = group.trigger_value, ?lock_delay, "following Patroni");

    let kernel_lease = match follow.is_for_replicas {
        true => KernelLease::Off,
        false => KernelLease::Auto,
    };
    services
        .open_kernel(&config, kernel_lease, threads.addresses)
        .await?;
    services.clear_leftovers();
    cluster
        .take_over(&mut services, &group, lock_delay, &snapshot)
        .await?;
    let (kernel, id) = (services.kernel.clone(), wire::id_of(group.addresses()));
    let peers = open_peers(&config, id, &source, kernel.as_deref())?;

    let hooks = services.active.derive(|config| {
        config
            .groups
            .first()
            .map(|group| Hooks::clone(&group.hooks))
            .unwrap_or_default()
    });
    let mut hooked = JoinSet::new();
    let telling = hooks::run_hooks(hooks.clone(), snapshot.clone(), FirstReport::TheBeginning);
    hooked.spawn(telling);
    let health = start_probe(&mut services, &name);
    services.open_control().await;
    let reach_tx = cluster.start_checks(&mut services, &config);
    let ready = report_ready(services.systemd.clone(), snapshot, lock_delay);
    services.tasks.spawn(ready);
    let (source_tx, lifetime) = (cluster.source_tx, config.address_lifetime);
    let sources = source_tx.subscribe();
    let prepare = |config: &Config| Ok((store::source(config)?, Reach::of(config)));
    let replace = move |(source, reach)| {
        source_tx.send_replace(Arc::new(source));
        reach_tx.send_replace(reach);
    };
    let (mut shutdown, _tasks) = services.serve(None, prepare, replace);

    let (vips, has_peers) = (kernel.as_ref(), peers.is_some());
    let knows_peers = has_peers && source.has_members();
    let abilities = abilities(kernel.as_deref(), &group, knows_peers, was_holder);
    let machine = Machine::new(follow.params, abilities, random()?);
    let network = vips.map(|kernel| Network::new(kernel, &group));
    let answers = vips
        .filter(|_| has_peers)
        .map(|kernel| ReachabilityProbes::start(kernel, &group));
    let addresses = GroupAddresses {
        group,
        id,
        kernel,
        is_watched: true,
        lifetime,
        directory,
        reservation,
    };
    let (desired, listeners) = (
        machine.desired_vip_state(),
        peers.as_ref().map(Peers::listeners),
    );
    let (addresses, link) = addresses.start(desired, listeners, LeftOut::default(), &snapshot_tx);
    let (stop_tx, stop) = oneshot::channel();
    let world = driver::Environment {
        source: sources,
        cluster: cluster.cluster,
        hint: cluster.hint,
        refresh: cluster.refresh,
        peers,
        link,
        network,
        answers,
        memory,
        health,
        clock,
        stop,
        snapshot_tx,
    };
    let running = Box::pin(addresses.serve(driver::run(machine, world)));
    run_until_stopped(running, stop_tx, &hooks, &mut shutdown).await?;
    shutdown.finish(hooked.join_next()).await;
    Ok(())
}

/// The channels of the task that watches Patroni's cluster.
struct ClusterWatch {
    /// A reload sends its new connection to Patroni or its store through this channel.
    source_tx: watch::Sender<Arc<Source>>,
    cluster: watch::Receiver<Arc<Cluster>>,
    hint: Arc<Notify>,
    refresh: Arc<Notify>,
}

impl ClusterWatch {
    /// Starts watching Patroni's cluster, beginning with the members that the previous process
    /// saved. Also returns whether that process held the VIP.
    fn start(services: &mut Services, source: &Arc<Source>, memory: &Memory) -> (Self, bool) {
        let mut cluster = source.first_cluster();
        let was_holder = memory.recall(&mut cluster);
        cluster.own_api = source.own_api(&cluster);
        let (cluster_tx, cluster) = watch::channel(Arc::new(cluster));
        let (source_tx, sources) = watch::channel(Arc::clone(source));
        let (hint, refresh) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let task =
            follow::keep_looking(sources, cluster_tx, Arc::clone(&hint), Arc::clone(&refresh));
        services.tasks.spawn(task);
        (
            Self {
                source_tx,
                cluster,
                hint,
                refresh,
            },
            was_holder,
        )
    }

    /// Starts the background task that brings the group's VIPs under this daemon's control.
    ///
    /// Normally, that means adopting VIPs that another program, such as vip-manager, has added on
    /// this host. This is done once before returning, and the task keeps doing it. With a Hetzner
    /// failover IP, the daemon adds no VIPs to interfaces, so the task has Hetzner route the IP to
    /// the leader instead.
    async fn take_over(
        &self,
        services: &mut Services,
        group: &Arc<Group>,
        lifetime: Duration,
        snapshot: &watch::Receiver<Snapshot>,
    ) -> Result<(), Error> {
        let Some(kernel) = services.kernel.clone() else {
            services
                .tasks
                .spawn(hetzner::run(group.unmanaged.clone(), snapshot.clone()));
            return Ok(());
        };
        let takeover = Takeover {
            kernel,
            group: Arc::clone(group),
            source: self.source_tx.subscribe(),
            cluster: self.cluster.clone(),
            lifetime,
        };
        takeover.first().await?;
        services.tasks.spawn(takeover.go_on());
        Ok(())
    }

    /// Starts the periodic checks of Patroni, its store and this host. A reload sends them new
    /// endpoints and TLS settings through the returned sender.
    fn start_checks(&self, services: &mut Services, config: &Config) -> watch::Sender<Reach> {
        let (reach_tx, reach) = watch::channel(Reach::of(config));
        let (registry, sources) = (&services.registry, self.source_tx.subscribe());
        let patroni = checks::patroni::run(registry.clone(), sources.clone(), self.cluster.clone());
        let store = move || sources.borrow().store().cloned();
        services
            .tasks
            .spawn(checks::store::run(registry.clone(), store, reach, true));
        services.tasks.spawn(patroni);
        services.start_checks(false, health::GroupHealths::default());
        reach_tx
    }
}

/// Opens the UDP socket to the daemons on the other Patroni members, unless the configuration
/// disables it.
fn open_peers(
    config: &Config,
    id: GroupId,
    source: &Arc<Source>,
    kernel: Option<&SharedKernel>,
) -> Result<Option<Peers>, Error> {
    let Some(settings) = config.peers.filter(|_| config.manage_vip) else {
        return Ok(None);
    };
    let clients = kernel.and_then(|kernel| kernel.clients.clone());
    let peers = Peers::new(settings.listen, id, source, random()?, clients);
    if let Err(error) = peers.bind() {
        warn!(
            error,
            "cannot open the UDP port for other followers, so every move of the VIP takes a \
             lock-delay; free the port (retrying every second), or set peer-listen on all hosts"
        );
    }
    Ok(Some(peers))
}

/// Determines which optional features this daemon can use. `knows_peers` is true if it has a socket
/// to the daemons on the other Patroni members and can list those members.
fn abilities(
    kernel: Option<&SharedKernel>,
    group: &Group,
    knows_peers: bool,
    was_holder: bool,
) -> Abilities {
    let has_fence = kernel.is_some_and(|kernel| kernel.fence.is_some());
    Abilities {
        may_be_short: has_fence && knows_peers && !group.session.chose_lock_delay,
        probes_network: kernel.is_some_and(|kernel| kernel.options.probes_hosts),
        was_holder,
    }
}

fn start_probe(services: &mut Services, name: &str) -> watch::Receiver<Health> {
    let (sources, healths) = (
        services.active.derive(health::Sources::of),
        health::GroupHealths::default(),
    );
    let health = healths.subscribe(name);
    services
        .tasks
        .spawn(async move { health::run_probes(sources, &healths).await });
    health
}

/// Notifies systemd of readiness once the daemon knows its role, or after `limit` at the latest.
async fn report_ready(systemd: Systemd, mut snapshot: watch::Receiver<Snapshot>, limit: Duration) {
    let _ = timeout(
        limit,
        snapshot.wait_for(|snapshot| snapshot.role != Role::Joining),
    )
    .await;
    systemd.send_notification(&Notification::Ready);
}

/// Runs the follower until a signal comes, then stops it through `stop_tx` and waits for its end.
async fn run_until_stopped(
    mut running: impl Future<Output = Result<(), Error>> + Unpin,
    stop_tx: oneshot::Sender<()>,
    hooks: &watch::Receiver<Hooks>,
    shutdown: &mut Shutdown,
) -> Result<(), Error> {
    tokio::select! {
        ended = &mut running => return ended.and(Err(crashed())),
        _ = shutdown.next_action() => {}
    }
    shutdown.begin(Stop::of(1, hooks.borrow().timeout, Duration::ZERO));
    let _ = stop_tx.send(());
    tokio::select! {
        ended = running => ended?,
        _ = shutdown.next_action() => {
            shutdown.settle().await;
            return Err(Error::FollowerLeftAtOnce);
        }
    }
    shutdown.progress();
    Ok(())
}

fn crashed() -> Error {
    Error::Crashed("a follower".to_owned())
}

fn first_snapshot(group: &Group, follow: &Follow) -> Snapshot {
    let about = About {
        group: group.name().to_owned(),
        is_witness: false,
        value: match follow.params.source {
            vip_core::follow::Source::Key => group.trigger_value.clone(),
            vip_core::follow::Source::Patroni => nix::unistd::gethostname()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
        },
        priority: 0,
        lease_params: follow.params.of_lease(),
        vips: group.vips.clone(),
        address_counters: Arc::default(),
        hooks: Arc::default(),
        obstacles: Obstacles {
            setting: Some("Patroni chooses the next leader"),
            ..Obstacles::default()
        },
    };
    Snapshot::new(about, SystemTime::now(), clock::now())
}

fn random() -> Result<u128, Error> {
    let secret = own::fresh_secret()
        .map_err(|error| setup("the random number generator")(io::Error::other(error)))?;
    Ok(u128::from_ne_bytes(
        secret.0.first_chunk().copied().unwrap_or_default(),
    ))
}
