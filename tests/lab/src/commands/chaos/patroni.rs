//! Driver: `cargo lab chaos --patroni`. Each round combines a fault of a vip-elector daemon with a
//! fault of Patroni, a host or the store.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use serde_json::json;
use vip_lab::cluster::{Cluster, Error, PATRONI_TTL, Program, Setup};
use vip_lab::observer::Writer;
use vip_lab::random::Random;
use vip_lab::sandbox;

use super::{Arguments, RESTART, build, clock};
use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::{align, milliseconds};

/// The timeout for a write through the VIP, once the VIP is on the primary.
const WRITE_LIMIT: Duration = Duration::from_secs(10);

/// A time that is longer than the daemon's lease in Patroni mode.
const LEASE: Duration = Duration::from_secs(5);

/// The probability, in percent, that a fault targets the primary's host instead of a random host.
const AIMED: u8 = 70;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Fault {
    FollowerFrozen,
    FollowerKilled,
    FollowerKilledAndBack,
    FollowerRestarted,
    FollowerUpgraded,
    DatagramsDropped,
    Switchover,
    SwitchoverInPause,
    PatroniFrozen,
    PatroniKilled,
    PatroniRestarted,
    HostCutOff,
    HostCrashed,
    KeyDeleted,
    StoreFrozen,
    StoreFrozenWithoutFailsafe,
    ReplicaCrashedWithStore,
    BlinkInFailsafe,
    UpgradeWithoutStore,
}

const OF_FOLLOWERS: [Option<Fault>; 9] = [
    None,
    None,
    None,
    Some(Fault::FollowerFrozen),
    Some(Fault::FollowerKilled),
    Some(Fault::FollowerKilledAndBack),
    Some(Fault::FollowerRestarted),
    Some(Fault::FollowerUpgraded),
    Some(Fault::DatagramsDropped),
];

/// The faults of Patroni, the hosts and the store. Switchovers are repeated because they are quick,
/// and are the only case in which the VIP is handed over.
const OF_THE_REST: [Fault; 16] = [
    Fault::Switchover,
    Fault::Switchover,
    Fault::Switchover,
    Fault::Switchover,
    Fault::SwitchoverInPause,
    Fault::PatroniFrozen,
    Fault::PatroniKilled,
    Fault::PatroniRestarted,
    Fault::HostCutOff,
    Fault::HostCrashed,
    Fault::KeyDeleted,
    Fault::StoreFrozen,
    Fault::StoreFrozenWithoutFailsafe,
    Fault::ReplicaCrashedWithStore,
    Fault::BlinkInFailsafe,
    Fault::UpgradeWithoutStore,
];

/// Statistics of the rounds so far.
#[derive(Default)]
struct Tally {
    rounds: usize,
    moves: usize,
    /// The number of rounds in which the store was down, no daemon had a fault, and Patroni kept
    /// its primary.
    store_outages: usize,
    /// The number of `store_outages` in which the VIP was removed nevertheless.
    losses: usize,
    faults: BTreeMap<Fault, usize>,
}

/// Enters the sandbox, and runs rounds until the time is up or one fails.
///
/// Returns `true` if there was no split brain or daemon crash, the primary kept the VIP where
/// required, and a write through the VIP succeeded after each round.
pub(crate) fn run(daemon: &std::path::Path, arguments: &Arguments) -> anyhow::Result<bool> {
    let (screen, store, build) = (Screen::new(), arguments.store, build(daemon)?);
    let seed = arguments.seed.unwrap_or_else(clock);
    let setup = Setup::patroni(store, Program::follower(daemon))?.supervised(RESTART);
    sandbox::enter()?;
    screen.note(&format!(
        "seed {seed}: three hosts with {}, Patroni, PostgreSQL and a follower on each",
        store.server()
    ));
    let start = Instant::now();
    let mut cluster = setup.start().context("the cluster did not start")?;
    let mut tally = Tally::default();
    let time = Duration::from_secs(60 * arguments.minutes);
    let ended = rounds(&mut cluster, Random::new(seed), time, screen, &mut tally);
    let overlap = cluster.breach(start..Instant::now())?;
    if let Err(error) = &ended {
        screen.bad(&format!("{error:#}"));
    }
    let row = |(fault, times): (&Fault, &usize)| [format!("{fault:?}"), times.to_string()];
    let mut rows = vec![["fault", "times"].map(str::to_owned)];
    rows.extend(tally.faults.iter().map(row));
    screen.table(&align(&rows, 1));
    let good = ended.is_ok() && overlap.is_zero();
    let kept = logs::keep(&cluster, &format!("chaos-patroni-{seed}"))?;
    screen.plain(&format!("logs: {}", kept.display()));
    let verdict = format!(
        "build {build} with Patroni on {store}, seed {seed}: {} rounds, {} with a new primary; VIP lost in {} of {} \
         outages of the store that Patroni rode out; overlap {}; {}",
        tally.rounds,
        tally.moves,
        tally.losses,
        tally.store_outages,
        milliseconds(overlap),
        if good { "passed" } else { "failed" }
    );
    screen.verdict(good, &verdict);
    Ok(good)
}

fn rounds(
    cluster: &mut Cluster,
    mut random: Random,
    time: Duration,
    screen: Screen,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let mut primary = cluster.settle_on_primary()?;
    let writer = Writer::start(cluster.client(), cluster.vip())?;
    let (mut of_followers, mut of_the_rest) = (Vec::new(), Vec::new());
    let end = Instant::now() + time;
    while Instant::now() < end {
        let first = draw(&mut of_followers, &OF_FOLLOWERS, &mut random);
        let second = draw(&mut of_the_rest, &OF_THE_REST, &mut random);
        // Skip the daemon's fault in an upgrade round, because a frozen or dead daemon cannot be
        // upgraded.
        let first = first.filter(|_| second != Fault::UpgradeWithoutStore);
        let start = Instant::now();
        let mut done = Vec::new();
        for fault in first.into_iter().chain([second]) {
            let any = cluster.hosts()[random.below(3) as usize].name();
            let host = if random.chance(AIMED) { &primary } else { any }.to_owned();
            let hits_replica = matches!(
                fault,
                Fault::ReplicaCrashedWithStore | Fault::BlinkInFailsafe
            );
            let host = if hits_replica {
                cluster.plain_replica(&primary)?
            } else {
                host
            };
            screen.fault(&format!("{fault:?}, {host}; the primary is {primary}"));
            match fault.inject(cluster, &host, &primary) {
                Ok(()) => *tally.faults.entry(fault).or_default() += 1,
                // If Patroni does not confirm a switchover, that is not the daemon's fault, so the
                // round continues.
                Err(error @ Error::Patroni { .. }) => screen.note(&format!("not counted: {error}")),
                Err(error) => return Err(error.into()),
            }
            done.push((fault, host));
            sleep(Duration::from_millis(random.below(1500)));
        }
        let outlasts_the_key = second.lasts() && random.chance(60);
        sleep(
            PATRONI_TTL * u32::from(outlasts_the_key) + Duration::from_millis(random.below(8000)),
        );
        if first.is_none() && second.is_ridden_out() {
            check_kept(cluster, &primary, start, screen)?;
        }
        // Repair in reverse order, because a crashed host must be rebooted before its daemon can be
        // repaired.
        for (fault, host) in done.iter().rev() {
            screen.note(&format!("the end of {fault:?}"));
            fault.repair(cluster, host)?;
            sleep(Duration::from_millis(random.below(1500)));
        }
        let next = cluster.settle_on_primary()?;
        writer.wait_for(&next, Instant::now(), WRITE_LIMIT)?;
        tally.rounds += 1;
        tally.moves += usize::from(next != primary);
        // Count VIP losses over the whole round. Unlike `check_kept`, this includes the time when
        // the store comes back.
        if first.is_none()
            && second.stops_store()
            && next == primary
            && !cluster.has_demoted(&primary, start)?
        {
            tally.store_outages += 1;
            if cluster.has_lost_an_address(start..Instant::now())? {
                tally.losses += 1;
                screen.bad(&format!("round {}: Patroni kept {primary} through {second:?}, but that host lost the VIP", tally.rounds));
            }
        }
        primary = next;
        let overlap = cluster.breach(start..Instant::now())?;
        ensure!(
            overlap.is_zero(),
            "two hosts answered for the VIP for {}",
            milliseconds(overlap)
        );
        for host in cluster.hosts() {
            ensure!(
                host.daemon().restarts() == 0,
                "{}'s follower exited unexpectedly",
                host.name()
            );
        }
        let outage = milliseconds(cluster.outage(start..Instant::now()));
        screen.good(&format!(
            "round {}: {primary} accepts writes; no response for {outage}",
            tally.rounds
        ));
    }
    Ok(())
}

/// Fails if the VIP has been removed since `start`, although Patroni has kept its primary.
fn check_kept(
    cluster: &Cluster,
    primary: &str,
    start: Instant,
    screen: Screen,
) -> anyhow::Result<()> {
    if cluster.has_lost_an_address(start..Instant::now())? {
        // The daemon may remove the VIP before Patroni demotes, so give Patroni time to do that.
        sleep(PATRONI_TTL);
        ensure!(
            cluster.has_demoted(primary, start)?,
            "Patroni kept {primary} as its primary, but that host lost the VIP"
        );
        screen.note("Patroni itself has demoted its primary");
    }
    Ok(())
}

/// Draws the next item from a shuffled deck, so that every item occurs before any repeats.
fn draw<T: Copy>(deck: &mut Vec<T>, all: &[T], random: &mut Random) -> T {
    if deck.is_empty() {
        deck.extend(all);
        random.shuffle(deck);
    }
    deck.swap_remove(0)
}

impl Fault {
    /// Returns whether this fault can last long enough for one of Patroni's keys to expire.
    fn lasts(self) -> bool {
        matches!(
            self,
            Self::PatroniFrozen
                | Self::PatroniKilled
                | Self::HostCutOff
                | Self::HostCrashed
                | Self::ReplicaCrashedWithStore
                | Self::StoreFrozen
                | Self::StoreFrozenWithoutFailsafe
        )
    }

    /// Returns whether the primary must keep the VIP if this is the only fault.
    fn is_ridden_out(self) -> bool {
        matches!(
            self,
            Self::ReplicaCrashedWithStore | Self::BlinkInFailsafe | Self::UpgradeWithoutStore
        )
    }

    fn stops_store(self) -> bool {
        self.is_ridden_out() || matches!(self, Self::StoreFrozen | Self::StoreFrozenWithoutFailsafe)
    }

    fn inject(self, cluster: &mut Cluster, host: &str, primary: &str) -> Result<(), Error> {
        match self {
            Self::FollowerFrozen => cluster.freeze_daemon(host),
            Self::FollowerKilled => cluster.kill_daemon(host),
            Self::FollowerKilledAndBack => {
                cluster.kill_daemon(host)?;
                cluster.start_daemon(host)
            }
            Self::FollowerRestarted => {
                cluster.stop_daemon(host)?;
                cluster.start_daemon(host)
            }
            Self::FollowerUpgraded => cluster.upgrade_daemon(host),
            Self::DatagramsDropped => cluster.cut_all_heartbeats(host),
            Self::Switchover => {
                let replica = cluster.others(primary).find(|other| other.name() != host);
                cluster.switch_primary(primary, replica.map_or(host, |other| other.name()))
            }
            Self::SwitchoverInPause => {
                cluster.configure_patroni(&json!({ "pause": true }))?;
                Self::Switchover.inject(cluster, host, primary)
            }
            Self::PatroniFrozen => cluster.freeze_companion(host),
            Self::PatroniKilled => cluster.end_patroni(host, Signal::SIGKILL),
            Self::PatroniRestarted => {
                cluster.end_patroni(host, Signal::SIGTERM)?;
                cluster.start_patroni(host)
            }
            Self::HostCutOff => cluster.partition(host),
            Self::HostCrashed => cluster.crash(host),
            Self::KeyDeleted => cluster.delete_key(),
            Self::StoreFrozen => cluster.signal_every_store(Signal::SIGSTOP),
            Self::StoreFrozenWithoutFailsafe => {
                cluster.configure_patroni(&json!({ "failsafe_mode": false }))?;
                cluster.signal_every_store(Signal::SIGSTOP)
            }
            Self::ReplicaCrashedWithStore => cluster.crash_with_store(host),
            Self::BlinkInFailsafe => cluster.partition_briefly_in_failsafe(primary, host),
            Self::UpgradeWithoutStore => {
                cluster.signal_every_store(Signal::SIGSTOP)?;
                sleep(LEASE);
                cluster.upgrade_daemon(host)?;
                sleep(LEASE);
                Ok(())
            }
        }
    }

    fn repair(self, cluster: &mut Cluster, host: &str) -> Result<(), Error> {
        match self {
            Self::FollowerKilledAndBack
            | Self::FollowerRestarted
            | Self::FollowerUpgraded
            | Self::Switchover
            | Self::PatroniRestarted
            | Self::KeyDeleted => Ok(()),
            Self::FollowerFrozen => cluster.thaw_daemon(host),
            Self::FollowerKilled => cluster.start_daemon(host),
            Self::DatagramsDropped => cluster.heal_heartbeats(),
            Self::SwitchoverInPause => cluster.configure_patroni(&json!({ "pause": false })),
            Self::PatroniFrozen => cluster.thaw_companion(host),
            Self::PatroniKilled => cluster.start_patroni(host),
            Self::HostCutOff => cluster.reconnect(host),
            Self::HostCrashed => cluster.reboot(host),
            Self::ReplicaCrashedWithStore => cluster.end_crash_with_store(host),
            Self::BlinkInFailsafe => cluster.end_failsafe(),
            Self::StoreFrozen | Self::UpgradeWithoutStore => {
                cluster.signal_every_store(Signal::SIGCONT)
            }
            Self::StoreFrozenWithoutFailsafe => {
                cluster.signal_every_store(Signal::SIGCONT)?;
                cluster.configure_patroni(&json!({ "failsafe_mode": true }))
            }
        }
    }
}
