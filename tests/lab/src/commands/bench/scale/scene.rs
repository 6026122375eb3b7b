//! Driver: measures one deployment with one number of groups: first its idle resource usage, then
//! how the groups move when the leader is stopped, killed and crashed.

use std::iter::repeat_n;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use vip_lab::cluster::{Cluster, Host, SETTLE_LIMIT};
use vip_lab::exodus::{self, Ending};
use vip_lab::usage::{ProcessorTime, Usage, all_requests, connections, usage};

use super::bare;
use super::carrier::Deployment;
use super::figures::{Floor, Row, Weight};
use crate::bench::record::milliseconds;
use crate::bench::stack::Programs;
use crate::support::logs;
use crate::support::screen::Screen;

/// The time between two requests of a client. It may be long, because moves are measured by the
/// address events of the kernels.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// How long to wait after the cluster is healthy, before anything is measured. The first renewals
/// and the repeated announcements of addresses happen in that time.
const CALM: Duration = Duration::from_secs(10);

/// How often the leader is stopped gracefully. The median is reported.
const STOPS: usize = 3;

/// With more groups than this, the leader is stopped only once, because moving them all back takes
/// minutes.
const MOST_GROUPS_FOR_STOPS: u16 = 1000;

/// With more groups than this, the daemon does not offer the fast takeover.
const MOST_QUICK_GROUPS: u16 = 100;

/// The number of times that the connections are sampled during a measurement.
const LOOKS: u32 = 10;

/// Measures the deployment `carrier` with the groups and hosts of `row`. Results are written into
/// `row`, and are kept even if a later step fails.
pub(super) fn measure(
    carrier: Deployment,
    time: Duration,
    programs: &Programs,
    screen: Screen,
    row: &mut Row,
) -> anyhow::Result<()> {
    let groups = row.groups;
    let setup = carrier.setup(groups, programs);
    let mut setup = setup.map_err(anyhow::Error::msg)?.hosts(row.hosts);
    if let Some(servers) = row.servers {
        setup = setup.servers(servers);
    }
    let mut cluster = setup.start().context("the cluster did not start")?;
    if let Err(error) = cluster.settle(SETTLE_LIMIT) {
        row.missing.push(half_way(&cluster)?);
        return Err(explained(&error, &cluster));
    }
    let leader = arrange(&mut cluster, row, screen)?;
    screen.note(&format!("measuring idle usage for {} s", time.as_secs()));
    let before = ProcessorTime::now()?;
    weigh(&cluster, &leader, time, row)?;
    let stolen = ProcessorTime::now()?.stolen_since(before);
    screen.note(&format!("steal time meanwhile: {stolen} %"));
    if row.dropped.is_some_and(|dropped| dropped > 0) {
        let kept = logs::keep(&cluster, &format!("groups-{groups}"));
        let kept = kept.context("the logs could not be kept")?;
        screen.bad(&format!("VIPs were lost: {}", kept.display()));
    }
    if cluster.elects() && row.is_compared() {
        let times = bare::measure(&cluster, &leader, usize::from(groups))?;
        let times = times.into_iter().map(milliseconds).collect();
        row.floor = Some(Floor::new(times, bare::AT_ONCE));
    }
    let stops = repeat_n(
        Ending::Stop,
        if groups > MOST_GROUPS_FOR_STOPS {
            1
        } else {
            STOPS
        },
    );
    for ending in stops.chain([Ending::Kill, Ending::Crash]) {
        if ending == Ending::Kill && !carrier.promises() {
            // Skip this case: a killed keepalived never removes its VIPs.
            continue;
        }
        let leader = arrange(&mut cluster, row, screen)?;
        if ending == Ending::Crash {
            // A leader enables the fast takeover only some time after it has acquired the lock.
            std::thread::sleep(CALM);
            if cluster.elects() && groups <= MOST_QUICK_GROUPS {
                let quick = cluster.direct_lists()?;
                screen.note(&format!("{quick} leaders allow a fast takeover"));
            }
        }
        let seen = exodus::run(&mut cluster, &leader, ending);
        let seen = seen.map_err(|error| explained(&error, &cluster))?;
        let (moved, lost, took) = (seen.moved, seen.lost.len(), seen.took.unwrap_or_default());
        screen.note(&format!(
            "{ending:?}: {moved} moved in {took:.1?}, {lost} lost"
        ));
        row.add(ending, &seen);
        match ending {
            Ending::Stop | Ending::Kill => cluster.start_daemon(&leader)?,
            Ending::Crash => cluster.reboot(&leader)?,
        }
        let settled = cluster.settle(SETTLE_LIMIT);
        settled.map_err(|error| explained(&error, &cluster))?;
    }
    Ok(())
}

/// Makes one host lead every group, or its share of them, and returns it. This host is not Consul's Raft
/// leader: ending both would also cost an election in Consul.
fn arrange(cluster: &mut Cluster, row: &Row, screen: Screen) -> anyhow::Result<String> {
    let raft_leader = cluster.raft_leader()?;
    let host = cluster.others(&raft_leader).next().context("one host")?;
    let host = host.name().to_owned();
    let all = usize::from(row.groups);
    let led = match row.is_shared {
        true => exodus::share(cluster, &host),
        false => exodus::gather(cluster, &host).map(|()| all),
    };
    let led = led.map_err(|error| explained(&error, cluster))?;
    ensure!(
        led >= all / usize::from(row.hosts) * 9 / 10,
        "rebalance has given {host} only {led} groups"
    );
    screen.note(&format!("{host} leads {led} groups"));
    Ok(host)
}

/// Returns an error whose first line says what is wrong. The other lines are the logs of the
/// daemons.
fn explained(error: &dyn std::error::Error, cluster: &Cluster) -> anyhow::Error {
    anyhow::anyhow!("{}\n{}", vip_lab::chain(error), cluster.logs())
}

/// Describes the state of a cluster that failed to become healthy.
fn half_way(cluster: &Cluster) -> anyhow::Result<String> {
    let present = cluster.addresses().present();
    let groups = cluster.groups();
    let led = groups
        .iter()
        .filter(|group| present.contains_key(&group.address()));
    let connections: Vec<String> = cluster
        .hosts()
        .iter()
        .map(|host| Ok(connections(host)?.to_string()))
        .collect::<anyhow::Result<_>>()?;
    Ok(format!(
        "{} of {} groups have a leader, and hosts hold {} connections to their agents",
        led.count(),
        groups.len(),
        connections.join(", ")
    ))
}

fn weigh(cluster: &Cluster, leader: &str, time: Duration, row: &mut Row) -> anyhow::Result<()> {
    let standby = cluster.others(leader).next().context("no standby")?;
    let hosts = [cluster.host(leader)?, standby];
    let gathered = Instant::now();
    std::thread::sleep(CALM);
    let (start, asked) = (Instant::now(), all_requests(cluster).ok());
    let consul = use_of_consul(cluster)?;
    let before = [use_of(hosts[0])?, use_of(hosts[1])?];
    let mut most = [0, 0];
    for _ in 0..LOOKS {
        std::thread::sleep(time / LOOKS);
        for (most, host) in most.iter_mut().zip(hosts) {
            *most = connections(host)?.max(*most);
        }
    }
    let after = [use_of(hosts[0])?, use_of(hosts[1])?];
    let seconds = start.elapsed().as_secs_f64();
    let weight = |host: usize| Weight::of(&before[host], &after[host], seconds / 60.0, most[host]);
    row.dropped = Some(cluster.removals(gathered..Instant::now())?);
    row.leading = Some(weight(0));
    row.standing_by = (!row.is_shared).then(|| weight(1));
    if cluster.elects() {
        let spent = use_of_consul(cluster)?.own_seconds - consul.own_seconds;
        row.consul_seconds = Some(spent * 60.0 / seconds);
        row.requests = asked
            .zip(all_requests(cluster).ok())
            .map(|(before, after)| (after - before) / seconds);
    }
    Ok(())
}

fn use_of(host: &Host) -> anyhow::Result<Usage> {
    let group = host.daemon().id().context("the daemon does not run")?;
    Ok(usage(&[group])?)
}

fn use_of_consul(cluster: &Cluster) -> anyhow::Result<Usage> {
    let agents = cluster.hosts().iter().filter_map(|host| host.store().id());
    Ok(usage(&agents.collect::<Vec<_>>())?)
}
