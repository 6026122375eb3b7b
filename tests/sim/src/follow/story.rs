//! Pure: scripted fault sequences that random schedules would rarely produce. Host 0 is the first
//! leader.

use std::ops::Range;

use super::schedule::Fault::{self, *};

/// One step of a scripted sequence: the fault, its host, its start after the previous step's start,
/// and its duration. Both times are ranges in milliseconds.
pub(super) type Scene = (Fault, usize, Range<u64>, Range<u64>);

/// The outcome that a scripted sequence must have, in addition to the invariants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// The primary keeps the VIP throughout.
    Stays,
    /// The primary keeps the VIP in Patroni's failsafe mode, for as long as the store is
    /// unreachable.
    StaysInFailsafe,
    /// The primary has the VIP again after the last fault, although there is no leader key.
    Returns,
    /// The primary has the VIP again after the last fault, although the store is slow.
    ReturnsSlowly,
    /// The next leader has the VIP soon after Patroni has elected it.
    Moves,
    /// The next leader gets the VIP by a handover from the old leader's daemon.
    IsHandedOver,
    /// The next leader waits only for the lock-delay, not for the end of a promise that it made to
    /// the old leader.
    MovesAfterLockDelay,
}

const NOW: Range<u64> = 0..1;
const SOON: Range<u64> = 0..1500;
const RESTART: Range<u64> = 1..200;
const LONG: Range<u64> = 25_000..30_000;
const THROUGHOUT: Range<u64> = 55_000..56_000;

/// Common failure scenarios with their expected outcomes. They run with a `ttl` of 30 s and no
/// other fault.
#[rustfmt::skip]
pub(super) const ORDINARY: [(Goal, &[Scene]); 14] = [
    (Goal::Stays, &[(HostDown, 1, SOON, 1000..60_000), (StoreSilent, 0, NOW, 5000..13_000)]),
    (Goal::Stays, &[(Upgrade, 0, SOON, RESTART)]),
    (Goal::StaysInFailsafe, &[(StoreSilent, 0, SOON, THROUGHOUT), (CutOff, 1, 0..45_000, 1000..9000)]),
    (Goal::StaysInFailsafe, &[(StoreSilent, 0, SOON, THROUGHOUT), (Upgrade, 0, 0..45_000, RESTART)]),
    (Goal::StaysInFailsafe, &[(StoreSilent, 0, SOON, THROUGHOUT), (LoopStalls, 0, 31_000..50_000, 4000..10_000)]),
    (Goal::Returns, &maintenance((Upgrade, 0, 32_000..35_000, 1..5000))),
    (Goal::Returns, &maintenance((StoreSilent, 0, 32_000..35_000, 1000..8000))),
    (Goal::Stays, &[(StoreSlow, 0, SOON, LONG)]),
    (Goal::ReturnsSlowly, &[(StoreSlow, 0, SOON, LONG), (FollowerFrozen, 0, 0..9000, 5000..5001)]),
    (Goal::Moves, &[(HostDown, 0, SOON, 35_000..36_000)]),
    (Goal::Moves, &[(HostDown, 0, SOON, 35_000..36_000), (StoreSilent, 0, NOW, 1000..13_000)]),
    (Goal::MovesAfterLockDelay, &[(FollowerStopped, 0, SOON, 9000..9001), (Switchover, 1, 10..1500, NOW), (HostDown, 0, NOW, 9000..9001)]),
    (Goal::IsHandedOver, &[(Switchover, 1, SOON, NOW), (PatroniKilled, 0, NOW, 9000..9001)]),
    (Goal::IsHandedOver, &[(PatroniKilled, 0, SOON, 35_000..36_000)]),
];

/// Returns a sequence in which Patroni is paused and stopped on all hosts, followed by the fault
/// `then`.
const fn maintenance(then: Scene) -> [Scene; 5] {
    [
        (Pause, 0, SOON, 60_000..61_000),
        (PatroniKilled, 0, 2000..7000, THROUGHOUT),
        (PatroniKilled, 1, NOW, THROUGHOUT),
        (PatroniKilled, 2, NOW, THROUGHOUT),
        then,
    ]
}

/// Sequences in which a single rule is all that prevents a split brain. Random faults are mixed in.
#[rustfmt::skip]
pub(super) const AIMED: &[&[Scene]] = &[
    // The primary keeps its lease through the other followers' promises, while Patroni elects
    // another leader.
    &[(CutOff, 0, SOON, LONG), (KeyDeleted, 0, 0..9000, NOW)],
    &[(CutOff, 0, SOON, LONG), (UpgradeWithoutMemory, 1, SOON, RESTART), (KeyDeleted, 0, SOON, NOW)],
    &[(CutFromStore, 0, SOON, LONG), (CutFromMembers, 1, SOON, LONG), (Failover, 1, NOW, LONG)],
    &[(FollowerCutFromStore, 0, SOON, LONG), (DatagramsLost, 0, SOON, LONG), (Switchover, 1, SOON, NOW), (PatroniKilled, 1, 0..300, 3000..9000)],
    // A member that is no longer on the primary's member list is promoted while the primary still
    // runs.
    &[(Pause, 0, NOW, 40_000..41_000), (PatroniKilled, 1, SOON, 20_000..21_000), (CutFromStore, 0, 17_000..20_000, LONG), (Failover, 1, NOW, LONG)],
    &[(Pause, 0, NOW, 40_000..41_000), (PatroniKilled, 1, SOON, 20_000..21_000), (CutOff, 0, 17_000..20_000, LONG), (Failover, 1, NOW, LONG)],
    // The next leader's daemon has lost its runtime directory, and so no longer knows of the old
    // primary.
    &[(Pause, 0, NOW, LONG), (CutFromStore, 0, 1000..2000, LONG), (UpgradeWithoutMemory, 1, 14_000..15_000, RESTART), (Failover, 1, SOON, 3000..4000)],
    &[(Pause, 0, NOW, LONG), (CutFromStore, 0, 1000..2000, LONG), (UpgradeWithoutMemory, 1, 14_000..15_000, RESTART), (CutOff, 0, SOON, 5000..9000), (Failover, 1, NOW, 3000..4000)],
    // A member that the next leader has never heard of leads for a while.
    &[(PatroniKilled, 2, NOW, 17_000..18_000), (UpgradeWithoutMemory, 1, 14_000..15_000, RESTART), (FollowerCutFromStore, 1, 1000..2000, 5000..6000), (Switchover, 2, 3000..3500, NOW), (FollowerCutFromStore, 2, 1000..1500, 3000..6000), (Switchover, 1, NOW, NOW)],
    // The followers' promises have expired, but the primary's announcement that it takes only short
    // leases has not.
    &[(DatagramsLost, 0, NOW, LONG), (DatagramsLost, 1, NOW, LONG), (Upgrade, 0, 5000..14_000, RESTART), (FollowerFrozen, 0, SOON, 3000..6000), (Switchover, 1, 0..300, NOW)],
    // Two primaries in pause mode each believe that they last had the VIP, and there is no leader
    // key.
    &[(Pause, 0, NOW, 40_000..41_000), (CutOff, 0, 6000..7000, 21_000..23_000), (Failover, 1, NOW, 15_000..16_000), (PatroniKilled, 0, 6000..7000, LONG), (PatroniKilled, 1, 13_000..14_000, 12_000..13_000), (KeyDeleted, 0, NOW, NOW)],
    // A restore brings the leader key back with its old index, and a frozen follower has seen no
    // other state in between.
    &[(DatagramsLost, 1, NOW, LONG), (Switchover, 1, SOON, NOW), (FollowerFrozen, 1, 500..900, 12_500..13_500), (Switchover, 0, NOW, NOW), (StoreRestored, 0, 8000..8001, 4000..4001)],
    // The leader key moves away and back between two reads.
    &[(CutFromMembers, 0, NOW, LONG), (FollowerCutFromStore, 0, 13_000..14_000, 600..700), (Switchover, 1, NOW, NOW), (FollowerFrozen, 1, 300..500, 1400..1700), (Switchover, 0, NOW, NOW), (Switchover, 1, 800..1200, NOW)],
    // Only a ping for the VIP reveals the old primary, which has never heard of the next leader.
    &[(PatroniKilled, 1, NOW, 17_000..18_000), (UpgradeWithoutMemory, 0, 15_000..15_500, RESTART), (CutFromStore, 0, 500..1000, 12_000..13_000), (Failover, 1, NOW, 5000..6000), (KeyDeleted, 0, SOON, NOW)],
    // A slow kernel keeps the VIP beyond its lease.
    &[(SlowKernel, 0, NOW, 5000..5001), (FollowerCutFromStore, 0, SOON, 4000..5000), (Switchover, 1, 1000..2000, NOW)],
    // A short lease expires, and the leader key moves away and back.
    &[(DatagramsLost, 0, NOW, LONG), (FollowerFrozen, 0, 5000..12_000, 2500..3500), (Switchover, 1, NOW, NOW), (Switchover, 0, 2000..2500, NOW)],
    &[(CutFromMembers, 0, NOW, LONG), (FollowerCutFromStore, 0, 9000..14_000, 2500..3500), (Switchover, 1, NOW, NOW), (Switchover, 0, 2000..2500, NOW)],
    // A late response grants a lease that only the fence can end in time, and the leader key has
    // moved meanwhile.
    &[(StoreSlow, 0, NOW, LONG), (CutFromMembers, 0, 0..5000, LONG), (Switchover, 1, 9000..16_000, NOW), (FollowerKilled, 0, 0..4000, 300..6000)],
    &[(StoreSlow, 0, NOW, LONG), (Switchover, 1, SOON, NOW), (FollowerFrozen, 1, 3000..9000, 2000..9000), (Switchover, 0, SOON, NOW)],
    // The leader key moves faster than the followers notice.
    &[(SlowRequests, 1, NOW, 9000..12_000), (DatagramsLate, 1, NOW, 9000..12_000), (Switchover, 1, SOON, NOW), (Switchover, 0, SOON, NOW), (Switchover, 1, 0..5000, NOW), (Switchover, 2, SOON, NOW)],
    &[(CutFromMembers, 0, NOW, 20_000..21_000), (SlowRequests, 1, 13_000..14_500, 900..1000), (Switchover, 1, 700..1000, NOW)],
    &[(DatagramsLost, 1, NOW, 12_000..15_000), (SlowRequests, 1, NOW, 4000..5000), (Switchover, 1, SOON, NOW), (FollowerFrozen, 1, 1500..2500, 9000..14_000), (Switchover, 0, NOW, NOW)],
];

/// Sequences in which a primary in failsafe mode finds its leader key gone, and another member then
/// takes it. They run with a `ttl` of 13 s.
#[rustfmt::skip]
pub(super) const IN_FAILSAFE: &[&[Scene]] = &[
    // The VIP's holder can learn of the new leader only from the other members' Patroni APIs.
    &[(StoreSilent, 0, NOW, 15_000..20_000), (FollowerCutFromStore, 0, NOW, LONG), (LoopStalls, 0, 14_000..15_000, 4000..20_000), (LoopStalls, 2, NOW, SOON), (DatagramsLost, 0, SOON, 0..12_000), (LoopStalls, 1, 0..5000, 0..5000)],
    // The next leader's Patroni is down, and its follower treats the primary's 503 as the end of
    // its promise to that primary.
    &[(StoreSilent, 0, NOW, 15_000..15_001), (FollowerCutFromStore, 0, NOW, LONG), (LoopStalls, 0, 14_000..14_001, 12_000..20_000), (LoopStalls, 2, NOW, 3000..4000), (DatagramsLost, 0, NOW, 12_000..13_000), (PatroniKilled, 1, 1000..1700, 9000..12_000)],
    // The VIP's holder has never heard of the new leader, and failsafe mode ended long ago.
    &[(PatroniKilled, 1, NOW, THROUGHOUT), (StoreSilent, 0, 19_000..20_000, 15_000..16_000), (CutFromStore, 0, NOW, THROUGHOUT), (LoopStalls, 0, 14_000..15_000, 40_000..41_000), (LoopStalls, 2, NOW, LONG), (CutFromMembers, 1, NOW, 40_000..41_000)],
];
