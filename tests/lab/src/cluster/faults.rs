//! Applier: the faults that a host can have, and how they are repaired.

mod check;
mod entries;
mod heartbeats;
mod host;
mod network;
mod operator;
mod patroni;
mod store;

use std::fmt;
use std::time::Duration;

use super::{Cluster, Error, Store};

/// Timeout for a program to end after it was sent a signal.
const STOP_LIMIT: Duration = Duration::from_secs(30);

/// A fault after which another host must take over.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Fault {
    /// The daemon is stopped with SIGTERM.
    Stop,
    /// An operator asks for a switchover.
    Switchover,
    /// The service behind the VIP fails, which the daemon detects by polling
    /// [`LOCAL_URL`](super::LOCAL_URL).
    LocalHealth,
    /// The host's health check in Consul fails.
    CheckFailure,
    /// The daemon is killed.
    Kill,
    /// The whole host loses power.
    Crash,
    /// The host is cut off from the network.
    Partition,
    /// The daemon is suspended with SIGSTOP, and later resumed.
    Freeze,
}

impl Fault {
    /// All faults, ordered so that two slow recoveries do not follow each other.
    pub const ALL: [Self; 8] = [
        Self::Stop,
        Self::Switchover,
        Self::LocalHealth,
        Self::CheckFailure,
        Self::Kill,
        Self::Crash,
        Self::Partition,
        Self::Freeze,
    ];

    /// Returns why this fault cannot be injected on `store`, or `None` if it can.
    pub fn skip_reason_on(self, store: Store) -> Option<&'static str> {
        (self == Self::CheckFailure && store == Store::Etcd).then_some("etcd runs no health checks")
    }

    /// Returns whether the leader itself hands the lock over to the next one.
    pub fn is_handed_over(self) -> bool {
        match self {
            Self::Stop | Self::Switchover | Self::LocalHealth => true,
            Self::CheckFailure | Self::Kill | Self::Crash | Self::Partition | Self::Freeze => false,
        }
    }

    /// Returns whether the other hosts no longer receive anything from the leader.
    pub fn is_silent(self) -> bool {
        match self {
            Self::Stop | Self::Switchover | Self::LocalHealth | Self::CheckFailure => false,
            Self::Kill | Self::Crash | Self::Partition | Self::Freeze => true,
        }
    }

    /// Returns how long the takeover may take with the daemon's default settings: a TTL of 10 s,
    /// which Consul may extend to twice that, and a lock-delay of 3 s.
    pub fn limit(self) -> Duration {
        match self {
            Self::Stop | Self::Switchover | Self::LocalHealth => Duration::from_secs(10),
            Self::CheckFailure => Duration::from_secs(15),
            Self::Kill | Self::Crash | Self::Partition | Self::Freeze => Duration::from_secs(45),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Stop => "graceful stop",
            Self::Switchover => "switchover",
            Self::LocalHealth => "local health failure",
            Self::CheckFailure => "health check failure",
            Self::Kill => "SIGKILL",
            Self::Crash => "host crash",
            Self::Partition => "partition",
            Self::Freeze => "freeze",
        })
    }
}

impl Cluster {
    /// Injects a fault into a host.
    pub fn inject(&mut self, fault: Fault, host: &str) -> Result<(), Error> {
        match fault {
            Fault::Stop => self.stop_daemon(host).map(drop),
            Fault::Switchover => self.switch_over(""),
            Fault::LocalHealth => self.fail_local_health(host),
            Fault::CheckFailure => self.fail_check(host),
            Fault::Kill => self.kill_daemon(host),
            Fault::Crash => self.crash(host),
            Fault::Partition => self.partition(host),
            Fault::Freeze => self.freeze_daemon(host),
        }
    }

    /// Repairs a fault.
    pub fn repair(&mut self, fault: Fault, host: &str) -> Result<(), Error> {
        match fault {
            Fault::Stop | Fault::Kill => self.start_daemon(host),
            Fault::Switchover => Ok(()),
            Fault::LocalHealth => self.heal_local_health(host),
            Fault::CheckFailure => self.heal_check(host),
            Fault::Crash => self.reboot(host),
            Fault::Partition => self.reconnect(host),
            Fault::Freeze => self.thaw_daemon(host),
        }
    }
}
