//! Pure: the actions of each kind of fault, when they happen, and how long clients may be without
//! an answer because of it.

use std::time::Duration;

use super::action::{FaultAction, GroupOnHost, LockChange};
use super::kind::Kind;
use crate::cluster::{Network, ProxyFault};
use crate::netns::Losses;

/// The outage limit for faults that cause no move or only a handover, so that no host has to wait
/// for the lock-delay of 3 s.
const AT_ONCE: Duration = Duration::from_secs(3);
/// The outage limit for failures that all hosts notice immediately, and after which the lock-delay
/// has to pass.
const LOST: Duration = Duration::from_secs(8);
/// Limit for an outage in which a failure has to be detected first: by the other hosts, or by the
/// liveness check, in 3 s.
const MISSED: Duration = Duration::from_secs(12);
/// Limit for an outage in which Consul itself has to recover, or a leader keeps its lock with the
/// few packets that get through.
const SHAKEN: Duration = Duration::from_secs(30);

impl Kind {
    /// Returns the actions, each with its time in milliseconds after the beginning: from the fault
    /// to the last action that heals it. The times suit a lock-delay of 3 s and a session TTL of 10
    /// s, which Consul stretches to 20 s.
    pub fn script(self) -> Vec<(u64, FaultAction)> {
        let way = |trouble| {
            vec![
                (0, FaultAction::Trouble(trouble)),
                (6_000, FaultAction::Trouble(ProxyFault::None)),
            ]
        };
        let cable = |deed| vec![(0, deed), (12_000, FaultAction::Reconnect)];
        let meddling = |what| vec![(0, FaultAction::Meddle(what)), (3_000, FaultAction::Wait)];
        let unheard = |what| {
            vec![
                (0, FaultAction::Trouble(ProxyFault::Silence)),
                (100, FaultAction::Meddle(what)),
                (8_000, FaultAction::Trouble(ProxyFault::None)),
            ]
        };
        let group_check_fails = |at, group, host| {
            let check = GroupOnHost { group, host };
            [
                (at, FaultAction::FailGroupCheck(check)),
                (at + 4_000, FaultAction::ExpectGroupGone(check)),
                (at + 4_000, FaultAction::HealGroupCheck(check)),
            ]
        };
        match self {
            Self::KillSupervised => vec![(0, FaultAction::Strike), (3_000, FaultAction::Wait)],
            Self::Kill => vec![(0, FaultAction::Kill), (6_000, FaultAction::Start)],
            Self::SecondDaemon => vec![(0, FaultAction::StartSecond), (3_000, FaultAction::Wait)],
            // With the largest time scaling, each pause lasts 0.65 s. The leader has re-enabled the
            // fast takeover one second after each.
            Self::PauseBelowLockDelay => (1..=3)
                .flat_map(|time| {
                    [
                        (time * 2_500 - 2_500, FaultAction::Wait),
                        (time * 2_500 - 540, FaultAction::Freeze),
                        (time * 2_500, FaultAction::Thaw),
                    ]
                })
                .chain([(9_000, FaultAction::Wait)])
                .collect(),
            Self::PauseAboveLockDelay => vec![
                (0, FaultAction::Wait),
                (2_000, FaultAction::Freeze),
                (2_900, FaultAction::Thaw),
                (4_000, FaultAction::Wait),
            ],
            Self::FreezePastLease => vec![(0, FaultAction::Freeze), (5_000, FaultAction::Thaw)],
            Self::FreezePastSession => vec![(0, FaultAction::Freeze), (32_000, FaultAction::Thaw)],
            Self::Crash => vec![(0, FaultAction::Crash), (12_000, FaultAction::Reboot)],
            Self::Partition | Self::PartitionOfBothLeaders => cable(FaultAction::Partition),
            // The first interruption is just long enough for the standbys to miss the leader's
            // heartbeats. The second is long enough for a takeover.
            Self::CutOffFromClients => vec![
                (0, FaultAction::CutOff(Network::Clients)),
                (1_000, FaultAction::Reconnect),
                (4_000, FaultAction::CutOff(Network::Clients)),
                (16_000, FaultAction::Reconnect),
            ],
            Self::CutOffFromStore => cable(FaultAction::CutOff(Network::Store)),
            Self::PortFlaps => (0..4)
                .flat_map(|time| {
                    let lost = time * 2_500;
                    [
                        (lost, FaultAction::TakeCarrier),
                        (lost + 800, FaultAction::GiveCarrier),
                    ]
                })
                .collect(),
            Self::AddressesFlushed => vec![
                (0, FaultAction::FlushAddresses),
                (300, FaultAction::RestoreAddresses),
                (3_000, FaultAction::Wait),
            ],
            Self::Deaf => cable(FaultAction::Degrade(Losses::DEAF)),
            Self::Mute => cable(FaultAction::Degrade(Losses::MUTE)),
            Self::PacketLoss => cable(FaultAction::Degrade(Losses::HEAVY)),
            Self::AgentRestart => vec![
                (0, FaultAction::StopStore),
                (1_500, FaultAction::StartStore),
            ],
            Self::AgentLeave => vec![
                (0, FaultAction::DismissConsul),
                (1_500, FaultAction::StartStore),
            ],
            Self::ServersTogether => {
                vec![
                    (0, FaultAction::KillEveryStore),
                    (2_000, FaultAction::StartEveryStore),
                ]
            }
            Self::ServersInTurn => vec![
                (0, FaultAction::RestartStore(0)),
                (5_000, FaultAction::RestartStore(1)),
                (10_000, FaultAction::RestartStore(2)),
            ],
            // The first delay is longer than the shortest timeouts, the second is longer than the
            // longest.
            Self::LateRequests => way(ProxyFault::LateRequests(Duration::from_millis(1_400))),
            Self::LateAnswers => way(ProxyFault::LateAnswers(Duration::from_millis(2_600))),
            // This delay is shorter than the store outage that a leader tolerates.
            Self::SlowAnswers => {
                let late = ProxyFault::LateAnswers(Duration::from_millis(400));
                vec![
                    (0, FaultAction::TroubleForAll(late)),
                    (20_000, FaultAction::TroubleForAll(ProxyFault::None)),
                ]
            }
            Self::LostRequests => way(ProxyFault::LostRequests),
            Self::LostAnswers => way(ProxyFault::LostAnswers),
            Self::CutAnswers => way(ProxyFault::CutAnswers),
            Self::Resets => way(ProxyFault::Reset),
            Self::ServerErrors => way(ProxyFault::Refused(500)),
            Self::TooManyRequests => way(ProxyFault::Refused(429)),
            Self::DiskFull => vec![
                (0, FaultAction::FillDisk),
                (1_000, FaultAction::Strike),
                (6_000, FaultAction::EmptyDisk),
            ],
            Self::LogDiskStill => vec![
                (0, FaultAction::StallLog(Duration::from_secs(6))),
                (500, FaultAction::Reload),
                (8_000, FaultAction::Wait),
            ],
            // Idle pool threads exit after 10 s, so the second reload runs without them.
            Self::TaskLimit => vec![
                (0, FaultAction::ForbidTasks),
                (500, FaultAction::Reload),
                (14_000, FaultAction::Reload),
                (16_000, FaultAction::AllowTasks),
            ],
            Self::ClockSteps => vec![
                (0, FaultAction::StepClock(3_600)),
                (2_000, FaultAction::StepClock(-7_200)),
                (4_000, FaultAction::StepClock(0)),
            ],
            Self::CheckFlaps => vec![
                (0, FaultAction::FailCheck),
                (1_300, FaultAction::HealCheck),
                (2_600, FaultAction::FailCheck),
                (3_900, FaultAction::HealCheck),
            ],
            // Even with the smallest time scaling, the check has 1 s to run, and the leader 5 s to
            // give up the VIP.
            Self::CheckFails => vec![
                (0, FaultAction::FailCheck),
                (7_500, FaultAction::ExpectNoAddress),
                (7_500, FaultAction::HealCheck),
            ],
            Self::CheckFailsSilently => vec![
                (0, FaultAction::DiscardCheckOutput(true)),
                (1_000, FaultAction::FailCheck),
                (8_500, FaultAction::ExpectNoAddress),
                (8_500, FaultAction::HealCheck),
                (8_500, FaultAction::DiscardCheckOutput(false)),
            ],
            Self::CheckVanishes => vec![
                (0, FaultAction::DeregisterCheck),
                (7_500, FaultAction::ExpectNoAddress),
                (7_500, FaultAction::ReloadConsul),
            ],
            Self::KeyDeleted => meddling(LockChange::Delete),
            Self::KeyOverwritten => meddling(LockChange::Overwrite),
            Self::SessionDestroyed => meddling(LockChange::Destroy),
            Self::SessionDestroyedUnheard => unheard(LockChange::Destroy),
            Self::KeyDeletedUnheard => unheard(LockChange::Erase),
            Self::SessionDestroyedFrozen => vec![
                (0, FaultAction::Freeze),
                (100, FaultAction::Meddle(LockChange::Destroy)),
                (8_000, FaultAction::Thaw),
            ],
            Self::LocalHealth => vec![
                (0, FaultAction::FailLocalHealth),
                (4_000, FaultAction::HealLocalHealth),
            ],
            Self::Switchover => vec![(0, FaultAction::Elect), (3_000, FaultAction::Wait)],
            Self::SwitchoverToNobody => {
                vec![(0, FaultAction::ElectNobody), (3_000, FaultAction::Wait)]
            }
            Self::SwitchoverByCommand => {
                vec![(0, FaultAction::SwitchOver), (3_000, FaultAction::Wait)]
            }
            Self::Drain => vec![(0, FaultAction::Drain), (4_000, FaultAction::Resume)],
            Self::CandidateDeleted => vec![
                (0, FaultAction::DeleteCandidate),
                (3_000, FaultAction::Wait),
            ],
            Self::Maintenance => vec![(0, FaultAction::Maintain), (4_000, FaultAction::Release)],
            Self::ServiceForgotten => {
                vec![(0, FaultAction::ForgetService), (3_000, FaultAction::Wait)]
            }
            // The heartbeats are cut for longer than the heartbeat timeout plus the lock-delay.
            Self::HeartbeatsOneWay => vec![
                (0, FaultAction::Deafen),
                (8_000, FaultAction::HealHeartbeats),
            ],
            Self::HeartbeatsBothWays => vec![
                (0, FaultAction::Deafen),
                (0, FaultAction::Silence),
                (8_000, FaultAction::HealHeartbeats),
            ],
            Self::HeartbeatsOfLeader => {
                vec![(0, FaultAction::Gag), (8_000, FaultAction::HealHeartbeats)]
            }
            Self::GroupCheckFails => group_check_fails(0, 0, 0).into(),
            Self::GroupCheckFlaps => {
                let check = GroupOnHost { group: 0, host: 0 };
                let flap = |at| {
                    [
                        (at, FaultAction::FailGroupCheck(check)),
                        (at + 1_000, FaultAction::HealGroupCheck(check)),
                    ]
                };
                [0, 2_000, 4_000].into_iter().flat_map(flap).collect()
            }
            Self::GroupChecksFailInTurn => {
                let turn = |(host, at)| {
                    [
                        group_check_fails(at, 0, host),
                        group_check_fails(at, 1, host + 1),
                    ]
                };
                let turns = [0, 4_000, 8_000].into_iter().enumerate();
                let mut script = Vec::from_iter(turns.flat_map(turn).flatten());
                script.sort_by_key(|(at, _)| *at);
                script
            }
            // A new group's first leader waits for up to 8 s before it adds the VIP.
            Self::EntryAddedAndRemoved => vec![
                (0, FaultAction::AddEntry(0)),
                (1_000, FaultAction::AddEntry(1)),
                (2_000, FaultAction::AddEntry(2)),
                (18_000, FaultAction::ExpectEntryServed),
                (18_000, FaultAction::RemoveEntry(0)),
                (19_000, FaultAction::RemoveEntry(1)),
                (20_000, FaultAction::RemoveEntry(2)),
                (23_000, FaultAction::Wait),
            ],
        }
    }

    /// Returns the longest outage that this fault may cause. It assumes a lock-delay of 3 s, a
    /// session TTL of 10 s, a liveness TTL of 3 s, and a busy machine.
    pub fn limit(self) -> Duration {
        match self {
            Self::SecondDaemon
            | Self::PauseBelowLockDelay
            | Self::PauseAboveLockDelay
            | Self::HeartbeatsOfLeader
            | Self::AddressesFlushed
            | Self::SlowAnswers
            | Self::KeyOverwritten
            | Self::LogDiskStill
            | Self::TaskLimit
            | Self::ClockSteps
            | Self::LocalHealth
            | Self::Switchover
            | Self::SwitchoverToNobody
            | Self::SwitchoverByCommand
            | Self::Drain
            | Self::CandidateDeleted
            | Self::Maintenance
            | Self::HeartbeatsOneWay
            | Self::HeartbeatsBothWays
            | Self::GroupCheckFails
            | Self::GroupCheckFlaps
            | Self::GroupChecksFailInTurn
            | Self::EntryAddedAndRemoved => AT_ONCE,
            // Where the restart takes too long, another host takes over.
            Self::KillSupervised
            | Self::CheckFlaps
            | Self::CheckFails
            | Self::CheckFailsSilently
            | Self::CheckVanishes
            | Self::KeyDeleted
            | Self::SessionDestroyed
            | Self::SessionDestroyedUnheard
            | Self::KeyDeletedUnheard
            | Self::SessionDestroyedFrozen
            | Self::ServiceForgotten => LOST,
            Self::Kill
            | Self::FreezePastLease
            | Self::FreezePastSession
            | Self::DiskFull
            | Self::LateRequests
            | Self::LateAnswers
            | Self::LostRequests
            | Self::LostAnswers
            | Self::CutAnswers
            | Self::Resets
            | Self::ServerErrors
            | Self::TooManyRequests => MISSED,
            Self::Crash
            | Self::Partition
            | Self::PartitionOfBothLeaders
            | Self::CutOffFromClients
            | Self::CutOffFromStore
            | Self::PortFlaps
            | Self::Deaf
            | Self::Mute
            | Self::PacketLoss
            | Self::AgentRestart
            | Self::AgentLeave
            | Self::ServersTogether
            | Self::ServersInTurn => SHAKEN,
        }
    }
}
