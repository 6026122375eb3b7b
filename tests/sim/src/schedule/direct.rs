//! Pure: the one schedule in sixteen in which all hosts use the fast takeover, and faults last
//! about as long as its lock-delay. The takeover then races with the leader's recovery.

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::{DIRECT_LOCK_DELAY, LONGEST_DIRECT_LOCK_DELAY};

use super::{CALM, HostPlan, Schedule, Timed, millis, mix, plan};
use crate::fault::{Fault, NetworkConditions, Record, Target};

/// Returns whether the schedule of this seed races faults against the fast takeover.
pub(super) const fn has(seed: u64) -> bool {
    seed % 16 == 13
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let shortest = Duration::from_millis(250);
    let direct = [shortest, DIRECT_LOCK_DELAY, LONGEST_DIRECT_LOCK_DELAY][draw.usize(..3)];
    let count = [2, 3, 3, 3][draw.usize(..4)];
    // With `lock-delay: 2s`, a host without the fast takeover has no longer lock-delay to fall back
    // on. One bit of the seed per host decides whether that host has only the one lock-delay.
    let has_one_lock_delay = |number: usize| (seed >> (6 + number)) & 1 == 1;
    let with_direct = |(number, host)| HostPlan {
        direct: Some(direct),
        lock_delay: match direct == LONGEST_DIRECT_LOCK_DELAY && has_one_lock_delay(number) {
            true => direct,
            false => Duration::from_secs(3),
        },
        has_check_id: false,
        ..host
    };
    let is_new_site = direct == LONGEST_DIRECT_LOCK_DELAY && (seed >> 10) & 1 == 1;
    let times = |host| {
        if is_new_site {
            plan::of_new_site(host)
        } else {
            host
        }
    };
    let hosts = plan::shipped_hosts(draw, count)
        .into_iter()
        .map(times)
        .enumerate();
    let faults = match draw.u8(..4) {
        0 => vec![pause(draw, direct)],
        _ => races(draw, count, direct),
    };
    Schedule::new(seed, hosts.map(with_direct).collect(), faults)
}

/// Draws a pause of the leader that is either too short to cause a failover, or long enough to
/// require one.
fn pause(draw: &mut Rng, lock_delay: Duration) -> Timed {
    let at = CALM + millis(draw, 4_000, 5_000);
    let lasts = match draw.bool() {
        true => lock_delay - millis(draw, 201, 240),
        false => lock_delay * 2 + Duration::from_secs(2),
    };
    let whom = Target::Leader;
    let (until, fault) = (at + lasts, Fault::Freeze { whom });
    Timed { at, until, fault }
}

/// Draws rounds of one or two faults that end at about the time of the takeover, while some
/// messages are late.
fn races(draw: &mut Rng, hosts: usize, lock_delay: Duration) -> Vec<Timed> {
    let mut faults = Vec::new();
    let mut at = CALM + millis(draw, 1_000, 2_000);
    for _ in 0..draw.usize(2..=4) {
        for _ in 0..draw.usize(1..=3) {
            let at = at + lock_delay.mul_f64(draw.f64().powi(3) * 1.2);
            let until = at + lock_delay.mul_f64(0.7 + draw.f64() * 0.8);
            let fault = fault(draw, hosts, lock_delay);
            faults.push(Timed { at, until, fault });
        }
        at += lock_delay * 2 + millis(draw, 500, 3_000);
    }
    if draw.u8(..8) == 0 {
        let (at, until) = (CALM + millis(draw, 0, 3_000), at - millis(draw, 0, 3_000));
        let (until, fault) = (until.max(at), Fault::Restore);
        faults.push(Timed { at, until, fault });
    }
    faults
}

fn fault(draw: &mut Rng, hosts: usize, lock_delay: Duration) -> Fault {
    let whom = [Target::LastLeader, Target::LastLeader, Target::Standby][draw.usize(..3)];
    let (with, ways, record) = (draw.usize(..hosts), mix::ways(draw), Record::Kept);
    match draw.u8(..20) {
        0..=3 => Fault::Freeze { whom },
        4 | 5 => Fault::Kill { whom, record },
        6..=8 => Fault::CutPeers { whom, with, ways },
        9 | 10 => Fault::CutAgent { whom, ways },
        11 => Fault::Isolate { whom, ways },
        12..=14 => Fault::BadNetwork(NetworkConditions {
            late: 0.3 + draw.f64() * 0.7,
            by: lock_delay.mul_f64(0.3 + draw.f64() * 2.0),
            ..NetworkConditions::default()
        }),
        15 => Fault::SlowWrites,
        16 => Fault::DeleteKey,
        17 => Fault::Overwrite,
        18 => Fault::DestroySession,
        _ => Fault::ChangeRaftLeader,
    }
}
