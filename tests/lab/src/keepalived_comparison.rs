//! Driver: compares keepalived with vip-elector on one pair of generated `keepalived.conf` files.
//!
//! Two hosts run keepalived, two others run vip-elector with the imported files, and both pairs go
//! through the same sequence of events.

mod file;
mod judge;
mod plan;
mod site;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use self::judge::{Judge, Subject, View, holders};
use self::plan::{Group, HOSTS, Plan};
use self::site::{Program, Site};
use crate::time::since_start;

/// How long each step is observed, in addition to the configured check and preemption delays. Both
/// programs move a VIP in about 2 s.
const WATCH: Duration = Duration::from_millis(3_500);
/// A state has settled when it has lasted this long.
const QUIET: Duration = Duration::from_millis(1_500);
/// A difference between the two programs is reported if it persists for this long.
const LIMIT: Duration = Duration::from_secs(20);

/// The result of comparing keepalived with vip-elector on one pair of config files.
#[derive(Debug)]
pub enum Outcome {
    /// Both programs reached the same state after every step.
    Same,
    /// `vip-elector import` rejected a line, with this message.
    Refused(String),
    /// The programs differ only in these ways, all of which the import warned about.
    Named(BTreeSet<&'static str>),
    /// The programs differ in a way that the import did not warn about. The text lists the
    /// differences, the steps and the files.
    Unnamed(String),
}

/// Runs the comparison that `seed` generates, and writes its logs to `logs`. Must be called in a
/// sandbox, which runs with different seeds may share.
pub fn play(seed: u32, daemon: &Path, logs: &Path) -> Result<Outcome> {
    let plan = Plan::draw(seed.into());
    let place = format!("/run/pair{seed}");
    let directory = Path::new(&place);
    fs::create_dir(directory)?;
    fs::create_dir_all(logs)?;
    for (name, text) in file::SCRIPTS {
        fs::write(directory.join(name), text)?;
        fs::set_permissions(directory.join(name), fs::Permissions::from_mode(0o755))?;
    }
    let (mut imports, mut shown) = (Vec::new(), String::new());
    for (host, name) in HOSTS.iter().enumerate() {
        let (name, text) = (format!("{name}.conf"), file::render(&plan, host, &place));
        fs::write(directory.join(&name), &text)?;
        let output = Command::new(daemon)
            .args(["import", &name])
            .current_dir(directory)
            .output();
        let output = output.with_context(|| format!("cannot run {}", daemon.display()))?;
        let (printed, said) = (
            String::from_utf8(output.stdout)?,
            String::from_utf8(output.stderr)?,
        );
        write!(
            shown,
            "--- {name}\n{text}--- import {name}\n{printed}{said}"
        )?;
        fs::write(logs.join("files.log"), &shown)?;
        if !output.status.success() {
            let names_line = said
                .split(&format!("{name}:"))
                .skip(1)
                .any(|rest| rest.starts_with(char::is_numeric));
            ensure!(
                names_line,
                "the import failed without naming a line: {said}"
            );
            return Ok(Outcome::Refused(said.trim().replace('\n', " ")));
        }
        imports.push(printed);
    }
    let files: Vec<_> = imports.iter().map(|printed| split(printed)).collect();
    let told = |group| imports.iter().all(|printed| names_weight(printed, group));
    let mut story = Story {
        judge: Judge::new(
            &plan,
            plan.groups.iter().map(told).collect(),
            imports
                .iter()
                .all(|printed| printed.contains("\n# [hooks] ")),
        ),
        theirs: Site::new(format!("k{seed}"), Program::Keepalived, directory, logs)?,
        ours: Site::new(
            format!("v{seed}"),
            Program::Ours(daemon, &files),
            directory,
            logs,
        )?,
        reported: BTreeSet::new(),
        steps: String::new(),
    };
    let outcome = story.play(&plan);
    fs::write(logs.join("steps.log"), &story.steps)?;
    let mut outcome = outcome?;
    if let Outcome::Unnamed(text) = &mut outcome {
        write!(text, "--- steps\n{}{shown}", story.steps)?;
    }
    Ok(outcome)
}

/// Returns the files in the output of `import`: one for all groups, or one for each if only some
/// need root.
fn split(printed: &str) -> Vec<String> {
    let parts = printed.split("# /etc/vip-elector/");
    let files = parts.filter(|part| part.contains("\ntrigger-key:"));
    files
        .map(|part| {
            if part == printed {
                part.to_owned()
            } else {
                format!("# {part}")
            }
        })
        .collect()
}

fn names_weight(printed: &str, group: &Group) -> bool {
    let address = format!("{}/", group.instances[0].address());
    printed.lines().any(|line| line.starts_with("# [weight] "))
        && split(printed)
            .iter()
            .flat_map(|file| file.split("\n      ip: "))
            .any(|settings| {
                settings.contains(&address) && settings.contains("  health-mode: prefer\n")
            })
}

/// Returns the VIPs that are on both vip-elector hosts at once.
fn doubled(view: &View) -> BTreeSet<Ipv4Addr> {
    &view.ours[0].addresses & &view.ours[1].addresses
}

struct Story<'a> {
    judge: Judge<'a>,
    theirs: Site<'a>,
    ours: Site<'a>,
    /// The differences that have already been reported. Later steps do not wait for them to
    /// disappear.
    reported: BTreeSet<Subject>,
    steps: String,
}

impl Story<'_> {
    fn play(&mut self, plan: &Plan) -> Result<Outcome> {
        let (mut named, mut unnamed, mut holder) = (BTreeSet::new(), String::new(), 0);
        for scene in &plan.scenes {
            for &(role, event) in scene {
                let host = (holder + role) % 2;
                let step = format!("{event:?} on {}", HOSTS[host]);
                writeln!(
                    self.steps,
                    "{:9.3} {step}",
                    since_start(Instant::now()).as_secs_f64()
                )?;
                self.judge.note(host, event);
                self.theirs.apply(plan, host, event)?;
                self.ours.apply(plan, host, event)?;
                let view = self.settle(plan.timers(event) + WATCH)?;
                writeln!(
                    self.steps,
                    "  keepalived {:?}\n  ours       {:?}",
                    view.theirs, view.ours
                )?;
                let found = self.judge.compare(&view);
                self.judge.past.push(view);
                named.extend(found.named);
                for (subject, text) in found.unnamed {
                    if self.reported.insert(subject.clone()) {
                        writeln!(
                            unnamed,
                            "  step {}, {step}: {subject:?}: {text}",
                            self.judge.past.len()
                        )?;
                    }
                    // Stop once the VIP is on different hosts, because all later differences would
                    // follow from that.
                    if matches!(subject, Subject::Address(_)) {
                        return Ok(Outcome::Unnamed(unnamed));
                    }
                }
            }
            // All hosts are healthy at the end of a scene, so the VIP must be somewhere. Otherwise
            // two broken setups would compare as equal.
            holder = *holders(&self.ours.look()?, &plan.groups[0].instances[0])
                .first()
                .context("neither program has the address")?;
        }
        Ok(match (unnamed.is_empty(), named.is_empty()) {
            (true, true) => Outcome::Same,
            (true, false) => Outcome::Named(named),
            (false, _) => Outcome::Unnamed(unnamed),
        })
    }

    /// Observes both setups for at least `least`, and then until their states are stable and agree,
    /// or the timeout expires.
    fn settle(&mut self, least: Duration) -> Result<View> {
        let began = Instant::now();
        // Discard the records of checks that were already running at the time of the event.
        sleep(Duration::from_secs(1));
        self.theirs.forget_runs()?;
        self.ours.forget_runs()?;
        let (mut last, mut changed) = (View::default(), began);
        while began.elapsed() < least + 2 * LIMIT {
            let view = View {
                theirs: self.theirs.look()?,
                ours: self.ours.look()?,
            };
            // Require the duplicate in two consecutive polls. The hosts are read sequentially, so
            // one poll may see a moving VIP on both.
            if let Some(address) = doubled(&view).intersection(&doubled(&last)).next() {
                anyhow::bail!("both hosts of vip-elector have {address}");
            }
            if view != last {
                (last, changed) = (view, Instant::now());
            }
            let agrees = self
                .judge
                .compare(&last)
                .unnamed
                .keys()
                .all(|subject| self.reported.contains(subject));
            if changed.elapsed() >= QUIET && began.elapsed() >= if agrees { least } else { LIMIT } {
                return Ok(last);
            }
            sleep(Duration::from_millis(250));
        }
        anyhow::bail!("the hosts do not come to rest")
    }
}
