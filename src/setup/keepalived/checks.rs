//! Pure: converts keepalived's `track_script`, `track_interface` and `track_process` into health
//! checks.

use std::collections::BTreeSet;

use super::command::{arguments, built_in, quoted};
use super::directive::{Directive, duration};
use super::notes::Difference;
use super::process;
use super::scripts::{OWNER, Scripts, priority};

const COMMAND: &str = "health-command";

struct Check<'a> {
    line: &'a Directive,
    key: &'static str,
    value: String,
    is_weighted: bool,
    /// The check's interval, timeout, fall and rise; `None` for a tracked interface, for which
    /// keepalived has none.
    timing: Option<Timing>,
}

/// The timing of a health check. `interval` and `timeout` are in milliseconds.
#[derive(Clone, Copy, PartialEq)]
struct Timing {
    interval: i64,
    timeout: i64,
    fall: i64,
    rise: i64,
}

const DEFAULT_TIMING: Timing = Timing {
    interval: 1000,
    timeout: 1000,
    fall: 1,
    rise: 1,
};

/// The timeout of a converted `track_process`, in milliseconds. It is generous because the check
/// cannot time out in keepalived, so it must not fail here merely because the machine is busy.
const PROCESS_TIMEOUT: i64 = 10_000;

#[derive(Clone, Copy, Default)]
struct Weight {
    is_set: bool,
    is_reversed: bool,
}

impl<'a> Scripts<'a> {
    /// Adds the group's health checks. `interfaces` are the interfaces of its VIPs, which need no
    /// separate check.
    pub(super) fn add_checks(&mut self, interfaces: &[&str]) {
        let mut checks = Vec::new();
        for part in self.parts {
            checks.extend(
                part.inside("track_interface")
                    .filter_map(|line| self.interface(part, line, interfaces)),
            );
            checks.extend(
                part.inside("track_script")
                    .filter_map(|line| self.script(part, line)),
            );
            checks.extend(
                part.inside("track_process")
                    .filter_map(|line| self.process(part, line)),
            );
        }
        let timing = shared_timing(&checks);
        // If a check is tracked twice, keep the occurrence without a weight.
        checks.sort_by_key(|check| check.is_weighted);
        let mut seen = BTreeSet::new();
        checks.retain(|check| seen.insert((check.key, check.value.clone())));

        let of = |key| checks.iter().filter(move |check| check.key == key);
        for key in ["health-unit", "health-port", "health-interface", COMMAND] {
            match &Vec::from_iter(of(key).map(|check| check.value.as_str()))[..] {
                [] => {}
                [value] => self.set(key, *value),
                _ if key == COMMAND => self.set(key, chained_command(of(key))),
                all => self.set(key, all),
            }
        }
        if !checks.is_empty() {
            let together = of(COMMAND)
                .filter_map(|check| Some(check.timing?.timeout))
                .sum();
            self.set("health-interval", duration(timing.interval));
            self.set("health-timeout", duration(timing.timeout.max(together)));
            self.set("health-fall", timing.fall);
            self.set("health-rise", timing.rise);
        }
        for Check { line, .. } in checks.iter().filter(|check| check.is_weighted) {
            if checks.len() > 1 {
                line.refuse("a weighted check cannot be combined with other checks. vip-elector's checks pass or fail together, so a minor check could hide a failed service or disqualify all hosts. In a copy of the file, set `weight 0` on this line if the service needs this check; otherwise delete the line");
            } else {
                line.warn(Difference::Weight, "the weight was converted to `health-mode: prefer`: a host whose check fails hands over to a host whose check passes, regardless of priorities, `nopreempt` and `preempt_delay`");
                self.set("health-mode", "prefer");
            }
        }
    }

    fn interface(&self, part: &Directive, line: &'a Directive, own: &[&str]) -> Option<Check<'a>> {
        let name = line.value(0)?;
        let mut weight = Weight::default().overridden_by(line, 1);
        if own.contains(&name) {
            line.skip_with_note("a host never leads while the interface of a VIP is down");
            return None;
        }
        weight.is_set &= !self.syncs_without_weights(part);
        let is_weighted = self.is_weighted(part, line, weight)?;
        if weight.is_reversed {
            line.refuse("`reverse` is not supported for an interface; track a script that fails while the interface is up");
        }
        Some(Check {
            line,
            key: "health-interface",
            value: name.to_owned(),
            is_weighted,
            timing: None,
        })
    }

    fn script(&mut self, part: &Directive, line: &'a Directive) -> Option<Check<'a>> {
        let (block, script, weight) = self.definition(line, "vrrp_script", "script")?;
        let is_weighted = self.is_weighted(part, line, weight)?;
        warn_if_defined_late(line, block.take(2));
        let time = |name| block.last(name)?.time().filter(|time| *time > 0);
        let count = |name| block.last(name)?.number(1, 1..=100);
        let interval = time("interval").unwrap_or(DEFAULT_TIMING.interval);
        let timing = Some(Timing {
            interval,
            timeout: time("timeout").unwrap_or(interval),
            fall: count("fall").unwrap_or(1),
            rise: count("rise").unwrap_or(1),
        });
        let words = arguments(script)?;
        let (key, value) = match built_in(script, &words).filter(|_| !weight.is_reversed) {
            Some((key, value)) => {
                script.note(&format!(
                    "converted to `{key}`, which runs the same check without a script"
                ));
                block
                    .all("user")
                    .for_each(|user| user.skip_with_note("no script is run"));
                (key, value)
            }
            None => {
                (self.inspect)(script, &words);
                self.warn_of_own_name(script, &words);
                (
                    COMMAND,
                    self.command(script, &words, block.last("user").map(|user| (user, 1))),
                )
            }
        };
        Some(
            Check {
                line,
                key,
                value,
                is_weighted,
                timing,
            }
            .reversed_if(weight.is_reversed),
        )
    }

    fn process(&mut self, part: &Directive, line: &'a Directive) -> Option<Check<'a>> {
        let (block, process, weight) = self.definition(line, "vrrp_track_process", "process")?;
        let value = process::command(block.take(2), process)?;
        warn_if_defined_late(line, block);
        let tries = |name| {
            let delay = block.last(name).or_else(|| block.last("delay"));
            1 + (delay.and_then(Directive::time).unwrap_or(0) + 999) / 1000
        };
        let timing = Some(Timing {
            timeout: PROCESS_TIMEOUT,
            fall: tries("terminate_delay"),
            rise: tries("fork_delay"),
            ..DEFAULT_TIMING
        });
        process.note("converted to a `health-command`; for a systemd service, use `health-unit`, which does not need root");
        self.need_root(process);
        // Decide whether keepalived applies the weight of this process check. It does not if the
        // check is tracked by a `vrrp_sync_group` in which some instance has priority 255.
        //
        // Either way, the check itself is converted. keepalived never ignores a process check,
        // whereas it may ignore a script that has a weight.
        let is_weighted = weight.is_set && (is_instance(part) || !self.has_owner());
        Some(
            Check {
                line,
                key: COMMAND,
                value,
                is_weighted,
                timing,
            }
            .reversed_if(weight.is_reversed),
        )
    }

    /// Warns if a check script that searches the process list could match vip-elector itself.
    ///
    /// For example, an instance named `haproxy` may get the config file `haproxy.yml`. That name is
    /// on the daemon's command line, so `pgrep -f haproxy` would always succeed.
    fn warn_of_own_name(&self, script: &Directive, words: &[String]) {
        let (name, command) = (&self.group.name, words.join(" "));
        let goes_by_name = ["killall ", "pidof ", "pgrep -x "]
            .iter()
            .any(|program| command.contains(program));
        if !goes_by_name
            && name
                .split(['-', '_'])
                .any(|part| part.len() > "vip".len() && command.contains(part))
        {
            script.warn(Difference::Script, &format!("if the script uses `ps` or `pgrep -f`, it matches {name}.yml in vip-elector's command line and never fails; use `pgrep -x`"));
        }
    }

    /// Looks up the `vrrp_script` or `vrrp_track_process` block that `line` refers to. Returns the
    /// block, its `script` or `process` directive, and the effective weight.
    fn definition(
        &self,
        line: &'a Directive,
        kind: &'static str,
        what: &'static str,
    ) -> Option<(&'a Directive, &'a Directive, Weight)> {
        let name = line.value(0)?;
        let block = self.defined.get(&(kind, name)).copied();
        if let Some(block) = block.filter(|block| block.block.len() > 100) {
            block.refuse("the block has too many lines; look for a missing `}`");
            return None;
        }
        let Some((block, inner)) = block.and_then(|block| Some((block, block.last(what)?))) else {
            line.skip_with_warning(&format!("there is no `{kind} {name}` with a {what}, so this line checks nothing; correct the name to enable the check"));
            return None;
        };
        let default = block
            .last("weight")
            .map(|own| Weight::default().overridden_by(own, 0));
        Some((
            block,
            inner,
            default.unwrap_or_default().overridden_by(line, 1),
        ))
    }

    /// Determines how keepalived treats a tracked script or interface:
    ///
    /// - `Some(true)`: the check's weight adjusts the host's priority.
    /// - `Some(false)`: no weight applies, so a failing check disqualifies the host.
    /// - `None`: keepalived ignores the whole check, because a weight is not allowed here.
    fn is_weighted(&self, part: &Directive, line: &Directive, weight: Weight) -> Option<bool> {
        if !is_instance(part) {
            return Some(weight.is_set && !self.has_owner());
        }
        if weight.is_set && (priority(part) == OWNER || self.syncs_without_weights(part)) {
            line.skip_with_warning("keepalived also ignores a weighted check at priority 255 or in a sync group; remove the weight to enable the check");
            return None;
        }
        Some(weight.is_set)
    }

    fn has_owner(&self) -> bool {
        self.parts
            .iter()
            .any(|part| is_instance(part) && priority(part) == OWNER)
    }

    fn syncs_without_weights(&self, part: &Directive) -> bool {
        let sync = self
            .parts
            .last()
            .filter(|last| is_instance(part) && !is_instance(last));
        sync.is_some_and(|sync| {
            !sync.block.iter().any(|line| {
                ["sync_group_tracking_weight", "global_tracking"].contains(&line.word(0))
            })
        })
    }
}

/// Combines several check commands into one shell command. All run even if one fails, because many
/// scripts also restart their service. The last line of output names a failed check.
fn chained_command<'a>(checks: impl Iterator<Item = &'a Check<'a>>) -> String {
    let each =
        checks.map(|check| format!("{} || bad={}; ", check.value, quoted(check.line.word(0))));
    format!(
        "bad=; {}echo $bad fails; test -z \"$bad\"",
        String::from_iter(each)
    )
}

/// Warns if a check's definition (`block`) comes after the `line` that tracks it.
///
/// keepalived silently ignores such a check, but vip-elector will run it. The check may have been
/// broken for years without anyone noticing.
fn warn_if_defined_late(line: &Directive, block: &Directive) {
    if block.order > line.order {
        let (kind, name) = (block.word(0), block.word(1));
        line.warn(Difference::Script, &format!("keepalived ignores `{kind} {name}`, because it is defined after this line. vip-elector runs the check, so make sure that it passes on each host"));
    }
}

fn is_instance(part: &Directive) -> bool {
    part.word(0) == "vrrp_instance"
}

/// Returns one timing for all checks: the shortest interval, and the largest timeout, fall and
/// rise. Warns on each check whose own timing was different.
fn shared_timing(checks: &[Check<'_>]) -> Timing {
    let shared = checks
        .iter()
        .filter_map(|check| check.timing)
        .reduce(|one, other| Timing {
            interval: one.interval.min(other.interval),
            timeout: one.timeout.max(other.timeout),
            fall: one.fall.max(other.fall),
            rise: one.rise.max(other.rise),
        });
    let shared @ Timing {
        interval,
        fall,
        rise,
        ..
    } = shared.unwrap_or(DEFAULT_TIMING);
    for check in checks
        .iter()
        .filter(|check| check.timing.unwrap_or(DEFAULT_TIMING) != shared)
    {
        check.line.warn(Difference::Timing, &format!("all checks now run every {}, with a shared timeout, fall {fall} and rise {rise}; make sure that this suits each check", duration(interval)));
    }
    shared
}

impl Check<'_> {
    fn reversed_if(mut self, is_reversed: bool) -> Self {
        if is_reversed && let Some(timing) = &mut self.timing {
            self.value.insert_str(0, "! ");
            std::mem::swap(&mut timing.fall, &mut timing.rise);
        }
        self
    }
}

impl Weight {
    /// Returns the `weight N [reverse]` that starts at word `at` of `line`, or `self` if there is
    /// none.
    fn overridden_by(self, line: &Directive, at: usize) -> Self {
        if line.word(at) != "weight" {
            return self;
        }
        Self {
            is_set: line.number(at + 1, -254..=254) != Some(0),
            is_reversed: match line.word(at + 2) {
                "reverse" | "noreverse" => line.value(at + 2) == Some("reverse"),
                _ => self.is_reversed,
            },
        }
    }
}
