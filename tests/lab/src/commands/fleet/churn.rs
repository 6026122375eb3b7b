//! Driver: runs starts, stops, drains, reloads and switchovers in random order, and checks for
//! outages and leaks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::site::Site;
use crate::support::leaks::judge::{Judged, Measures};
use crate::support::leaks::{sample, table};
use crate::support::table::milliseconds;

/// The longest time for which a VIP may be on no host.
const GAP: Duration = Duration::from_secs(10);

/// How often each VIP must have left each host, on average, before sampling starts. A daemon
/// remembers its last 16 sessions and role changes per group, so its memory grows until these lists
/// are full.
const WARM_UP_MOVES: usize = 16;

/// The maximum duration of the warm-up.
const WARM_UP_LIMIT: Duration = Duration::from_secs(30 * 60);

/// How many operations are drawn between two samples.
const ROUND: usize = 12;

/// The longest pause between two operations, in milliseconds. Operations do not wait for the
/// cluster to settle.
const PAUSE: u64 = 1000;

/// The time that a new daemon gets to install its signal handlers. A signal before that would kill
/// it.
const START: Duration = Duration::from_millis(300);

/// The number of hosts whose daemons are never stopped, so that a leak accumulates in them.
const LASTING: usize = 2;

/// The minimum number of hosts that are running and not drained.
const FIT: usize = 2;

/// Runs random operations for `minutes` after the warm-up. Returns whether no VIP was unavailable
/// for too long, and no resource leaked.
pub(super) fn run(site: &mut Site, minutes: u64) -> anyhow::Result<bool> {
    let start = Instant::now();
    let (mut churn, mut measures) = (Churn::default(), Measures::of_many_groups());
    let warm_up_moves = WARM_UP_MOVES * site.hosts.len() * site.cluster.groups().len();
    let (mut moves, mut warm_at) = (0, None::<Instant>);
    while warm_at.is_none_or(|at| at.elapsed() < Duration::from_secs(60 * minutes)) {
        let round = Instant::now();
        for _ in 0..ROUND {
            churn.operate(site)?;
        }
        churn.restore(site)?;
        let sample = sample::take(&site.cluster, site.cluster.hosts().iter().take(LASTING))?;
        moves = site.cluster.removals(start..Instant::now())?;
        let gap = milliseconds(site.cluster.gap(round..Instant::now())?);
        let (sessions, memory) = (sample.sessions, sample.daemons[0].memory);
        site.screen.good(&format!(
            "settled: on no host for {gap} at most, {sessions} sessions, {memory} KiB"
        ));
        if warm_at.is_some() {
            measures.add(moves, sample);
        } else if moves >= warm_up_moves || start.elapsed() > WARM_UP_LIMIT {
            site.screen.note(&format!("warm after {moves} moves"));
            warm_at = Some(Instant::now());
        }
    }
    let judged = measures.judge();
    site.screen.table(&table::render(&judged));
    let gap = site.cluster.gap(start..Instant::now())?;
    let good = gap <= GAP && !judged.is_empty() && judged.iter().all(Judged::is_flat);
    let text = format!(
        "{} operations, {} of them refused, {moves} moves, on no host for {} at most",
        churn.operations,
        churn.refused,
        milliseconds(gap)
    );
    site.screen.verdict(good, &text);
    Ok(good)
}

#[derive(Default)]
struct Churn {
    stopped: BTreeSet<String>,
    drained: BTreeSet<String>,
    operations: usize,
    refused: usize,
}

impl Churn {
    /// Picks a random host and operation, and runs the operation if it applies to that host.
    fn operate(&mut self, site: &mut Site) -> anyhow::Result<()> {
        let (host, group) = (site.any_host(), site.any_group());
        let can_spare = site.hosts.len() - self.stopped.union(&self.drained).count() > FIT;
        let is_drained = self.drained.contains(&host);
        match site.random.below(8) {
            _ if self.stopped.contains(&host) => self.start(site, &host)?,
            0 | 1 if can_spare && !site.hosts[..LASTING].contains(&host) => {
                self.announce(site, &format!("stop {host}"));
                site.stop(&host)?;
                self.stopped.insert(host);
            }
            2 | 3 => {
                self.announce(site, &format!("reload {host}, with {group} changed"));
                site.change(&host, &group)?;
            }
            _ if is_drained => self.resume(site, &host)?,
            4 if can_spare => {
                self.command(site, &["drain", &host])?;
                self.drained.insert(host);
            }
            5 => self.command(site, &["switchover", &host])?,
            6 => self.command(site, &["rebalance"])?,
            _ => self.command(site, &["switchover", &host, group.key()])?,
        }
        std::thread::sleep(Duration::from_millis(site.random.below(PAUSE)));
        Ok(())
    }

    /// Brings every host back, and spreads the groups, so that the samples can be compared.
    fn restore(&mut self, site: &mut Site) -> anyhow::Result<()> {
        for host in self.stopped.clone() {
            self.start(site, &host)?;
        }
        for host in self.drained.clone() {
            self.resume(site, &host)?;
        }
        site.spread()
    }

    fn start(&mut self, site: &mut Site, host: &str) -> anyhow::Result<()> {
        self.announce(site, &format!("start {host}"));
        self.stopped.remove(host);
        site.cluster.start_daemon(host)?;
        std::thread::sleep(START);
        Ok(())
    }

    fn resume(&mut self, site: &mut Site, host: &str) -> anyhow::Result<()> {
        self.drained.remove(host);
        self.command(site, &["resume", host])
    }

    /// Runs a command. It may be refused: a host that has just started is no candidate yet.
    fn command(&mut self, site: &mut Site, words: &[&str]) -> anyhow::Result<()> {
        self.announce(site, &words.join(" "));
        if let Some(refusal) = site.command(words)? {
            self.refused += 1;
            site.screen.fault(&refusal);
        }
        Ok(())
    }

    fn announce(&mut self, site: &Site, operation: &str) {
        self.operations += 1;
        site.screen.note(operation);
    }
}
