//! Driver: `cargo lab soak`, which runs elections as fast as possible, and checks for resource
//! leaks.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;
use vip_lab::chain;
use vip_lab::cluster::{Cluster, Host, LOCAL_URL, Program, SETTLE_LIMIT, Setup};
use vip_lab::time::until;

use crate::support::leaks::judge::Measures;
use crate::support::leaks::{sample, table};
use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// The arguments of `cargo lab soak`.
#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// How many minutes to run elections
    #[arg(long, value_name = "M", default_value_t = 20)]
    minutes: u64,
    /// Run this executable instead of building the daemon
    #[arg(long, value_name = "PATH")]
    pub(super) daemon: Option<PathBuf>,
}

/// The text below the list of options.
pub(super) const HELP: &str = "\
Runs three virtual hosts, each with a Consul server and the daemon, and requests the next switchover \
as soon as the new leader answers. After every 20 switchovers, web3's daemon is alternately stopped or \
killed, and started again; the daemons on web1 and web2 keep running. Once the cluster has recovered, \
the lab takes a sample: the resident memory, open files, threads and log bytes per election of those \
two daemons, and the number of Consul's sessions, services and keys.

The first quarter of the samples is warm-up. Of the rest, the median of the last third is compared \
with the median of the first third. The exit status is 1 if
- the number of threads, sessions or services has grown;
- the number of open files or keys has grown by more than one (a leader may also be a candidate);
- memory has grown by more than 3 % and 256 KiB, or the log per election by more than 25 %;
- two hosts answered for the VIP, or a daemon exited unexpectedly;
- there are too few samples, as in a run of less than a minute.";

/// How many handovers are requested between two samples.
const ROUND: usize = 20;

/// How long it may take until another host answers: after a handover was requested, and after a
/// daemon has died.
const HANDOVER_LIMIT: Duration = Duration::from_secs(20);
const DEATH_LIMIT: Duration = Duration::from_secs(45);

/// How long to wait for a new leader before requesting the handover again.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The host whose daemon is stopped or killed between two samples.
const RESTARTED_HOST: &str = "web3";

/// Runs elections for the configured time. Returns `true` if no resource leaked and no error
/// occurred.
pub(super) fn run(arguments: &Arguments, daemon: PathBuf) -> anyhow::Result<bool> {
    let screen = Screen::new();
    screen.note("three hosts on a switch, with a Consul server and the daemon on each");
    let program = Program::manager(daemon).args([
        format!("--health-url={LOCAL_URL}"),
        "--health-interval=100ms".to_owned(),
    ]);
    let mut cluster = Setup::new()
        .daemon(program)
        .start()
        .context("the cluster did not start")?;
    let start = Instant::now();
    let end = start + Duration::from_secs(60 * arguments.minutes);
    let mut soak = Soak::default();
    let ended = soak.elect(&mut cluster, end, screen);
    let overlap = cluster.breach(start..Instant::now())?;

    let judged = soak.measures.judge();
    screen.table(&table::render(&judged));
    let flat = !judged.is_empty() && judged.iter().all(|judged| judged.is_flat());
    let good = ended.is_ok() && flat && overlap.is_zero();
    screen.verdict(
        good,
        &format!(
            "{} elections in {} s, {} samples, overlap {}: {}",
            soak.elections,
            start.elapsed().as_secs(),
            soak.samples,
            milliseconds(overlap),
            if flat {
                "nothing grew"
            } else {
                "cannot rule out growth"
            }
        ),
    );
    if let Err(error) = &ended {
        screen.bad(&format!("{error:#}"));
        screen.plain(&cluster.logs());
    }
    Ok(good)
}

/// The progress so far.
#[derive(Default)]
struct Soak {
    elections: usize,
    samples: usize,
    endings: usize,
    measures: Measures,
}

impl Soak {
    fn elect(&mut self, cluster: &mut Cluster, end: Instant, screen: Screen) -> anyhow::Result<()> {
        let mut leader = cluster.settle(SETTLE_LIMIT)?;
        screen.good(&format!("{leader} leads"));
        let immortal = cluster
            .others(RESTARTED_HOST)
            .map(process)
            .collect::<Vec<_>>();
        let mut said = Instant::now();
        while Instant::now() < end {
            for _ in 0..ROUND {
                leader = self.hand_over(cluster, &leader)?;
            }
            self.end_and_start(cluster, &leader)?;
            leader = cluster.settle(SETTLE_LIMIT)?;
            wait_for_candidates(cluster, &leader)?;
            let alive: Vec<_> = cluster.others(RESTARTED_HOST).map(process).collect();
            anyhow::ensure!(alive == immortal, "a daemon exited unexpectedly");
            let sample = sample::take(cluster, cluster.others(RESTARTED_HOST))?;
            self.samples += 1;
            self.measures.add(self.elections, sample);
            if said.elapsed() > Duration::from_secs(60) {
                said = Instant::now();
                screen.note(&format!("{} elections", self.elections));
            }
        }
        Ok(())
    }

    /// Makes the leader hand over to the best candidate, and returns the new leader.
    fn hand_over(&mut self, cluster: &mut Cluster, leader: &str) -> anyhow::Result<String> {
        wait_for_candidates(cluster, leader)?;
        let asked = Instant::now();
        loop {
            cluster.switch_over("")?;
            match cluster.wait_for_successor(asked, leader, TIMEOUT) {
                Ok(answer) => {
                    self.elections += 1;
                    return Ok(answer.by.to_string());
                }
                // The leader drops a request that arrives before it knows a candidate.
                Err(_) if asked.elapsed() < HANDOVER_LIMIT => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Stops or kills the daemon of `RESTARTED_HOST`, and starts it again. If that host was the
    /// leader, waits for a takeover first.
    fn end_and_start(&mut self, cluster: &mut Cluster, leader: &str) -> anyhow::Result<()> {
        let ending = Instant::now();
        self.endings += 1;
        if self.endings.is_multiple_of(2) {
            cluster.kill_daemon(RESTARTED_HOST)?;
        } else {
            let status = cluster.stop_daemon(RESTARTED_HOST)?;
            anyhow::ensure!(
                status.success(),
                "{RESTARTED_HOST}'s daemon ended with {status} after SIGTERM"
            );
        }
        if leader == RESTARTED_HOST {
            cluster.wait_for_successor(ending, RESTARTED_HOST, DEATH_LIMIT)?;
            self.elections += 1;
        }
        Ok(cluster.start_daemon(RESTARTED_HOST)?)
    }
}

fn wait_for_candidates(cluster: &Cluster, leader: &str) -> anyhow::Result<()> {
    let what = "every other host to be a candidate";
    Ok(until(what, HANDOVER_LIMIT, || candidates(cluster, leader))?)
}

/// Returns an error if a host that does not lead is not a candidate yet.
fn candidates(cluster: &Cluster, leader: &str) -> Result<(), String> {
    for host in cluster.others(leader) {
        let (name, key) = (host.name(), cluster.key());
        let entry = host.agent().key(&format!("{key}/candidates/{name}"));
        let entry = entry.map_err(|error| chain(&error))?;
        if entry.is_none_or(|entry| entry.session.is_none()) {
            return Err(format!("{name} is not a candidate"));
        }
    }
    Ok(())
}

fn process(host: &Host) -> (String, Option<u32>) {
    (host.name().to_owned(), host.daemon().id())
}
