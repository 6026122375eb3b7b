//! Regression tests for schedules that revealed a bug on etcd.
//!
//! The host that starts first leads one lock-delay later. The raft leader is on host 0, which is
//! therefore not a voter if another standby responds. A `Restore` fault takes its snapshot when it
//! begins.

use vip_sim::StoreKind::Etcd;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, Keys, LockKey, NetworkConditions, Record, Ways};
use vip_sim::schedule::{HostPlan, Schedule};

use super::{assert_stays_right, calm, host, ms, schedule};

mod excused;
mod false_alarms;
mod restores;
mod voters;

/// Returns a host that writes only the lock, so that every leader uses the same number of
/// revisions.
fn bare_host(number: usize) -> HostPlan {
    HostPlan {
        direct: None,
        candidates: false,
        liveness_ttl: None,
        peer_interval: None,
        vouch: false,
        ..host(number)
    }
}

const fn cut_from_etcd(host: usize) -> Fault {
    Fault::CutAgent {
        whom: Host(host),
        ways: Ways::Both,
    }
}

const fn cut_heartbeats(host: usize, with: usize) -> Fault {
    Fault::CutPeers {
        whom: Host(host),
        with,
        ways: Ways::Both,
    }
}

const fn kill(host: usize) -> Fault {
    Fault::Kill {
        whom: Host(host),
        record: Record::Kept,
    }
}

const fn restart(host: usize) -> Fault {
    Fault::Restart {
        whom: Host(host),
        record: Record::Kept,
    }
}
