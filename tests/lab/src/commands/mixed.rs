//! Driver: `cargo lab mixed`, which tests failovers and upgrades in a cluster that runs two
//! versions of the daemon.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use vip_lab::chaos::{self, Fault, Kind, Outcome, Target, Verdicts};
use vip_lab::cluster::{Cluster, LOCAL_URL, Program, SETTLE_LIMIT, Setup};
use vip_lab::time::until;

use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::{align, milliseconds};

/// How long after its death a daemon is started again: about as quickly as by systemd with the
/// project's unit.
const RESTART: Duration = Duration::from_millis(50);

/// The maximum number of switchover attempts before the test fails.
const ATTEMPTS: usize = 3;

/// How long all hosts must have been candidates before one is asked to lead, so that a host that is
/// still recovering from the previous fault does not refuse the switchover.
const STEADY: Duration = Duration::from_secs(2);

/// Faults of a leader of one version, while all other hosts have the other version.
const FAULTS: [(Kind, Target); 8] = [
    (Kind::Drain, Target::Leader),
    (Kind::LocalHealth, Target::Leader),
    (Kind::CheckFlaps, Target::Leader),
    // One standby stops receiving the leader's heartbeats, and queries another host about the
    // leader.
    (Kind::HeartbeatsOneWay, Target::Other(0)),
    (Kind::HeartbeatsOfLeader, Target::Leader),
    (Kind::Kill, Target::Leader),
    (Kind::FreezePastLease, Target::Leader),
    (Kind::Partition, Target::Leader),
];

/// The arguments of `cargo lab mixed`.
#[derive(clap::Args, Debug)]
pub(super) struct Arguments {
    /// The vip-elector executable of the previous release
    #[arg(long, value_name = "PROGRAM")]
    with: PathBuf,
    /// Run this executable instead of building the daemon
    #[arg(long, value_name = "PATH")]
    daemon: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn daemon(&self) -> Option<PathBuf> {
        self.daemon.clone()
    }

    /// Returns the path of the other version's executable, in a form that is also valid in the
    /// sandbox.
    pub(super) fn other(&self) -> anyhow::Result<PathBuf> {
        let path = self.with.canonicalize();
        path.with_context(|| format!("cannot find the other version, {}", self.with.display()))
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Version {
    /// The version given with `--with`.
    Other,
    /// The version built from this source.
    This,
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Other => "other",
            Self::This => "this",
        })
    }
}

/// Runs the test. Returns `true` if there was no split brain, all operator commands succeeded, and
/// no leader lost the lock when it was upgraded.
pub(super) fn run(this: PathBuf, other: PathBuf) -> anyhow::Result<bool> {
    let screen = Screen::new();
    screen.note("three hosts with a Consul server and the other version's daemon on each");
    let cluster = Setup::new()
        .daemon(program(&other))
        .supervised(RESTART)
        .start()
        .context("the cluster did not start")?;
    let hosts = cluster.hosts().iter();
    let versions = hosts.map(|host| (host.name().to_owned(), Version::Other));
    let mut fleet = Fleet {
        versions: versions.collect(),
        cluster,
        programs: (this, other),
        rows: vec![HEADINGS.map(str::to_owned)],
        failed: 0,
        screen,
    };
    let start = Instant::now();
    let ended = fleet.play();
    let overlap = fleet.cluster.breach(start..Instant::now())?;
    screen.table(&align(&fleet.rows, FIRST_NUMBER));
    if let Err(error) = &ended {
        screen.bad(&format!("{error:#}"));
    }
    let good = ended.is_ok() && fleet.failed == 0 && overlap.is_zero();
    if !good {
        let kept = logs::keep(&fleet.cluster, "mixed").context("the logs could not be kept")?;
        screen.plain(&format!("logs: {}", kept.display()));
    }
    screen.verdict(
        good,
        &format!(
            "{} rounds, {} failed; two hosts answered at the same time for {}",
            fleet.rows.len() - 1,
            fleet.failed,
            milliseconds(overlap)
        ),
    );
    Ok(good)
}

fn program(path: &Path) -> Program {
    Program::manager(path).proxied().args([
        "--log-level=debug".to_owned(),
        format!("--health-url={LOCAL_URL}"),
        "--health-interval=100ms".to_owned(),
    ])
}

/// Returns whether a round had no split brain or daemon crash, and the cluster recovered. Outage
/// times are not checked, because the other version may be slower.
fn keeps_the_promise(outcome: &Outcome) -> bool {
    outcome.overlap.is_zero() && outcome.deaths == 0 && outcome.settled.is_ok()
}

const HEADINGS: [&str; 7] = [
    "what", "host", "leader", "others", "after", "outage", "overlap",
];
/// The columns from this one on hold numbers.
const FIRST_NUMBER: usize = 5;

/// The cluster, and the version of each host.
struct Fleet {
    cluster: Cluster,
    versions: BTreeMap<String, Version>,
    programs: (PathBuf, PathBuf),
    rows: Vec<[String; 7]>,
    failed: usize,
    screen: Screen,
}

impl Fleet {
    /// Upgrades a cluster from the other version to this one, host by host, and then downgrades one
    /// host.
    fn play(&mut self) -> anyhow::Result<()> {
        let first = self.cluster.settle(SETTLE_LIMIT)?;
        let others = self.cluster.others(&first);
        let others: Vec<String> = others.map(|host| host.name().to_owned()).collect();
        self.replace(&first, Version::This, &first)?;
        self.try_faults(&first)?;
        let last = &others[1];
        self.lead(&first)?;
        self.replace(&others[0], Version::This, &first)?;
        self.try_faults(last)?;
        self.lead(last)?;
        self.replace(last, Version::This, last)?;
        // Downgrade only a standby, because the manual requires draining a host before a downgrade.
        self.lead(&first)?;
        self.replace(last, Version::Other, &first)?;
        Ok(())
    }

    /// Injects every fault while the host `alone` leads. It is the only host that runs its version.
    fn try_faults(&mut self, alone: &str) -> anyhow::Result<()> {
        for (kind, target) in FAULTS {
            self.lead(alone)?;
            self.round(kind, target, alone)?;
        }
        Ok(())
    }

    /// Makes `host` the leader, with the `switchover` command of that host's version.
    fn lead(&mut self, host: &str) -> anyhow::Result<()> {
        for _ in 0..ATTEMPTS {
            let leader = self.cluster.settle(SETTLE_LIMIT)?;
            let others = self.cluster.others(&leader);
            let Some(place) = others
                .map(|other| other.name())
                .position(|name| name == host)
            else {
                return Ok(());
            };
            self.wait_until_steady()?;
            self.round(Kind::SwitchoverByCommand, Target::Other(place), &leader)?;
        }
        anyhow::bail!("{host} is not the leader after {ATTEMPTS} switchover requests")
    }

    fn wait_until_steady(&self) -> anyhow::Result<()> {
        let mut since = Instant::now();
        Ok(until(
            "every host to stay a candidate",
            SETTLE_LIMIT,
            || {
                self.cluster
                    .ready()
                    .inspect_err(|_| since = Instant::now())?;
                match since.elapsed() >= STEADY {
                    true => Ok(()),
                    false => Err("a host has only just become a candidate".to_owned()),
                }
            },
        )?)
    }

    /// Upgrades or downgrades a host as a package does: the program is replaced, and the process is
    /// killed.
    fn replace(&mut self, host: &str, version: Version, leader: &str) -> anyhow::Result<()> {
        let path = match version {
            Version::This => &self.programs.0,
            Version::Other => &self.programs.1,
        };
        self.cluster.install_daemon(host, program(path))?;
        self.screen
            .fault(&format!("{host} gets {version} version's executable"));
        let others = self.cluster.others(leader);
        let place = others
            .map(|other| other.name())
            .position(|name| name == host);
        let target = place.map_or(Target::Leader, Target::Other);
        let settled = self.round(Kind::KillSupervised, target, leader)?;
        self.versions.insert(host.to_owned(), version);
        if settled != leader {
            self.fail(&format!("{leader} led before {host} was replaced"));
        }
        Ok(())
    }

    /// Injects one fault, and returns the host that leads after it.
    fn round(&mut self, kind: Kind, target: Target, leader: &str) -> anyhow::Result<String> {
        let fault = Fault {
            kind,
            target,
            after: 0,
            pace: 100,
        };
        let screen = self.screen;
        let outcome = chaos::run(
            &mut self.cluster,
            &[fault],
            leader,
            Verdicts::Unread,
            |faults, leader| {
                for (kind, host) in faults {
                    screen.fault(&format!("{kind}: {host}, while {leader} leads"));
                }
            },
        )?;
        self.rows.push(self.row(kind, &outcome));
        for said in outcome.impossible.iter().map(|(_, reason)| reason) {
            self.fail(said);
        }
        for said in outcome.refused.iter().chain(&outcome.damage) {
            self.fail(said);
        }
        if !keeps_the_promise(&outcome) {
            self.fail(&format!("{outcome:?}"));
        }
        let settled = outcome.settled?;
        self.screen.good(&format!("{settled} leads"));
        Ok(settled)
    }

    fn row(&self, kind: Kind, outcome: &Outcome) -> [String; 7] {
        let version = |host: &str| match self.versions.get(host) {
            Some(version) => format!("{host}, {version}"),
            None => host.to_owned(),
        };
        let victim = outcome.faults.first().map_or("", |(_, host)| host);
        let others = self.cluster.others(&outcome.leader);
        let others = others.filter_map(|host| self.versions.get(host.name()));
        let others: Vec<String> = others.map(ToString::to_string).collect();
        [
            kind.to_string(),
            victim.to_owned(),
            version(&outcome.leader),
            others.join(" "),
            outcome
                .settled
                .as_ref()
                .map_or("nobody".to_owned(), |leader| version(leader)),
            milliseconds(outcome.outage),
            milliseconds(outcome.overlap),
        ]
    }

    fn fail(&mut self, why: &str) {
        self.failed += 1;
        self.screen.bad(why);
    }
}
