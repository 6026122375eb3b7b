//! Driver: runs a generated pair of keepalived.conf under keepalived and, imported, under
//! vip-elector, side by side through one story.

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

/// Each step is watched for this long beyond the files' timers. Both programs move an address in about 2 s.
const WATCH: Duration = Duration::from_millis(3_500);
/// A state has settled when it has lasted this long.
const QUIET: Duration = Duration::from_millis(1_500);
/// A difference counts when it is still there after this time.
const LIMIT: Duration = Duration::from_secs(20);

/// How the two programs compare on one pair.
#[derive(Debug)]
pub enum Outcome {
    /// Every step ended alike.
    Same,
    /// The import refused a line, with this message.
    Refused(String),
    /// They differ only in these ways, which the import has named.
    Named(BTreeSet<&'static str>),
    /// They differ otherwise. The text has the differences, the steps and the files.
    Unnamed(String),
}

/// Plays the pair of `seed`, and leaves its logs in `logs`. Call it in a sandbox, which pairs of
/// different seeds may share.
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

/// Returns the file of each group in the output of `import`.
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
            .any(|file| file.contains(&address) && file.contains("\n  health-mode: prefer"))
}

/// Returns the addresses that both hosts of vip-elector have.
fn doubled(view: &View) -> BTreeSet<Ipv4Addr> {
    &view.ours[0].addresses & &view.ours[1].addresses
}

struct Story<'a> {
    judge: Judge<'a>,
    theirs: Site<'a>,
    ours: Site<'a>,
    /// What has differed once is not waited for again.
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
                    // All else would follow from this.
                    if matches!(subject, Subject::Address(_)) {
                        return Ok(Outcome::Unnamed(unnamed));
                    }
                }
            }
            // All is well at the end of a scene. Two sites that do nothing must not count as alike.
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

    /// Watches for at least `least`, and then until both sites rest in states that agree, or time is up.
    fn settle(&mut self, least: Duration) -> Result<View> {
        let began = Instant::now();
        // A check that was under way at the event says nothing about the time after it.
        sleep(Duration::from_secs(1));
        self.theirs.forget_runs()?;
        self.ours.forget_runs()?;
        let (mut last, mut changed) = (View::default(), began);
        while began.elapsed() < least + 2 * LIMIT {
            let view = View {
                theirs: self.theirs.look()?,
                ours: self.ours.look()?,
            };
            // The hosts are read one after the other, so a single look may catch an address on its way.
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
