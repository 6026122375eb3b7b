//! Pure: converts a Consul schedule to etcd. It keeps the hosts, faults and times as far as etcd
//! has equivalents, and adds some faults specific to etcd.

use std::time::Duration;

use fastrand::Rng;
use vip_store::access::StoreKind;

use super::{CALM, Schedule, Timed, millis, moves, spread};
use crate::fault::{Fault, Keys, LockKey, Target, Ways};

pub(super) fn convert(mut schedule: Schedule) -> Schedule {
    let draw = &mut Rng::with_seed(schedule.seed.rotate_left(16) ^ 0x6574_6364);
    schedule.store = StoreKind::Etcd;
    for host in &mut schedule.hosts {
        // etcd has no health checks, the Go vip-elector does not support it, and a user who may
        // write the lock may write all keys below it.
        (host.has_check_id, host.ignores_voters, host.denied) = (false, false, None);
    }
    for timed in &mut schedule.faults {
        timed.fault = counterpart(draw, timed.fault);
    }
    if schedule.faults.len() == 1 || schedule.groups() > 1 {
        return schedule;
    }
    let faults = &mut schedule.faults;
    // After a restore, a dedicated etcd reuses revisions at once, whereas a busy one does not for a
    // long time.
    let snapshots = faults.iter().filter(|timed| timed.fault == Fault::Restore);
    let busy = snapshots.filter(|_| draw.bool());
    let busy: Vec<_> = busy
        .map(|timed| moment(timed.at, Fault::OthersWrite))
        .collect();
    faults.extend(busy);
    // Daemons reject a new cluster id until they are restarted, which only the `moves` schedules
    // do.
    if moves::has(schedule.seed) && draw.u8(..4) > 0 {
        for timed in faults
            .iter_mut()
            .filter(|timed| timed.fault == Fault::Restore)
        {
            timed.fault = Fault::RestoreAsNewCluster;
        }
    }
    match draw.u8(..32) {
        0..4 => faults.push(no_space(draw, faults)),
        4 if !schedule.is_shipped => {
            faults.extend(repeated_after_a_restore(draw, schedule.hosts[0].lock_delay));
        }
        5 if !schedule.is_shipped => {
            faults.extend(deleted_while_others_vouch(draw, schedule.hosts.len()))
        }
        _ => {}
    }
    faults.sort_by_key(|timed| timed.at);
    schedule
}

const fn moment(at: Duration, fault: Fault) -> Timed {
    let until = at;
    Timed { at, until, fault }
}

/// Draws a period in which etcd's quota is exhausted, beginning at about the time of another fault.
fn no_space(draw: &mut Rng, others: &[Timed]) -> Timed {
    let beside = others[draw.usize(..others.len())].at;
    let at = CALM.max(beside.saturating_sub(Duration::from_secs(2))) + millis(draw, 0, 4_000);
    let (until, fault) = (at + spread(draw, 300.0, 25_000.0), Fault::NoSpace);
    Timed { at, until, fault }
}

/// Returns faults for this case: a standby sees a leader lose the lock, and is frozen. etcd is
/// restored to before that leader, and another leader reuses the same revisions. That one loses the
/// lock too, just before the standby resumes.
fn repeated_after_a_restore(draw: &mut Rng, lock_delay: Duration) -> [Timed; 6] {
    let first = CALM + lock_delay + millis(draw, 0, 5_000);
    let second = first + lock_delay + millis(draw, 500, 1_000);
    let frozen = second + millis(draw, 20, 200);
    let restored = frozen + millis(draw, 0, 200);
    let third = restored + lock_delay + millis(draw, 1_000, 4_000);
    let thawed = third + millis(draw, 10, 200);
    let end = Fault::DeleteKeys(Keys::One(LockKey::Lock));
    let (whom, ways) = (Target::LastLeader, Ways::Both);
    let standby = Target::Standby;
    let timed = |at, until, fault| Timed { at, until, fault };
    [
        moment(first, end),
        timed(first + lock_delay * 3 / 4, restored, Fault::Restore),
        moment(second, end),
        timed(frozen, thawed, Fault::Freeze { whom: standby }),
        timed(third, thawed + lock_delay, Fault::CutAgent { whom, ways }),
        moment(third, end),
    ]
}

/// Returns faults for this case: the leader and some other hosts cannot reach etcd, and an operator
/// deletes or overwrites keys of the group.
fn deleted_while_others_vouch(draw: &mut Rng, hosts: usize) -> Vec<Timed> {
    let at = CALM + millis(draw, 2_000, 15_000);
    let until = at + millis(draw, 10_000, 25_000);
    let others = (1..hosts).map(|_| Target::Host(draw.usize(..hosts)));
    let cut = |whom| Fault::CutAgent {
        whom,
        ways: Ways::Both,
    };
    let cuts = others.chain([Target::Leader]).map(cut);
    let mut faults: Vec<_> = cuts.map(|fault| Timed { at, until, fault }).collect();
    for _ in 0..draw.usize(1..=2) {
        let fault = [Fault::DeleteKey, Fault::Overwrite][draw.usize(..2)];
        faults.push(moment(
            at + millis(draw, 0, 5_000),
            counterpart(draw, fault),
        ));
    }
    faults
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "most faults are the same on both stores"
)]
fn counterpart(draw: &mut Rng, fault: Fault) -> Fault {
    match fault {
        // etcd has no health checks, so only the daemon learns that its host is unhealthy.
        Fault::FlapCheck { whom } | Fault::ServiceDown { whom, .. } => Fault::Unfit { whom },
        Fault::DeleteKey => match draw.u8(..8) {
            0 => fault,
            1 => Fault::DeleteKeys(Keys::One(LockKey::Holder)),
            2..=4 => Fault::DeleteKeys(Keys::One(LockKey::Lock)),
            5 => Fault::DeleteKeys(Keys::Below),
            _ => Fault::DeleteKeys(Keys::All),
        },
        Fault::Overwrite => match draw.u8(..3) {
            0 => fault,
            1 => Fault::OverwriteKey(LockKey::Holder),
            _ => Fault::OverwriteKey(LockKey::Lock),
        },
        _ => fault,
    }
}
