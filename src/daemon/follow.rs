//! Wires the parts of a follower together, and shuts them down in order.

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
use vip_core::follow::{Abilities, Machine};

use self::takeover::Takeover;
use super::addresses::GroupAddresses;
use super::certificates::Reach;
use super::ownership::Ownership;
use super::reservations::AddressReservations;
use super::services::Services;
use super::stop::Stop;
use super::threads::WorkerThreads;
use super::{Error, checks, leftovers, open_kernel, presence, settle, setup, store};
use crate::config::{Config, Follow, Group, KernelLease};
use crate::follow::answers::Answers;
use crate::follow::memory::Memory;
use crate::follow::network::Network;
use crate::follow::peers::Peers;
use crate::follow::{self, driver, hetzner, wire};
use crate::health;
use crate::hooks::{self, FirstReport};
use crate::logging::code;
use crate::peers::own;
use crate::runtime::disk::Disk;
use crate::runtime::follower::FollowerFile;
use crate::status::Role;
use crate::status::board::GroupSnapshots;
use crate::status::snapshot::{About, Snapshot};
use crate::status::socket::StatusSocket;
use crate::status::takeover::Obstacles;
use crate::systemd::Notification;
use crate::vip::task::LeftOut;

/// Runs until a signal stops the follower.
pub(super) async fn supervise(
    config: Config,
    follow: Follow,
    threads: WorkerThreads,
    services: Services,
) -> Result<(), Error> {
    let (directory, settings) = (services.directory.clone(), &services.settings);
    let no_group = || Error::Crashed("a follower".to_owned());
    let group = config.groups.first().cloned().ok_or_else(no_group)?;
    let (name, lock_delay) = (group.name().to_owned(), follow.terms.lock_delay);
    let clock = BootClock::open().map_err(setup("a timer"))?;
    let (snapshot_tx, mut snapshot) = watch::channel(first_snapshot(&group, &follow));
    services.snapshots.send_replace(GroupSnapshots {
        present: vec![snapshot.clone()],
        gone: Arc::default(),
    });

    // Background tasks. They end with this function, or before.
    let mut beside = JoinSet::new();
    let _ownership = Ownership::take(
        &directory,
        &StatusSocket::new(services.board.clone()),
        &name,
    )?;
    let (reservations, presence) = (AddressReservations::new(), presence());
    let mut reservation = reservations.wait(&group.addresses()).await;
    if let Some(presence) = &presence {
        beside.spawn(Arc::clone(presence).answer());
        reservation.hold(presence, &group, &config.access).await?;
    }
    let source = Arc::new(store::source(&config)?);
    let disk = Disk::start().map_err(Error::Threads)?;
    let memory = Memory::new(FollowerFile::of(&directory, &name), disk.clone());
    let mut cluster = source.first_cluster();
    let was_holder = memory.recall(&mut cluster);
    cluster.own_api = source.own_api(&cluster);
    let (cluster_tx, cluster) = watch::channel(Arc::new(cluster));
    let (source_tx, sources) = watch::channel(Arc::clone(&source));
    let (hint, refresh) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    beside.spawn(follow::keep_looking(
        sources.clone(),
        cluster_tx,
        Arc::clone(&hint),
        Arc::clone(&refresh),
    ));
    info!(name: code::GROUP_STARTED, group = name, value = group.trigger_value, ?lock_delay, "following Patroni");

    let kernel_lease = if follow.is_for_replicas {
        KernelLease::Off
    } else {
        KernelLease::Auto
    };
    let kernel = open_kernel(&config, kernel_lease, threads.addresses).await?;
    leftovers::start(&mut beside, kernel.as_ref(), presence, reservations);
    let clients = kernel.as_ref().and_then(|kernel| kernel.clients.clone());
    match &kernel {
        Some(kernel) => {
            let takeover = Takeover {
                kernel: Arc::clone(kernel),
                group: Arc::clone(&group),
                source: sources.clone(),
                cluster: cluster.clone(),
                lifetime: lock_delay,
            };
            takeover.first().await?;
            beside.spawn(takeover.go_on());
        }
        None => drop(beside.spawn(hetzner::run(group.unmanaged.clone(), snapshot.clone()))),
    }
    let id = wire::id_of(group.addresses());
    let (listen, hello) = (config.peers.filter(|_| config.manage_vip), random()?);
    let peers =
        listen.map(|settings| Peers::new(settings.listen, id, &source, hello, clients.clone()));
    if let Some(peers) = &peers
        && let Err(error) = peers.bind()
    {
        warn!(
            error,
            "followers cannot hear one another here, going on without: every move takes a lock-delay; free the port, which is \
             tried again every second, or set peer-listen on all hosts"
        );
    }

    let hooks = settings.hooks.subscribe();
    let mut hooked = JoinSet::new();
    hooked.spawn(hooks::tell(
        hooks.clone(),
        snapshot.clone(),
        FirstReport::TheBeginning,
    ));
    let (health_tx, health) = watch::channel(Health::Unknown);
    let (probes, tls) = (settings.health.subscribe(), settings.health_tls.subscribe());
    beside.spawn(async move { health::run_probe(&name, probes, tls, health_tx).await });
    services.open_control(&mut beside, &disk).await;
    let ready = services.systemd.clone();
    let ((reach_tx, reach), board, asked) = (
        watch::channel(Reach::of(&config)),
        &services.board,
        sources.clone(),
    );
    beside.spawn(checks::of_store(
        board.clone(),
        move || asked.borrow().store().cloned(),
        reach,
        true,
    ));
    beside.spawn(checks::of_patroni(
        board.clone(),
        sources.clone(),
        cluster.clone(),
    ));
    beside.spawn(hooks::check(board.clone(), hooks.clone()));
    beside.spawn(checks::of_host(
        board.clone(),
        settings.groups.subscribe(),
        kernel.clone(),
        None,
        health::GroupChecks::default(),
    ));
    let prepare = |config: &Config| Ok((store::source(config)?, Reach::of(config)));
    let replace = move |(source, reach)| {
        source_tx.send_replace(Arc::new(source));
        reach_tx.send_replace(reach);
    };
    let lifetime = config.address_lifetime;
    let mut shutdown = services.serve(&mut beside, config, None, prepare, replace);
    beside.spawn(async move {
        let _ = timeout(
            lock_delay,
            snapshot.wait_for(|snapshot| snapshot.role != Role::Joining),
        )
        .await;
        ready.tell(&Notification::Ready);
    });

    let has_fence = kernel.as_ref().is_some_and(|kernel| kernel.fence.is_some());
    let abilities = Abilities {
        may_be_short: has_fence
            && peers.is_some()
            && source.has_members()
            && !group.session.chose_lock_delay,
        asks_network: kernel
            .as_ref()
            .is_some_and(|kernel| kernel.options.asks_hosts),
        was_holder,
    };
    let machine = Machine::new(follow.terms, abilities, random()?);
    let network = kernel
        .as_ref()
        .map(|kernel| Network::new(kernel, &group.vips));
    let answers = kernel
        .as_ref()
        .filter(|_| peers.is_some())
        .map(|kernel| Answers::start(kernel, &group));
    let addresses = GroupAddresses {
        group,
        id,
        kernel: kernel.clone(),
        is_watched: true,
        lifetime,
        directory,
        reservation,
    };
    let (addresses, link) = addresses.start(
        machine.vip_order(),
        peers.as_ref().map(Peers::listeners),
        LeftOut::default(),
        &snapshot_tx,
    );
    let (stop_tx, stop) = oneshot::channel();
    let world = driver::Environment {
        source: sources,
        cluster,
        hint,
        refresh,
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
    let mut running = Box::pin(addresses.serve(driver::run(machine, world)));
    tokio::select! {
        ended = &mut running => return ended.and(Err(no_group())),
        _ = shutdown.next_order() => {}
    }
    shutdown.begin(Stop::of(1, hooks.borrow().timeout, Duration::ZERO));
    let _ = stop_tx.send(());
    tokio::select! {
        ended = running => ended?,
        _ = shutdown.next_order() => {
            settle(kernel.as_deref()).await;
            return Err(Error::FollowerLeftAtOnce);
        }
    }
    shutdown.progress();
    shutdown.finish(clients, hooked.join_next()).await;
    Ok(())
}

fn first_snapshot(group: &Group, follow: &Follow) -> Snapshot {
    let about = About {
        group: group.name().to_owned(),
        value: match follow.terms.source {
            vip_core::follow::Source::Key => group.trigger_value.clone(),
            vip_core::follow::Source::Patroni => nix::unistd::gethostname()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
        },
        priority: 0,
        terms: follow.terms.of_lease(),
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
    let secret =
        own::fresh_secret().map_err(|error| setup("a random number")(io::Error::other(error)))?;
    Ok(u128::from_ne_bytes(
        secret.0.first_chunk().copied().unwrap_or_default(),
    ))
}
