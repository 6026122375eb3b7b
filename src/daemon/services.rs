//! The startup code shared by election mode and Patroni mode: signals, host locks, kernel access,
//! background checks, status, the control socket, reloads and systemd.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::warn;
use vip_base::clock::BootClock;
use vip_base::runtime_thread::RuntimeThread;

use super::active_config::ActiveConfig;
use super::checks::own_files::Reread;
use super::control::ControlSocket;
use super::instance_lock::HostLocks;
use super::reload::{ReloadRequest, Reloading};
use super::reservations::AddressReservations;
use super::shutdown::Shutdown;
use super::store::AccessError;
use super::{Error, checks, leftovers, setup, unblock_hangup};
use crate::config::{Config, KernelLease};
use crate::health::GroupHealths;
use crate::logging::Logging;
use crate::peers::own;
use crate::runtime::RuntimeDirectory;
use crate::runtime::disk::Disk;
use crate::status::RefusedReload;
use crate::status::registry::{GroupSnapshots, StatusRegistry};
use crate::status::serve;
use crate::systemd::Systemd;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;
use crate::{hooks, interfaces};

/// The process-wide services of a daemon, while it is starting up.
pub(super) struct Services {
    pub(super) systemd: Systemd,
    pub(super) directory: RuntimeDirectory,
    pub(super) registry: StatusRegistry,
    pub(super) snapshots: watch::Sender<GroupSnapshots>,
    pub(super) active: ActiveConfig,
    /// The background tasks. They are aborted when this set is dropped.
    pub(super) tasks: JoinSet<()>,
    /// The locks that exclude other vip-elector processes on this host. `None` if they are
    /// unavailable.
    pub(super) presence: Option<Arc<HostLocks>>,
    pub(super) reservations: AddressReservations,
    pub(super) disk: Disk,
    /// `None` before [`Self::open_kernel`], and if this process manages no VIPs.
    pub(super) kernel: Option<Arc<SharedKernel>>,
    shutdown: Shutdown,
    hangup: Signal,
    reloads: (mpsc::Sender<ReloadRequest>, mpsc::Receiver<ReloadRequest>),
    refused: watch::Sender<Option<RefusedReload>>,
    reread: Reread,
    logging: Logging,
}

impl Services {
    /// Installs the signal handlers and creates the shared state. The status and control sockets
    /// are opened later, so that a second daemon with the same configuration fails to get its locks
    /// before it can disturb the first one's sockets.
    pub(super) fn open(
        config: &mut Config,
        reread: Reread,
        logging: Logging,
    ) -> Result<Self, Error> {
        let systemd = Systemd::find(|name| std::env::var_os(name));
        let shutdown = Shutdown::open(systemd.clone()).map_err(setup("signal handlers"))?;
        let hangup = signal(SignalKind::hangup()).map_err(setup("signal handlers"))?;
        // From here on SIGHUP is handled, including one that arrived during startup.
        unblock_hangup().map_err(|errno| setup("signal handlers")(errno.into()))?;
        let mut active = ActiveConfig::new(config.clone());
        // Only the active configuration keeps the file contents, so that a reload frees them.
        config.texts = Arc::default();
        let (snapshots, refused) = (watch::Sender::default(), watch::Sender::default());
        let registry = StatusRegistry::new(
            SystemTime::now(),
            active.derive(|config| config.metrics),
            snapshots.subscribe(),
        )
        .with_top_level_group(active.derive(Config::top_level_group));
        registry.update_checks(|checks| checks.machine = own::machine());
        let (mut tasks, presence) = (JoinSet::new(), presence());
        if let Some(presence) = &presence {
            tasks.spawn(Arc::clone(presence).answer());
        }
        Ok(Self {
            tasks,
            presence,
            reservations: AddressReservations::new(),
            disk: Disk::start().map_err(Error::Threads)?,
            kernel: None,
            systemd,
            directory: RuntimeDirectory::of(RuntimeDirectory::variable().as_deref()),
            registry: registry.with_reloads(refused.subscribe()),
            snapshots,
            active,
            shutdown,
            hangup,
            reloads: mpsc::channel(1),
            refused,
            reread,
            logging,
        })
    }

    /// Opens the netlink and packet sockets, whose tasks run on `thread`. `thread` is `None` if
    /// this process manages no VIPs.
    pub(super) async fn open_kernel(
        &mut self,
        config: &Config,
        lease: KernelLease,
        thread: Option<RuntimeThread>,
    ) -> Result<(), Error> {
        let open = |thread: RuntimeThread| {
            let _on_thread = thread.runtime().enter();
            let clock = BootClock::open().map_err(setup("a timer"))?;
            SharedKernel::open(config.address_options, lease, clock).map_err(Error::Netlink)
        };
        self.kernel = thread.map(open).transpose()?.map(Arc::new);
        let netlink = self
            .kernel
            .as_ref()
            .map(|kernel| Arc::clone(&kernel.netlink));
        interfaces::follow(netlink).await;
        Ok(())
    }

    /// Starts the task that removes unconfigured VIPs, left by an earlier process, from the
    /// nftables fence.
    pub(super) fn clear_leftovers(&mut self) {
        let (locks, reservations) = (self.presence.clone(), self.reservations.clone());
        leftovers::start(&mut self.tasks, self.kernel.as_ref(), locks, reservations);
    }

    /// Starts the periodic checks of the hooks and of this host. `has_reports` is whether the
    /// hosts share their findings through the store.
    pub(super) fn start_checks(&mut self, has_reports: bool, polled: GroupHealths) {
        let (registry, active) = (&self.registry, &self.active);
        self.tasks
            .spawn(hooks::check(registry.clone(), active.subscribe()));
        self.tasks.spawn(checks::host::run(
            registry.clone(),
            active.subscribe(),
            self.kernel.clone(),
            has_reports,
            polled,
        ));
    }

    /// Opens the control socket. Reload requests are queued until [`Self::serve`] is called.
    pub(super) async fn open_control(&mut self) {
        if let Some(control) = ControlSocket::open(&self.directory, &self.disk).await {
            self.tasks
                .spawn(control.serve(self.reloads.0.clone(), self.active.subscribe()));
        }
    }

    /// Starts the remaining tasks: the HTTP listener, systemd notifications and reloads. The caller
    /// must keep the returned tasks until it exits.
    ///
    /// A reload builds the new store access with `prepare`, and activates it with `replace`.
    pub(super) fn serve<A: Send + 'static>(
        mut self,
        prober: Option<Arc<Prober>>,
        prepare: fn(&Config) -> Result<A, AccessError>,
        replace: impl Fn(A) + Send + Sync + 'static,
    ) -> (Shutdown, JoinSet<()>) {
        let mut tasks = self.tasks;
        tasks.spawn(self.logging.repeats().clone().run());
        tasks.spawn(self.systemd.clone().show(self.registry.clone()));
        tasks.spawn(self.systemd.clone().run_watchdog(self.registry.clone()));
        tasks.spawn(serve::serve_tcp(
            self.active.derive(|config| config.listen),
            self.registry.clone(),
        ));
        let reloading = Reloading {
            reread: self.reread,
            active: self.active,
            prober,
            prepare,
            replace: Box::new(replace),
            registry: self.registry,
            logging: self.logging,
            systemd: self.systemd,
            refused: self.refused,
        };
        tasks.spawn(reloading.run(self.hangup, self.reloads.1));
        self.shutdown.kernel = self.kernel;
        (self.shutdown, tasks)
    }
}

/// Sets up the locks that exclude other vip-elector processes on this host. On failure, logs a
/// warning and returns `None`; the daemon runs without them.
fn presence() -> Option<Arc<HostLocks>> {
    let opened = HostLocks::open().inspect_err(|error| {
        warn!(
            %error,
            "cannot check for a second daemon with the same configuration on this host; allow \
             this process to open Unix sockets and /proc/self/ns/net"
        );
    });
    opened.ok().map(Arc::new)
}
