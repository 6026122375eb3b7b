//! Wires what an elector and a follower both have around their work: signals, status, the control socket, reloads and
//! systemd.

use std::sync::Arc;

use std::time::SystemTime;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::control::ControlSocket;
use super::own_files::Reread;
use super::reload::{ReloadRequest, Reloading, Settings};
use super::shutdown::Shutdown;
use super::store::AccessError;
use super::{Error, setup, unblock_hangup};
use crate::config::Config;
use crate::logging::Logging;
use crate::peers::own;
use crate::runtime::RuntimeDirectory;
use crate::runtime::disk::Disk;
use crate::status::RefusedReload;
use crate::status::board::{Board, GroupSnapshots};
use crate::status::serve;
use crate::systemd::Systemd;
use crate::vip::probe::Prober;

/// A process that is starting.
pub(super) struct Services {
    pub(super) systemd: Systemd,
    pub(super) directory: RuntimeDirectory,
    pub(super) board: Board,
    pub(super) snapshots: watch::Sender<GroupSnapshots>,
    pub(super) settings: Settings,
    shutdown: Shutdown,
    hangup: Signal,
    reloads: (mpsc::Sender<ReloadRequest>, mpsc::Receiver<ReloadRequest>),
    refused: watch::Sender<Option<RefusedReload>>,
    reread: Reread,
    logging: Logging,
}

impl Services {
    /// Handles signals from now on. Listens nowhere yet: a second process must fail at a lock, before it touches a socket.
    pub(super) fn open(
        config: &mut Config,
        reread: Reread,
        logging: Logging,
    ) -> Result<Self, Error> {
        let systemd = Systemd::find(|name| std::env::var_os(name));
        let shutdown = Shutdown::open(systemd.clone()).map_err(setup("signal handlers"))?;
        let hangup = signal(SignalKind::hangup()).map_err(setup("signal handlers"))?;
        // From here on SIGHUP is handled, also one that came earlier.
        unblock_hangup().map_err(|errno| setup("signal handlers")(errno.into()))?;
        let settings = Settings::take_from(config);
        let (snapshots, refused) = (watch::Sender::default(), watch::Sender::default());
        let board = Board::new(
            SystemTime::now(),
            settings.metrics.subscribe(),
            snapshots.subscribe(),
        );
        board.update_checks(|checks| checks.machine = own::machine());
        Ok(Self {
            systemd,
            directory: RuntimeDirectory::of(RuntimeDirectory::variable().as_deref()),
            board: board.with_reloads(refused.subscribe()),
            snapshots,
            settings,
            shutdown,
            hangup,
            reloads: mpsc::channel(1),
            refused,
            reread,
            logging,
        })
    }

    /// Opens the control socket. A reload that is asked for there waits for [`Self::serve`].
    pub(super) async fn open_control(&self, tasks: &mut JoinSet<()>, disk: &Disk) {
        if let Some(control) = ControlSocket::open(&self.directory, disk).await {
            tasks.spawn(control.serve(self.reloads.0.clone(), self.settings.texts.subscribe()));
        }
    }

    /// Starts the rest. A reload makes its access to the store with `prepare`, and passes that to `replace`.
    pub(super) fn serve<A: Send + 'static>(
        self,
        tasks: &mut JoinSet<()>,
        in_force: Config,
        prober: Option<Arc<Prober>>,
        prepare: fn(&Config) -> Result<A, AccessError>,
        replace: impl Fn(A) + Send + Sync + 'static,
    ) -> Shutdown {
        tasks.spawn(self.logging.repeats().clone().run());
        tasks.spawn(self.systemd.clone().show(self.board.clone()));
        tasks.spawn(self.systemd.clone().feed(self.board.clone()));
        tasks.spawn(serve::serve_tcp(
            self.settings.listen.subscribe(),
            self.board.clone(),
        ));
        let reloading = Reloading {
            reread: self.reread,
            in_force,
            prober,
            prepare,
            replace: Box::new(replace),
            settings: self.settings,
            board: self.board,
            logging: self.logging,
            systemd: self.systemd,
            refused: self.refused,
        };
        tasks.spawn(reloading.run(self.hangup, self.reloads.1));
        self.shutdown
    }
}
