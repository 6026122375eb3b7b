//! Driver: performs a rolling restart, and checks how often it moves each VIP.

use std::time::{Duration, Instant};

use super::site::Site;
use crate::support::table::milliseconds;

/// The maximum average number of moves per VIP. Each VIP moves at least once, and those of the
/// first host twice.
const MOVES: f64 = 1.5;

/// The limit for the time that a VIP is on no host. It is the shortest lock-delay, so a shorter gap
/// proves a handover instead of a failover.
const GAP: Duration = Duration::from_millis(500);

/// How long nothing happens before the first restart.
const REST: Duration = Duration::from_secs(10);

/// Restarts each host's daemon as soon as the previous one is ready again. Returns whether the VIP
/// moves and gaps were within their limits.
pub(super) fn run(site: &mut Site) -> anyhow::Result<bool> {
    // Let the cluster idle first. Leaders then switch to short leases, which a restart is most
    // likely to break.
    std::thread::sleep(REST);
    let quick = site.cluster.direct_lists()?;
    site.screen
        .note(&format!("{quick} leaders allow a fast takeover"));
    let start = Instant::now();
    let mut needless = 0;
    for host in site.hosts.clone() {
        let led = led_by(site, &host);
        let stopped = Instant::now();
        site.stop(&host)?;
        site.cluster.start_daemon(&host)?;
        site.settle()?;
        let moved = site.cluster.removals(stopped..Instant::now())?;
        needless += moved.saturating_sub(led);
        site.screen.note(&format!(
            "{host} led {led} groups, and its restart has moved {moved}"
        ));
    }
    let window = start..Instant::now();
    let moves = site.cluster.removals(window.clone())? as f64 / site.cluster.groups().len() as f64;
    let gap = site.cluster.gap(window)?;
    let good = moves <= MOVES && gap < GAP && needless == 0;
    let gap = milliseconds(gap);
    let text = format!("{moves:.2} moves per VIP, on no host for {gap} at most");
    site.screen.verdict(good, &text);
    Ok(good)
}

fn led_by(site: &Site, host: &str) -> usize {
    let groups = site.cluster.groups().iter();
    let holders = groups.flat_map(|group| site.cluster.addresses().holders(group.address()));
    holders.filter(|holder| **holder == *host).count()
}
