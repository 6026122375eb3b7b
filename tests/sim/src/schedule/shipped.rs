//! Pure: the one schedule in eight whose hosts have the shipped defaults and constants. Its faults
//! last long enough for a slow reaction to show, and its hosts may be cloned, renamed and replaced.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, HostPlan, Schedule, Timed, millis, mix, plan, spread};
use crate::fault::{Fault, NetworkConditions, Record, Symptom, Target};

/// Returns whether the schedule of this seed has the default settings and long faults.
pub(super) const fn has(seed: u64) -> bool {
    seed % 8 == 1
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3, 3, 4][draw.usize(..6)];
    let mut hosts = plan::shipped_hosts(draw, count);
    if draw.u8(..8) == 0 {
        hosts[count - 1].identity = hosts[draw.usize(..count - 1)].identity;
    }
    let faults = match draw.u8(..3) {
        0 => storm(draw, &hosts),
        _ => outages(draw, &hosts),
    };
    Schedule {
        is_shipped: true,
        ..Schedule::new(seed, hosts, faults)
    }
}

/// Draws a few kinds of short fault that recur while messages are late. Races need many attempts,
/// which a mix of all fault kinds would not provide.
fn storm(draw: &mut Rng, hosts: &[HostPlan]) -> Vec<Timed> {
    let (mut at, until) = (CALM, CALM + Duration::from_secs(25));
    let late = NetworkConditions {
        late: draw.f64() / 2.0,
        by: millis(draw, 300, 3_000),
        ..NetworkConditions::default()
    };
    let lasting = [Fault::BadNetwork(late), Fault::SlowWrites];
    let lasting = &lasting[[0..1, 1..2, 0..2][draw.usize(..3)].clone()];
    let mut faults: Vec<_> = lasting
        .iter()
        .map(|&fault| Timed { at, until, fault })
        .collect();
    let kinds = [(); 3].map(|()| fault(draw, hosts));
    while at < until {
        let until = at + spread(draw, 50.0, 5_000.0);
        let fault = kinds[draw.usize(..kinds.len())];
        faults.push(Timed { at, until, fault });
        at += millis(draw, 100, 3_000);
    }
    faults
}

/// Draws faults of any kind and length, which often overlap.
fn outages(draw: &mut Rng, hosts: &[HostPlan]) -> Vec<Timed> {
    let count = hosts.len();
    let mut faults = Vec::new();
    let mut at = CALM + millis(draw, 0, 2_000);
    for _ in 0..draw.usize(1..=6) {
        let until = at
            + match draw.u8(..3) {
                0 => spread(draw, 50.0, 2_000.0),
                1 => millis(draw, 2_000, 15_000),
                _ => millis(draw, 20_000, 35_000),
            };
        let fault = fault(draw, hosts);
        faults.push(Timed { at, until, fault });
        at += match draw.u8(..4) {
            0 => spread(draw, 1.0, 500.0),
            _ => millis(draw, 500, 5_000),
        };
    }
    if draw.u8(..6) == 0 {
        // Only one host is healthy at first, as with a database whose replicas fail the check until
        // they are promoted.
        let primary = draw.usize(..count);
        for replica in (0..count).filter(|host| *host != primary) {
            faults.push(Timed {
                at: Duration::ZERO,
                until: at + millis(draw, 0, 25_000),
                fault: illness(draw, hosts, Target::Host(replica)),
            });
        }
    }
    faults
}

pub(super) fn fault(draw: &mut Rng, hosts: &[HostPlan]) -> Fault {
    let whom = [Target::LastLeader, Target::Standby][draw.usize(..2)];
    let (with, ways) = (draw.usize(..hosts.len()), mix::ways(draw));
    match draw.u8(..32) {
        0..=5 => illness(draw, hosts, whom),
        6..=9 => Fault::RestartAgent {
            whom,
            leave: draw.bool(),
            forgets: draw.bool(),
        },
        10..=12 => Fault::Kill {
            whom,
            record: Record::Kept,
        },
        13 => Fault::Crash { whom },
        14 | 15 => Fault::Replace { whom },
        16 | 17 => Fault::Rename { whom },
        18 | 19 => Fault::SlowWrites,
        20 | 21 => Fault::BadNetwork(mix::random_conditions(draw)),
        22 | 23 => Fault::CutPeers { whom, with, ways },
        24 => Fault::CutAgent { whom, ways },
        25 => Fault::Isolate { whom, ways },
        26 => Fault::Stop { whom },
        27 => Fault::Freeze { whom },
        28 => Fault::Drain { whom },
        29 => Fault::DestroySession,
        30 => Fault::FreezeRaftLeader,
        _ => Fault::ChangeRaftLeader,
    }
}

pub(super) fn illness(draw: &mut Rng, hosts: &[HostPlan], whom: Target) -> Fault {
    let symptoms = [Symptom::Loud, Symptom::Silent, Symptom::Deregistered];
    match symptoms.get(draw.usize(..4)) {
        Some(&symptom) if hosts[0].has_check_id => Fault::ServiceDown { whom, symptom },
        Some(_) | None => Fault::Unfit { whom },
    }
}
