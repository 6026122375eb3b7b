//! Driver: checks that switchovers and reloads of single groups do not permanently raise the idle
//! request rate to Consul.

use std::time::{Duration, Instant};

use vip_lab::usage::all_requests;

use super::site::Site;

/// The number of switchovers, and also the number of config changes.
const TIMES: usize = 200;

/// The pause after a reload, so that each is applied on its own.
const RELOAD: Duration = Duration::from_millis(200);

/// The wait before counting requests, and the duration of the count.
const CALM: Duration = Duration::from_secs(15);
const COUNTED: Duration = Duration::from_secs(20);

/// The allowed increase in requests per second and host.
const MORE: f64 = 1.0;

/// Runs the test. Returns whether the idle request rate went back to its initial level.
pub(super) fn run(site: &mut Site) -> anyhow::Result<bool> {
    let limit = count(site, "at first")? + MORE * site.hosts.len() as f64;
    let start = Instant::now();
    for _ in 0..TIMES {
        let (host, group) = (site.any_host(), site.any_group());
        // Ignore a refusal, since the host may already lead the group. The actual moves are counted
        // below.
        site.command(&["switchover", &host, group.key()])?;
    }
    let moves = site.cluster.removals(start..Instant::now())?;
    anyhow::ensure!(moves > TIMES / 2, "only {moves} of {TIMES} groups moved");
    let switched = count(site, &format!("after {moves} switchovers"))?;
    for _ in 0..TIMES {
        let (host, group) = (site.any_host(), site.any_group());
        site.change(&host, &group)?;
        std::thread::sleep(RELOAD);
    }
    let most = switched.max(count(site, &format!("after {TIMES} changed files"))?);
    let text = format!("up to {most:.1} requests a second, of {limit:.1} at most");
    site.screen.verdict(most <= limit, &text);
    Ok(most <= limit)
}

/// Measures the total requests per second of all hosts while the cluster is idle.
fn count(site: &Site, when: &str) -> anyhow::Result<f64> {
    site.settle()?;
    std::thread::sleep(CALM);
    let (start, before) = (Instant::now(), all_requests(&site.cluster)?);
    std::thread::sleep(COUNTED);
    let requests = (all_requests(&site.cluster)? - before) / start.elapsed().as_secs_f64();
    let sessions = site.cluster.hosts()[0].agent().sessions()?.len();
    let text = format!("{when}: {requests:.1} requests a second, {sessions} sessions");
    site.screen.note(&text);
    Ok(requests)
}
