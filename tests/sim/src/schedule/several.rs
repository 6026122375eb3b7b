//! Pure: the schedules whose processes have several groups. In a quarter of them, all faults
//! concern one group.

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::LONGEST_DIRECT_LOCK_DELAY;

use super::{CALM, HostPlan, Schedule, Timed, millis, mix, plan};
use crate::fault::{Fault, NetworkConditions, Record, Target};
use crate::network::LATEST;
use crate::request::KEYS;

/// The interval between heartbeats. It is longer than the daemon's default, to reduce the number of
/// events.
const PEER_INTERVAL: Duration = Duration::from_millis(400);

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed ^ 0x6d61_6e79);
    let (groups, has_two_classes) = (draw.usize(2..=KEYS.len()), draw.bool());
    let class = |group| u64::from(has_two_classes && group > 0 && draw.bool());
    let session_classes = (0..groups).map(class).collect();
    // A simulated agent holds only one liveness service, so liveness checks need a single session
    // class.
    let has_liveness = !has_two_classes && draw.bool();
    let hosts = hosts(draw, has_liveness);
    let only_group = (draw.u8(..4) == 0).then(|| draw.usize(..groups));
    let faults = faults(draw, &hosts, only_group.is_some());
    Schedule {
        session_classes,
        only_group,
        ..Schedule::new(seed, hosts, faults)
    }
}

fn hosts(draw: &mut Rng, has_liveness: bool) -> Vec<HostPlan> {
    let candidates = draw.u8(..4) > 0;
    let vouch = candidates && draw.u8(..4) > 0;
    let direct = (vouch && draw.u8(..4) == 0).then_some(LONGEST_DIRECT_LOCK_DELAY);
    let lock_delay = Duration::from_millis([2_500, 3_000, 3_000, 3_000, 5_000][draw.usize(..5)]);
    let changed = |host: HostPlan| HostPlan {
        lock_delay: direct.unwrap_or(lock_delay),
        has_check_id: false,
        has_fence: direct.is_some(),
        liveness_ttl: host.liveness_ttl.filter(|_| has_liveness),
        peer_interval: vouch.then_some(PEER_INTERVAL),
        direct,
        candidates,
        vouch,
        ..host
    };
    let count = draw.usize(2..=3);
    plan::shipped_hosts(draw, count)
        .into_iter()
        .map(changed)
        .collect()
}

fn faults(draw: &mut Rng, hosts: &[HostPlan], are_of_one_group: bool) -> Vec<Timed> {
    let mut faults = Vec::new();
    let mut at = CALM + hosts[0].lock_delay;
    // Late requests only matter if the network is bad for the whole life of a group.
    if !are_of_one_group && draw.bool() {
        let (until, fault) = (at + millis(draw, 10_000, 30_000), random_conditions(draw));
        faults.push(Timed { at, until, fault });
    }
    for _ in 0..draw.usize(3..=9) {
        at += match draw.u8(..4) {
            0 => millis(draw, 0, 100),
            1 | 2 => millis(draw, 100, 2_000),
            _ => millis(draw, 2_000, 8_000),
        };
        let host = draw.usize(..hosts.len());
        let whom = [Target::Leader, Target::Host(host)][draw.usize(..2)];
        let (fault, from, to) = match are_of_one_group || draw.u8(..3) == 0 {
            true => of_one_group(draw, whom, host),
            false => of_all_groups(draw, whom),
        };
        let until = at + millis(draw, from, to);
        faults.push(Timed { at, until, fault });
    }
    faults
}

/// Draws a fault, with its shortest and its longest duration in milliseconds.
fn of_one_group(draw: &mut Rng, whom: Target, host: usize) -> (Fault, u64, u64) {
    let to = draw.bool().then_some(host);
    match draw.u8(..8) {
        0 | 1 => (Fault::StopGroup { whom }, 20, 6_000),
        2 => (Fault::Unfit { whom }, 500, 6_000),
        3 => (Fault::Drain { whom }, 500, 6_000),
        4 => (Fault::DeleteKey, 0, 0),
        _ => (Fault::Switchover { to }, 0, 0),
    }
}

fn of_all_groups(draw: &mut Rng, whom: Target) -> (Fault, u64, u64) {
    let (ways, full, record) = (mix::ways(draw), draw.bool(), Record::Kept);
    match draw.u8(..15) {
        0 | 1 => (Fault::Kill { whom, record }, 20, 6_000),
        2 => (Fault::Freeze { whom }, 200, 15_000),
        3 => (Fault::Stop { whom }, 100, 5_000),
        4 => (Fault::DestroySession, 0, 0),
        5 => (Fault::FlapCheck { whom }, 300, 6_000),
        6 => (Fault::CutAgent { whom, ways }, 200, 12_000),
        7 => (Fault::Silence, 500, 30_000),
        8 => (random_conditions(draw), 1_000, 12_000),
        9 => (Fault::NoMemory { whom, full }, 1_000, 10_000),
        10 => (Fault::Restore, 300, 15_000),
        11 => (Fault::ChangeRaftLeader, 0, 0),
        12 => (Fault::FreezeRaftLeader, 300, 10_000),
        13 => (Fault::Crash { whom }, 2_000, 15_000),
        _ => (Fault::CutPort { whom }, 300, 15_000),
    }
}

fn random_conditions(draw: &mut Rng) -> Fault {
    Fault::BadNetwork(NetworkConditions {
        loss: draw.f64() * 0.1,
        twice: draw.f64() * 0.3,
        late: draw.f64() * 0.3,
        by: LATEST,
    })
}
