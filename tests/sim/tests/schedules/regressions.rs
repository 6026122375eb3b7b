//! Regression tests for schedules that once revealed a bug. They are written out, so that changes
//! to the generators cannot affect them.
//!
//! Here a seed decides only the delays, which change whenever the election sends different
//! messages. So each schedule is run with many seeds. `tests/sim/without-fixes` shows that each
//! test fails without its fix.

use std::time::Duration;

use vip_core::election::lease::DIRECT_LOCK_DELAY;
use vip_sim::StoreKind;
use vip_sim::fault::{Fault, Record, Target};
use vip_sim::group::Identity;
use vip_sim::schedule::{HostPlan, Schedule, Timed};
use vip_sim::simulation::Simulation;
use vip_sim::tally::{Given, Tally};
use vip_sim::trace::Trace;
use vip_sim::world::RunOptions;

mod consul;
mod etcd;

/// The number of seeds with which each schedule is run. Half of them drop the pings for the VIP's
/// holder.
const PLAYS: u64 = 64;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a host with the daemon's defaults, but half as many heartbeats. Hosts start in the order
/// of their numbers.
fn host(number: usize) -> HostPlan {
    HostPlan {
        identity: Identity::of(number),
        has_check_id: false,
        lock_delay: ms(3_000),
        clock_reads: Duration::from_secs(1_000 * (number as u64 + 1)),
        kernel_lease: true,
        has_fence: true,
        address_lifetime: 0,
        direct: Some(DIRECT_LOCK_DELAY),
        drift_ppm: 0,
        starts: ms(500 * number as u64),
        candidates: true,
        priority: 0,
        preempt_after: None,
        liveness_ttl: Some(ms(3_000)),
        peer_interval: Some(ms(100)),
        vouch: true,
        witness: false,
        ignores_voters: false,
        unknown: false,
        denied: None,
        is_moved: false,
        udp_port: vip_sim::group::PORT,
        shared_address: None,
    }
}

/// Returns a single-group schedule. Each fault is given with its start and end in milliseconds.
fn schedule(store: StoreKind, hosts: &[HostPlan], faults: &[(u64, u64, Fault)]) -> Schedule {
    assert!(faults.is_sorted_by_key(|(at, ..)| at));
    let timed = |&(at, until, fault): &(u64, u64, Fault)| Timed {
        at: ms(at),
        until: ms(until),
        fault,
    };
    Schedule {
        store,
        ..Schedule::new(0, hosts.to_vec(), faults.iter().map(timed).collect())
    }
}

/// Returns a schedule whose network loses and delays nothing by itself.
fn calm(store: StoreKind, hosts: &[HostPlan], faults: &[(u64, u64, Fault)]) -> Schedule {
    let calm = Schedule {
        only_group: Some(0),
        ..schedule(store, hosts, faults)
    };
    assert!(calm.has_calm_network());
    calm
}

/// Runs a schedule with every seed, and returns the statistics of each run. Panics with the trace
/// of the first run that violates an invariant.
fn assert_stays_right(schedule: &Schedule) -> Vec<Tally> {
    let options = RunOptions {
        store: schedule.store,
        ..RunOptions::default()
    };
    let play = |seed, trace| {
        let schedule = Schedule {
            seed,
            ..schedule.clone()
        };
        options.run(&schedule, trace)
    };
    let (failed, passed): (Vec<_>, Vec<_>) = (0..PLAYS)
        .map(|seed| (seed, play(seed, Trace::default())))
        .partition(|(_, ended)| ended.violation.is_some());
    if let Some((seed, _)) = failed.first() {
        let trace = play(*seed, Trace::kept()).trace.join("\n");
        panic!("{schedule}{trace}\n{} of {PLAYS} plays fail", failed.len());
    }
    passed.into_iter().map(|(_, ended)| ended.tally).collect()
}

/// A voter withdraws only with several groups and a short lease, and no random schedule has both.
#[test]
fn standby_withdraws_from_extending_the_leader_lease_before_it_shuts_down() {
    let stop = |whom| Fault::Stop { whom };
    let (whom, record) = (Target::Leader, Record::Kept);
    let faults = [
        (10_000, 13_000, stop(Target::Standby)),
        (18_000, 21_000, stop(Target::Standby)),
        // The leader dies while its voter has withdrawn.
        (18_020, 21_000, Fault::Kill { whom, record }),
    ];
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        let hosts = [0, 1, 2].map(|number| HostPlan {
            peer_interval: Some(ms(50)),
            ..host(number)
        });
        let plays = assert_stays_right(&Schedule {
            session_classes: vec![0, 0],
            ..schedule(store, &hosts, &faults)
        });
        assert!(plays.iter().any(|play| play.has_given(Given::Withdraw)));
    }
}
