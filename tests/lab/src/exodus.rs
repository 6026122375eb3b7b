//! Driver: makes all groups leave one host at once, and measures the moves from the kernel's
//! address events.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Error, Group};
use crate::observer::measure::{self, Move};
use crate::time::{Timeout, until};

/// The timeout for the other hosts to get every VIP. Ten thousand VIPs need a minute.
const LIMIT: Duration = Duration::from_secs(150);

/// The wait before the leader's fault, so that the standbys have received its heartbeats.
const HEARD: Duration = Duration::from_secs(2);

/// How long to keep watching at the end, so that a late overlap is measured as well.
const CALM: Duration = Duration::from_secs(1);

/// The interval between polls of all addresses. The reported times come from kernel events, not
/// from the polling.
const INTERVAL: Duration = Duration::from_millis(200);

/// A fixed startup wait for programs that use no locks, such as keepalived, whose readiness cannot
/// be queried.
const QUIET: Duration = Duration::from_secs(5);

/// How a host loses all its groups.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Ending {
    /// The daemon is asked to stop (SIGTERM).
    Stop,
    /// The daemon is killed (SIGKILL).
    Kill,
    /// The whole host loses power.
    Crash,
}

/// What happened to the groups of a host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupMoves {
    /// The number of VIPs that were on another host at the end.
    pub moved: usize,
    /// The VIPs that no other host had at the end.
    pub lost: Vec<IpAddr>,
    /// The time from the stop, kill or crash until the last VIP was on another host.
    pub took: Option<Duration>,
    /// The time from the removal of the first VIP until the last one was on another host; `None` if
    /// none was removed.
    pub between: Option<Duration>,
    /// The longest time for which a VIP was on no host; `None` if the removal of some VIP from the
    /// old host was not observed.
    pub gap: Option<Duration>,
    /// The longest time for which two running hosts answered for the same VIP: see
    /// [`Cluster::breach`].
    pub overlap: Duration,
}

/// Makes one host lead every group, and every other host stand by.
pub fn gather(cluster: &mut Cluster, host: &str) -> Result<(), Error> {
    if led_by(cluster, |holder| holder == host).is_err() {
        let others = cluster.others(host).map(|other| other.name().to_owned());
        let others: Vec<String> = others.collect();
        for other in &others {
            cluster.stop_daemon(other)?;
        }
        wait_for(cluster, "one host to have every address", |holder| {
            holder == host
        })?;
        for other in &others {
            cluster.start_daemon(other)?;
        }
    }
    wait_until_ready(cluster)
}

/// Makes all hosts lead about equally many groups, as an operator would. Returns how many `host` leads.
pub fn share(cluster: &mut Cluster, host: &str) -> Result<usize, Error> {
    wait_until_ready(cluster)?;
    cluster.run_command_for_all(host, &["rebalance"])?;
    // Ignore a failure of `rebalance`. The caller checks where the VIPs ended up.
    cluster.finish_commands()?;
    wait_until_ready(cluster)?;
    Ok(not_on_others(cluster, host).len())
}

fn wait_until_ready(cluster: &mut Cluster) -> Result<(), Error> {
    cluster.settle(LIMIT)?;
    if cluster.elects() {
        until("every host to stand ready", LIMIT, || cluster.ready())?;
        std::thread::sleep(HEARD);
    } else {
        std::thread::sleep(QUIET);
    }
    Ok(())
}

/// Returns the VIPs that are on no host other than `host`.
fn not_on_others(cluster: &Cluster, host: &str) -> Vec<IpAddr> {
    let present = cluster.addresses().present();
    let is_own = |address: &IpAddr| {
        let mut holders = present.get(address).into_iter().flatten();
        holders.all(|holder| **holder == *host)
    };
    let addresses = cluster.groups().iter().map(Group::address);
    addresses.filter(is_own).collect()
}

/// Stops or kills the daemon of `host`, or crashes the host, and waits until the other hosts have
/// every VIP or the timeout expires. Does not restart anything.
pub fn run(cluster: &mut Cluster, host: &str, ending: Ending) -> Result<GroupMoves, Error> {
    if ending == Ending::Kill {
        cluster.ask_for_all(host);
    }
    let leaving = not_on_others(cluster, host);
    let start = Instant::now();
    match ending {
        Ending::Stop => cluster.begin_to_stop_daemon(host)?,
        Ending::Kill => cluster.kill_daemon(host)?,
        Ending::Crash => cluster.crash(host)?,
    }
    // Ignore a timeout: a VIP that has not moved by then is reported as lost.
    let _ = wait_for(cluster, "the others to have every address", |holder| {
        holder != host
    });
    std::thread::sleep(CALM);
    if ending == Ending::Stop {
        cluster.wait_for_daemon(host)?;
    }
    let window = start..Instant::now();
    let events = measure::by_address(&cluster.addresses().events()?);
    let moves: Vec<(IpAddr, Option<Move>)> = leaving
        .into_iter()
        .map(|address| {
            (
                address,
                events
                    .get(&address)
                    .and_then(|events| measure::moved(events, host, start)),
            )
        })
        .collect();
    let overlap = cluster.breach(window)?;
    Ok(sum_up(&moves, start, overlap))
}

fn sum_up(moves: &[(IpAddr, Option<Move>)], start: Instant, overlap: Duration) -> GroupMoves {
    let lost = moves.iter().filter(|(_, found)| found.is_none());
    let done = || moves.iter().filter_map(|(_, found)| *found);
    let last = done().map(|found| found.on).max();
    let first = done().filter_map(|found| found.off).min();
    let gaps: Option<Vec<Duration>> = done()
        .map(|found| Some(found.on.saturating_duration_since(found.off?)))
        .collect();
    GroupMoves {
        moved: done().count(),
        lost: lost.map(|(address, _)| *address).collect(),
        took: last.map(|last| last - start),
        between: first
            .zip(last)
            .map(|(first, last)| last.saturating_duration_since(first)),
        gap: gaps.and_then(|gaps| gaps.into_iter().max()),
        overlap,
    }
}

/// Waits until each VIP is on a host for which `wanted` returns true.
fn wait_for(cluster: &Cluster, what: &str, wanted: impl Fn(&str) -> bool) -> Result<(), Timeout> {
    // Pause between polls, so that scanning thousands of VIPs does not take CPU time from the
    // daemons.
    let pause = |_: &String| std::thread::sleep(INTERVAL);
    until(what, LIMIT, || led_by(cluster, &wanted).inspect_err(pause))
}

fn led_by(cluster: &Cluster, wanted: impl Fn(&str) -> bool) -> Result<(), String> {
    let present = cluster.addresses().present();
    let addresses = cluster.groups().iter().map(Group::address);
    let missing: Vec<IpAddr> = addresses
        .filter(|address| match present.get(address) {
            Some(holders) => !holders.iter().any(|holder| wanted(holder)),
            None => true,
        })
        .collect();
    match missing.first() {
        None => Ok(()),
        Some(first) => Err(format!("{} are not there, {first} for one", missing.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_of_vip_moves_reports_total_time_and_longest_gap() {
        let start = Instant::now();
        let at = |milliseconds| start + Duration::from_millis(milliseconds);
        let address = |last| IpAddr::from([10, 77, 0, last]);
        let found = |off: Option<u64>, on| {
            Some(Move {
                off: off.map(at),
                on: at(on),
            })
        };
        let moves = [
            (address(1), found(Some(10), 15)),
            (address(2), found(Some(30), 90)),
            (address(3), None),
        ];
        let milliseconds = |number| Some(Duration::from_millis(number));
        let expected = GroupMoves {
            moved: 2,
            lost: vec![address(3)],
            took: milliseconds(90),
            between: milliseconds(80),
            gap: milliseconds(60),
            overlap: Duration::ZERO,
        };
        assert_eq!(sum_up(&moves, start, Duration::ZERO), expected);
        let stays = [(address(1), found(None, 15))];
        let stayed = sum_up(&stays, start, Duration::ZERO);
        assert_eq!((stayed.between, stayed.gap), (None, None));
    }
}
