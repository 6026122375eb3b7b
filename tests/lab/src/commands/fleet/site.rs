//! Applier: a cluster with many groups, and the operator actions that the fleet tests perform on
//! it.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use vip_lab::cluster::{Cluster, Group, Program, SETTLE_LIMIT, Setup};
use vip_lab::random::Random;
use vip_lab::time::until;
use vip_lab::usage::COUNTERS;

use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// The time between two requests of a client. Moves are measured by the events of the kernels.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// The interval between listings of all keys, each of which is expensive for Consul.
const INTERVAL: Duration = Duration::from_millis(200);

/// The host on which commands run.
const CONSOLE: &str = "web1";

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) screen: Screen,
    /// The names of the hosts, in order.
    pub(super) hosts: Vec<String>,
    pub(super) random: Random,
    started: Instant,
}

impl Site {
    pub(super) fn start(
        daemon: PathBuf,
        hosts: u8,
        groups: u16,
        seed: u64,
    ) -> anyhow::Result<Self> {
        let (screen, started) = (Screen::new(), Instant::now());
        screen.note(&format!(
            "{groups} groups on {hosts} hosts, one Consul server"
        ));
        let cluster = Setup::new()
            .hosts(hosts)
            .servers(1)
            .groups(groups)
            .probe_every(PROBE_INTERVAL)
            .without_roll_call()
            .consul(serde_json::from_str(COUNTERS)?)
            .daemon(Program::manager(daemon))
            .start()
            .context("the cluster did not start")?;
        let hosts = cluster.hosts().iter();
        Ok(Self {
            hosts: hosts.map(|host| host.name().to_owned()).collect(),
            cluster,
            screen,
            random: Random::new(seed),
            started,
        })
    }

    /// Waits until each group has a leader, and every other host is a candidate for it.
    pub(super) fn settle(&self) -> anyhow::Result<()> {
        let ready = || {
            self.cluster
                .ready()
                .inspect_err(|_| std::thread::sleep(INTERVAL))
        };
        until("every host to stand ready", SETTLE_LIMIT, ready)?;
        self.cluster.settle(SETTLE_LIMIT)?;
        Ok(())
    }

    /// Lets every host lead as many groups as the others.
    pub(super) fn spread(&mut self) -> anyhow::Result<()> {
        self.settle()?;
        // Retry once: a group that restarts after a reload may hand over at the same time, to a
        // host other than the requested one.
        if let Some(refusal) = self.command(&["rebalance"])? {
            self.screen.fault(&refusal);
            self.settle()?;
            let refusal = self.command(&["rebalance"])?;
            ensure!(refusal.is_none(), "{}", refusal.unwrap_or_default());
        }
        self.settle()
    }

    /// Runs an operator command for all groups, and waits for it. Returns its error message if it
    /// failed.
    pub(super) fn command(&mut self, words: &[&str]) -> anyhow::Result<Option<String>> {
        self.cluster.run_command_for_all(CONSOLE, words)?;
        Ok(self.cluster.finish_commands()?.pop())
    }

    pub(super) fn stop(&mut self, host: &str) -> anyhow::Result<()> {
        let status = self.cluster.stop_daemon(host)?;
        ensure!(
            status.success(),
            "{host}'s daemon ended with {status} after SIGTERM"
        );
        Ok(())
    }

    pub(super) fn any_host(&mut self) -> String {
        self.hosts[self.random.below(self.hosts.len() as u64) as usize].clone()
    }

    pub(super) fn any_group(&mut self) -> Group {
        let groups = self.cluster.groups();
        groups[self.random.below(groups.len() as u64) as usize].clone()
    }

    /// Toggles a setting in a group's config file on `host`, and reloads the daemon, which restarts
    /// that group.
    pub(super) fn change(&mut self, host: &str, group: &Group) -> anyhow::Result<()> {
        let file = self.cluster.host(host)?.directory().join(group.file());
        let mut text = group.yaml(host);
        if std::fs::read_to_string(&file)? == text {
            text.push_str("vip-elector:\n  announce-count: 4\n");
        }
        // Replace the file atomically, because the previous reload may still be reading it.
        let new = file.with_extension("new");
        std::fs::write(&new, text)?;
        std::fs::rename(new, file)?;
        Ok(self.cluster.reload_daemon(host)?)
    }

    /// Prints how long any VIP was on two hosts, even if muted. Returns `true` if that never
    /// happened.
    pub(super) fn judge_overlap(&self) -> anyhow::Result<bool> {
        let overlap = self.cluster.overlap(self.started..Instant::now())?;
        let text = format!("overlap {}", milliseconds(overlap));
        self.screen.verdict(overlap.is_zero(), &text);
        Ok(overlap.is_zero())
    }
}
