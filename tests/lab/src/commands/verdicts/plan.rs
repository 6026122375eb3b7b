//! Pure: randomly chooses a round's cluster layout, its hidden defect, and the machine to power
//! off.

use std::fmt;

use vip_lab::random::Random;

use crate::support::init_cluster::Role::{self, Leader, Standby, Witness};
use crate::support::init_cluster::{Layout, Networks, Service};

const ROLES: [Role; 3] = [Leader, Standby, Witness];

/// The rotation of defect kinds, so that even a short run covers them all. `Link` occurs twice
/// because it has the most variants.
const TURNS: [Kind; 8] = [
    Kind::None,
    Kind::Port,
    Kind::Link,
    Kind::Disk,
    Kind::Hook,
    Kind::Firewall,
    Kind::Link,
    Kind::Off,
];

/// A kind of defect.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(super) enum Kind {
    Port,
    Link,
    Disk,
    Hook,
    Firewall,
    Off,
    None,
}

/// A hidden defect of a cluster, which the daemons must detect by themselves.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Defect {
    Port(Role),
    Link([Role; 2], Traffic),
    Disk { under: Role, flush_ms: u32 },
    HookFailed,
    HookMissing,
    HookNotExecutable,
    Firewall(Role),
    Off(Role),
    None,
}

/// The traffic that a defective link drops.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Traffic {
    Everything,
    EtcdPeers,
    Heartbeats,
}

/// The plan of one round. Its roles are those at the time when the defect is injected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Plan {
    pub(super) layout: Layout,
    pub(super) raft_leader: Role,
    pub(super) defect: Defect,
    pub(super) victim: Role,
}

impl Kind {
    pub(super) fn of_round(number: u32) -> Self {
        TURNS[number as usize % TURNS.len()]
    }
}

impl Plan {
    /// Generates the plan of round `number`. It is independent of other rounds, so that one round
    /// can be replayed alone.
    pub(super) fn draw(seed: u64, number: u32) -> Self {
        let random = &mut Random::new(Random::new(seed).number() ^ u64::from(number));
        let kind = Kind::of_round(number);
        // Some rounds without a defect also get a hook, to check that a working hook raises no
        // alarm.
        let has_hook = kind == Kind::Hook || (kind == Kind::None && random.chance(30));
        let layout = Layout {
            networks: match random.below(5) {
                0 | 1 => Networks::One,
                2 | 3 => Networks::Two,
                _ => Networks::WitnessApart,
            },
            drops_icmp: random.chance(50),
            has_gateway: random.chance(50),
            service: if has_hook {
                Service::StartedByHook
            } else {
                Service::Checked
            },
        };
        let defect = Defect::draw(kind, random);
        let running = ROLES
            .into_iter()
            .filter(|role| defect != Defect::Off(*role));
        let victim = match random.chance(70) {
            true => defect.worst_loss(),
            false => pick(random, &Vec::from_iter(running)),
        };
        Self {
            layout,
            raft_leader: pick(random, &ROLES),
            defect,
            victim,
        }
    }
}

impl Defect {
    fn draw(kind: Kind, random: &mut Random) -> Self {
        match kind {
            Kind::Port => Self::Port(pick(random, &[Leader, Standby])),
            Kind::Link => Self::Link(
                pick(
                    random,
                    &[[Leader, Standby], [Leader, Witness], [Standby, Witness]],
                ),
                pick(
                    random,
                    &[Traffic::Everything, Traffic::EtcdPeers, Traffic::Heartbeats],
                ),
            ),
            Kind::Disk => Self::Disk {
                under: pick(random, &ROLES),
                flush_ms: pick(random, &[200, 700, 700, 1500]),
            },
            Kind::Hook => pick(
                random,
                &[Self::HookFailed, Self::HookMissing, Self::HookNotExecutable],
            ),
            Kind::Firewall => Self::Firewall(pick(random, &[Leader, Standby])),
            Kind::Off => Self::Off(pick(random, &ROLES)),
            Kind::None => Self::None,
        }
    }

    /// Returns the machine whose failure makes the cluster depend on the defective component.
    fn worst_loss(self) -> Role {
        match self {
            Self::Link([Leader, Standby], Traffic::Everything | Traffic::EtcdPeers) => Witness,
            Self::Link([Leader, Witness], Traffic::Everything | Traffic::EtcdPeers)
            | Self::Port(Leader)
            | Self::Disk { under: Leader, .. }
            | Self::HookFailed
            | Self::Firewall(Leader)
            | Self::Off(Leader) => Standby,
            Self::Link(..)
            | Self::Port(_)
            | Self::Disk { .. }
            | Self::HookMissing
            | Self::HookNotExecutable
            | Self::Firewall(_)
            | Self::Off(_)
            | Self::None => Leader,
        }
    }
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            layout,
            raft_leader,
            defect,
            victim,
        } = self;
        write!(
            out,
            "{defect}, the {victim} dies ({layout}, etcd led by the {raft_leader})"
        )
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(role) => write!(out, "the {role}'s port is dead"),
            Self::Link([one, other], traffic) => {
                let lost = match traffic {
                    Traffic::Everything => "link",
                    Traffic::EtcdPeers => "link for etcd's peers",
                    Traffic::Heartbeats => "heartbeats",
                };
                write!(out, "no {lost} between {one} and {other}")
            }
            Self::Disk { under, flush_ms } => write!(out, "the {under}'s disk takes {flush_ms} ms"),
            Self::HookFailed => write!(out, "the leader's hook has failed"),
            Self::HookMissing => write!(out, "the standby's hook is missing"),
            Self::HookNotExecutable => write!(out, "the standby's hook is not executable"),
            Self::Firewall(role) => write!(out, "the {role}'s firewall drops the service"),
            Self::Off(role) => write!(out, "the {role} is off"),
            Self::None => write!(out, "no defect"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn plans(seed: u64) -> Vec<Plan> {
        (1..=1000).map(|number| Plan::draw(seed, number)).collect()
    }

    #[test]
    fn same_seed_gives_same_rounds() {
        assert_eq!(plans(1), plans(1));
        assert_ne!(plans(1), plans(2));
    }

    #[test]
    fn generated_scenarios_cover_every_kind_of_fault_and_every_cluster_layout() {
        let count =
            |name: fn(&Plan) -> String| BTreeSet::from_iter(plans(1).iter().map(name)).len();
        assert_eq!(
            count(|plan| plan.defect.to_string()),
            2 + 9 + 9 + 3 + 2 + 3 + 1
        );
        assert_eq!(count(|plan| plan.layout.to_string()), 3 * 2 * 2 * 2);
    }

    #[test]
    fn most_generated_scenarios_power_off_the_most_critical_host() {
        let plans = plans(1);
        assert!(
            plans
                .iter()
                .all(|plan| plan.defect != Defect::Off(plan.victim))
        );
        let worst = plans
            .iter()
            .filter(|plan| plan.victim == plan.defect.worst_loss());
        assert!((750..900).contains(&worst.count()));
    }
}
