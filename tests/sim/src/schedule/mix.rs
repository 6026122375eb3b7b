//! Pure: which faults a schedule has, and when they begin and end.

use std::time::Duration;

use fastrand::Rng;

use super::{CALM, HostPlan, TTL, Timed, lock_delay, millis, spread};
use crate::fault::{Fault, NetworkConditions, Record, Target, Ways};

pub(super) fn faults(draw: &mut Rng, plans: &[HostPlan]) -> Vec<Timed> {
    let hosts = plans.len();
    let lock_delay = plans.first().map_or(TTL, |plan| plan.lock_delay);
    if draw.u8(..10) == 0 {
        return vec![alone(draw, hosts)];
    }
    let count = draw.usize(3..=8);
    let mut at = CALM + millis(draw, 0, 4_000);
    let mut faults = Vec::with_capacity(count);
    for _ in 0..count {
        let (fault, shortest, longest) = fault(draw, hosts);
        let until = at + spread(draw, shortest, longest);
        faults.push(Timed { at, until, fault });
        // Faults at the same time are harder to survive than faults one after another.
        at += match draw.u8(..8) {
            0 => Duration::ZERO,
            1 | 2 => spread(draw, 1.0, 500.0),
            3 | 4 => lock_delay.mul_f64(draw.f64() * 1.2),
            _ => millis(draw, 1_000, 16_000),
        };
    }
    match draw.u8(..16) {
        0 => faults.extend(lost_while_answers_are_slow(draw, lock_delay)),
        1 => faults.extend(given_up_while_requests_are_late(draw)),
        2 => faults.extend(lost_again_while_an_acquire_is_late(draw, lock_delay)),
        3 => faults.extend(restored_when_the_next_leader_dies(draw, lock_delay)),
        4 => faults.extend(lost_while_a_voter_joins(draw, hosts)),
        _ => {}
    }
    faults.sort_by_key(|timed| timed.at);
    faults
}

/// Draws the only fault of a schedule, which lasts long. Such schedules check that a leader is
/// replaced as soon as promised, and that no healthy leader is replaced.
fn alone(draw: &mut Rng, hosts: usize) -> Timed {
    let whom = Target::Leader;
    let with = draw.usize(..hosts);
    let ways = ways(draw);
    let fault = match draw.u8(..9) {
        0 => Fault::Kill {
            whom,
            record: Record::Kept,
        },
        1 => Fault::Freeze { whom },
        2 => Fault::CutPair { whom, with, ways },
        3 => Fault::CutPeers { whom, with, ways },
        4 => Fault::FlapCheck {
            whom: Target::Host(with),
        },
        5 => Fault::Drain { whom },
        6 => Fault::CutPort {
            whom: Target::Standby,
        },
        7 => Fault::CutPort { whom },
        _ => Fault::DeleteEntry {
            whom: Target::Host(with),
        },
    };
    let at = CALM + millis(draw, 2_000, 6_000);
    let until = at + millis(draw, 30_000, 60_000);
    Timed { at, until, fault }
}

/// Returns faults for this case: the session ends just after a lock confirmation whose response is
/// slow, and then the leader is cut off from the store.
fn lost_while_answers_are_slow(draw: &mut Rng, lock_delay: Duration) -> [Timed; 3] {
    let slow = NetworkConditions {
        late: 0.8,
        by: lock_delay / 4,
        ..NetworkConditions::default()
    };
    let begins = CALM + millis(draw, 0, 20_000);
    let dies = begins + lock_delay / 4 + millis(draw, 500, 3_000);
    let whom = Target::Leader;
    let ways = Ways::Both;
    let timed = |at, until, fault| Timed { at, until, fault };
    [
        timed(begins, dies + lock_delay / 4, Fault::BadNetwork(slow)),
        timed(dies, dies, Fault::DestroySession),
        timed(
            dies + millis(draw, 10, 1_000),
            dies + lock_delay + Duration::from_secs(3),
            Fault::CutAgent { whom, ways },
        ),
    ]
}

/// Returns faults for this case: a leader's interface is down briefly, and its release of the lock
/// arrives only after the interface is back.
fn given_up_while_requests_are_late(draw: &mut Rng) -> [Timed; 2] {
    let late = NetworkConditions {
        loss: 0.2,
        late: 0.6,
        by: spread(draw, 1_000.0, 8_000.0),
        ..NetworkConditions::default()
    };
    let begins = CALM + millis(draw, 0, 20_000);
    let flaps = begins + millis(draw, 0, 1_000);
    let whom = Target::Leader;
    let flushes = false;
    let timed = |at, until, fault| Timed { at, until, fault };
    [
        timed(
            begins,
            flaps + millis(draw, 0, 2_000),
            Fault::BadNetwork(late),
        ),
        timed(
            flaps,
            flaps + millis(draw, 10, 500),
            Fault::LinkDown { whom, flushes },
        ),
    ]
}

/// Returns faults for this case: the lock becomes free, one host gets it while another host's
/// acquire is late, and then the key is deleted.
fn lost_again_while_an_acquire_is_late(draw: &mut Rng, lock_delay: Duration) -> [Timed; 3] {
    let late = NetworkConditions {
        late: 0.5,
        by: spread(draw, 500.0, 4_000.0),
        ..NetworkConditions::default()
    };
    let lost = CALM + millis(draw, 0, 15_000);
    let free = lost + lock_delay;
    let again = free + millis(draw, 200, 2_500);
    let timed = |at, until, fault| Timed { at, until, fault };
    [
        timed(lost, lost, Fault::DeleteKey),
        timed(
            free - Duration::from_millis(200),
            free + Duration::from_secs(1),
            Fault::BadNetwork(late),
        ),
        timed(again, again, Fault::DeleteKey),
    ]
}

/// Returns faults for this case: a standby waits after the lock was lost without a release, the
/// next leader dies, and a restore brings back the state after the first loss.
fn restored_when_the_next_leader_dies(draw: &mut Rng, lock_delay: Duration) -> [Timed; 3] {
    let lost = CALM + millis(draw, 0, 15_000);
    let free = lost + lock_delay;
    let dies = free + millis(draw, 500, 5_000);
    let whom = Target::Leader;
    let record = Record::Kept;
    let timed = |at, until, fault| Timed { at, until, fault };
    [
        timed(lost, lost, Fault::DeleteKey),
        timed(
            lost + lock_delay.mul_f64(0.2 + draw.f64() / 2.0),
            dies + millis(draw, 0, 500),
            Fault::Restore,
        ),
        timed(
            dies,
            dies + millis(draw, 5_000, 20_000),
            Fault::Kill { whom, record },
        ),
    ]
}

/// Returns faults for this case: a host comes back and becomes a voter, and at this moment the
/// leader loses Consul, its session and that host.
fn lost_while_a_voter_joins(draw: &mut Rng, hosts: usize) -> [Timed; 4] {
    let with = draw.usize(..hosts);
    let gone = CALM + millis(draw, 0, 10_000);
    let back = gone + millis(draw, 2_500, 5_000);
    let lost = back + millis(draw, 50, 1_500);
    let until = lost + millis(draw, 10_000, 20_000);
    let (whom, ways) = (Target::Leader, Ways::Both);
    let timed = |at, until, fault| Timed { at, until, fault };
    [
        timed(
            gone,
            back,
            Fault::Kill {
                whom: Target::Host(with),
                record: Record::Lost,
            },
        ),
        timed(lost, until, Fault::CutAgent { whom, ways }),
        timed(lost, until, Fault::CutPeers { whom, with, ways }),
        timed(
            lost + millis(draw, 0, 300),
            lost + Duration::from_millis(301),
            Fault::DestroySession,
        ),
    ]
}

/// Draws a fault, with its shortest and its longest duration in milliseconds.
fn fault(draw: &mut Rng, hosts: usize) -> (Fault, f64, f64) {
    let whom = if draw.u8(..10) < 6 {
        Target::Leader
    } else {
        Target::Host(draw.usize(..hosts))
    };
    let ways = ways(draw);
    let (moment, outage) = ((1.0, 1.0), (300.0, 25_000.0));
    let (fault, (shortest, longest)) = match draw.u8(..82) {
        0..=5 => {
            let record = match draw.u8(..8) {
                0 => Record::Lost,
                1 => Record::Garbage,
                2 => Record::OtherBoot,
                _ => Record::Kept,
            };
            (Fault::Kill { whom, record }, (50.0, 20_000.0))
        }
        6..=9 => (Fault::Freeze { whom }, (20.0, 40_000.0)),
        10 | 11 => (Fault::FreezeBoth { whom }, (20.0, 30_000.0)),
        12 => (Fault::FreezeServer { whom }, outage),
        13 | 14 => (Fault::FreezeRaftLeader, (300.0, 20_000.0)),
        15 | 16 => (Fault::Crash { whom }, (2_000.0, 25_000.0)),
        17..=19 => (Fault::Stop { whom }, (10.0, 10_000.0)),
        20 => {
            let lock_delay = lock_delay(draw);
            (Fault::Reconfigure { whom, lock_delay }, (10.0, 2_000.0))
        }
        21..=23 => (Fault::CutAgent { whom, ways }, outage),
        24..=27 => (Fault::Isolate { whom, ways }, outage),
        28 | 29 => {
            let with = draw.usize(..hosts.max(3));
            (Fault::CutPair { whom, with, ways }, outage)
        }
        30..=35 => (
            Fault::BadNetwork(random_conditions(draw)),
            (1_000.0, 25_000.0),
        ),
        36..=38 => {
            let leave = draw.bool();
            let forgets = draw.bool();
            let fault = Fault::RestartAgent {
                whom,
                leave,
                forgets,
            };
            (fault, (300.0, 8_000.0))
        }
        39..=41 => (Fault::ChangeRaftLeader, moment),
        42..=44 => (Fault::FlapCheck { whom }, (50.0, 8_000.0)),
        45 => (Fault::Lag { whom }, outage),
        46..=48 => (Fault::DeleteKey, moment),
        49..=51 => (Fault::DestroySession, moment),
        52 | 53 => (Fault::Overwrite, moment),
        54 => (Fault::WriteValue, moment),
        55..=58 => {
            let flushes = draw.bool();
            (Fault::LinkDown { whom, flushes }, (10.0, 10_000.0))
        }
        59 | 60 => (Fault::RemoveAddress { whom }, moment),
        61..=64 => (Fault::Unfit { whom }, (50.0, 20_000.0)),
        65..=67 => {
            // The target may be a host that does not exist, as if an operator had mistyped the
            // name.
            let to = (draw.u8(..4) > 0).then(|| draw.usize(..=hosts));
            (Fault::Switchover { to }, moment)
        }
        68..=71 => {
            let with = draw.usize(..hosts);
            (Fault::CutPeers { whom, with, ways }, outage)
        }
        72 => (Fault::Replay, outage),
        73 => (Fault::DeleteEntry { whom }, moment),
        74 | 75 => (Fault::Drain { whom }, (50.0, 30_000.0)),
        76..=78 => (Fault::CutPort { whom }, outage),
        79 => (Fault::Restore, outage),
        _ => {
            let full = draw.bool();
            (Fault::NoMemory { whom, full }, outage)
        }
    };
    (fault, shortest, longest)
}

pub(super) fn ways(draw: &mut Rng) -> Ways {
    [Ways::Both, Ways::Both, Ways::Out, Ways::In][draw.usize(..4)]
}

pub(super) fn random_conditions(draw: &mut Rng) -> NetworkConditions {
    let mut share = |most: f64| if draw.bool() { draw.f64() * most } else { 0.0 };
    NetworkConditions {
        loss: share(0.4),
        twice: share(0.3),
        late: share(0.6).max(0.05),
        by: spread(draw, 100.0, 8_000.0),
    }
}
