//! Pure: the commands that are run when this host's role changes.

use std::time::Duration;

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::{HOOK_TIMEOUT, ON_FAULT, ON_LEADER, ON_STANDBY};
use super::origin::Written;
use super::report::Findings;
use super::resolver::{Resolver, Time, time_within};

/// The role of this host, which selects the hook to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookKind {
    /// This host leads. If it manages the address, it also has the address.
    Leader,
    /// This host no longer leads, or another host leads.
    Standby,
    /// This host does not lead, and could not.
    Fault,
}

impl HookKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Leader, Self::Standby, Self::Fault];

    /// Returns the name that is passed to the hook.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Standby => "standby",
            Self::Fault => "fault",
        }
    }

    /// Returns the option that sets the hook.
    pub const fn hook(self) -> &'static str {
        match self {
            Self::Leader => ON_LEADER.name,
            Self::Standby => ON_STANDBY.name,
            Self::Fault => ON_FAULT.name,
        }
    }
}

/// The hooks: commands for `/bin/sh -c`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hooks {
    /// Run when this host leads.
    pub on_leader: Option<String>,
    /// Run when this host no longer leads, or another host leads.
    pub on_standby: Option<String>,
    /// Run when this host does not lead, and could not.
    pub on_fault: Option<String>,
    /// Timeout of each hook, after which it is killed; 100 ms to 1 h.
    pub timeout: Duration,
}

impl Hooks {
    /// Returns the command of a kind.
    pub fn of(&self, kind: HookKind) -> Option<&str> {
        match kind {
            HookKind::Leader => self.on_leader.as_deref(),
            HookKind::Standby => self.on_standby.as_deref(),
            HookKind::Fault => self.on_fault.as_deref(),
        }
    }

    /// Returns whether any hook is set.
    pub fn are_there(&self) -> bool {
        HookKind::ALL.iter().any(|kind| self.of(*kind).is_some())
    }
}

const TIMEOUT: Duration = Duration::from_secs(10);
const LEAST_TIMEOUT: Duration = Duration::from_millis(100);
const MAX_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// Returns `None` only if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Hooks> {
    let mut resolver = Resolver { layers, findings };
    let on_leader = resolver.text(&ON_LEADER);
    let on_standby = resolver.text(&ON_STANDBY);
    let on_fault = resolver.text(&ON_FAULT);
    let timeout = resolver.option(
        &HOOK_TIMEOUT,
        Time::default(TIMEOUT),
        time_within(LEAST_TIMEOUT..=MAX_TIMEOUT),
    );
    lines.add(ON_LEADER.name, on_leader.as_ref(), |text| one_line(text));
    lines.add(ON_STANDBY.name, on_standby.as_ref(), |text| one_line(text));
    lines.add(ON_FAULT.name, on_fault.as_ref(), |text| one_line(text));
    if on_leader.is_some() || on_standby.is_some() || on_fault.is_some() {
        lines.add(HOOK_TIMEOUT.name, timeout.as_ref(), Time::show);
    } else {
        let without = "on-leader, on-standby or on-fault";
        resolver.warn_without_effect(HOOK_TIMEOUT.name, timeout.as_ref(), without);
    }
    let text = |written: Option<Written>| written.map(|written| written.value);
    Some(Hooks {
        on_leader: text(on_leader),
        on_standby: text(on_standby),
        on_fault: text(on_fault),
        timeout: timeout?.value.duration,
    })
}

fn one_line(command: &str) -> String {
    command.split_whitespace().collect::<Vec<_>>().join(" ")
}
