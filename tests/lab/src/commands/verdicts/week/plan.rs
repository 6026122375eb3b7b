//! Pure: generates the events of the `--week` test from a seed.

use std::fmt;
use std::time::Duration;

use vip_lab::random::Random;

use crate::support::init_cluster::{Role, WITNESS};

pub(super) const LOSS_PERCENT: u8 = 5;

/// A routine event in a healthy cluster, with its duration where it has one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Event {
    Switchover,
    /// Every daemon reloads its configuration.
    Reload,
    /// The daemon of the machine with this role is restarted.
    Restart(Role),
    /// The machine shuts down cleanly, stays off for this time, and boots.
    Reboot(Role, Duration),
    /// The machine's processes are suspended for this time, and no packet gets through.
    Pause(Role, Duration),
    /// The switch drops all traffic for this time.
    Blink(Duration),
    Loss(Duration),
}

/// Generates the list of events. The set of events is fixed, and the seed decides their order and
/// durations.
pub(super) fn draw(seed: u64) -> Vec<Event> {
    let mut random = Random::new(seed);
    let mut seconds = |from: u64, to: u64| {
        Duration::from_millis(from * 1000 + random.below((to - from) * 1000 + 1))
    };
    // Reboot the leader last, so that the roles do not change until each machine has been rebooted.
    let roles = [Role::Witness, Role::Standby, Role::Leader];
    let reboots = roles.map(|role| Event::Reboot(role, seconds(4, 10)));
    let mut events = Vec::from(roles.map(Event::Restart));
    events.extend(roles.map(|role| Event::Pause(role, seconds(1, 4))));
    for blink in [seconds(1, 2), seconds(3, 4)] {
        events.extend([
            Event::Switchover,
            Event::Reload,
            Event::Blink(blink),
            Event::Loss(seconds(15, 20)),
        ]);
    }
    random.shuffle(&mut events);
    let (before, after) = events.split_at(random.below(events.len() as u64) as usize);
    [before, &reboots, after].concat()
}

impl Event {
    /// Returns the index of the machine that this event affects, or `leader` for an event that has
    /// no single target.
    pub(super) fn target(self, leader: usize) -> usize {
        match self {
            Self::Restart(role) | Self::Reboot(role, _) | Self::Pause(role, _) => match role {
                Role::Leader => leader,
                Role::Standby => 1 - leader,
                Role::Witness => WITNESS,
            },
            Self::Switchover | Self::Reload | Self::Blink(_) | Self::Loss(_) => leader,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Switchover => write!(out, "switchover"),
            Self::Reload => write!(out, "reload"),
            Self::Restart(role) => write!(out, "restart of the {role}"),
            Self::Reboot(role, time) => write!(out, "reboot of the {role}, off for {time:.1?}"),
            Self::Pause(role, time) => write!(out, "pause of the {role} for {time:.1?}"),
            Self::Blink(time) => write!(out, "blink of the network for {time:.1?}"),
            Self::Loss(time) => write!(out, "{LOSS_PERCENT} % loss for {time:.1?}"),
        }
    }
}
