//! Pure: the fault scenarios of `bench --init`, and the cluster layout that each needs.

use clap::ValueEnum;

use crate::support::init_cluster::{Layout, Networks, Role, Service};

/// A fault, which is a row of the table in docs/benchmarks.md.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, ValueEnum)]
pub(in crate::bench) enum Row {
    /// The leader loses power, and returns
    LeaderDies,
    /// The same, with etcd's leader on that machine
    BothLeadersDie,
    /// The standby loses power together with etcd's leader, and returns
    StandbyDies,
    /// The witness loses power together with etcd's leader, and returns
    WitnessDies,
    /// The leader's daemon is restarted 0.3 s after its standby has died
    RestartWithoutStandby,
    /// The leader's switch port drops all traffic but keeps its carrier; etcd has its own network
    DeadPort,
    /// The leader's firewall drops all incoming traffic
    DeafLeader,
    /// A printer uses the group's second VIP, and the power returns to all machines
    Printer,
    /// A check under `health-mode: prefer` fails on both hosts, four times
    Prefer,
    /// The witness is off, and the leader reboots
    RebootWithoutWitness,
    /// The witness is off, and the leader loses power
    CrashWithoutWitness,
    /// All disks are busy, and the leader loses power
    DiesDuringBackup,
    /// All disks are busy, and the standby stalls for 1 s
    StandbyPausesDuringBackup,
    /// The leader stalls for 1.5 s
    LeaderPauses,
    /// The network drops all traffic for 1 s
    SilentNetwork,
    /// All machines stall for 3 s
    AllPause,
    /// The daemon of a preempting host stalls for 1.5 s, four times
    PreferredStalls,
    /// The switch reboots for 8 s, and the standby's port returns 10 s after the others
    SwitchReboots,
}

impl Row {
    /// Returns its name on the command line and in the results.
    pub(super) fn name(self) -> String {
        self.to_possible_value()
            .map_or_else(String::new, |value| value.get_name().to_owned())
    }

    pub(super) fn applies_to_keepalived(self) -> bool {
        !matches!(self, Self::BothLeadersDie | Self::WitnessDies)
    }

    /// Returns the role of the machine that must host etcd's Raft leader before the fault.
    pub(super) fn raft_leader(self) -> Role {
        match self {
            Self::BothLeadersDie
            | Self::RebootWithoutWitness
            | Self::CrashWithoutWitness
            | Self::SwitchReboots => Role::Leader,
            Self::StandbyDies => Role::Standby,
            Self::LeaderDies
            | Self::WitnessDies
            | Self::RestartWithoutStandby
            | Self::DeadPort
            | Self::DeafLeader
            | Self::Printer
            | Self::Prefer
            | Self::DiesDuringBackup
            | Self::StandbyPausesDuringBackup
            | Self::LeaderPauses
            | Self::SilentNetwork
            | Self::AllPause
            | Self::PreferredStalls => Role::Witness,
        }
    }

    pub(super) fn layout(self) -> Layout {
        Layout {
            networks: match self == Self::DeadPort {
                true => Networks::Two,
                false => Networks::One,
            },
            has_gateway: true,
            ..Layout::plain(Service::Checked)
        }
    }
}
