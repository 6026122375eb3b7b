//! Pure: converts keepalived's `notify` scripts into hooks, and determines the user that each
//! script runs as.

use std::collections::BTreeMap;

use super::super::group::Group;
use super::command::{arguments, quoted, shell_line};
use super::directive::Directive;
use super::notes::Difference;

/// The priority that VRRP reserves for the "address owner".
pub(super) const OWNER: i64 = 255;

const AT_STOP: &str = "vip-elector runs no script for STOP, and stopping keepalived could run a script that stops your service. On the master, remove `notify_stop` and `notify` from keepalived.conf and reload keepalived before you stop it";

/// A callback that examines the script files run by a check or hook, and attaches any findings to
/// the given directive.
pub(super) type Inspect<'a> = &'a dyn Fn(&Directive, &[String]);

/// Each vip-elector hook, with the corresponding keepalived directive and VRRP state.
const HOOKS: [(&str, &str, &str); 3] = [
    ("on-leader", "notify_master", "MASTER"),
    ("on-standby", "notify_backup", "BACKUP"),
    ("on-fault", "notify_fault", "FAULT"),
];

/// A converter from keepalived's scripts to a group's health checks and hooks.
pub(super) struct Scripts<'a> {
    /// All top-level blocks of the file, by keyword and name.
    pub(super) defined: &'a BTreeMap<(&'a str, &'a str), &'a Directive>,
    /// The group's `vrrp_instance` blocks, followed by its `vrrp_sync_group` if it has one.
    pub(super) parts: &'a [&'a Directive],
    pub(super) script_user: Option<&'a Directive>,
    pub(super) inspect: Inspect<'a>,
    pub(super) group: &'a mut Group,
}

impl Scripts<'_> {
    pub(super) fn add_hooks(&mut self) {
        for line in self.parts.iter().flat_map(|part| part.all("notify_stop")) {
            line.take(usize::MAX).warn(Difference::Stop, AT_STOP);
        }
        for (hook, name, state) in HOOKS {
            let mut commands = Vec::new();
            for part in self.parts {
                for name in [name, "notify"] {
                    let mut lines = part.all(name);
                    let Some(line) = lines.next() else { continue };
                    lines.for_each(|line| line.skip_with_note("only the first such line applies"));
                    let Some(mut words) = arguments(line) else {
                        continue;
                    };
                    (self.inspect)(line, &words);
                    if name == "notify" {
                        let (kind, priority) = if part.word(0) == "vrrp_instance" {
                            ("INSTANCE", priority(part))
                        } else {
                            ("GROUP", 0)
                        };
                        words.extend(
                            [
                                kind,
                                part.value(1).unwrap_or_default(),
                                state,
                                &priority.to_string(),
                            ]
                            .map(str::to_owned),
                        );
                        line.warn(Difference::Stop, AT_STOP);
                    }
                    part.warn(Difference::Hooks, "a leader that fails or stops first runs the scripts for BACKUP. Scripts run one at a time, and are killed after 10 s unless you set `hook-timeout`");
                    commands.push(self.command(
                        line,
                        &words,
                        (line.words.len() > 2).then_some((line, 2)),
                    ));
                }
            }
            if !commands.is_empty() {
                self.set(hook, commands.join("; "));
            }
        }
    }

    pub(super) fn need_root(&mut self, line: &Directive) {
        if !std::mem::replace(&mut self.group.runs_as_root, true) {
            line.warn(Difference::Root, "to run commands, the daemon runs as root and without a sandbox (drop-in scripts.conf); `health-unit`, `health-port` and `health-url` do not need root");
        }
    }

    /// Returns a shell command that runs `words` as the user that keepalived would use, through
    /// `setpriv` unless that is root.
    ///
    /// If the script has its own user, `user` gives the directive and the index of the word that
    /// names it. Otherwise the global `script_user` applies.
    pub(super) fn command(
        &mut self,
        line: &Directive,
        words: &[String],
        user: Option<(&Directive, usize)>,
    ) -> String {
        self.need_root(line);
        let command = shell_line(words);
        let Some((named, at)) = user.or(self.script_user.map(|line| (line, 1))) else {
            line.note("runs as root; if the user keepalived_script exists, keepalived ran the script as that user, so set it in `script_user`");
            return command;
        };
        let user = quoted(named.value(at).unwrap_or_default());
        let group = named
            .words
            .get(at + 1)
            .and_then(|_| named.value(at + 1))
            .map(quoted);
        if user == "root" && group.as_ref().is_none_or(|group| group == "root") {
            return command;
        }
        let group = group.unwrap_or_else(|| format!("$(id -g {user})"));
        format!("setpriv --reuid={user} --regid={group} --init-groups -- {command}")
    }

    pub(super) fn set(&mut self, key: &str, value: impl Into<serde_json::Value>) {
        self.group.options.push((key.to_owned(), value.into()));
    }
}

pub(super) fn priority(instance: &Directive) -> i64 {
    let is_master = instance
        .last("state")
        .is_some_and(|state| state.word(1) == "MASTER");
    let written = instance
        .last("priority")
        .and_then(|line| line.number(1, 1..=OWNER));
    written.unwrap_or(if is_master { OWNER } else { 100 })
}
