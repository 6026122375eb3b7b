//! Applier: simultaneous faults of a replica and the store, which Patroni survives without demoting
//! its primary.
//!
//! Patroni would not survive them with the lab's short timeouts. Each fault therefore raises the
//! one setting that it needs, as close to Patroni's default as the lab's `ttl` allows.

use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::json;

use crate::cluster::patroni::{PATRONI_LOOP, PATRONI_RETRY};
use crate::cluster::{Cluster, Error, SETTLE_LIMIT};
use crate::process::Line;

/// The shortest Raft election of an etcd that uses the timeouts which Autobase, a Patroni
/// installer, configures.
const ELECTION: Duration = Duration::from_secs(5);

/// A value for Patroni's `retry_timeout` that is longer than an etcd election (`ELECTION`).
const LONG_RETRY: Duration = Duration::from_secs(9);

/// How long a replica is cut off from the network.
const SHORT_PARTITION: Duration = Duration::from_secs(4);

/// A value for Patroni's `loop_wait` that lets a replica's outage (`SHORT_PARTITION`) fit between two of
/// Patroni's cycles.
const LONG_LOOP: Duration = Duration::from_secs(10);

/// How much later than Patroni the daemons notice a changed `loop_wait`.
const FOLLOWERS_LOOK: Duration = Duration::from_secs(4);

impl Cluster {
    /// Crashes a replica's host, and suspends the store as if its Raft leader had run on that host.
    /// Returns after resuming the store.
    pub fn crash_with_store(&mut self, replica: &str) -> Result<(), Error> {
        self.configure_patroni(&json!({ "retry_timeout": LONG_RETRY.as_secs() }))?;
        // A request in flight still uses the old `retry_timeout`.
        sleep(PATRONI_LOOP);
        let end = Instant::now() + ELECTION;
        self.signal_every_store(Signal::SIGSTOP)?;
        self.crash(replica)?;
        sleep(end.saturating_duration_since(Instant::now()));
        self.others(replica)
            .try_for_each(|host| host.store().signal(Signal::SIGCONT))
    }

    /// Undoes [`crash_with_store`](Self::crash_with_store).
    pub fn end_crash_with_store(&mut self, replica: &str) -> Result<(), Error> {
        self.reboot(replica)?;
        self.wait_for_store(SETTLE_LIMIT)?;
        self.configure_patroni(&json!({ "retry_timeout": PATRONI_RETRY.as_secs() }))
    }

    /// Kills the store, and briefly disconnects a replica between two checks of Patroni's
    /// `failsafe_mode`. Returns after reconnecting the replica.
    pub fn partition_briefly_in_failsafe(
        &mut self,
        primary: &str,
        replica: &str,
    ) -> Result<(), Error> {
        self.configure_patroni(&json!({ "loop_wait": LONG_LOOP.as_secs() }))?;
        sleep(FOLLOWERS_LOOK);
        let log = self.host(primary)?.companion().log().clone();
        let from = log.len();
        self.kill_every_store()?;
        let ends_round = |line: &Line| {
            demotes(line)
                || line
                    .text
                    .contains("failsafe mode is enabled and all members")
        };
        log.wait("Patroni to miss its store", SETTLE_LIMIT, |lines| {
            lines[from..].iter().position(ends_round)
        })?;
        self.partition(replica)?;
        sleep(SHORT_PARTITION);
        self.reconnect(replica)
    }

    /// Undoes [`partition_briefly_in_failsafe`](Self::partition_briefly_in_failsafe).
    pub fn end_failsafe(&mut self) -> Result<(), Error> {
        self.start_every_store()?;
        self.configure_patroni(&json!({ "loop_wait": PATRONI_LOOP.as_secs() }))?;
        sleep(LONG_LOOP - PATRONI_LOOP);
        Ok(())
    }

    /// Returns a replica that does not host the store's Raft leader, so that a fault of the replica
    /// causes no real Raft election.
    pub fn plain_replica(&self, primary: &str) -> Result<String, Error> {
        let leader = self.raft_leader()?;
        let replica = self.others(primary).find(|host| host.name() != leader);
        Ok(replica.map_or(leader, |host| host.name().to_owned()))
    }

    /// Returns whether a host's Patroni has logged since `from` that it steps down.
    pub fn has_demoted(&self, host: &str, from: Instant) -> Result<bool, Error> {
        let log = self.host(host)?.companion().log();
        Ok(log.read(|lines| lines.iter().any(|line| line.at >= from && demotes(line))))
    }
}

fn demotes(line: &Line) -> bool {
    line.text.to_lowercase().contains("demot")
}
