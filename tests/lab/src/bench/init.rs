//! Driver: `cargo lab bench --init`: measures the set-up that `vip-elector init` and `join` make, beside
//! pairs of keepalived: when a machine dies, or at rest.

mod deaths;

use std::path::Path;
use std::time::{Duration, Instant};

use deaths::Death;
use vip_lab::observer::{Stalls, measure};
use vip_lab::{parts, sandbox};

use super::keepalived::{self, Adverts};
use super::stack::{PROBE_INTERVAL, Programs};
use super::{machine, record, script, table};
use crate::private::{Layout, Role, Service, Site, Software};
use crate::screen::Screen;
use crate::table::{align, milliseconds};

const REST_HEADINGS: [&str; 8] = [
    "program",
    "minutes",
    "moves",
    "longest silence",
    "overlap",
    "etcd's elections",
    "etcd at first",
    "at the end",
];

const DEATH_NOTES: &str = "\
Outage: the longest time without an answer while the machine is dead, which it is for 5 s at least.
Between deaths: the longest one while it comes back, etcd's leader is put in its place, and 2 to 3 s pass.
Elsewhere: on each of the two other machines in turn.";

const REST_NOTES: &str = "Moves: how often a host lost the address, even if it got it back.";

const NOTES: &str = "\
Overlap: how long two living hosts had the address, even a muted one. etcd: the peak of resident memory, of the largest member.
keepalived advertises every second, keepalived-fast every 100 ms. No program checks a service.";

/// What is done with one site.
struct Job {
    program: &'static str,
    software: Software,
    deaths: [Death; 2],
}

/// Lines of a table, and whether vip-elector has passed.
type Findings<const COLUMNS: usize> = (Vec<[String; COLUMNS]>, bool);

/// Plays each death `runs` times, or watches for `rest` minutes. Returns whether everything was
/// measured, two of our hosts never had the address at the same time, and it stayed at rest.
pub(super) fn run(
    programs: &Programs,
    runs: usize,
    rest: Option<u32>,
    out: &Path,
    screen: Screen,
) -> anyhow::Result<bool> {
    let mut jobs = jobs(programs, screen)?;
    let machine = machine::look(&[parts::etcd()?], programs);
    let logs = tempfile::Builder::new()
        .prefix("init-")
        .tempdir_in(out)?
        .keep();
    screen.plain(&format!("the logs: {}", logs.display()));
    sandbox::enter()?;
    let stalls = Stalls::watch()?;
    let ((mut lines, good), notes) = if let Some(minutes) = rest {
        jobs.dedup_by_key(|job| job.program);
        let watch = |job: &Job, site: Site| job.rest(&site, minutes, screen);
        let (rows, good) = side_by_side(&jobs, &logs, REST_HEADINGS, screen, watch);
        ((align(&rows, 1), good), REST_NOTES)
    } else {
        let play = |job: &Job, site| Ok(job.play(site, runs, screen));
        let (rows, good) = side_by_side(&jobs, &logs, deaths::HEADINGS, screen, play);
        ((align(&rows, 3), good), DEATH_NOTES)
    };
    lines.extend(["", notes, NOTES].map(str::to_owned));
    lines.push(format!(
        "{} sites ran side by side, on the same processors and disk.",
        jobs.len()
    ));
    let stall = stalls.longest().map(milliseconds);
    lines.extend(stall.map(|time| format!("The machine stood still for up to {time}.")));
    lines.extend(table::header(
        &machine,
        record::milliseconds(PROBE_INTERVAL),
    ));
    screen.table(&lines);
    std::fs::write(logs.join("report.txt"), lines.join("\n") + "\n")?;
    if !good {
        screen.verdict(
            false,
            "failed: an overlap, a move at rest, or the error above",
        );
    }
    Ok(good)
}

/// Returns a site of ours for each role, and the pairs of keepalived if it is installed.
fn jobs(programs: &Programs, screen: Screen) -> anyhow::Result<Vec<Job>> {
    let death = |role, with_raft_leader| Death {
        role,
        with_raft_leader,
    };
    let ours = Software::Ours {
        daemon: programs.daemon.clone(),
        etcd: parts::etcd()?,
    };
    let mut jobs = Vec::from(
        [Role::Leader, Role::Standby, Role::Witness].map(|role| Job {
            program: "vip-elector",
            software: ours.clone(),
            deaths: [false, true].map(|here| death(role, Some(here))),
        }),
    );
    let nothing = script("true").map_err(anyhow::Error::msg)?;
    for (name, adverts) in [
        ("keepalived", Adverts::Default),
        ("keepalived-fast", Adverts::Fast),
    ] {
        match &programs.keepalived {
            Ok(program) => jobs.push(Job {
                program: name,
                software: Software::Keepalived {
                    program: program.clone(),
                    configuration: keepalived::configuration(adverts, &nothing),
                },
                deaths: [Role::Leader, Role::Standby].map(|role| death(role, None)),
            }),
            Err(why) => screen.bad(&format!("{name} is left out: {why}")),
        }
    }
    Ok(jobs)
}

/// Gives each job a site and a thread, and puts their lines below the `headings`.
fn side_by_side<const COLUMNS: usize>(
    jobs: &[Job],
    logs: &Path,
    headings: [&str; COLUMNS],
    screen: Screen,
    work: impl Fn(&Job, Site) -> anyhow::Result<Findings<COLUMNS>> + Sync,
) -> Findings<COLUMNS> {
    let one = &|job: &Job, letter: char| {
        let layout = Layout::plain(Service::Datagrams(PROBE_INTERVAL));
        let site = Site::start(&letter.to_string(), &job.software, layout, logs, logs);
        let found = site.and_then(|site| work(job, site));
        found.unwrap_or_else(|error| {
            screen.bad(&format!("{}: {error:#}", job.program));
            (Vec::new(), false)
        })
    };
    let (mut rows, mut good) = (vec![headings.map(str::to_owned)], true);
    std::thread::scope(|scope| {
        let start = |(job, letter)| scope.spawn(move || one(job, letter));
        let threads: Vec<_> = jobs.iter().zip('a'..).map(start).collect();
        for thread in threads {
            let (more, passed) = thread.join().unwrap_or_default();
            rows.extend(more);
            good &= passed;
        }
    });
    (rows, good)
}

impl Job {
    fn is_ours(&self) -> bool {
        matches!(self.software, Software::Ours { .. })
    }

    /// Plays the deaths. After an error, the runs so far are still reported.
    fn play(&self, mut site: Site, runs: usize, screen: Screen) -> Findings<9> {
        let (mut rows, mut good) = (Vec::new(), true);
        for death in self.deaths {
            let mut costs = Vec::new();
            let played = (0..runs).try_for_each(|number| {
                let cost = death.play(&mut site, number, screen)?;
                screen.note(&death.row(self.program, &[cost]).join("  "));
                good &= !self.is_ours() || cost.overlap.is_zero();
                costs.push(cost);
                anyhow::Ok(())
            });
            rows.push(death.row(self.program, &costs));
            if let Err(error) = played {
                screen.bad(&format!("{}: {error:#}", self.program));
                return (rows, false);
            }
        }
        (rows, good)
    }

    /// Leaves the site alone. It must still be ready at the end.
    fn rest(&self, site: &Site, minutes: u32, screen: Screen) -> anyhow::Result<Findings<8>> {
        let raft = || self.is_ours().then(|| site.raft_leader()).transpose();
        let memory = || site.etcd_peak().map(|mib| format!("{mib} MiB"));
        let (first_raft, first_memory) = (raft()?, memory());
        screen.note(&format!("{} rests for {minutes} min", self.program));
        let start = Instant::now();
        std::thread::sleep(Duration::from_secs(60) * minutes);
        let (window, tenures) = (start..Instant::now(), site.tenures()?);
        let silences = site.probe.silences(window.clone());
        for silence in &silences {
            let length = milliseconds(silence.length);
            screen.change(
                silence.from,
                &format!("{}: no answer for {length}", self.program),
            );
        }
        let moves = tenures.iter().filter(|it| it.until > Some(start)).count();
        let overlap = measure::overlap(&tenures, &[], window);
        site.settle()?;
        let elections = first_raft
            .zip(raft()?)
            .map(|((_, first), (_, last))| (last - first).to_string());
        let row = [
            self.program.to_owned(),
            minutes.to_string(),
            moves.to_string(),
            milliseconds(measure::longest(&silences)),
            milliseconds(overlap),
            elections.unwrap_or_default(),
            first_memory.unwrap_or_default(),
            memory().unwrap_or_default(),
        ];
        Ok((
            vec![row],
            !self.is_ours() || (moves == 0 && overlap.is_zero()),
        ))
    }
}
