//! Applier: ensures that only one process on this host manages a given VIP or takes part in a given
//! election, even if the processes differ in runtime directory, user, unit or trigger key.
//!
//! Two such processes would endlessly remove each other's VIP or end each other's session. They
//! detect each other through fcntl(2) byte-range locks on the network namespace file,
//! `/proc/self/ns/net`. All processes in the namespace share that file, and locking it needs no
//! privilege. Each VIP and each candidate has its own range. The kernel releases the locks when the
//! process exits, but also when it closes any descriptor of the file, so no other code in the
//! daemon may open it.
//!
//! A process first takes its lock, and then checks for other locks on the range. So no conflict is
//! missed, although two processes that start simultaneously may both be refused and retry. The
//! length of a lock encodes the number of its holder's Unix socket, through which the kernel
//! reveals the holder's user and pid. [`holders`] uses that to ignore locks of untrusted processes.
//!
//! This protection fails in three cases (hazard H13):
//!
//! - A daemon cannot open the file or a Unix socket, or the VIP is in none of its first 2,000
//!   groups.
//! - The second daemon does not trust the first daemon's user, and so ignores its lock.
//! - The first daemon runs in another container, and an untrusted process holds an older lock on
//!   the same range.
//!
//! If one of the two daemons then stops while the other has the VIP, a split brain can last until
//! the remaining daemon next confirms its lock.

mod holders;
mod names;

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{self, c_int, c_short};
use thiserror::Error;
use tokio::net::UnixListener;
use tokio::time::sleep;
use tracing::warn;
use vip_store::access::Access;

use self::holders::Holder;
use self::names::{RANGE_SIZE, range_start};
use crate::config::{Config, Group, MANY_GROUPS, Vip};
use crate::runtime::{RuntimeDirectory, lock};

/// How long to sleep after each `accept` on this daemon's Unix socket `vip-elector/N`. Other
/// processes connect to that socket to find out who holds a file lock. The sleep keeps a flood of
/// connections, or a failing `accept`, from using up the CPU.
const PAUSE: Duration = Duration::from_millis(100);

/// The maximum number of file locks that a daemon takes to detect conflicting daemons on this host.
/// Further locks are skipped, because the kernel keeps them all in a linear list.
///
/// The limit is enough for `MANY_GROUPS` groups, the recommended maximum, with two locks each: one
/// for the election and one for a VIP. One more lock is for the configuration directory.
const MAX_LOCKS: usize = 2 * MANY_GROUPS + 1;

/// This process's locks against other vip-elector processes on the host, and the Unix socket
/// through which they identify it.
#[derive(Debug)]
pub(super) struct HostLocks {
    namespace: File,
    socket: UnixListener,
    number: i64,
    /// The number of live lock guards.
    held: AtomicUsize,
}

/// A host-wide lock on one VIP or one candidacy in an election. It is released on drop.
#[derive(Debug)]
pub(super) struct HostLockGuard {
    presence: Arc<HostLocks>,
    start: i64,
}

/// Another process on this host already manages the VIP.
#[derive(Debug, Error)]
#[error(
    "{address} is already managed by another vip-elector on this host{}; stop that daemon, or \
     remove the VIP from one of the two configurations",
    process.map(|id| format!(" (process {id}; `systemctl status {id}` shows its unit)")).unwrap_or_default()
)]
pub(crate) struct Taken {
    address: IpAddr,
    /// The other process's pid, or `None` if it runs in another container.
    process: Option<i32>,
}

/// Another process on this host already runs the groups of a configuration directory.
#[derive(Debug, Error)]
#[error(
    "another vip-elector{} already runs for the groups in {directory} on this host; reload that \
     daemon, or stop it first",
    process.map(|id| format!(" (process {id})")).unwrap_or_default()
)]
pub(crate) struct DirectoryTaken {
    directory: PathBuf,
    /// The other process's pid, or `None` if it runs in another container.
    process: Option<i32>,
}

impl HostLocks {
    /// Opens the network namespace file, and binds the first free socket `vip-elector/N` to
    /// identify this process.
    pub(super) fn open() -> io::Result<Self> {
        let namespace = File::open("/proc/self/ns/net")?;
        for number in 1..RANGE_SIZE {
            match UnixListener::bind(socket_of(number)) {
                Ok(socket) => {
                    return Ok(Self {
                        namespace,
                        socket,
                        number,
                        held: AtomicUsize::new(0),
                    });
                }
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }

    /// Accepts and closes connections from processes that want to identify this one, until the
    /// future is dropped. They need no response, because they read our peer credentials from the
    /// kernel.
    pub(super) async fn answer(self: Arc<Self>) {
        loop {
            drop(self.socket.accept().await);
            sleep(PAUSE).await;
        }
    }

    /// Takes the host-wide lock on a VIP. Fails if another process holds it.
    pub(super) async fn take(self: &Arc<Self>, vip: &Vip) -> Result<HostLockGuard, Taken> {
        let address = vip.address;
        let held = self
            .hold(
                &names::vip(vip.address, &vip.interface),
                &address.to_string(),
            )
            .await;
        held.map_err(|Holder(process)| Taken { address, process })
    }

    /// Returns whether no other process, of any user, has locked `address`. Always false for a
    /// link-local address, whose lock depends on the interface. So a daemon never unmutes a
    /// link-local VIP that a killed daemon has left, and that is no longer configured.
    pub(super) fn is_free(&self, address: IpAddr) -> bool {
        let mut other = part(libc::F_WRLCK, range_start(&address.to_string()), RANGE_SIZE);
        !matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local())
            && fcntl(&self.namespace, FcntlArg::F_GETLK(&mut other)).is_ok()
            && other.l_type == kind(libc::F_UNLCK)
    }

    /// Takes the host-wide lock on `address` if it [is free](Self::is_free).
    pub(super) async fn take_free(self: &Arc<Self>, address: IpAddr) -> Option<HostLockGuard> {
        let name = address.to_string();
        let held = self.hold(&name, &name).await;
        held.ok().filter(|_| self.is_free(address))
    }

    /// Takes a lock that stops other processes on this machine from joining the group's election
    /// with the same host name. Fails if another process already holds the lock.
    pub(super) async fn lock_candidate(
        self: &Arc<Self>,
        group: &Group,
        access: &Access,
    ) -> Result<HostLockGuard, lock::Error> {
        let key = &group.trigger_key;
        let name = names::candidate(&group.trigger_value, key, &access.endpoints);
        let held = self.hold(&name, key).await;
        held.map_err(|Holder(process)| lock::Error::Taken {
            group: key.clone(),
            process: process.and_then(|id| id.try_into().ok()),
        })
    }

    /// Takes the host-wide lock on `--config-dir`, if that is set. Fails if another process holds
    /// it.
    ///
    /// The per-group locks are not enough: a second process could take the groups whose files the
    /// first has not read yet.
    pub(super) async fn lock_directory(
        self: &Arc<Self>,
        config: &Config,
        runtime: &RuntimeDirectory,
    ) -> Result<Option<HostLockGuard>, DirectoryTaken> {
        let Some(directory) = config.directory.clone() else {
            return Ok(None);
        };
        let (Ok(path), Ok(about)) = (directory.canonicalize(), directory.metadata()) else {
            return Ok(None);
        };
        // Include the configured host name (`trigger_value`) in the lock's name, so that daemons
        // with different host names can share one configuration directory.
        let host = match config.groups.first() {
            Some(group) => names::participant(&group.trigger_value, &config.access.endpoints),
            None => runtime.path().display().to_string(),
        };
        let name = names::directory(&path, about.dev(), about.ino(), &host);
        let held = self.hold(&name, "--config-dir").await.map(Some);
        held.map_err(|Holder(process)| DirectoryTaken { directory, process })
    }

    /// Locks the byte range that `name` hashes to, or returns the daemon that holds it. `what`
    /// names the locked object in the log.
    async fn hold(self: &Arc<Self>, name: &str, what: &str) -> Result<HostLockGuard, Holder> {
        let hold = HostLockGuard {
            presence: Arc::clone(self),
            start: range_start(name),
        };
        if self.held.fetch_add(1, Ordering::Relaxed) >= MAX_LOCKS {
            return Ok(hold);
        }
        let own = part(libc::F_RDLCK, hold.start, self.number);
        let mut other = part(libc::F_WRLCK, hold.start, RANGE_SIZE);
        let locked = fcntl(&self.namespace, FcntlArg::F_SETLK(&own))
            .and_then(|_| fcntl(&self.namespace, FcntlArg::F_GETLK(&mut other)));
        if let Err(error) = locked {
            warn!(
                what,
                %error,
                "cannot check for a second daemon with the same configuration on this host; \
                 continuing without the check"
            );
        } else if other.l_type != kind(libc::F_UNLCK)
            && let Some(holder) =
                holders::find(&self.namespace, hold.start, other.into(), what).await
        {
            return Err(holder);
        }
        Ok(hold)
    }
}

impl Drop for HostLockGuard {
    fn drop(&mut self) {
        self.presence.held.fetch_sub(1, Ordering::Relaxed);
        let part = part(libc::F_UNLCK, self.start, RANGE_SIZE);
        // Unlocking a range that we were able to lock cannot fail.
        let _ = fcntl(&self.presence.namespace, FcntlArg::F_SETLK(&part));
    }
}

/// Describes the daemon on this host that manages `vip`, if there is one. Takes no lock.
///
/// Never call this in a process that holds `HostLocks`. Those are POSIX locks on the network
/// namespace file, which this function opens and closes. Closing a file releases all of a process's
/// POSIX locks on it.
pub(crate) async fn claimed_by(vip: &Vip) -> Option<String> {
    let name = names::vip(vip.address, &vip.interface);
    let start = range_start(&name);
    let mut other = part(libc::F_WRLCK, start, RANGE_SIZE);
    let namespace = File::open("/proc/self/ns/net").ok()?;
    fcntl(&namespace, FcntlArg::F_GETLK(&mut other)).ok()?;
    if other.l_type == kind(libc::F_UNLCK) {
        return None;
    }
    Some(
        match holders::find(&namespace, start, other.into(), &name).await? {
            Holder(Some(pid)) => format!("process {pid}"),
            Holder(None) => "in another container".to_owned(),
        },
    )
}

fn part(lock: c_int, start: i64, length: i64) -> libc::flock {
    libc::flock {
        l_type: kind(lock),
        l_whence: kind(libc::SEEK_SET),
        l_start: start,
        l_len: length,
        l_pid: 0,
    }
}

/// Narrows a libc constant to the `c_short` that the fields of `flock` use.
fn kind(constant: c_int) -> c_short {
    constant.try_into().unwrap_or_default()
}

/// Returns the name of the abstract Unix socket (unix(7)) with this number. Such names are local to
/// the network namespace.
fn socket_of(number: i64) -> String {
    format!("\0vip-elector/{number}")
}
