//! Pure: turns what an instance tracks into health checks, and its `notify` scripts into hooks.

use std::collections::{BTreeMap, BTreeSet};

use super::super::group::Group;
use super::command::{arguments, built_in, quoted};
use super::directive::{Directive, duration};

/// Each hook, with keepalived's directive and state.
const HOOKS: [(&str, &str, &str); 3] = [
    ("on-leader", "notify_master", "MASTER"),
    ("on-standby", "notify_backup", "BACKUP"),
    ("on-fault", "notify_fault", "FAULT"),
];

/// Adds checks and hooks to a group.
pub(super) struct Scripts<'a> {
    /// Each `vrrp_script`, by its name.
    pub(super) defined: &'a BTreeMap<&'a str, &'a Directive>,
    /// The group's instances, and last its sync group.
    pub(super) parts: &'a [&'a Directive],
    pub(super) script_user: Option<&'a Directive>,
    pub(super) priority: i64,
    pub(super) group: &'a mut Group,
}

struct Check<'a> {
    line: &'a Directive,
    key: &'static str,
    value: String,
    is_weighted: bool,
    /// A script's interval and timeout in milliseconds, its fall and its rise.
    times: Option<[i64; 4]>,
}

impl<'a> Scripts<'a> {
    pub(super) fn add_hooks(&mut self) {
        for (hook, name, state) in HOOKS {
            let mut commands = Vec::new();
            for part in self.parts {
                for name in [name, "notify"] {
                    let mut lines = part.all(name);
                    let Some(line) = lines.next() else { continue };
                    lines.for_each(|it| it.leave("only the first one counts"));
                    let Some(mut words) = arguments(line) else {
                        continue;
                    };
                    if name == "notify" {
                        let (kind, priority) = if part.word(0) == "vrrp_instance" {
                            ("INSTANCE", self.priority)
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
                        line.note("is never called with STOP: a leader that stops says BACKUP");
                    }
                    part.note("its notify scripts are killed after 10 s; set `hook-timeout` if they need longer");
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

    /// Adds the checks of a group whose addresses are on these interfaces. Returns whether they only prefer.
    pub(super) fn add_checks(&mut self, interfaces: &[&str]) -> bool {
        let (mut checks, mut names) = (Vec::new(), BTreeSet::new());
        for part in self.parts {
            let tracked = part.inside("track_interface");
            checks.extend(tracked.filter_map(|it| self.interface(it, interfaces)));
            for line in part.inside("track_script") {
                if names.insert(&line.words) {
                    checks.extend(self.script(line));
                } else {
                    line.leave("the group has this line already");
                }
            }
        }
        let prefers = checks.iter().all(|it| it.is_weighted);
        for check in checks.iter().filter(|it| it.is_weighted) {
            check.line.note(if prefers {
                "its weight became `health-mode: prefer`: a host that fails hands over to one that passes, whatever their priorities"
            } else {
                "its weight is left out, because another check has none: all must pass, or the host never has the address; `health-mode: prefer` changes that for all"
            });
        }
        let all = Vec::from_iter(checks.iter().filter_map(|it| it.times));
        let interval = all.iter().map(|it| it[0]).min().unwrap_or(1000);
        let [timeout, fall, rise] = [1, 2, 3].map(|at| all.iter().map(|it| it[at]).max());
        let common = [
            interval,
            timeout.unwrap_or(1000),
            fall.unwrap_or(1),
            rise.unwrap_or(1),
        ];
        for check in checks.iter().filter(|it| it.times != Some(common)) {
            check.line.note("all checks share `health-interval`, `health-timeout`, `health-fall` and `health-rise`; see that they suit this one");
        }
        let mut seen = BTreeSet::new();
        checks.retain(|it| seen.insert((it.key, it.value.clone())));
        let of = |key| checks.iter().filter(move |it| it.key == key);
        for key in [
            "health-unit",
            "health-port",
            "health-interface",
            "health-command",
        ] {
            match Vec::from_iter(of(key).map(|it| it.value.as_str())) {
                values if values.is_empty() => {}
                values if values.len() == 1 || key == "health-command" => {
                    self.set(key, values.join(" && "))
                }
                values => self.set(key, values),
            }
        }
        if !checks.is_empty() {
            // The commands run one after the other.
            let together = of("health-command")
                .filter_map(|it| Some(it.times?[1]))
                .sum();
            self.set("health-interval", duration(interval));
            self.set("health-timeout", duration(common[1].max(together)));
            self.set("health-fall", common[2]);
            self.set("health-rise", common[3]);
        }
        prefers && !checks.is_empty()
    }

    fn interface(&self, line: &'a Directive, own: &[&str]) -> Option<Check<'a>> {
        let name = line.value(0)?;
        let (is_weighted, is_reversed) = weight(line, 1, (false, false));
        if is_reversed {
            line.leave("for `reverse`, write a `health-command`");
        } else if own.contains(&name) {
            line.leave("a host never leads while the interface of an address is down");
        } else {
            let is_weighted = is_weighted && !self.syncs_without_weights();
            return Some(Check {
                line,
                key: "health-interface",
                value: name.to_owned(),
                is_weighted,
                times: None,
            });
        }
        None
    }

    fn script(&mut self, line: &'a Directive) -> Option<Check<'a>> {
        let name = line.value(0)?;
        let block = self.defined.get(name).copied();
        if let Some(block) = block.filter(|it| it.block.len() > 100) {
            block.refuse("it has too many lines; look for a missing `}`");
            return None;
        }
        let Some((block, script)) = block.and_then(|it| Some((it, it.last("script")?))) else {
            line.leave(&format!("no `vrrp_script {name}` has a script, so this checks nothing; correct the name to have the check"));
            return None;
        };
        let default = block.last("weight").map(|it| weight(it, 0, (false, false)));
        let (is_weighted, is_reversed) = weight(line, 1, default.unwrap_or_default());
        if is_weighted && (self.priority == 255 || self.syncs_without_weights()) {
            line.leave("keepalived ignores a script with a weight at priority 255 and in a sync group; remove the weight to have the check");
            return None;
        }
        block.take(2);
        let time = |name| block.last(name)?.time().filter(|it| *it > 0);
        let count = |name| {
            block
                .last(name)
                .and_then(|it| it.number(1, 1..=100))
                .unwrap_or(1)
        };
        let interval = time("interval").unwrap_or(1000);
        let mut times = [
            interval,
            time("timeout").unwrap_or(interval),
            count("fall"),
            count("rise"),
        ];
        let words = arguments(script)?;
        let (key, mut value) = match built_in(script, &words).filter(|_| !is_reversed) {
            Some((key, value)) => {
                script.note(&format!(
                    "became `{key}`, which asks the same without a script"
                ));
                block
                    .all("user")
                    .for_each(|it| it.leave("no script is run"));
                (key, value)
            }
            None => (
                "health-command",
                self.command(script, &words, block.last("user").map(|it| (it, 1))),
            ),
        };
        if is_reversed {
            value.insert_str(0, "! ");
            times.swap(2, 3);
        }
        Some(Check {
            line,
            key,
            value,
            is_weighted,
            times: Some(times),
        })
    }

    fn syncs_without_weights(&self) -> bool {
        self.parts.last().is_some_and(|it| {
            let allowed = it
                .all("sync_group_tracking_weight")
                .chain(it.all("global_tracking"))
                .next();
            it.word(0) == "vrrp_sync_group" && allowed.map(|it| it.take(1)).is_none()
        })
    }

    /// Returns a line for the shell that runs exactly these words. `user` is where the script's own user is named.
    fn command(
        &mut self,
        line: &Directive,
        words: &[String],
        user: Option<(&Directive, usize)>,
    ) -> String {
        self.group.runs_as_root = true;
        let command = Vec::from_iter(words.iter().map(|it| quoted(it))).join(" ");
        let Some((named, at)) = user.or(self.script_user.map(|it| (it, 1))) else {
            line.note("runs as root; if the host has the user keepalived_script, keepalived took that: name it in `script_user`");
            return command;
        };
        let user = quoted(named.value(at).unwrap_or_default());
        let group = named
            .words
            .get(at + 1)
            .and_then(|_| named.value(at + 1))
            .map(quoted);
        if user == "root" && group.as_ref().is_none_or(|it| it == "root") {
            line.note("runs as root, as before");
            return command;
        }
        line.note(&format!(
            "runs as the user {user}, through setpriv(1); for that, the daemon runs as root"
        ));
        let group = group.unwrap_or_else(|| format!("$(id -g {user})"));
        format!("setpriv --reuid={user} --regid={group} --init-groups -- {command}")
    }

    fn set(&mut self, key: &str, value: impl Into<serde_json::Value>) {
        self.group.options.push((key.to_owned(), value.into()));
    }
}

/// Takes `weight N [reverse]`, and returns whether the check is weighted, and reversed.
fn weight(line: &Directive, at: usize, default: (bool, bool)) -> (bool, bool) {
    if line.word(at) != "weight" {
        return default;
    }
    let is_reversed = match line.word(at + 2) {
        "reverse" | "noreverse" => line.value(at + 2) == Some("reverse"),
        _ => default.1,
    };
    (line.number(at + 1, -254..=254) != Some(0), is_reversed)
}
