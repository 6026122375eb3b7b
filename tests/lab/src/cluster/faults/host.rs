//! Applier: faults of a daemon, and of the machine that it runs on.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::STOP_LIMIT;
use crate::clock::Clock;
use crate::cluster::{Cluster, Error, Host, Program, ProxyFault, tasks};
use crate::netns::Bridge;
use crate::observer::measure::Span;
use crate::process::Log;

/// How long a duplicate daemon on the same host may run before the lab kills it.
const SECOND_LIMIT: Duration = Duration::from_secs(4);

impl Cluster {
    /// Stops the daemon with SIGTERM, and waits for its end. No supervisor restarts it.
    pub fn stop_daemon(&mut self, host: &str) -> Result<ExitStatus, Error> {
        let host = self.host(host)?;
        host.daemon().stop(Signal::SIGTERM, self.stop_limit())
    }

    /// Stops the daemon as [`stop_daemon`](Self::stop_daemon) does, but does not wait for its end.
    pub fn begin_to_stop_daemon(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.daemon().begin_to_stop(Signal::SIGTERM)
    }

    /// Waits for the end of a daemon that was sent SIGTERM.
    pub fn wait_for_daemon(&mut self, host: &str) -> Result<ExitStatus, Error> {
        self.host(host)?.daemon().wait(self.stop_limit())
    }

    /// Returns how long a daemon may need to hand all its groups over.
    fn stop_limit(&self) -> Duration {
        STOP_LIMIT + Duration::from_millis(10 * self.groups().len() as u64)
    }

    /// Kills the daemon. No supervisor restarts it.
    pub fn kill_daemon(&mut self, host: &str) -> Result<(), Error> {
        let host = self.host(host)?;
        host.daemon().stop(Signal::SIGKILL, STOP_LIMIT).map(drop)
    }

    /// Kills the daemon, which its supervisor then restarts.
    pub fn kill_supervised_daemon(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.daemon().signal(Signal::SIGKILL)
    }

    /// Starts a second daemon on the host, as an operator might by mistake. Kills it after a few
    /// seconds unless it has exited.
    pub fn start_second_daemon(&mut self, host: &str) -> Result<(), Error> {
        let mut second = self.host(host)?.daemon().run_twice(&Log::default())?;
        // It is no error if the second daemon is still running: the observers record its effect on
        // the VIP.
        let _ = second.wait(SECOND_LIMIT);
        Ok(())
    }

    /// Replaces the daemon's binary and arguments. The current process keeps running, and the next
    /// start uses `program`.
    pub fn install_daemon(&mut self, host: &str, program: Program) -> Result<(), Error> {
        self.host(host).map(|host| host.daemon().install(program))
    }

    /// Starts the daemon, after a stop or a kill.
    pub fn start_daemon(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.start_daemon()
    }

    /// Replaces the daemon's process, as an upgrade of the package does.
    pub fn upgrade_daemon(&mut self, host: &str) -> Result<(), Error> {
        let daemon = self.host(host)?.daemon();
        daemon.stop(Signal::SIGUSR2, STOP_LIMIT)?;
        daemon.start()
    }

    /// Suspends the daemon (SIGSTOP).
    pub fn freeze_daemon(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.daemon().signal(Signal::SIGSTOP)
    }

    /// Resumes the daemon (SIGCONT).
    pub fn thaw_daemon(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.daemon().signal(Signal::SIGCONT)
    }

    /// Makes the daemon reload its configuration (SIGHUP).
    pub fn reload_daemon(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.daemon().signal(Signal::SIGHUP)
    }

    /// Makes writes to the daemon's log hang for `time`, as on a disk that does not respond.
    ///
    /// # Errors
    /// Returns [`Error::Impossible`] if the daemon does not log to such a disk: see
    /// [`Program::logging_to_disk`].
    pub fn stall_log(&mut self, host: &str, time: Duration) -> Result<(), Error> {
        let disk = self.host(host)?.daemon().disk().ok_or_else(|| {
            Error::Impossible("the daemon's log is on no disk that can stand still".to_owned())
        })?;
        disk.stall(time);
        Ok(())
    }

    /// Prevents the daemon from starting any further thread or process.
    ///
    /// # Errors
    /// Returns [`Error::Impossible`] if this machine does not let the lab limit tasks.
    pub fn forbid_tasks(&mut self, host: &str) -> Result<(), Error> {
        let host = self.host(host)?;
        let Some(daemon) = host.daemon().id() else {
            return Ok(());
        };
        tasks::forbid(host.namespace().inode()?, daemon)
            .map_err(|cause| Error::Impossible(format!("tasks cannot be limited: {cause}")))
    }

    /// Allows the daemon to start threads and processes again.
    pub fn allow_tasks(&mut self, host: &str) -> Result<(), Error> {
        tasks::allow(self.host(host)?.namespace().inode()?)
            .map_err(|cause| Error::Impossible(format!("tasks cannot be limited: {cause}")))
    }

    /// Kills the host's vip-manager or Patroni, and no longer starts it with the daemon.
    pub fn uninstall_companion(&mut self, host: &str) -> Result<(), Error> {
        self.host(host).map(|host| host.companion().uninstall())
    }

    /// Suspends the host's vip-manager or Patroni (SIGSTOP).
    pub fn freeze_companion(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.companion().signal(Signal::SIGSTOP)
    }

    /// Resumes the host's vip-manager or Patroni (SIGCONT).
    pub fn thaw_companion(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.companion().signal(Signal::SIGCONT)
    }

    /// Makes the host's health endpoint answer 503.
    pub fn fail_check(&mut self, host: &str) -> Result<(), Error> {
        self.host(host).map(|host| host.set_healthy(false))
    }

    /// Makes the host's health endpoint answer 200 again.
    pub fn heal_check(&mut self, host: &str) -> Result<(), Error> {
        self.host(host).map(|host| host.set_healthy(true))
    }

    /// Makes [`LOCAL_URL`](crate::cluster::LOCAL_URL) answer 503.
    pub fn fail_local_health(&mut self, host: &str) -> Result<(), Error> {
        self.host(host).map(|host| host.set_locally_healthy(false))
    }

    /// Makes [`LOCAL_URL`](crate::cluster::LOCAL_URL) answer 200 again.
    pub fn heal_local_health(&mut self, host: &str) -> Result<(), Error> {
        self.host(host).map(|host| host.set_locally_healthy(true))
    }

    /// Sets the fault that the proxy injects between the daemon and the store. It only affects a
    /// daemon that is [proxied](crate::cluster::Program::proxied).
    pub fn set_proxy_fault(&mut self, host: &str, fault: ProxyFault) -> Result<(), Error> {
        self.host(host).map(|host| host.proxy().set(fault))
    }

    /// Fills the host's runtime directory.
    pub fn fill_disk(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.place().fill()
    }

    /// Frees the space in the host's runtime directory again.
    pub fn empty_disk(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.place().empty()
    }

    /// Sets the offset of the daemon's wall clock, in seconds.
    ///
    /// # Errors
    /// Returns [`Error::Impossible`] if the daemon was not started with a [`Clock`], or does not
    /// use it.
    pub fn step_clock(&mut self, host: &str, seconds: i64) -> Result<(), Error> {
        let host = self.host(host)?;
        if host.daemon().id().is_some_and(|id| !Clock::is_in(id)) {
            return Err(Error::Impossible(
                "the daemon has no clock of its own that it listens to".to_owned(),
            ));
        }
        host.place().step_clock(seconds)
    }

    /// Pauses a host for `time`, as a snapshot pauses a virtual machine: its daemon is suspended,
    /// and no packet gets through.
    pub fn stun(&mut self, host: &str, time: Duration) -> Result<(), Error> {
        let start = Instant::now();
        self.freeze_daemon(host)?;
        self.partition(host)?;
        // Reconnecting the cables takes as long as disconnecting them did, so subtract that time
        // twice.
        std::thread::sleep(time.saturating_sub(start.elapsed() * 2));
        for cable in self.host_mut(host)?.cables() {
            cable.plug_into(Bridge::Network)?;
        }
        self.thaw_daemon(host)
    }

    /// Simulates a power failure: the host loses its carrier and every process. Until the host is
    /// rebooted, the split-brain check ignores its addresses.
    pub fn crash(&mut self, host: &str) -> Result<(), Error> {
        let (name, host) = (host.into(), self.host_mut(host)?);
        for cable in host.cables() {
            cable.take_carrier()?;
        }
        let from = Instant::now();
        let ended = host.kill_everything().and_then(|()| host.lose_clients());
        self.dead.push(Span {
            host: name,
            from,
            until: None,
        });
        ended
    }

    /// Boots a crashed host. Its files are still there, but what was in memory is lost: addresses
    /// and the runtime directory.
    pub fn reboot(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.forget()?;
        if let Some(span) = self.dead.iter_mut().rfind(|span| *span.host == *host) {
            span.until = Some(Instant::now());
        }
        self.host(host)?.boot()
    }

    pub(super) fn host_mut(&mut self, name: &str) -> Result<&mut Host, Error> {
        let found = self.hosts.iter_mut().find(|host| host.name() == name);
        found.ok_or_else(|| Error::NoHost(name.to_owned()))
    }
}
