//! Applier: decides whether another process's lock on the network namespace file belongs to a
//! vip-elector daemon.
//!
//! Any local user can lock any range of that file, so a lock alone proves nothing. A lock is
//! honoured only if its holder runs as a trusted user, and owns the Unix socket whose number is
//! encoded in the lock's length.
//!
//! A system user is trusted if it has `CAP_NET_ADMIN`, which it can also get in a user namespace of
//! its own. The daemon cannot see that difference, because its unit hides other users' processes.
//!
//! Root, the daemon's own user and systemd's dynamic users are always trusted, and so is a system
//! user (uid below 1000) in another container. With `PrivateUsers=yes`, a daemon overlooks the
//! daemons of dynamic and system users.

use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use nix::libc;
use nix::unistd::geteuid;
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::warn;

use super::socket_of;
use crate::process::privileges::has_net_admin;

/// The timeout for connecting to the Unix socket of a process that holds a file lock. The kernel
/// accepts the connection even if that process is frozen.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

const SYSTEM_UIDS: RangeInclusive<u32> = 1..=999;

/// The uids that systemd allocates for `DynamicUser=`.
const DYNAMIC_UIDS: RangeInclusive<u32> = 61_184..=65_519;

/// The pid that the kernel reports for a process outside our pid namespace.
const INVISIBLE: i32 = 0;

/// The daemon that holds a lock: its pid, or `None` if it runs in another container.
pub(super) struct Holder(pub(super) Option<i32>);

/// Another process's lock on the namespace file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    /// The pid of the lock's holder. It is [`INVISIBLE`] for a holder in another container. It is
    /// -1 for an open file description (OFD) lock, which vip-elector never takes.
    pid: i32,
    start: i64,
    /// The length of the locked range. A daemon uses it to identify itself: a length of N points to
    /// its Unix socket `vip-elector/N`.
    socket_number: i64,
}

impl From<libc::flock> for Lock {
    fn from(lock: libc::flock) -> Self {
        Self {
            pid: lock.l_pid,
            start: lock.l_start,
            socket_number: lock.l_len,
        }
    }
}

/// The process that listens on a Unix socket, as reported by the kernel. Used to check that a file
/// lock belongs to a vip-elector daemon.
///
/// A lock's length says which socket to check: the daemon that listens on `vip-elector/7` always
/// locks 7 bytes.
#[derive(Clone, Copy)]
struct SocketOwner {
    pid: i32,
    uid: u32,
    has_net_admin: bool,
}

/// Returns the vip-elector daemon that holds a lock on the byte range at `start`, if there is one.
///
/// Several processes can lock the same range, but `F_GETLK` reports only one lock, passed as
/// `first`. If that lock belongs to an untrusted process, this function searches `/proc/locks` for
/// the others. That file omits processes in other containers. `what` names the locked object in the
/// log.
pub(super) async fn find(namespace: &File, start: i64, first: Lock, what: &str) -> Option<Holder> {
    if let Some(holder) = verify(first, start).await {
        return Some(holder);
    }
    warn!(
        what,
        pid = first.pid,
        "ignoring a host lock held by an untrusted process; identify and stop that process. If it \
         is another vip-elector, check that this daemon's unit does not set PrivateUsers=yes"
    );
    let others = list(namespace, start).await.inspect_err(|error| {
        warn!(
            what,
            %error,
            "cannot read /proc/locks, so a second daemon with the same configuration would not be \
             noticed while the untrusted process holds its lock"
        );
    });
    for lock in others.ok()?.into_iter().filter(|lock| *lock != first) {
        if let Some(holder) = verify(lock, start).await {
            return Some(holder);
        }
    }
    None
}

/// Checks that `lock` begins at offset `start` and belongs to a trusted vip-elector daemon. Returns
/// that daemon if so.
async fn verify(lock: Lock, start: i64) -> Option<Holder> {
    if lock.start != start {
        return None;
    }
    let connecting = UnixStream::connect(socket_of(lock.socket_number));
    let stream = timeout(CONNECT_TIMEOUT, connecting).await.ok()?.ok()?;
    let credentials = stream.peer_cred().ok()?;
    let pid = credentials.pid().unwrap_or(INVISIBLE);
    let owner = SocketOwner {
        pid,
        uid: credentials.uid(),
        has_net_admin: pid != INVISIBLE && has_net_admin(pid),
    };
    is_trusted(lock.pid, owner, geteuid().as_raw())
        .then(|| Holder((pid != INVISIBLE).then_some(pid)))
}

fn is_trusted(holder_pid: i32, owner: SocketOwner, own_uid: u32) -> bool {
    // The capabilities of a process in another container cannot be read, so assume that it has
    // `CAP_NET_ADMIN`.
    let may_manage_vips = owner.has_net_admin || owner.pid == INVISIBLE;
    holder_pid == owner.pid
        && (owner.uid == 0
            || owner.uid == own_uid
            || DYNAMIC_UIDS.contains(&owner.uid)
            || SYSTEM_UIDS.contains(&owner.uid) && may_manage_vips)
}

/// Lists the byte-range locks that other processes hold at offset `start` of the network namespace
/// file.
async fn list(namespace: &File, start: i64) -> io::Result<Vec<Lock>> {
    let metadata = namespace.metadata()?;
    let (major, minor) = (libc::major(metadata.dev()), libc::minor(metadata.dev()));
    let file = format!("{major:02x}:{minor:02x}:{}", metadata.ino());
    // The kernel may take many milliseconds to produce this file.
    let table = spawn_blocking(|| fs::read_to_string("/proc/locks")).await??;
    let own_pid = nix::unistd::getpid().as_raw();
    let locks = table.lines().filter_map(|line| parse(line, &file));
    Ok(locks
        .filter(|lock| lock.start == start && lock.pid != own_pid)
        .collect())
}

/// Parses a line of `/proc/locks` (proc_locks(5)). Returns `None` unless the line describes a POSIX
/// lock of limited length that is held on `file`.
fn parse(line: &str, file: &str) -> Option<Lock> {
    let fields = Vec::from_iter(line.split_whitespace());
    let [_, "POSIX", _, _, pid, locked_file, first, last] = fields[..] else {
        return None;
    };
    let (start, last): (i64, i64) = (first.parse().ok()?, last.parse().ok()?);
    (locked_file == file).then_some(Lock {
        pid: pid.parse().ok()?,
        start,
        socket_number: last.checked_sub(start)?.checked_add(1)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN_UID: u32 = 1500;

    fn owner(pid: i32, uid: u32, has_net_admin: bool) -> SocketOwner {
        SocketOwner {
            pid,
            uid,
            has_net_admin,
        }
    }

    #[test]
    fn file_lock_is_untrusted_if_lock_and_socket_belong_to_different_processes() {
        for (holder, socket) in [
            (7, 8),
            (-1, 8),
            (-1, INVISIBLE),
            (INVISIBLE, 8),
            (7, INVISIBLE),
        ] {
            let owner = owner(socket, 0, true);
            assert!(!is_trusted(holder, owner, OWN_UID), "{holder} {socket}");
        }
    }

    #[test]
    fn lock_holder_is_trusted_depending_on_its_uid_and_capabilities() {
        // Each row gives the expected trust for a process without capabilities, one with
        // CAP_NET_ADMIN, and one in another container.
        for (uid, expected) in [
            (0, [true, true, true]),
            (OWN_UID, [true, true, true]),
            (61_184, [true, true, true]),
            (33, [false, true, true]),
            (1000, [false, false, false]),
            (65_534, [false, false, false]),
        ] {
            let trusted = [(7, false), (7, true), (INVISIBLE, false)]
                .map(|(pid, capable)| is_trusted(pid, owner(pid, uid, capable), OWN_UID));
            assert_eq!(trusted, expected, "{uid}");
        }
    }

    #[test]
    fn proc_locks_parser_returns_only_held_posix_locks_on_the_given_file() {
        let table = "1: POSIX  ADVISORY  READ 7 00:04:4026531840 65536 65538\n\
                     1: -> POSIX  ADVISORY  WRITE 8 00:04:4026531840 65536 65536\n\
                     2: OFDLCK ADVISORY  READ -1 00:04:4026531840 65536 65536\n\
                     3: POSIX  ADVISORY  READ 9 00:04:4026531840 65536 EOF\n\
                     4: POSIX  ADVISORY  READ 10 00:04:4026532000 65536 65536\n";
        let locks = table
            .lines()
            .filter_map(|line| parse(line, "00:04:4026531840"));
        let expected = Lock {
            pid: 7,
            start: 65_536,
            socket_number: 3,
        };
        assert_eq!(Vec::from_iter(locks), [expected]);
    }
}
