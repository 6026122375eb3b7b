//! Driver: coordinates the daemon's shutdown, from the stop signal until the last hook has ended.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;
use tracing::{error, info, warn};

use super::stop::{Stop, stalled};
use crate::logging::code;
use crate::systemd::{Notification, Systemd};
use crate::vip::shared_kernel::SharedKernel;
use crate::wording;

/// How long the process waits before exiting, in order to close client connections to VIPs that
/// another host has taken over.
const CLIENTS_TIMEOUT: Duration = Duration::from_secs(1);

/// The next shutdown action that the caller must take.
pub(super) enum ShutdownAction {
    Stop,
    /// Exit immediately, because the shutdown has timed out or a second signal has arrived.
    LeaveAtOnce,
}

pub(super) struct Shutdown {
    signals: Signals,
    systemd: Systemd,
    stop: Option<Stop>,
    /// Access to the kernel's addresses. `None` during startup, and if the process manages no VIPs.
    pub(super) kernel: Option<Arc<SharedKernel>>,
}

impl Shutdown {
    pub(super) fn open(systemd: Systemd) -> io::Result<Self> {
        let signals = Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        };
        Ok(Self {
            signals,
            systemd,
            stop: None,
            kernel: None,
        })
    }

    /// Waits for a stop signal or a shutdown timeout. After [`ShutdownAction::Stop`], the caller must call
    /// [`Self::begin`]. Cancel safe.
    pub(super) async fn next_action(&mut self) -> ShutdownAction {
        tokio::select! {
            signal = self.signals.next() => {
                if self.has_begun() {
                    return ShutdownAction::LeaveAtOnce;
                }
                info!(name: code::STOPPING, signal, "stopping");
                self.systemd.send_notification(&Notification::Stopping);
                ShutdownAction::Stop
            }
            () = stalled(self.stop.as_ref()) => {
                error!(
                    "shutdown timed out; check the lines above for missing responses from {} or \
                     the kernel",
                    wording::store().title
                );
                ShutdownAction::LeaveAtOnce
            }
        }
    }

    pub(super) fn begin(&mut self, stop: Stop) {
        stop.make_time_for_leaders(&self.systemd);
        self.stop = Some(stop);
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.stop.is_some()
    }

    /// Records that a group has ended, which restarts the shutdown timeout.
    pub(super) fn progress(&mut self) {
        if let Some(stop) = &mut self.stop {
            stop.progress(&self.systemd);
        }
    }

    /// Waits for pending kernel operations on the VIPs, before a forced exit.
    ///
    /// Exiting in the middle of a VIP's removal would leave the VIP in our nftables rules. Waiting
    /// adds no delay, because a process cannot exit while one of its threads is blocked in such an
    /// operation.
    pub(super) async fn settle(&self) {
        if let Some(SharedKernel {
            runtime,
            fence: Some(fence),
            ..
        }) = self.kernel.as_deref()
        {
            let _ = runtime.spawn(tokio::task::yield_now()).await;
            fence.untrack(&[]).await;
        }
    }

    /// Waits for client connections to be closed and for `hooks` to end, after the locks and VIPs
    /// have been released. Each hook has its own timeout.
    pub(super) async fn finish(mut self, hooks: impl Future) {
        if let Some(stop) = &self.stop {
            stop.make_time_for_hooks(&self.systemd);
        }
        if let Some(clients) = self
            .kernel
            .as_ref()
            .and_then(|kernel| kernel.clients.clone())
        {
            let _ = timeout(CLIENTS_TIMEOUT, clients.finish()).await;
        }
        tokio::select! {
            _ = hooks => {}
            signal = self.signals.next() => warn!(
                signal,
                "received a second stop signal, and exited before the last hook finished; run the \
                 hook manually, or set a shorter --hook-timeout"
            ),
        }
    }
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
