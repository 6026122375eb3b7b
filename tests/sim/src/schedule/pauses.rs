//! Pure: the schedules in which an operator pauses a group.

use std::time::Duration;

use fastrand::Rng;
use vip_store::access::StoreKind;

use super::{CALM, HostPlan, Schedule, Surroundings, Timed, millis, plan, shipped, spread};
use crate::fault::{Fault, Record, Target, Ways};

/// Adds pauses to a schedule. Each begins shortly before or after one of the faults, so that it
/// races with the takeover that the fault causes.
pub(super) fn add(mut schedule: Schedule) -> Schedule {
    let draw = &mut Rng::with_seed(schedule.seed ^ 0x9a05e);
    for _ in 0..draw.usize(1..=2) {
        let near = schedule.faults[draw.usize(..schedule.faults.len())].at;
        let at = match draw.bool() {
            true => near.saturating_sub(spread(draw, 1.0, 3_000.0)),
            false => near + spread(draw, 1.0, 6_000.0),
        };
        let until = at + spread(draw, 1_000.0, 90_000.0);
        let fault = Fault::Pause;
        schedule.faults.push(Timed { at, until, fault });
        let at = at + spread(draw, 1.0, 10_000.0);
        let until = at + spread(draw, 100.0, 10_000.0);
        let fault = work(draw, &schedule.hosts, schedule.store);
        schedule.faults.push(Timed { at, until, fault });
    }
    schedule.faults.sort_by_key(|timed| timed.at);
    schedule.surroundings.has_pauses = true;
    schedule
}

/// Draws a schedule in which hosts with the default settings are paused, and then worked on.
pub(super) fn maintenance(store: StoreKind, seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 3, 3, 4][draw.usize(..4)];
    let mut hosts = plan::shipped_hosts(draw, count);
    for host in &mut hosts {
        host.has_check_id &= store == StoreKind::Consul;
        if seed / 64 % 2 == 1 {
            plan::set_up_by_init(host);
        }
    }
    let paused_at = CALM + Duration::from_secs(4);
    let mut at = paused_at + Duration::from_secs(2);
    let mut faults = Vec::new();
    if draw.u8(..4) == 0 {
        // The service is down for long, and the daemon is restarted meanwhile.
        let (until, whom) = (at + Duration::from_secs(60), Target::LastLeader);
        let fault = Fault::Unfit { whom };
        faults.push(Timed { at, until, fault });
        at += millis(draw, 100, 2_000);
        let (until, record) = (at + millis(draw, 50, 500), Record::Kept);
        let fault = Fault::Kill { whom, record };
        faults.push(Timed { at, until, fault });
        // The new daemon then knows of the failure before it has read anything from the store.
        for host in &mut hosts {
            (host.has_check_id, host.unknown) = (false, false);
        }
    }
    for _ in 0..draw.usize(1..=5) {
        let until = at + spread(draw, 50.0, 30_000.0);
        let fault = work(draw, &hosts, store);
        faults.push(Timed { at, until, fault });
        at += millis(draw, 100, 12_000);
    }
    let last = faults.iter().map(|timed| timed.until).max().unwrap_or(at);
    faults.push(Timed {
        at: paused_at,
        until: last + millis(draw, 0, 15_000),
        fault: Fault::Pause,
    });
    Schedule {
        store,
        surroundings: Surroundings {
            probes_leader: true,
            delegates_vouching: draw.bool(),
            has_pauses: true,
            is_maintenance: true,
            ..Surroundings::default()
        },
        ..Schedule::new(seed, hosts, faults)
    }
}

/// Draws something that happens to a group while an operator works on it.
pub(super) fn work(draw: &mut Rng, hosts: &[HostPlan], store: StoreKind) -> Fault {
    let whom = [Target::LastLeader, Target::LastLeader, Target::Standby][draw.usize(..3)];
    let (record, ways) = (Record::Kept, Ways::Both);
    match draw.u8(..20) {
        0 | 1 if store == StoreKind::Consul => shipped::illness(draw, hosts, whom),
        0..=2 => Fault::Unfit { whom },
        3 | 4 => Fault::Kill { whom, record },
        5 => Fault::Stop { whom },
        6 => Fault::Restart { whom, record },
        7 => Fault::Crash { whom },
        8 => Fault::Freeze { whom },
        9 => Fault::LinkDown {
            whom,
            flushes: draw.bool(),
        },
        10 => Fault::CutPort { whom },
        11 => Fault::CutAgent { whom, ways },
        12 => Fault::Outage { splits_store: true },
        13 => Fault::FailPreferredCheck { whom },
        14 => Fault::Drain { whom },
        15 => Fault::DestroySession,
        16 | 17 => Fault::DeleteKey,
        _ => Fault::Switchover {
            to: draw.bool().then(|| draw.usize(..hosts.len())),
        },
    }
}
