//! Applier: reports the service's state to systemd with the sd_notify(3) protocol.
//!
//! Without systemd, this does nothing. Sending blocks the election, so it has a short timeout, and
//! a message may be lost. That matters only for watchdog messages, which are therefore sent twice
//! as often as required.

mod line;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use nix::time::{ClockId, clock_gettime};
use tokio::sync::watch;
use tracing::{debug, warn};
use vip_base::clock;
use vip_core::election::time::Timestamp;

use crate::status::registry::{GroupSnapshots, StatusRegistry};
use crate::status::snapshot::Snapshot;
use crate::status::{GroupReport, Role};

/// The timeout for sending one message. PID 1 drains its queue within microseconds, or else is
/// stuck.
const SEND_TIMEOUT: Duration = Duration::from_millis(50);

/// The shortest time between two changes of the status line.
const STATUS_PAUSE: Duration = Duration::from_secs(1);

/// The maximum time between two recomputations of the status line. Some changes, such as a VIP
/// conflict or an expiring lease, publish no new election state.
const STATUS_AGE: Duration = Duration::from_secs(15);

/// The maximum length of a reported error, in characters. systemd ignores messages longer than 4096
/// bytes.
const MAX_REASON: usize = 1000;

/// A message to systemd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification<'a> {
    /// The service is up, or has reloaded its configuration.
    Ready,
    /// The service has been reloading its configuration since this time (`CLOCK_MONOTONIC`).
    Reloading(Duration),
    /// The service is stopping.
    Stopping,
    /// The shutdown is making progress, and systemd should allow this much more time for it.
    ExtendTimeout(Duration),
    /// The watchdog keep-alive ping.
    Alive,
    /// A line for `systemctl status`.
    Status(&'a str),
}

impl fmt::Display for Notification<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("READY=1"),
            Self::Reloading(since) => {
                write!(f, "RELOADING=1\nMONOTONIC_USEC={}", since.as_micros())
            }
            Self::Stopping => f.write_str("STOPPING=1"),
            Self::ExtendTimeout(time) => write!(f, "EXTEND_TIMEOUT_USEC={}", time.as_micros()),
            Self::Alive => f.write_str("WATCHDOG=1"),
            // Replace newlines, because systemd would parse a second line as another variable
            // assignment.
            Self::Status(line) => write!(f, "STATUS={}", line.replace('\n', " ")),
        }
    }
}

/// The connection to the service manager. Clones share it.
#[derive(Clone, Debug)]
pub struct Systemd {
    socket: Option<Arc<UnixDatagram>>,
    watchdog: Option<Duration>,
}

impl Systemd {
    /// Connects to the socket in `$NOTIFY_SOCKET`, and reads the watchdog interval from
    /// `$WATCHDOG_USEC`, unless `$WATCHDOG_PID` names another process.
    ///
    /// Warns if the socket is unusable, because systemd will then conclude that the service never
    /// started.
    pub fn find(variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let address = variable("NOTIFY_SOCKET").filter(|address| !address.is_empty());
        let socket = address.and_then(|address| {
            connect(&address)
                .inspect_err(|error| {
                    warn!(
                        socket = %address.display(),
                        %error,
                        "cannot notify systemd that this service is ready, so systemd will stop \
                         it; if the notify socket is not accessible, use Type=simple without \
                         WatchdogSec="
                    );
                })
                .ok()
        });
        let number = |name: &str| variable(name)?.to_str()?.parse::<u64>().ok();
        let ours = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let interval = number("WATCHDOG_USEC").filter(|interval| ours && *interval > 0);
        Self {
            watchdog: interval
                .map(Duration::from_micros)
                .filter(|_| socket.is_some()),
            socket: socket.map(Arc::new),
        }
    }

    /// Returns whether there is a service manager to report to.
    pub fn is_there(&self) -> bool {
        self.socket.is_some()
    }

    /// Sends a message, if there is a service manager.
    pub fn send_notification(&self, notification: &Notification<'_>) {
        let Some(socket) = &self.socket else { return };
        if let Err(error) = socket.send(notification.to_string().as_bytes()) {
            debug!(%error, ?notification, "cannot notify systemd");
        }
    }

    /// Reports the error with which the service is exiting. `systemctl status` shows it until the
    /// next start.
    pub(crate) fn notify_failure(&self, why: &str) {
        let line: String = why.chars().take(MAX_REASON).collect();
        self.send_notification(&Notification::Status(&line));
    }

    /// Reports that a reload begins.
    pub fn reloading(&self) {
        // `CLOCK_MONOTONIC` always exists on Linux. If reading it failed, systemd would only
        // overlook this reload.
        let now = clock_gettime(ClockId::CLOCK_MONOTONIC).map_or(Duration::ZERO, Duration::from);
        self.send_notification(&Notification::Reloading(now));
    }

    /// Keeps the status line of `systemctl status` up to date. Cancel safe. Returns only if there
    /// is no service manager.
    pub async fn show(self, mut registry: StatusRegistry) {
        if !self.is_there() {
            return;
        }
        let mut snapshots = registry.groups();
        let mut groups = snapshots.borrow_and_update().present.clone();
        let (mut shown, mut checks) = (String::new(), registry.checks.subscribe());
        loop {
            tokio::select! {
                () = next_snapshot(&mut groups) => {}
                () = registry.reloaded() => {}
                Ok(()) = checks.changed() => {}
                () = tokio::time::sleep(STATUS_AGE) => {}
                () = others(&mut snapshots) => groups = snapshots.borrow_and_update().present.clone(),
            }
            let now = clock::now();
            let known = groups.iter_mut();
            let reports: Vec<GroupReport> = known
                .map(|group| {
                    group.borrow_and_update().report_with_verdict(
                        now,
                        &checks.borrow(),
                        BTreeMap::new(),
                    )
                })
                .collect();
            let mut line = line::line(&reports);
            if let Some(refused) = registry.refused_reload() {
                line.push_str("; this host refused a reload: ");
                line.extend(refused.why.chars().take(MAX_REASON));
            }
            if line != shown {
                self.send_notification(&Notification::Status(&line));
                shown = line;
            }
            tokio::time::sleep(STATUS_PAUSE).await;
        }
    }

    /// Pings systemd's watchdog twice per watchdog interval, as long as the event loop of every
    /// running group makes progress. Cancel safe. Returns only if the watchdog is disabled.
    pub async fn run_watchdog(self, registry: StatusRegistry) {
        let Some(interval) = self.watchdog else {
            return;
        };
        let snapshots = registry.groups();
        loop {
            let groups = snapshots.borrow().present.clone();
            let before: Vec<Timestamp> = groups.iter().map(turned_at).collect();
            tokio::time::sleep(interval / 2).await;
            let mut since = groups.iter().zip(before);
            if since.all(|(group, before)| is_loop_running(group, before, clock::now())) {
                self.send_notification(&Notification::Alive);
            } else {
                warn!(
                    "a group is stalled, so watchdog notifications have stopped, and systemd \
                     restarts this service after WatchdogSec=; if this recurs, check for CPU, \
                     memory or disk pressure"
                );
            }
        }
    }
}

/// Waits until any group publishes a new snapshot. Never completes if there are no groups.
async fn next_snapshot(groups: &mut [watch::Receiver<Snapshot>]) {
    let waiting = groups.iter_mut().map(|group| async {
        // A stopped group's channel is closed; do not treat that as an update.
        if group.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    });
    let mut waiting = waiting.collect::<FuturesUnordered<_>>();
    if waiting.next().await.is_none() {
        std::future::pending().await
    }
}

/// Waits until the list of groups changes. Never completes if the channel is closed.
async fn others(snapshots: &mut watch::Receiver<GroupSnapshots>) {
    if snapshots.changed().await.is_err() {
        std::future::pending().await
    }
}

fn turned_at(group: &watch::Receiver<Snapshot>) -> Timestamp {
    group.borrow().loop_ran_at
}

/// Returns whether a group's event loop is making progress: it has run since `before`, or is not
/// overdue yet. Always `true` for a stopped group.
fn is_loop_running(group: &watch::Receiver<Snapshot>, before: Timestamp, now: Timestamp) -> bool {
    if group.has_changed().is_err() {
        return true;
    }
    let seen = group.borrow();
    let last = seen.loop_ran_at;
    seen.role == Role::Stopped || last > before || now < last + 2 * seen.loop_interval
}

fn connect(address: &OsStr) -> io::Result<UnixDatagram> {
    let bytes = address.as_bytes();
    let address = match bytes.split_first() {
        Some((b'@', name)) => SocketAddr::from_abstract_name(name)?,
        Some((b'/', _)) => SocketAddr::from_pathname(address)?,
        Some(_) | None => {
            return Err(io::Error::other(
                "it is neither a path nor an abstract name",
            ));
        }
    };
    let socket = UnixDatagram::unbound()?;
    socket.connect_addr(&address)?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    Ok(socket)
}
