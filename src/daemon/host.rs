//! Applier: makes sure that only one process of this host manages an address, and only one takes
//! part in an election as this host, whatever its runtime directory, user, unit or trigger key.
//!
//! Two such processes would remove each other's address, or end each other's session, for ever.
//! They find each other through locks on the file of the network namespace. All processes that
//! share the address share this file, and locking a part of it needs no privilege (fcntl(2)). Each
//! address and each candidate has its own part of the file. The kernel releases a lock when its
//! process ends, however that happens, but also when the process closes the file anywhere: so no
//! other code of the daemon may open it.
//!
//! A process first locks the part, and then looks for locks of others. So no process is overlooked;
//! two that do this at the same instant may both be refused, and try again. The length of the
//! locked part is the number of a Unix socket of the process that holds the lock, and the kernel
//! tells which user and process own that socket. [`holders`] uses that to ignore the locks of
//! untrusted processes.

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

/// Pause after each connection of a process that asks who owns our socket.
const PAUSE: Duration = Duration::from_millis(100);

/// How many parts a process locks at most: those of the most groups that a process should have, and one for
/// their directory. The kernel keeps the locks in a list, which it reads for each of them.
const MOST_LOCKS: usize = 2 * MANY_GROUPS + 1;

/// This process, as the other processes of its host see it.
#[derive(Debug)]
pub(super) struct HostLocks {
    namespace: File,
    socket: UnixListener,
    number: i64,
    /// How many parts are locked.
    held: AtomicUsize,
}

/// The lock on one address or candidate. No other process of this host uses it until this is
/// dropped.
#[derive(Debug)]
pub(super) struct HostLockGuard {
    presence: Arc<HostLocks>,
    start: i64,
}

/// Another process manages the address.
#[derive(Debug, Error)]
#[error(
    "{address} is another vip-elector's on this host{}, which goes on with it; stop that one, or take the address out of one of \
     the two configurations",
    process.map(|id| format!(" (process {id}; `systemctl status {id}` names its unit)")).unwrap_or_default()
)]
pub(crate) struct Taken {
    address: IpAddr,
    /// `None` for a process in another container.
    process: Option<i32>,
}

/// Another process runs the groups of a directory.
#[derive(Debug, Error)]
#[error(
    "another vip-elector{} already runs for the groups in {directory} on this host; reload that one, or stop it first",
    process.map(|id| format!(" (process {id})")).unwrap_or_default()
)]
pub(crate) struct DirectoryTaken {
    directory: PathBuf,
    /// `None` for a process in another container.
    process: Option<i32>,
}

impl HostLocks {
    /// Finds a number that no other process has, and binds the socket of that number.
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

    /// Accepts and closes the connections of processes that ask who owns our socket. They need no
    /// answer from us, because the kernel gives it. Runs for as long as it is polled.
    pub(super) async fn answer(self: Arc<Self>) {
        loop {
            drop(self.socket.accept().await);
            sleep(PAUSE).await;
        }
    }

    /// Locks an address, unless another process has it.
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

    /// Returns whether no other process of any user has locked an address. For a link-local one, that depends on the interface.
    pub(super) fn is_free(&self, address: IpAddr) -> bool {
        let mut other = part(libc::F_WRLCK, range_start(&address.to_string()), RANGE_SIZE);
        !matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local())
            && fcntl(&self.namespace, FcntlArg::F_GETLK(&mut other)).is_ok()
            && other.l_type == kind(libc::F_UNLCK)
    }

    /// Locks an address if it [is free](Self::is_free).
    pub(super) async fn take_free(self: &Arc<Self>, address: IpAddr) -> Option<HostLockGuard> {
        let name = address.to_string();
        let held = self.hold(&name, &name).await;
        held.ok().filter(|_| self.is_free(address))
    }

    /// Locks this host's place as a candidate, unless another process has it.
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

    /// Locks the directory of the groups, if there is one, unless another process has it. The locks of the groups
    /// are not enough: a second process would take those whose files the first one has not read yet.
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
        // Processes that take part as different hosts may share their files.
        let host = match config.groups.first() {
            Some(group) => names::participant(&group.trigger_value, &config.access.endpoints),
            None => runtime.path().display().to_string(),
        };
        let name = names::directory(&path, about.dev(), about.ino(), &host);
        let held = self.hold(&name, "--config-dir").await.map(Some);
        held.map_err(|Holder(process)| DirectoryTaken { directory, process })
    }

    /// Locks the part of the file that belongs to `name`. `what` is for log messages.
    async fn hold(self: &Arc<Self>, name: &str, what: &str) -> Result<HostLockGuard, Holder> {
        let hold = HostLockGuard {
            presence: Arc::clone(self),
            start: range_start(name),
        };
        if self.held.fetch_add(1, Ordering::Relaxed) >= MOST_LOCKS {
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
                "another process of this host that is configured with the same would not be noticed, going on without"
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
        // Cannot fail: what could be locked can be unlocked.
        let _ = fcntl(&self.presence.namespace, FcntlArg::F_SETLK(&part));
    }
}

/// Returns which daemon of this host manages a VIP, if any does. This takes no lock.
///
/// Never call it in a process that holds such locks: it closes the file, which releases them all.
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

/// Converts a constant of the kernel, which is wider than the field that it is for.
fn kind(constant: c_int) -> c_short {
    constant.try_into().unwrap_or_default()
}

/// Returns an abstract socket name (unix(7)), which is also local to this network namespace.
fn socket_of(number: i64) -> String {
    format!("\0vip-elector/{number}")
}
