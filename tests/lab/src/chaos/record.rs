//! Pure: the record of one round of random faults, as serialized to the result file.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::deck::{Fault, Target};
use super::kind::Kind;
use super::round::Outcome;
use crate::cluster::Store;

/// The parameters that determine a series of rounds.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Series {
    /// Identifies the build of the daemon.
    pub build: String,
    /// Determines the faults, the affected hosts and the times.
    pub seed: u64,
    /// How many groups each host has.
    pub groups: u16,
    /// Whether the groups are entries of one file, each with its own health check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub entries: bool,
    /// How many networks each host has: one, or one for the store and one for clients.
    pub networks: u8,
    /// The store that the cluster runs on.
    #[serde(default)]
    pub store: Store,
    /// The kinds of faults to choose from; if it is empty, all kinds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only: Vec<Kind>,
}

impl Series {
    /// Returns why a fault cannot be injected in this series, or `None` if it can.
    pub fn skip_reason(&self, kind: Kind) -> Option<&'static str> {
        let lacks_entries = kind.needs_entries() && !self.entries;
        kind.skip_reason_on(self.store)
            .or(lacks_entries.then_some("it needs --entries"))
    }
}

/// A fault of a round.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Done {
    /// Its kind.
    pub kind: Kind,
    /// Whether it affected a host that did not lead.
    pub of_standby: bool,
    /// Why the fault could not be injected; `None` if it was injected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impossible: Option<String>,
}

/// A round and its results.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Record {
    /// The series that it belongs to.
    #[serde(flatten)]
    pub series: Series,
    /// Its number in the series, starting with 1.
    pub round: usize,
    /// Its faults.
    pub faults: Vec<Done>,
    /// The longest time without an answer, in microseconds.
    outage: u64,
    /// How many clients that had a connection were not connected to the leader at the end, if that
    /// is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hanging: Option<usize>,
    /// How long no host answered although the leader was healthy, in microseconds.
    unavailable: u64,
    /// How long more than one running host answered for the VIP, in microseconds.
    overlap: u64,
    /// How long more than one running host had the VIP, even if muted, in microseconds; `None` if
    /// unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address_overlap: Option<u64>,
    /// How many daemons died without being killed by the lab.
    pub deaths: usize,
    /// Whether anything was wrong: see [`Outcome::is_good`].
    pub failed: bool,
}

impl Record {
    /// Returns the record of a round.
    pub fn new(series: Series, round: usize, outcome: &Outcome) -> Self {
        let done = |(kind, host): &(Kind, String)| {
            let reason = outcome.impossible.iter().find(|(one, _)| one == kind);
            Done {
                kind: *kind,
                of_standby: kind.is_of_one_host() && *host != outcome.leader,
                impossible: reason.map(|(_, reason)| reason.clone()),
            }
        };
        Self {
            series,
            round,
            faults: outcome.faults.iter().map(done).collect(),
            outage: microseconds(outcome.outage),
            hanging: Some(outcome.hanging),
            unavailable: microseconds(outcome.unavailable),
            overlap: microseconds(outcome.overlap),
            address_overlap: Some(microseconds(outcome.address_overlap)),
            deaths: outcome.deaths,
            failed: !outcome.is_good(),
        }
    }

    /// Returns the record of a round that the lab had to abandon.
    pub fn abandoned(series: Series, round: usize, faults: &[Fault], reason: &str) -> Self {
        let done = |fault: &Fault| Done {
            kind: fault.kind,
            of_standby: fault.target != Target::Leader,
            impossible: Some(reason.to_owned()),
        };
        Self {
            series,
            round,
            faults: faults.iter().map(done).collect(),
            outage: 0,
            hanging: None,
            unavailable: 0,
            overlap: 0,
            address_overlap: None,
            deaths: 0,
            failed: true,
        }
    }

    /// Returns the longest time without an answer.
    pub fn outage(&self) -> Duration {
        Duration::from_micros(self.outage)
    }

    /// Returns how long no host answered although the leader was healthy.
    pub fn unavailable(&self) -> Duration {
        Duration::from_micros(self.unavailable)
    }

    /// Returns how long more than one running host answered for the VIP.
    pub fn overlap(&self) -> Duration {
        Duration::from_micros(self.overlap)
    }
}

/// Returns a time in microseconds. It is rounded up, so that only 0 becomes 0.
fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(unavailable: u64) -> Record {
        let outcome = Outcome {
            leader: "web1".to_owned(),
            faults: vec![
                (Kind::Partition, "web2".to_owned()),
                (Kind::ClockSteps, "web1".to_owned()),
            ],
            impossible: vec![(Kind::ClockSteps, "no library".to_owned())],
            refused: Vec::new(),
            outage: Duration::from_nanos(unavailable),
            hanging: 2,
            limit: Duration::from_secs(30),
            unavailable: Duration::from_nanos(unavailable),
            store_silent: Duration::ZERO,
            overlap: Duration::ZERO,
            address_overlap: Duration::from_micros(3),
            promised: None,
            wrong_verdict: None,
            moved: false,
            stayed: false,
            damage: Vec::new(),
            deaths: 0,
            settled: Ok("web1".to_owned()),
            took: Duration::ZERO,
        };
        let series = Series {
            build: "1".to_owned(),
            seed: 1,
            groups: 1,
            entries: false,
            networks: 2,
            store: Store::Etcd,
            only: Vec::new(),
        };
        Record::new(series, 1, &outcome)
    }

    #[test]
    fn chaos_test_fails_if_vip_is_unreachable_while_leader_is_healthy() {
        assert!(!round(0).failed);
        let failed = round(1);
        assert!(failed.failed);
        assert_eq!(failed.unavailable(), Duration::from_micros(1));
    }

    #[test]
    fn chaos_test_result_records_whether_each_fault_hit_a_standby() {
        let record = round(5_000);
        let [partition, clock] = &record.faults[..] else {
            panic!("{record:?}")
        };
        assert!(partition.of_standby && partition.impossible.is_none());
        assert!(!clock.of_standby && clock.impossible.is_some());
        let written = serde_json::to_string(&record).unwrap();
        assert_eq!(serde_json::from_str::<Record>(&written).unwrap(), record);
    }
}
