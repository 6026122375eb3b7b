//! Applier: runs `systemctl show` to read the state and settings of systemd units.

use std::path::Path;

/// The units of our packages that run a daemon.
pub(crate) const DAEMONS: [&str; 3] = [
    "vip-elector.service",
    "vip-elector@*.service",
    "vip-elector-follow@*.service",
];

const PROPERTIES: &str = "--property=Id,LoadState,ActiveState,SubState,UnitFileState,WantedBy,Result,StatusText,NRestarts,MainPID,\
     ExecMainStartTimestampMonotonic,ExecStart,User,Group,DynamicUser,SupplementaryGroups,AmbientCapabilities,ProtectHome,PrivateTmp,\
     Requires,BindsTo,PartOf,ConsistsOf,Restart,KillMode,Environment,ActiveEnterTimestampMonotonic";

/// What `systemctl show` prints about a unit: one property on each line.
pub(crate) struct Unit(pub(crate) String);

pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Returns the name of the systemd service that this process belongs to, if any.
pub(crate) fn own() -> Option<String> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    let mut names = groups.lines().filter_map(|line| line.rsplit('/').next());
    Some(names.find(|name| name.ends_with(".service"))?.to_owned())
}

/// Returns whether this process is a step of a unit, such as its `ExecStartPre=`. That is assumed if
/// systemd has started the process directly, or if the process belongs to a unit of vip-elector.
pub(crate) fn runs_this_process() -> bool {
    std::env::var_os("INVOCATION_ID").is_some()
        && (std::os::unix::process::parent_id() == 1
            || own().is_some_and(|name| name.starts_with("vip-elector")))
}

/// Returns the units that match `names`. A glob pattern matches only units that are started or
/// enabled.
pub(crate) fn show(names: &[&str]) -> Result<Vec<Unit>, String> {
    let shown = super::output_of(&[&["systemctl", "show", PROPERTIES, "--"], names].concat())
        .map_err(|error| format!("cannot run systemctl: {error}"))?;
    match shown.is_empty() {
        true => Err("no response from systemd".to_owned()),
        false => Ok(shown
            .split("\n\n")
            .map(|block| Unit(block.to_owned()))
            .collect()),
    }
}

/// Returns whether systemd reports that the unit does not exist.
pub(crate) fn is_missing(name: &str) -> bool {
    Unit::named(name).is_some_and(|unit| unit.get("LoadState") == "not-found")
}

impl Unit {
    /// Queries one unit. Returns `None` if systemd does not respond.
    pub(crate) fn named(name: &str) -> Option<Self> {
        show(&[name]).ok()?.pop()
    }

    /// Returns the value of a property, named as in systemd.exec(5) or systemctl(1). The value is
    /// empty if systemd does not show the property.
    pub(crate) fn get(&self, name: &str) -> &str {
        let mut lines = self.0.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default()
    }

    /// Returns a variable that `Environment=` sets; `None` also if its value contains a space.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        let mut variables = self.get("Environment").split(' ');
        variables.find_map(|variable| variable.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns the words of `ExecStart=`, with their variables unexpanded. systemctl prints
    /// `{ path=/usr/bin/a ; argv[]=/usr/bin/a --flag ; ignore_errors=no ; ...`, without quotes.
    pub(crate) fn command_line(&self) -> Option<impl Iterator<Item = &str>> {
        let (_, words) = self.get("ExecStart").split_once("argv[]=")?;
        Some(words.split_once(" ; ")?.0.split(' '))
    }

    /// Returns the path of the program in each `ExecStart=`.
    pub(crate) fn programs(&self) -> impl Iterator<Item = &str> {
        let commands = self.0.lines();
        commands.filter_map(|line| line.strip_prefix("ExecStart={ path=")?.split(' ').next())
    }

    /// Returns whether the unit starts at boot.
    pub(crate) fn is_enabled(&self) -> bool {
        match self.get("UnitFileState") {
            "enabled" => true,
            "indirect" | "static" | "generated" => !self.get("WantedBy").is_empty(),
            _ => false,
        }
    }
}
