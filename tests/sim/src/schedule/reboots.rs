//! Pure: the schedules in which a leader is warned that the store is about to lose its quorum.
//!
//! In one schedule in 32, a machine is off and another one reboots. One in 13, of any kind, has
//! warnings that no shutdown follows.

use std::time::Duration;

use fastrand::Rng;

use super::scenarios::{disturbance, lasting};
use super::{CALM, HostPlan, Schedule, Timed, millis, plan, spread};
use crate::fault::{Fault, Record, Target, Ways};

/// Returns whether, in the single-group schedule of this seed, one machine reboots while another is
/// off.
pub const fn has_reboot(seed: u64) -> bool {
    seed % 32 == 24
}

/// Returns whether this seed is selected for quorum warnings that no shutdown follows. Schedules
/// whose outcome is checked exactly still get none.
pub const fn has_stray_warnings(seed: u64) -> bool {
    seed % 13 == 12
}

/// The roles of the three hosts that run a store server.
#[derive(Clone, Copy)]
struct Roles {
    staying: usize,
    rebooting: usize,
    lost: usize,
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let mut servers = [0, 1, 2];
    draw.shuffle(&mut servers);
    let [staying, rebooting, lost] = servers;
    let roles = Roles {
        staying,
        rebooting,
        lost,
    };
    let is_shipped = draw.bool();
    let mut schedule = Schedule {
        is_shipped,
        ..Schedule::new(seed, hosts(draw, roles, is_shipped), Vec::new())
    };
    // Simulating the real ten-minute vouching limit is slow, so mostly the shortened limit is
    // exceeded.
    let long = match !is_shipped || draw.u8(..16) == 0 {
        true => schedule.unlisted_wait() + millis(draw, 0, 40_000),
        false => millis(draw, 45_000, 60_000),
    };
    let lost_at = CALM + millis(draw, 1_000, 2_000);
    let at = lost_at
        + match draw.u8(..8) {
            0 => spread(draw, 10.0, 10_000.0),
            _ => millis(draw, 10_000, 12_000),
        };
    let mut downtime = || match draw.u8(..4) {
        0 => long,
        _ => spread(draw, 5_000.0, 30_000.0),
    };
    let whom = Target::Host(lost);
    let loss = lasting(lost_at, at - lost_at + downtime(), Fault::Crash { whom });
    let whom = Target::Host(rebooting);
    let reboot = lasting(at, downtime(), Fault::Reboot { whom });
    let mut faults = vec![loss, reboot];
    for _ in 0..[0, 0, 1, 1, 1, 2, 3][draw.usize(..7)] {
        faults.extend(draw_faults(draw, &schedule, roles, reboot, long));
    }
    faults.sort_by_key(|timed| timed.at);
    schedule.faults = faults;
    schedule
}

/// Adds quorum warnings at about the time of other faults. For half of them, the leader receives no
/// datagrams at that time.
pub(super) fn add_stray_warnings(mut schedule: Schedule) -> Schedule {
    let others = schedule.faults.len();
    if !has_stray_warnings(schedule.seed) || others < 2 || schedule.only_group.is_some() {
        return schedule;
    }
    let draw = &mut Rng::with_seed(schedule.seed ^ 0x7761_726e);
    for _ in 0..draw.usize(1..=4) {
        let near = schedule.faults[draw.usize(..others)].at + millis(draw, 0, 8_000);
        let at = near.saturating_sub(CALM).max(CALM);
        if draw.bool() {
            let (time, hosts) = (millis(draw, 2_000, 20_000), schedule.hosts.len());
            schedule.faults.extend(unheard(at, time, hosts));
        }
        schedule
            .faults
            .push(lasting(at, Duration::ZERO, Fault::StrayWarning));
    }
    schedule.faults.sort_by_key(|timed| timed.at);
    schedule
}

/// Draws a site as `init` makes it, perhaps with a further host that has no server,
/// and with electors that ignore voters.
fn hosts(draw: &mut Rng, roles: Roles, is_shipped: bool) -> Vec<HostPlan> {
    let count = [3, 3, 3, 4][draw.usize(..4)];
    let mut hosts = plan::shipped_hosts(draw, count);
    let leader = [roles.staying, roles.rebooting][draw.usize(..2)];
    let witness = [Some(roles.lost), Some(roles.rebooting), None][draw.usize(..3)];
    let is_mixed = draw.u8(..4) == 0;
    for (number, host) in hosts.iter_mut().enumerate() {
        host.has_check_id = false;
        host.starts = millis(draw, 1_500, 2_000) * u32::from(number != leader);
        host.witness = witness == Some(number) && number != leader;
        if is_mixed && draw.bool() && !host.witness && !is_shipped && draw.u8(..4) == 0 {
            (host.ignores_voters, host.has_fence, host.direct) = (true, false, None);
        }
    }
    hosts
}

/// Draws what goes wrong during a reboot.
fn draw_faults(
    draw: &mut Rng,
    schedule: &Schedule,
    roles: Roles,
    reboot: Timed,
    long: Duration,
) -> Vec<Timed> {
    let (whom, ways) = (Target::LastLeader, Ways::Both);
    let record = [Record::Kept, Record::Lost][draw.usize(..2)];
    // The leader writes its leader-only voter list about 2 s after the rebooting host's daemon has
    // stopped.
    let at = reboot.at
        + match draw.u8(..3) {
            0 => millis(draw, 1_500, 3_200),
            _ => millis(draw, 3_200, 8_000),
        };
    let fault = match draw.u8(..20) {
        0..7 => return partition(draw, schedule, roles, at, long),
        7 | 8 => return unheard(at, long, schedule.hosts.len()).collect(),
        9 => Fault::Crash { whom },
        10 => Fault::Kill { whom, record },
        11 => Fault::Freeze { whom },
        12 => Fault::Restart { whom, record },
        13 | 14 => Fault::Unfit { whom },
        15 => Fault::Isolate { whom, ways },
        16 => Fault::SlowWrites,
        _ => return vec![disturbance(draw, &schedule.hosts, &[reboot])],
    };
    let time = [long, spread(draw, 100.0, 20_000.0)][draw.usize(..2)];
    vec![lasting(at, time, fault)]
}

/// Draws a partition between the two returning machines and all others, which clients can still
/// reach. The store may then be restored or wiped, or the key changed.
fn partition(
    draw: &mut Rng,
    schedule: &Schedule,
    roles: Roles,
    at: Duration,
    long: Duration,
) -> Vec<Timed> {
    let returning = [roles.rebooting, roles.lost];
    let (time, ways) = (long + millis(draw, 0, 30_000), Ways::Both);
    let mut faults = Vec::new();
    for whom in returning.map(Target::Host) {
        let others = (0..schedule.hosts.len()).filter(|host| !returning.contains(host));
        faults.extend(others.map(|with| lasting(at, time, Fault::CutPair { whom, with, ways })));
    }
    // Schedules that check the manual's time limits never tamper with the store.
    if !schedule.is_shipped && draw.bool() {
        let then = at + millis(draw, 5_000, 20_000);
        faults.push(match draw.u8(..6) {
            0 => lasting(CALM, then - CALM, Fault::Restore),
            1 => lasting(then, Duration::ZERO, Fault::LoseData),
            2 => lasting(then, Duration::ZERO, Fault::Overwrite),
            _ => lasting(then, Duration::ZERO, Fault::DeleteKey),
        });
    }
    faults
}

/// Returns faults that block all datagrams to the leader.
fn unheard(at: Duration, time: Duration, hosts: usize) -> impl Iterator<Item = Timed> {
    let (whom, ways) = (Target::LastLeader, Ways::In);
    (0..hosts).map(move |with| lasting(at, time, Fault::CutPeers { whom, with, ways }))
}
