//! Pure: the commands that are run when this host's role changes.

use std::time::Duration;

use vip_core::election::hook::{ConfiguredHooks, Hook};

use super::describe::display_command;
use super::layers::Reader;
use super::options::{
    BEFORE_LEADER, BEFORE_STANDBY, HOOK_TIMEOUT, KEEP_PRIVILEGES, ON_ADDRESS, ON_FAULT, ON_LEADER,
    ON_STANDBY,
};
use super::parse::boolean;
use super::report::Fault;

/// The role of this host, which selects the hook to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookKind {
    /// This host is the leader and, if the daemon manages the VIP, has added it.
    Leader,
    /// This host no longer leads, or another host leads.
    Standby,
    /// This host is not the leader and is unable to lead, for example because it is unhealthy.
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
    /// Must succeed before a new leader adds the VIP.
    pub before_leader: Option<String>,
    /// Run after a leader has removed the VIP, and before it passes the lock on.
    pub before_standby: Option<String>,
    /// Run when this host leads.
    pub on_leader: Option<String>,
    /// Run when this host no longer leads, or another host leads.
    pub on_standby: Option<String>,
    /// Run when this host is not the leader and is unable to lead.
    pub on_fault: Option<String>,
    /// Run each time a VIP has been added to the interface.
    pub on_address: Option<String>,
    /// Timeout of each hook, after which it is killed; 100 ms to 1 h.
    pub timeout: Duration,
}

impl Default for Hooks {
    fn default() -> Self {
        Self {
            before_leader: None,
            before_standby: None,
            on_leader: None,
            on_standby: None,
            on_fault: None,
            on_address: None,
            timeout: HOOK_TIMEOUT.syntax.default,
        }
    }
}

impl Hooks {
    /// The option that sets [`Self::on_address`].
    pub(crate) const ON_ADDRESS: &str = ON_ADDRESS.name;

    /// Returns the command configured for the hook `kind`.
    pub(crate) fn of(&self, kind: HookKind) -> Option<&str> {
        match kind {
            HookKind::Leader => self.on_leader.as_deref(),
            HookKind::Standby => self.on_standby.as_deref(),
            HookKind::Fault => self.on_fault.as_deref(),
        }
    }

    /// Returns the command configured for a hook that a move waits for.
    pub(crate) fn before(&self, hook: Hook) -> Option<&str> {
        match hook {
            Hook::BeforeLeader => self.before_leader.as_deref(),
            Hook::BeforeStandby => self.before_standby.as_deref(),
        }
    }

    /// Returns which of the hooks that a move waits for are set.
    pub(crate) const fn for_election(&self) -> ConfiguredHooks {
        ConfiguredHooks {
            before_leader: self.before_leader.is_some(),
            before_standby: self.before_standby.is_some(),
        }
    }

    /// Returns whether `before-leader` or `before-standby` is set.
    pub(crate) const fn delay_moves(&self) -> bool {
        self.before_leader.is_some() || self.before_standby.is_some()
    }

    /// Returns whether any hook is set.
    pub(crate) fn has_any(&self) -> bool {
        self.delay_moves()
            || self.on_address.is_some()
            || HookKind::ALL.iter().any(|kind| self.of(*kind).is_some())
    }
}

pub(super) fn resolve(reader: &mut Reader<'_>) -> Hooks {
    // A command such as `status` may read the file without the unit's `--manage-vip`.
    let lacks_vip = !reader.manage_vip && !reader.flags.is_for_command;
    let options = [
        BEFORE_LEADER,
        BEFORE_STANDBY,
        ON_LEADER,
        ON_STANDBY,
        ON_FAULT,
        ON_ADDRESS,
    ];
    let commands = options.map(|option| {
        let command = reader.text(&option)?;
        if lacks_vip && Hook::ALL.map(Hook::name).contains(&option.name) {
            let fault = Fault::HookWithoutVip;
            reader
                .findings
                .problem_at(option.name, &command.origin, fault);
        }
        let shown = command.with_value(display_command(&command.value));
        reader.lines.add(option.name, Some(&shown));
        Some(command.value)
    });
    let has_none = commands.iter().all(Option::is_none);
    let unmet = has_none.then_some("a hook, such as on-leader");
    let [
        before_leader,
        before_standby,
        on_leader,
        on_standby,
        on_fault,
        on_address,
    ] = commands;
    Hooks {
        before_leader,
        before_standby,
        on_leader,
        on_standby,
        on_fault,
        on_address,
        timeout: reader.get_unless(unmet, &HOOK_TIMEOUT),
    }
}

/// Reads `keep-privileges`. It can also be set by an environment variable, so that one systemd
/// drop-in (`scripts.conf`) works for every unit.
pub(super) fn keeps_privileges(reader: &mut Reader<'_>) -> bool {
    let written = reader.with_variable(&KEEP_PRIVILEGES, "VIP_ELECTOR_KEEP_PRIVILEGES");
    let keeps = written.and_then(|written| reader.parse(KEEP_PRIVILEGES.name, &written, boolean));
    reader.lines.add(KEEP_PRIVILEGES.name, keeps.as_ref());
    keeps.is_some_and(|keeps| keeps.value)
}
