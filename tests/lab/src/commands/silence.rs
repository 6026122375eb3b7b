//! Driver: `cargo lab silence`, which measures client outages while the store is unreachable,
//! restarts, or loses the leader's session.

use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::ValueEnum;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Program, SETTLE_LIMIT, Setup, Store};

use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::{align, milliseconds};

/// The message for the one scenario that is skipped on etcd.
const NO_AGENTS: &str = "agent-leaves: skipped: etcd has no agents";

/// The arguments of `cargo lab silence`.
#[derive(clap::Args, Debug)]
pub(super) struct Arguments {
    /// The scenarios to run [default: all]
    #[arg(long, value_name = "NAMES", value_enum, value_delimiter = ',')]
    scenes: Vec<Scene>,
    /// The store to run on
    #[arg(long, value_enum, default_value_t)]
    pub(super) store: Store,
    /// How many times to run each scenario
    #[arg(long, value_name = "N", default_value_t = 3)]
    runs: u32,
    /// How many seconds the store's servers stay suspended
    #[arg(long, value_name = "N", default_value_t = 15)]
    seconds: u64,
    /// How many seconds to idle first, to measure the gaps that this machine itself causes
    #[arg(long, value_name = "N", default_value_t = 60)]
    quiet: u64,
    /// Also measure the daemon with --vouch=off
    #[arg(long)]
    off: bool,
    /// Run this executable instead of building the daemon
    #[arg(long, value_name = "PATH")]
    daemon: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn daemon(&self) -> Option<PathBuf> {
        self.daemon.clone()
    }
}

/// Something that must not cost the address, except the last one.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Scene {
    /// All of the store's servers are suspended.
    Silent,
    /// All of the store's servers are restarted in turn.
    InTurn,
    /// The Consul agent or etcd member on the leader's host is restarted.
    AgentRestarts,
    /// The Consul agent on the leader's host leaves the cluster, and comes back. Not on etcd.
    AgentLeaves,
    /// The leader's session is destroyed, or its etcd lease is revoked.
    SessionDestroyed,
    /// A standby's host crashes, and the store's raft leader with it.
    StandbyLost,
    /// The leader's host crashes. Another host takes over.
    LeaderLost,
}

impl Scene {
    fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or(String::new(), |value| value.get_name().to_owned())
    }
}

/// Runs all scenarios. Returns `true` if there was no split brain, and only the crash of the
/// leader's host caused an outage.
pub(super) fn run(arguments: &Arguments, daemon: &Path) -> anyhow::Result<bool> {
    let screen = Screen::new();
    let mut rows = vec![["", "runs", "median", "longest", "overlap"].map(str::to_owned)];
    let mut good = true;
    let has_agents = arguments.store == Store::Consul;
    ensure!(
        has_agents || !arguments.scenes.contains(&Scene::AgentLeaves),
        NO_AGENTS
    );
    for mode in [Some("auto"), arguments.off.then_some("off")]
        .into_iter()
        .flatten()
    {
        screen.title(&format!("--vouch={mode}"));
        let program = Program::manager(daemon)
            .args([format!("--vouch={mode}"), "--log-level=debug".to_owned()]);
        let mut cluster = Setup::new()
            .store(arguments.store)
            .daemon(program)
            .start()?;
        cluster.settle(SETTLE_LIMIT)?;
        // Wait for the standbys to start vouching for the leader, which they do once all are ready.
        sleep(Duration::from_secs(3));
        let quiet = Instant::now();
        sleep(Duration::from_secs(arguments.quiet));
        let quiet = cluster.outage(quiet..Instant::now());
        rows.push(row(mode, "nothing", &[quiet], Duration::ZERO));
        let scenes = match &*arguments.scenes {
            [] => Scene::value_variants(),
            some => some,
        };
        for scene in scenes {
            if *scene == Scene::AgentLeaves && !has_agents {
                continue;
            }
            screen.fault(&scene.name());
            let (mut gaps, mut overlap) = (Vec::new(), Duration::ZERO);
            for _ in 0..arguments.runs {
                let start = Instant::now();
                let leader = cluster.settle(SETTLE_LIMIT)?;
                let from = play(&mut cluster, *scene, &leader, arguments.seconds)?;
                let settled = cluster.settle(SETTLE_LIMIT);
                let gap = cluster.outage(from..Instant::now());
                overlap = overlap.max(cluster.breach(start..Instant::now())?);
                screen.note(&format!("no response for {}", milliseconds(gap)));
                let is_lost = *scene == Scene::LeaderLost || mode == "off";
                let is_bad = gap > quiet.max(Duration::from_millis(50)) && !is_lost;
                if is_bad || settled.is_err() || !overlap.is_zero() {
                    good = false;
                    let kept = logs::keep(&cluster, "silence");
                    let kept = kept.context("the logs could not be kept")?;
                    screen.bad(&format!("logs: {}", kept.display()));
                }
                settled?;
                gaps.push(gap);
            }
            rows.push(row(mode, &scene.name(), &gaps, overlap));
        }
    }
    screen.table(&align(&rows, 1));
    if !has_agents && arguments.scenes.is_empty() {
        screen.plain(NO_AGENTS);
    }
    Ok(good)
}

fn row(mode: &str, what: &str, gaps: &[Duration], overlap: Duration) -> [String; 5] {
    let mut gaps = gaps.to_vec();
    gaps.sort();
    let median = gaps.get(gaps.len() / 2).copied().unwrap_or_default();
    let longest = gaps.last().copied().unwrap_or_default();
    [
        format!("{what}, --vouch={mode}"),
        gaps.len().to_string(),
        milliseconds(median),
        milliseconds(longest),
        milliseconds(overlap),
    ]
}

/// Runs one scenario, and waits until the store is healthy again. Returns the time of the fault.
fn play(
    cluster: &mut Cluster,
    scene: Scene,
    leader: &str,
    seconds: u64,
) -> anyhow::Result<Instant> {
    if matches!(scene, Scene::StandbyLost | Scene::LeaderLost) {
        return lose_host(cluster, scene, leader);
    }
    let start = Instant::now();
    match scene {
        Scene::Silent => {
            cluster.signal_every_store(Signal::SIGSTOP)?;
            sleep(Duration::from_secs(seconds));
            cluster.signal_every_store(Signal::SIGCONT)?;
        }
        Scene::InTurn => {
            let hosts = cluster.hosts().iter();
            let hosts: Vec<String> = hosts.map(|host| host.name().to_owned()).collect();
            for host in hosts {
                cluster.stop_store(&host)?;
                cluster.start_store(&host)?;
                cluster.wait_for_store(SETTLE_LIMIT)?;
            }
        }
        Scene::AgentRestarts => {
            cluster.stop_store(leader)?;
            sleep(Duration::from_secs(1));
            cluster.start_store(leader)?;
        }
        Scene::AgentLeaves => {
            cluster.make_consul_leave(leader)?;
            sleep(Duration::from_secs(1));
            cluster.start_store(leader)?;
        }
        Scene::SessionDestroyed => {
            cluster.destroy_session()?;
            // Wait out the lock-delay, during which no host may take the lock.
            sleep(Duration::from_secs(5));
        }
        Scene::StandbyLost | Scene::LeaderLost => {}
    }
    cluster.wait_for_store(SETTLE_LIMIT)?;
    Ok(start)
}

/// Crashes a host, and reboots it after the others have had time to notice.
fn lose_host(cluster: &mut Cluster, scene: Scene, leader: &str) -> anyhow::Result<Instant> {
    let raft = cluster.raft_leader()?;
    let mut leader = leader.to_owned();
    // Both scenarios need the Raft leader on a standby's host. On the leader's host, the outage
    // would include the store's own election.
    if raft == leader {
        let start = Instant::now();
        cluster.switch_over("")?;
        cluster.wait_for_successor(start, &leader, SETTLE_LIMIT)?;
        leader = cluster.settle(SETTLE_LIMIT)?;
    }
    // Give the leader time to adapt its voter list to the Raft leader's location, which takes up to
    // two seconds.
    sleep(Duration::from_secs(5));
    let victim = match scene {
        Scene::StandbyLost => cluster.raft_leader()?,
        Scene::Silent
        | Scene::InTurn
        | Scene::AgentRestarts
        | Scene::AgentLeaves
        | Scene::SessionDestroyed
        | Scene::LeaderLost => leader,
    };
    let start = Instant::now();
    cluster.crash(&victim)?;
    sleep(Duration::from_secs(12));
    cluster.reboot(&victim)?;
    cluster.wait_for_store(SETTLE_LIMIT)?;
    Ok(start)
}
