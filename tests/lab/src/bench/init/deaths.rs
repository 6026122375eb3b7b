//! Driver: lets a machine of a site die again and again, and measures what that costs the client.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::bail;
use vip_lab::observer::measure::{self, Span};
use vip_lab::random::Random;
use vip_lab::time::until;

use crate::bench::record;
use crate::bench::statistics::Summary;
use crate::private::{Role, Site, WITNESS};
use crate::screen::Screen;
use crate::table::milliseconds;

/// How long a machine stays dead at least: beyond etcd's election and the end of its daemon's lease.
const DEAD: Duration = Duration::from_secs(5);

/// How much longer it stays dead while the address does not answer.
const LIMIT: Duration = Duration::from_secs(30);

/// How long a whole site is left alone before a death. Up to a second is added, so that deaths are
/// not in step with heartbeats.
const CALM: Duration = Duration::from_secs(2);

pub(super) const HEADINGS: [&str; 9] = [
    "program",
    "who dies",
    "etcd's leader",
    "runs",
    "outage: median",
    "max",
    "between deaths",
    "overlap",
    "etcd",
];

/// A kind of death.
#[derive(Clone, Copy, Debug)]
pub(super) struct Death {
    pub(super) role: Role,
    /// Whether etcd's leader is on that machine; `None` without etcd.
    pub(super) with_raft_leader: Option<bool>,
}

/// What one death cost.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    /// The longest silence while the machine was dead.
    outage: Duration,
    /// The longest one before that, and while it came back.
    between: Duration,
    pub(super) overlap: Duration,
    etcd_mib: Option<u64>,
}

impl Death {
    /// Plays the run of this `number`, until the site is whole again.
    pub(super) fn play(
        self,
        site: &mut Site,
        number: usize,
        screen: Screen,
    ) -> anyhow::Result<Cost> {
        let start = Instant::now();
        let victim = self.aim(site, number)?;
        let (before, etcd_mib) = (site.outage(start), site.etcd_peak());
        screen.fault(&format!("{} dies", site.hosts[victim].name()));
        let from = Instant::now();
        site.hosts[victim].crash()?;
        sleep(DEAD);
        until("the address to answer", LIMIT, || {
            site.probe.now().ok_or_else(|| "it is silent".to_owned())
        })?;
        let back = Instant::now();
        let outage = site.outage(from);
        site.boot(victim)?;
        site.settle()?;
        let dead = Span {
            host: site.hosts[victim].name().into(),
            from,
            until: Some(back),
        };
        Ok(Cost {
            outage,
            between: before.max(site.outage(back)),
            overlap: measure::overlap(&site.tenures()?, &[dead], start..Instant::now()),
            etcd_mib,
        })
    }

    /// Returns the line of the table for these runs.
    pub(super) fn row(self, program: &str, costs: &[Cost]) -> [String; 9] {
        let outages: Vec<_> = costs
            .iter()
            .map(|it| Some(record::milliseconds(it.outage)))
            .collect();
        let median = Summary::of(&outages).and_then(|it| it.median);
        let max = |time: fn(&Cost) -> Duration| costs.iter().map(time).max().map(milliseconds);
        let place = |here| if here { "dies too" } else { "elsewhere" };
        let memory = costs.iter().filter_map(|it| it.etcd_mib).max();
        [
            Some(program.to_owned()),
            Some(format!("{:?}", self.role).to_lowercase()),
            self.with_raft_leader.map(place).map(str::to_owned),
            Some(costs.len().to_string()),
            median.map(|time| format!("{} ms", time.ceil())),
            max(|it| it.outage),
            max(|it| it.between),
            max(|it| it.overlap),
            memory.map(|mib| format!("{mib} MiB")),
        ]
        .map(Option::unwrap_or_default)
    }

    /// Puts etcd's leader in its place, waits, and returns the machine that is to die.
    fn aim(self, site: &Site, number: usize) -> anyhow::Result<usize> {
        let phase = Duration::from_millis(Random::new(number as u64).below(1000));
        for _ in 0..5 {
            let leader = site.leader()?;
            let (victim, others) = match self.role {
                Role::Leader => (leader, [1 - leader, WITNESS]),
                Role::Standby => (1 - leader, [leader, WITNESS]),
                Role::Witness => (WITNESS, [leader, 1 - leader]),
            };
            let place = |here| if here { victim } else { others[number % 2] };
            let wanted = self.with_raft_leader.map(place);
            if let Some(host) = wanted {
                site.move_raft_leader(host)?;
            }
            sleep(CALM + phase);
            let in_place = wanted.is_none() || wanted == Some(site.raft_leader()?.0);
            if in_place && site.leader().ok() == Some(leader) {
                return Ok(victim);
            }
            site.settle()?;
        }
        bail!("the address or etcd's leader keeps moving by itself")
    }
}
