//! Pure: what the schedule of a seed is like on etcd. It has the hosts, the faults and the times that it has on Consul, as
//! far as etcd has such things, and some faults more.

use std::time::Duration;

use fastrand::Rng;
use vip_store::access::StoreKind;

use super::{CALM, Schedule, Timed, millis, moves, spread};
use crate::fault::{Fault, Keys, LockKey, Target, Ways};

pub(super) fn convert(mut schedule: Schedule) -> Schedule {
    let draw = &mut Rng::with_seed(schedule.seed.rotate_left(16) ^ 0x6574_6364);
    schedule.store = StoreKind::Etcd;
    for host in &mut schedule.hosts {
        // The Go vip-elector does not use etcd, and who may use the lock may use all keys below it.
        (host.has_check_id, host.ignores_voters, host.denied) = (false, false, None);
    }
    for timed in &mut schedule.faults {
        timed.fault = counterpart(draw, timed.fault);
    }
    if schedule.faults.len() == 1 || schedule.groups() > 1 {
        return schedule;
    }
    let faults = &mut schedule.faults;
    // Revisions are used again at once in an etcd that is ours alone, and not for long in a busy one.
    let snapshots = faults.iter().filter(|it| it.fault == Fault::Restore);
    let busy = snapshots.filter(|_| draw.bool());
    let busy: Vec<_> = busy.map(|it| moment(it.at, Fault::OthersWrite)).collect();
    faults.extend(busy);
    // Only these schedules restart the daemons, which refuse a new cluster.
    if moves::has(schedule.seed) && draw.u8(..4) > 0 {
        for timed in faults.iter_mut().filter(|it| it.fault == Fault::Restore) {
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

/// Draws a lack of space that begins at about the time of another fault.
fn no_space(draw: &mut Rng, others: &[Timed]) -> Timed {
    let beside = others[draw.usize(..others.len())].at;
    let at = CALM.max(beside.saturating_sub(Duration::from_secs(2))) + millis(draw, 0, 4_000);
    let (until, fault) = (at + spread(draw, 300.0, 25_000.0), Fault::NoSpace);
    Timed { at, until, fault }
}

/// Returns faults for this case: a standby sees a tenure end, and is frozen. etcd is restored to before that tenure, and
/// another one takes the same revisions. It ends too, just before the standby goes on.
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

/// Returns faults for this case: the leader and some others reach no member, and somebody deletes keys of the group.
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
        // Only the daemon learns that its host is ill.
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
