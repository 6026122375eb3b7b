//! Driver: whether work on single groups leaves Consul with more requests than it had before.

use std::time::{Duration, Instant};

use vip_lab::usage::all_requests;

use super::site::Site;

/// How many groups are switched over, and how many are changed.
const TIMES: usize = 200;

/// The pause after a reload, so that each is applied on its own.
const RELOAD: Duration = Duration::from_millis(200);

/// How long to wait before requests are counted, and for how long they are.
const CALM: Duration = Duration::from_secs(15);
const COUNTED: Duration = Duration::from_secs(20);

/// How many more requests each host may make in a second.
const MORE: f64 = 1.0;

/// Returns whether the requests at rest have come back to what they were.
pub(super) fn run(site: &mut Site) -> anyhow::Result<bool> {
    let limit = count(site, "at first")? + MORE * site.hosts.len() as f64;
    let start = Instant::now();
    for _ in 0..TIMES {
        let (host, group) = (site.any_host(), site.any_group());
        // The host may lead the group already. What has moved is counted below.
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

/// Returns the requests of all hosts in a second without events.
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
