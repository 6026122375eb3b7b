//! Pure: the one schedule in 32 that runs a scenario of the manual with the default settings: a
//! failing `prefer` check, a new key for a VIP that another group has, a migration from keepalived,
//! a VIP added manually on the leader, or a restart without a session record. Half of them have
//! other faults too.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, HostPlan, Schedule, Surroundings, Timed, millis, plan, shipped, spread};
use crate::fault::{Fault, Record, Target, Ways};

/// Returns whether the single-group schedule of this seed runs a scenario of the manual.
pub const fn has_scenario(seed: u64) -> bool {
    seed % 32 == 8
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3, 3, 4][draw.usize(..6)];
    let mut hosts = plan::shipped_hosts(draw, count);
    let mut surroundings = Surroundings::default();
    let (mut faults, has_probes) = match draw.u8(..16) {
        0..2 => (vec![restart_without_record(draw)], false),
        2..5 => (failing_checks(draw, &mut hosts), false),
        5 => {
            let interval = millis(draw, 3_000, 10_000);
            surroundings.slow_check = Some(interval);
            (shared_failures(draw, count, interval), false)
        }
        6..9 => (other_group(draw), true),
        9..14 => (migration(draw, &mut hosts), true),
        _ => (manual_changes(draw, &hosts), false),
    };
    if draw.bool() {
        let others = (0..draw.usize(1..=3)).map(|_| disturbance(draw, &hosts, &faults));
        faults.extend(Vec::from_iter(others));
    }
    Schedule {
        is_shipped: true,
        has_probes,
        surroundings,
        ..Schedule::new(seed, hosts, faults)
    }
}

pub(super) fn lasting(at: Duration, time: Duration, fault: Fault) -> Timed {
    let until = at + time;
    Timed { at, until, fault }
}

fn restart_without_record(draw: &mut Rng) -> Timed {
    let whom = [Target::Leader, Target::Standby, Target::Standby][draw.usize(..3)];
    let (at, record) = (CALM + millis(draw, 0, 3_000), Record::Lost);
    lasting(at, millis(draw, 10, 500), Fault::Kill { whom, record })
}

/// Draws checks that fail on some hosts or on all, and switchovers meanwhile.
fn failing_checks(draw: &mut Rng, hosts: &mut [HostPlan]) -> Vec<Timed> {
    if draw.bool() {
        let preempt_after = draw.bool().then(|| millis(draw, 500, 5_000));
        for host in hosts.iter_mut() {
            (host.priority, host.preempt_after) = (draw.i32(0..3), preempt_after);
        }
    }
    let (mut at, mut faults) = (CALM, Vec::new());
    for _ in 0..draw.usize(1..=5) {
        at += millis(draw, 0, 4_000);
        let whom = [Target::Leader, Target::Standby][draw.usize(..2)];
        let time = match draw.u8(..3) {
            0 => spread(draw, 20.0, 3_000.0),
            _ => millis(draw, 3_000, 30_000),
        };
        faults.push(lasting(at, time, Fault::FailPreferredCheck { whom }));
        if draw.u8(..3) == 0 {
            let to = draw.bool().then(|| draw.usize(..hosts.len()));
            let at = at + millis(draw, 0, 4_000);
            faults.push(lasting(at, Duration::ZERO, Fault::Switchover { to }));
        }
    }
    faults
}

/// Draws three failures of something that all hosts depend on. Each host notices the start and the
/// end of a failure at its next run of the check.
fn shared_failures(draw: &mut Rng, hosts: usize, interval: Duration) -> Vec<Timed> {
    let first_runs = Vec::from_iter((0..hosts).map(|_| interval.mul_f64(draw.f64())));
    let (mut end, mut faults) = (CALM + interval, Vec::new());
    for _ in 0..3 {
        let start = end + interval.mul_f64(1.0 + draw.f64());
        end = start + interval.mul_f64(0.3 + draw.f64());
        for (host, first_run) in first_runs.iter().enumerate() {
            let next_run = |at: Duration| {
                let runs = (at - *first_run).as_nanos() / interval.as_nanos() + 1;
                *first_run + interval * u32::try_from(runs).unwrap_or(u32::MAX)
            };
            let (at, until) = (next_run(start), next_run(end));
            let whom = Target::Host(host);
            if at < until {
                faults.push(lasting(at, until - at, Fault::FailPreferredCheck { whom }));
            }
        }
    }
    faults
}

/// Draws the periods in which another group, under another key, has the same VIP. Its failovers may
/// take longer than a first leader's wait.
fn other_group(draw: &mut Rng) -> Vec<Timed> {
    let mut at = [Duration::ZERO, millis(draw, 0, 12_000)][draw.usize(..2)];
    let mut faults = Vec::new();
    for _ in 0..draw.usize(1..=2) {
        let time = millis(draw, 1_000, 12_000);
        faults.push(lasting(at, time, Fault::UnknownHost { announces: true }));
        at += time + spread(draw, 1_000.0, 35_000.0);
    }
    faults
}

/// Draws the steps of `docs/keepalived.md`. The operator may start the standbys too early, leave
/// the switchover out, name another host, not wait for the command, or forget a backup.
fn migration(draw: &mut Rng, hosts: &mut [HostPlan]) -> Vec<Timed> {
    let master = draw.usize(..hosts.len());
    let backup = (master + 1) % hosts.len();
    let named_at = millis(draw, 2_000, 4_000);
    let stopped_at = named_at
        + match draw.u8(..4) {
            0 => millis(draw, 0, 8_000),
            _ => millis(draw, 8_000, 14_000),
        };
    for (number, host) in hosts.iter_mut().enumerate() {
        if number != master && draw.bool() {
            host.starts = stopped_at + millis(draw, 0, 5_000);
        }
    }
    let keepalived = |host| Fault::ForeignAddress {
        whom: Target::Host(host),
    };
    let mut faults = vec![lasting(Duration::ZERO, stopped_at, keepalived(master))];
    let to = match draw.u8(..8) {
        0 => None,
        1 => Some(backup),
        _ => Some(master),
    };
    if to.is_some() {
        faults.push(lasting(named_at, Duration::ZERO, Fault::Switchover { to }));
    }
    let conflicting = match draw.u8(..4) {
        0 => return faults,
        1 => keepalived(backup),
        kind => Fault::UnknownHost {
            announces: kind == 2,
        },
    };
    let delay = match draw.u8(..4) {
        0 => spread(draw, 0.1, 200.0),
        _ => millis(draw, 200, 9_000),
    };
    faults.push(lasting(
        stopped_at + delay,
        millis(draw, 1_000, 12_000),
        conflicting,
    ));
    faults
}

/// Draws a VIP that an operator adds manually on the leader, and a reason for that host to step
/// down meanwhile.
fn manual_changes(draw: &mut Rng, hosts: &[HostPlan]) -> Vec<Timed> {
    let (whom, at) = (Target::Leader, CALM + millis(draw, 0, 3_000));
    let copy = lasting(
        at,
        millis(draw, 8_000, 25_000),
        Fault::ForeignAddress { whom },
    );
    let to = draw.bool().then(|| draw.usize(..hosts.len()));
    let reasons = [
        Fault::Switchover { to },
        Fault::Stop { whom },
        Fault::Drain { whom },
        Fault::Unfit { whom },
        Fault::FailPreferredCheck { whom },
        Fault::LinkDown {
            whom,
            flushes: false,
        },
        // With the last two faults, the leader's lease ends, but it may find afterwards that it
        // still holds the lock.
        Fault::Isolate {
            whom,
            ways: Ways::Both,
        },
        Fault::Freeze { whom },
    ];
    let (reason, after) = (reasons[draw.usize(..reasons.len())], millis(draw, 1, 3_000));
    vec![
        copy,
        lasting(at + after, millis(draw, 1_000, 8_000), reason),
    ]
}

/// Draws an ordinary fault at about the time of a step of the scenario.
pub(super) fn disturbance(draw: &mut Rng, hosts: &[HostPlan], steps: &[Timed]) -> Timed {
    let step = steps[draw.usize(..steps.len())];
    let near = [step.at, step.until][draw.usize(..2)].max(CALM);
    let distance = spread(draw, 1.0, 5_000.0);
    let at = [near - distance, near + distance][draw.usize(..2)];
    let fault = match draw.u8(..12) {
        0 => Fault::Silence,
        1 => Fault::CutPort {
            whom: Target::Host(draw.usize(..hosts.len())),
        },
        _ => shipped::fault(draw, hosts),
    };
    lasting(at.max(CALM), spread(draw, 200.0, 30_000.0), fault)
}
