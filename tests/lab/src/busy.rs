//! Applier: blocks the daemon's netlink calls, by holding the kernel's rtnl lock or by suspending
//! the daemon's VIP thread.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::UdpSocket;
use std::os::fd::{AsRawFd, FromRawFd};
use std::ptr::null_mut;
use std::thread::{self, sleep};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;

/// The environment variable with the daemon's path inside the VM of `cargo lab --kernel`, where
/// nothing can be built.
pub const GUEST_DAEMON: &str = "VIP_LAB_GUEST_DAEMON";

/// Returns whether the lab may hold the kernel's rtnl lock. The lock is shared by all namespaces,
/// so this is only allowed in the lab's own VM.
pub fn may_hold_rtnl() -> bool {
    std::env::var_os(GUEST_DAEMON).is_some()
}

/// Holds the kernel's rtnl lock until the returned file is dropped.
///
/// An ethtool ioctl, which holds rtnl, is made to write its result to a page whose fault is never
/// resolved (userfaultfd(2)). The ioctl numbers are those of x86-64, which the lab's VMs use.
#[expect(unsafe_code, reason = "nix has neither userfaultfd nor ethtool")]
pub fn hold_rtnl() -> io::Result<File> {
    const PAGE: usize = 4096;
    const UFFDIO_API: u64 = 0xc018_aa3f;
    const UFFDIO_REGISTER: u64 = 0xc020_aa00;
    const ETHTOOL_GLINK: u32 = 0xa;
    if !may_hold_rtnl() {
        return Err(io::Error::other(
            "rtnl is only held in `cargo lab --kernel`",
        ));
    }
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    // SAFETY: the descriptor is new, the two pages are ours and never unmapped, and each array has the size and the layout of
    // the structure that its ioctl takes.
    unsafe {
        let faults = Errno::result(libc::syscall(libc::SYS_userfaultfd, libc::O_CLOEXEC))? as i32;
        let mut file = File::from_raw_fd(faults);
        let (rights, kind) = (
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
        );
        let missing =
            Errno::result(libc::mmap(null_mut(), 2 * PAGE, rights, kind, -1, 0))?.byte_add(PAGE);
        Errno::result(libc::ioctl(faults, UFFDIO_API as _, &mut [0xaa_u64, 0, 0]))?;
        Errno::result(libc::ioctl(
            faults,
            UFFDIO_REGISTER as _,
            &mut [missing as usize, PAGE, 1, 0],
        ))?;
        // The kernel reads the command before it takes rtnl. So put the command at the end of the
        // normal page, and let the result extend into the faulting page.
        let command = missing.cast::<u32>().sub(1);
        command.write(ETHTOOL_GLINK);
        let mut request = [
            u64::from_ne_bytes(*b"lo\0\0\0\0\0\0"),
            0,
            command as u64,
            0,
            0,
        ];
        thread::spawn(move || {
            libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as _, &mut request)
        });
        file.read_exact(&mut [0; 32])?;
        Ok(file)
    }
}

/// A guard that keeps the daemon's VIP thread suspended, as if it were waiting for the kernel's
/// rtnl lock. The VIPs' lifetimes keep running.
///
/// It uses ptrace, so it must be dropped by the thread that created it.
#[derive(Debug)]
pub struct StalledAddresses(Pid);

impl StalledAddresses {
    /// Suspends the `addresses` thread of `process` at a moment when it is in `epoll_wait`, and
    /// therefore holds no lock.
    pub fn of(process: u32) -> io::Result<Self> {
        let mut tasks = fs::read_dir(format!("/proc/{process}/task"))?.flatten();
        let task = tasks
            .find(|task| {
                fs::read(task.path().join("comm")).is_ok_and(|name| name == b"addresses\n")
            })
            .ok_or_else(|| io::Error::other("the daemon has no thread for its addresses"))?;
        let id = task
            .file_name()
            .to_string_lossy()
            .parse()
            .map_err(io::Error::other)?;
        for _ in 0..100 {
            let stalled = Self(Pid::from_raw(id));
            stalled.trace(libc::PTRACE_SEIZE)?;
            stalled.trace(libc::PTRACE_INTERRUPT)?;
            waitpid(stalled.0, Some(WaitPidFlag::__WALL))?;
            let call = fs::read_to_string(task.path().join("syscall"))?;
            if call.starts_with(&format!("{EPOLL_WAIT} ")) {
                return Ok(stalled);
            }
            drop(stalled);
            sleep(Duration::from_millis(10));
        }
        Err(io::Error::other("the thread of the addresses never sleeps"))
    }

    #[expect(unsafe_code, reason = "the product is built without nix's ptrace")]
    fn trace(&self, request: u32) -> nix::Result<()> {
        // SAFETY: none of the three requests reads or writes memory.
        Errno::result(unsafe { libc::ptrace(request, self.0.as_raw(), 0_usize, 0_usize) }).map(drop)
    }
}

#[cfg(target_arch = "x86_64")]
const EPOLL_WAIT: libc::c_long = libc::SYS_epoll_wait;
#[cfg(not(target_arch = "x86_64"))]
const EPOLL_WAIT: libc::c_long = libc::SYS_epoll_pwait;

impl Drop for StalledAddresses {
    fn drop(&mut self) {
        if self.trace(libc::PTRACE_DETACH).is_err() {
            // Detaching fails if the process is exiting. It then cannot finish until its tracer has
            // waited for it.
            let _ = waitpid(self.0, Some(WaitPidFlag::__WALL));
        }
    }
}
