//! Pure: the one schedule in 32 with one of three situations: a switch port dies while heartbeats
//! use another network, an unknown host uses one of two VIPs, or a host of higher priority reclaims
//! the leadership. The hosts have the default settings, and half of these schedules have other
//! faults too.

use std::time::Duration;

use fastrand::Rng;

use super::scenarios::{disturbance, lasting};
use super::{CALM, HostPlan, Schedule, Surroundings, Timed, millis, plan};
use crate::fault::{Fault, Record, Target, Ways};

/// Returns whether the single-group schedule of this seed tests a dead port, a VIP conflict or
/// `reclaim-after`.
pub const fn has_neighbours(seed: u64) -> bool {
    seed % 32 == 2
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3, 3, 4][draw.usize(..6)];
    let mut hosts = plan::shipped_hosts(draw, count);
    let mut surroundings = Surroundings {
        probes_leader: true,
        ..Surroundings::default()
    };
    let mut faults = match draw.u8(..3) {
        0 => {
            surroundings.has_heartbeat_network = true;
            match draw.bool() {
                true => dead_port(draw),
                false => lost_store(draw, &mut hosts),
            }
        }
        1 => {
            surroundings.has_second_address = true;
            printer(draw)
        }
        _ => {
            surroundings.reclaim_after =
                Some([Duration::ZERO, millis(draw, 0, 5_000)][draw.usize(..2)]);
            preferred_host(draw, &mut hosts)
        }
    };
    if draw.bool() {
        let others = (0..draw.usize(1..=3)).map(|_| disturbance(draw, &hosts, &faults));
        faults.extend(Vec::from_iter(others));
    }
    Schedule {
        is_shipped: true,
        surroundings,
        ..Schedule::new(seed, hosts, faults)
    }
}

/// Draws a fault that makes the leader change.
fn vacancy(draw: &mut Rng, at: Duration) -> Timed {
    let (whom, record) = (Target::Leader, Record::Kept);
    let faults = [
        Fault::Switchover { to: None },
        Fault::Stop { whom },
        Fault::Crash { whom },
        Fault::Kill { whom, record },
        Fault::Freeze { whom },
        Fault::Unfit { whom },
    ];
    lasting(
        at,
        millis(draw, 200, 9_000),
        faults[draw.usize(..faults.len())],
    )
}

fn dead_port(draw: &mut Rng) -> Vec<Timed> {
    let whom = [Target::Leader, Target::Standby][draw.usize(..2)];
    let at = CALM + millis(draw, 0, 4_000);
    let mut faults = vec![lasting(
        at,
        millis(draw, 24_000, 34_000),
        Fault::CutPort { whom },
    )];
    if draw.bool() {
        let at = at + millis(draw, 0, 20_000);
        faults.push(vacancy(draw, at));
    }
    faults
}

/// Draws a leader that loses the store, and a port that dies then or later: its own, or that of a
/// standby.
fn lost_store(draw: &mut Rng, hosts: &mut [HostPlan]) -> Vec<Timed> {
    // Disable `--check-id`, because a leader that cannot read its health check steps down anyway.
    hosts.iter_mut().for_each(|host| host.has_check_id = false);
    if let [_, _, .., last] = hosts {
        last.witness = draw.bool();
    }
    let (at, time) = (
        CALM + millis(draw, 3_000, 6_000),
        millis(draw, 30_000, 36_000),
    );
    let (whom, ways) = (Target::Leader, Ways::Both);
    let store = lasting(at, time, Fault::CutAgent { whom, ways });
    let whom = [Target::Leader, Target::Standby][draw.usize(..2)];
    let later = millis(draw, 0, 8_000) * u32::from(draw.bool());
    vec![store, lasting(at + later, time, Fault::CutPort { whom })]
}

/// Draws an unknown host that uses the second VIP, from the start or later, and leader changes
/// meanwhile.
fn printer(draw: &mut Rng) -> Vec<Timed> {
    let begins = [Duration::ZERO, CALM + millis(draw, 0, 3_000)][draw.usize(..2)];
    let (mut at, mut faults) = (begins.max(CALM), Vec::new());
    for _ in 0..draw.usize(1..=3) {
        at += millis(draw, 500, 8_000);
        faults.push(vacancy(draw, at));
    }
    let time = at - begins + millis(draw, 0, 10_000);
    faults.push(lasting(begins, time, Fault::SecondAddressTaken));
    // This harmless fault prolongs the schedule, to show whether the second VIP is added
    // afterwards.
    faults.push(lasting(
        begins + time,
        Duration::from_secs(12),
        Fault::Replay,
    ));
    faults
}

/// Draws a host with the highest priority, which stalls or fails now and then.
fn preferred_host(draw: &mut Rng, hosts: &mut [HostPlan]) -> Vec<Timed> {
    let preferred = draw.usize(..hosts.len());
    hosts[preferred].priority = 1;
    let (whom, mut at, mut faults) = (Target::Host(preferred), CALM, Vec::new());
    for _ in 0..draw.usize(1..=3) {
        at += millis(draw, 2_000, 12_000);
        let kinds = [
            Fault::Freeze { whom },
            Fault::Freeze { whom },
            Fault::Stop { whom },
            Fault::Unfit { whom },
        ];
        faults.push(lasting(
            at,
            millis(draw, 1_000, 3_000),
            kinds[draw.usize(..kinds.len())],
        ));
    }
    faults
}
