//! Driver: injects one fault into a Patroni cluster, repairs it, and measures what the clients saw.

use std::fmt;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use crate::cluster::{Cluster, Error, Host, PATRONI_TTL};
use crate::drill::CLIENTS;
use crate::observer::measure::Following;
use crate::observer::{Answer, Writer};
use crate::time::until;

/// How long Patroni may take to promote another host.
const PROMOTION_LIMIT: Duration = Duration::from_secs(90);

/// How long a fault is kept after Patroni has promoted a new primary. It is much longer than the
/// daemon's lock-delay.
const HELD: Duration = Duration::from_secs(8);

/// How long to observe a store outage or a dead replica: until all of Patroni's keys would have
/// expired, and so have the daemons' promises not to take over.
const SILENCE: Duration = PATRONI_TTL.saturating_add(Duration::from_secs(5));

/// What happens to a cluster with Patroni.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub enum Scene {
    /// An operator asks Patroni for a switchover.
    Switchover,
    /// The primary's host loses power.
    DeadPrimary,
    /// The primary's host is cut off from the network.
    CutOffPrimary,
    /// The primary's follower is suspended, and then there is a switchover.
    FrozenFollower,
    /// Every server of the store is suspended.
    SilentStore,
    /// A replica's host loses power, and the store is silent for 5 s.
    DeadReplica,
    /// The store is down, and a replica is out of reach for 4 s between two of Patroni's rounds.
    Failsafe,
}

/// The impact of one Patroni scenario on the clients.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The longest time without a reply from the VIP, until the cluster had recovered.
    pub outage: Duration,
    /// How long two hosts answered for the VIP, until the cluster had recovered: see
    /// [`Cluster::breach`].
    pub overlap: Duration,
    /// How often the VIP was removed from a host before the fault was repaired.
    pub removals: usize,
    /// The time from the new primary's first direct write until its first write through the VIP;
    /// `None` if there was no such write before the repair.
    pub reached: Option<Duration>,
    /// How the old primary's TCP clients reconnected before the repair; `None` if no other host
    /// answered by then.
    pub clients: Option<Following>,
}

impl Scene {
    /// All scenes.
    pub const ALL: [Self; 7] = [
        Self::Switchover,
        Self::DeadPrimary,
        Self::CutOffPrimary,
        Self::FrozenFollower,
        Self::SilentStore,
        Self::DeadReplica,
        Self::Failsafe,
    ];

    /// Returns whether Patroni keeps its primary.
    pub fn keeps_primary(self) -> bool {
        matches!(self, Self::SilentStore | Self::DeadReplica | Self::Failsafe)
    }

    /// Waits for a healthy cluster, injects and repairs the fault, and waits until the cluster is
    /// healthy again.
    pub fn play(self, cluster: &mut Cluster) -> Result<Cost, Error> {
        let old = &cluster.settle_on_primary()?;
        let replica = &cluster.plain_replica(old)?;
        let through = Writer::start(cluster.client(), cluster.vip())?;
        through.wait_for(old, Instant::now(), HELD)?;
        let replicas = cluster.others(old).map(|host| {
            let writer = Writer::start(cluster.client(), host.address())?;
            Ok((host.name().to_owned(), writer))
        });
        let replicas = replicas.collect::<Result<Vec<_>, Error>>()?;
        let clients = cluster.connect_clients(CLIENTS, old)?;
        std::thread::sleep(Cluster::LISTED);

        let start = Instant::now();
        self.inject(cluster, old, replica)?;
        let reached = if self.keeps_primary() {
            std::thread::sleep(if self == Self::Failsafe {
                HELD
            } else {
                SILENCE
            });
            if cluster.has_demoted(old, start)? {
                let reason =
                    "Patroni itself has given up its primary; try again on a quieter machine";
                return Err(Error::Impossible(reason.to_owned()));
            }
            None
        } else {
            let first = first_write(&replicas, start)?;
            let left = || (first.at + HELD).saturating_duration_since(Instant::now());
            // Allow more time for a frozen daemon: if the old primary's Patroni is too busy to
            // respond with 503, the new primary's daemon waits until its promise not to take over
            // has expired.
            let limit = if self == Self::FrozenFollower {
                PROMOTION_LIMIT
            } else {
                left()
            };
            let reached = through.wait_for(&first.by, start, limit).ok();
            std::thread::sleep(match self {
                Self::Switchover => Cluster::FOLLOW_LIMIT,
                Self::DeadPrimary
                | Self::CutOffPrimary
                | Self::FrozenFollower
                | Self::SilentStore
                | Self::DeadReplica
                | Self::Failsafe => left(),
            });
            reached.map(|write| write.at.saturating_duration_since(first.at))
        };
        let answer = cluster.wait_for_successor(start, old, Duration::ZERO).ok();
        let following = answer.map(|answer| cluster.following(&clients, start, old, &answer));
        let removals = cluster.removals(start..Instant::now())?;
        drop((through, replicas, clients));

        self.repair(cluster, old, replica)?;
        cluster.settle_on_primary()?;
        let window = start..Instant::now();
        Ok(Cost {
            outage: cluster.outage(window.clone()),
            overlap: cluster.breach(window)?,
            removals,
            reached,
            clients: following.transpose()?,
        })
    }

    fn inject(self, cluster: &mut Cluster, primary: &str, replica: &str) -> Result<(), Error> {
        let next = cluster.others(primary).next().map_or(primary, Host::name);
        let next = next.to_owned();
        match self {
            Self::Switchover => cluster.switch_primary(primary, &next),
            Self::DeadPrimary => cluster.crash(primary),
            Self::CutOffPrimary => cluster.partition(primary),
            Self::FrozenFollower => {
                cluster.freeze_daemon(primary)?;
                cluster.switch_primary(primary, &next)
            }
            Self::SilentStore => cluster.signal_every_store(Signal::SIGSTOP),
            Self::DeadReplica => cluster.crash_with_store(replica),
            Self::Failsafe => cluster.partition_briefly_in_failsafe(primary, replica),
        }
    }

    fn repair(self, cluster: &mut Cluster, old: &str, replica: &str) -> Result<(), Error> {
        match self {
            Self::Switchover => Ok(()),
            Self::DeadPrimary => cluster.reboot(old),
            Self::CutOffPrimary => cluster.reconnect(old),
            Self::FrozenFollower => cluster.thaw_daemon(old),
            Self::SilentStore => cluster.signal_every_store(Signal::SIGCONT),
            Self::DeadReplica => cluster.end_crash_with_store(replica),
            Self::Failsafe => cluster.end_failsafe(),
        }
    }
}

impl fmt::Display for Scene {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Switchover => "switchover",
            Self::DeadPrimary => "dead primary",
            Self::CutOffPrimary => "cut-off primary",
            Self::FrozenFollower => "frozen follower",
            Self::SilentStore => "silent store",
            Self::DeadReplica => "dead replica",
            Self::Failsafe => "failsafe",
        })
    }
}

/// Waits until one of the `replicas` accepts a write at its own IP address, which shows that it was
/// promoted.
fn first_write(replicas: &[(String, Writer)], from: Instant) -> Result<Answer, Error> {
    let taken =
        |(name, writer): &(String, Writer)| writer.wait_for(name, from, Duration::ZERO).ok();
    Ok(until("a new primary", PROMOTION_LIMIT, || {
        let first = replicas.iter().find_map(taken);
        first.ok_or_else(|| "no replica takes writes".to_owned())
    })?)
}
