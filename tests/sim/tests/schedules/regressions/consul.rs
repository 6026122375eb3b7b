//! Regression tests for schedules that revealed a bug on Consul.
//!
//! The host that starts first leads after its lock-delay, and the raft leader is on host 0.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::{Fault, Record, Target, Ways};
use vip_sim::schedule::{HostPlan, Schedule};
use vip_sim::tally::Tally;

use super::{PLAYS, assert_stays_right, host, ms, schedule};

mod checker;
mod checks;
mod excused;
mod locks;
mod peers;
mod restored;

/// Returns a host that uses only the lock in the store, and sends no heartbeats.
fn bare_host(number: usize) -> HostPlan {
    HostPlan {
        direct: None,
        candidates: false,
        liveness_ttl: None,
        peer_interval: None,
        ..host(number)
    }
}

/// Returns a host with exactly the daemon's defaults.
fn shipped_host(number: usize) -> HostPlan {
    HostPlan {
        peer_interval: Some(ms(50)),
        ..host(number)
    }
}

/// Returns a schedule in which the manual's time limits are checked.
fn shipped(hosts: &[HostPlan], faults: &[(u64, u64, Fault)]) -> Schedule {
    Schedule {
        is_shipped: true,
        ..schedule(Consul, hosts, faults)
    }
}

const fn kill(whom: Target, record: Record) -> Fault {
    Fault::Kill { whom, record }
}

const fn cut_agent(whom: Target, ways: Ways) -> Fault {
    Fault::CutAgent { whom, ways }
}

const fn cut_peers(one: usize, other: usize) -> Fault {
    Fault::CutPeers {
        whom: Target::Host(one),
        with: other,
        ways: Ways::Both,
    }
}

/// Like `assert_stays_right`, but also checks each run's statistics with `is_right`, for bugs that
/// the invariants excuse or miss.
fn assert_each_play(schedule: &Schedule, is_right: impl Fn(&Tally) -> bool) {
    let plays = assert_stays_right(schedule).into_iter().enumerate();
    let failed = Vec::from_iter(plays.filter(|(_, tally)| !is_right(tally)));
    if let Some((seed, tally)) = failed.first() {
        panic!(
            "{schedule}seed {seed}: {tally}excused: {:?}\n{} of {PLAYS} plays fail",
            tally.excused,
            failed.len()
        );
    }
}
