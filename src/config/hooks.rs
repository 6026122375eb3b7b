//! Pure: the commands that are run when this host's role changes.

use std::time::Duration;

use super::describe::{Lines, display_command};
use super::layers::ConfigLayers;
use super::options::{HOOK_TIMEOUT, KEEP_PRIVILEGES, ON_ADDRESS, ON_FAULT, ON_LEADER, ON_STANDBY};
use super::parse::boolean;
use super::report::Findings;
use super::resolver::{Reader, Resolver};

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
    pub(crate) const fn hook(self) -> &'static str {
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
    /// Run each time that an address has been added.
    pub on_address: Option<String>,
    /// Timeout of each hook, after which it is killed; 100 ms to 1 h.
    pub timeout: Duration,
}

impl Hooks {
    /// The option that sets [`Self::on_address`].
    pub(crate) const ON_ADDRESS: &str = ON_ADDRESS.name;

    /// Returns the command of a kind.
    pub(crate) fn of(&self, kind: HookKind) -> Option<&str> {
        match kind {
            HookKind::Leader => self.on_leader.as_deref(),
            HookKind::Standby => self.on_standby.as_deref(),
            HookKind::Fault => self.on_fault.as_deref(),
        }
    }

    /// Returns whether any hook is set.
    pub(crate) fn are_there(&self) -> bool {
        self.on_address.is_some() || HookKind::ALL.iter().any(|kind| self.of(*kind).is_some())
    }
}

pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Hooks {
    let commands = [ON_LEADER, ON_STANDBY, ON_FAULT, ON_ADDRESS].map(|option| {
        let command = Resolver { layers, findings }.text(&option);
        lines.add(option.name, command.as_ref(), |text| display_command(text));
        command.map(|command| command.value)
    });
    let mut reader = Reader::new(layers, findings, lines).only_if(
        commands.iter().any(Option::is_some),
        "on-leader, on-standby, on-fault or on-address",
    );
    let [on_leader, on_standby, on_fault, on_address] = commands;
    Hooks {
        on_leader,
        on_standby,
        on_fault,
        on_address,
        timeout: reader.get(&HOOK_TIMEOUT),
    }
}

/// The variable is for the drop-in `scripts.conf`, which fits every unit.
pub(super) fn keeps_privileges(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> bool {
    let written = layers.with_variable(&KEEP_PRIVILEGES, "VIP_ELECTOR_KEEP_PRIVILEGES", findings);
    let keeps =
        written.and_then(|it| findings.accept(KEEP_PRIVILEGES.name, &it, boolean(&it.value)));
    lines.add(KEEP_PRIVILEGES.name, keeps.as_ref(), bool::to_string);
    keeps.is_some_and(|it| it.value)
}
