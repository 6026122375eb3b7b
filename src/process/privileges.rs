//! Applier: restricts the process to the two capabilities needed to manage a VIP, or to none. It
//! also lets a CLI command run by root read files with the permissions of the daemon's user.

use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

use caps::{CapSet, Capability, CapsHashSet};
use nix::errno::Errno;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, getgroups, setfsgid, setfsuid, setgroups};
use thiserror::Error;
use tracing::error;
use vip_base::error_chain::Chain;

/// The advice on how to grant the capabilities to the systemd service, using the packaged drop-in.
pub(crate) const DROP_IN: &str = "give the service AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW: \
    copy the drop-in manage-vip.conf from \
    /usr/share/doc/vip-elector/examples/vip-elector.service.d to the unit's drop-in directory, \
    such as /etc/systemd/system/vip-elector.service.d, then run `systemctl daemon-reload`";

/// Whether `--keep-privileges` is set. It is global because threads started by a runtime have no
/// access to the configuration.
static ARE_KEPT: AtomicBool = AtomicBool::new(false);

/// Why the process lacks privileges that it needs, or could not give up others.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// Capabilities that `--manage-vip` needs and the process does not have.
    #[error(
        "--manage-vip needs {0}: run as root, or {how}",
        how = DROP_IN
    )]
    Missing(String),
    /// The kernel did not allow reading or changing the capabilities.
    #[error("cannot drop unneeded capabilities")]
    Caps(#[from] caps::errors::CapsError),
    /// The kernel rejected another restriction.
    #[error("{what}")]
    Refused {
        /// The restriction that failed.
        what: &'static str,
        /// The kernel's error.
        #[source]
        source: Errno,
    },
}

/// Protects the process's memory, which holds secrets, from core dumps and from other processes of
/// the same user (`PR_SET_DUMPABLE`, prctl(2)).
///
/// Afterwards, the files below `/proc/self` belong to root. This process can still read `ns/net`,
/// which it needs: the kernel lets a process inspect itself (ptrace(2), access mode checking), and
/// everybody may search the directory. Programs that are started are not affected (execve(2)).
///
/// Call this before the first secret is read.
///
/// # Errors
///
/// When the kernel refuses.
pub(crate) fn conceal_memory() -> Result<(), Error> {
    prctl::set_dumpable(false).map_err(refused(
        "cannot protect this process's memory from other processes",
    ))?;
    // Only the soft limit is changed. A health command inherits it, and may raise it for itself.
    let what = "cannot disable core dumps";
    let (_, hard) = getrlimit(Resource::RLIMIT_CORE).map_err(refused(what))?;
    setrlimit(Resource::RLIMIT_CORE, 0, hard).map_err(refused(what))
}

/// Keeps `CAP_NET_ADMIN` and `CAP_NET_RAW` if `manage_vip` is set, and drops all other
/// capabilities. Programs that are started cannot gain more (`PR_SET_NO_NEW_PRIVS`).
///
/// Capabilities belong to threads. Call this before the first thread is started, and so before any
/// data is received from the network.
///
/// # Errors
///
/// When a needed capability is missing; in that case nothing has been changed.
pub(crate) fn restrict(manage_vip: bool) -> Result<(), Error> {
    let needed = needed(manage_vip);
    require(manage_vip)?;
    let permitted = caps::read(None, CapSet::Permitted)?;
    forbid_new()?;
    caps::clear(None, CapSet::Ambient)?;
    caps::clear(None, CapSet::Inheritable)?;
    // Only CAP_SETPCAP allows changing the bounding set. It is dropped right after this.
    if permitted.contains(&Capability::CAP_SETPCAP) {
        for spare in caps::read(None, CapSet::Bounding)?.difference(&needed) {
            caps::drop(None, CapSet::Bounding, *spare)?;
        }
    }
    caps::set(None, CapSet::Effective, &needed)?;
    caps::set(None, CapSet::Permitted, &needed)?;
    Ok(())
}

/// Used instead of [`restrict`] with `--keep-privileges`. It only checks for the needed
/// capabilities, so child commands inherit all of this process's privileges.
pub(crate) fn keep(manage_vip: bool) -> Result<(), Error> {
    ARE_KEPT.store(true, Ordering::Relaxed);
    require(manage_vip)
}

pub(crate) fn are_kept() -> bool {
    ARE_KEPT.load(Ordering::Relaxed)
}

fn require(manage_vip: bool) -> Result<(), Error> {
    match missing(manage_vip)?.as_slice() {
        [] => Ok(()),
        missing => Err(Error::Missing(missing.join(" and "))),
    }
}

/// Returns whether a process has all capabilities of this one, and may gain more.
pub(crate) fn is_unrestricted(pid: u32) -> bool {
    let both = field("self", "CapEff:").zip(field(&pid.to_string(), "CapEff:"));
    shares("user", pid)
        && both.is_some_and(|(own, other)| own & !other == 0)
        && field(&pid.to_string(), "NoNewPrivs:") == Some(0)
}

/// Returns whether any thread of a process has `CAP_DAC_READ_SEARCH`, as a daemon in Patroni mode
/// does.
pub(crate) fn reads_all_files(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let mut sets = threads.filter_map(|thread| {
        field(
            &format!("{pid}/task/{}", thread.file_name().display()),
            "CapEff:",
        )
    });
    // Any user can gain capabilities by creating a user namespace, so count the capability only if
    // the process is in ours. Check the namespace last. Otherwise a process could pass that check,
    // and then create a namespace to pass the capability check. The reverse trick is impossible,
    // because a process cannot return from a new namespace.
    sets.any(|set| set & Capability::CAP_DAC_READ_SEARCH.bitmask() != 0) && shares("user", pid)
}

/// Returns whether a process has `CAP_NET_ADMIN`.
///
/// This uses capget(2), because `ProtectProc=invisible` hides other users' processes in `/proc`. If
/// the process is in a different user namespace, its capabilities mean nothing in ours, so the
/// result is false. The namespace can be checked only if the process is visible in `/proc`.
pub(crate) fn has_net_admin(pid: i32) -> bool {
    let uid_map = |process: &str| fs::read(format!("/proc/{process}/uid_map")).ok();
    let maps = uid_map("self").zip(uid_map(&pid.to_string()));
    maps.is_none_or(|(ours, theirs)| ours == theirs)
        && caps::has_cap(Some(pid), CapSet::Permitted, Capability::CAP_NET_ADMIN).unwrap_or(false)
}

/// Reads the hexadecimal field `name` from `/proc/PROCESS/status`.
fn field(process: &str, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name))?;
    u64::from_str_radix(value.trim(), 16).ok()
}

/// Returns whether a process is in the same namespace of this kind as this one.
fn shares(kind: &str, pid: u32) -> bool {
    let [own, other] = ["self", &pid.to_string()]
        .map(|process| fs::read_link(format!("/proc/{process}/ns/{kind}")).ok());
    own.is_some() && own == other
}

/// Moves the calling thread into the mount namespace of `pid`, so that it and its children see the
/// same files as that service. Does nothing if `pid` is in another user or PID namespace, where an
/// unprivileged user may control the mounts.
pub(crate) fn enter_mounts_of(pid: u32) -> io::Result<()> {
    if shares("mnt", pid) || !shares("user", pid) || !shares("pid", pid) {
        return Ok(());
    }
    let theirs = fs::File::open(format!("/proc/{pid}/ns/mnt"))?;
    unshare(CloneFlags::CLONE_FS)?;
    Ok(setns(theirs, CloneFlags::CLONE_NEWNS)?)
}

/// Ensures that programs started from now on cannot have more privileges than the thread that
/// starts them.
///
/// # Errors
///
/// When the kernel refuses.
pub(crate) fn forbid_new() -> Result<(), Error> {
    prctl::set_no_new_privs().map_err(refused("cannot set no_new_privs"))
}

/// Returns the names of the capabilities that are needed but not permitted for this thread.
///
/// # Errors
///
/// When the kernel does not allow reading the capabilities.
pub(crate) fn missing(manage_vip: bool) -> Result<Vec<String>, Error> {
    let permitted = caps::read(None, CapSet::Permitted)?;
    let needed = needed(manage_vip);
    let mut missing: Vec<_> = needed
        .difference(&permitted)
        .map(ToString::to_string)
        .collect();
    missing.sort();
    Ok(missing)
}

/// Drops the capabilities of the calling thread.
///
/// Call [`restrict`] or [`forbid_new`] first. Otherwise a program that the thread starts as root
/// regains capabilities (see `no_new_privs` and capabilities(7)).
///
/// # Errors
///
/// When the kernel refuses.
pub(crate) fn drop_capabilities() -> Result<(), Error> {
    caps::clear(None, CapSet::Effective)?;
    caps::clear(None, CapSet::Permitted)?;
    Ok(())
}

/// Drops the capabilities of a thread other than the main one. These threads write the log, resolve
/// names, read files and start commands, which needs no capability. A failure is only logged.
pub(crate) fn drop_thread_capabilities() {
    if !are_kept() {
        log_failure(drop_capabilities());
    }
}

/// Leaves the calling thread only `CAP_NET_ADMIN`, which it needs to change nftables. A failure is only
/// logged.
pub(crate) fn keep_net_admin() {
    keep_only(Capability::CAP_NET_ADMIN);
}

/// Leaves the calling thread only the capability to read the files of other users, if it has that.
pub(super) fn keep_reading() {
    log_failure(forbid_new());
    keep_only(Capability::CAP_DAC_READ_SEARCH);
}

fn keep_only(wanted: Capability) {
    let keep = || {
        let mut kept = caps::read(None, CapSet::Permitted)?;
        kept.retain(|capability| *capability == wanted);
        caps::set(None, CapSet::Effective, &kept)?;
        caps::set(None, CapSet::Permitted, &kept)?;
        Ok(())
    };
    log_failure(keep());
}

fn log_failure(restricted: Result<(), Error>) {
    if let Err(error) = restricted {
        error!(
            error = %Chain(&error),
            "a thread cannot drop its unneeded capabilities; continuing; allow this process to \
             call capset(2)"
        );
    }
}

/// The credentials that determine a process's file access.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileRights {
    pub(crate) user: u32,
    pub(crate) group: u32,
    pub(crate) groups: Vec<u32>,
    pub(crate) reads_all: bool,
}

impl FileRights {
    /// Returns the rights of a running process.
    ///
    /// # Errors
    ///
    /// When the process has ended, or is hidden.
    pub(crate) fn of(pid: u32) -> io::Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let numbers = |name: &str| -> Option<Vec<u32>> {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            line.split_whitespace().map(|id| id.parse().ok()).collect()
        };
        // The fourth ID in each line is the filesystem ID (proc(5)).
        let (users, groups) = (numbers("Uid:"), numbers("Gid:"));
        let rights = users.zip(groups).and_then(|(users, groups)| {
            Some(Self {
                user: *users.get(3)?,
                group: *groups.get(3)?,
                groups: numbers("Groups:")?,
                reads_all: reads_all_files(pid),
            })
        });
        rights.ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Returns the user ID and the group ID.
    pub(crate) const fn user(&self) -> (u32, u32) {
        (self.user, self.group)
    }

    /// Runs `work` with the user and groups in `self` as its credentials for file access, and then
    /// switches back. This needs root, unless `self` is the current user.
    ///
    /// Call this only while all other threads are idle and still have their capabilities, because
    /// `setgroups` applies to every thread of the process.
    ///
    /// # Errors
    ///
    /// When the kernel refuses to switch credentials. In that case `work` has not run.
    pub(crate) fn during<T>(&self, work: impl FnOnce() -> T) -> Result<T, Error> {
        let root = Uid::effective();
        if self.user == root.as_raw() {
            return Ok(work());
        }
        let what = "cannot read files as the daemon's user";
        let groups = getgroups().map_err(refused(what))?;
        let others: Vec<_> = self.groups.iter().copied().map(Gid::from_raw).collect();
        setgroups(&others).map_err(refused(what))?;
        let group = setfsgid(Gid::from_raw(self.group));
        // Switching the fsuid also drops the capabilities that bypass file permissions
        // (capabilities(7)).
        setfsuid(Uid::from_raw(self.user));
        // `setfsuid` and `setfsgid` report no errors, but a second call returns the ID in effect.
        let is_other = setfsuid(Uid::from_raw(self.user)).as_raw() == self.user
            && setfsgid(Gid::from_raw(self.group)).as_raw() == self.group;
        if self.reads_all {
            // If this fails, `work` will report the file that it cannot read.
            let _ = caps::raise(None, CapSet::Effective, Capability::CAP_DAC_READ_SEARCH);
        }
        let done = is_other.then(work);
        setfsuid(root);
        setfsgid(group);
        setgroups(&groups).map_err(refused(what))?;
        // Changing credentials resets the dumpable flag (prctl(2), `PR_SET_DUMPABLE`), so clear it
        // again.
        conceal_memory()?;
        done.ok_or(Error::Refused {
            what,
            source: Errno::EPERM,
        })
    }
}

fn needed(manage_vip: bool) -> CapsHashSet {
    if manage_vip {
        [Capability::CAP_NET_ADMIN, Capability::CAP_NET_RAW].into()
    } else {
        CapsHashSet::new()
    }
}

fn refused(what: &'static str) -> impl Fn(Errno) -> Error {
    move |source| Error::Refused { what, source }
}
