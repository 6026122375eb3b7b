//! Pure: the benchmark's results, as serialized to `bench.json`. All times are in milliseconds, and
//! those of a run are relative to its fault.

use std::time::Duration;

use serde::Serialize;
use vip_lab::observer::measure::Following;

use super::fault::Fault;
use super::statistics::{Summary, median};

/// How much time before a fault is recorded.
pub(super) const LEAD: Duration = Duration::from_secs(5);

/// The results of a whole benchmark.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// The machine, the date and the program versions.
    pub(super) machine: Machine,
    /// The time between two requests of the client.
    pub(super) rhythm: f64,
    /// The results of each benchmarked program and configuration.
    pub(super) stacks: Vec<StackReport>,
}

/// The machine on which a benchmark ran, with the date and the program versions.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Machine {
    /// The date and time, in UTC.
    pub(super) date: String,
    /// The kernel's release.
    pub(super) kernel: String,
    /// The processor's name.
    pub(super) processor: String,
    /// The number of available cores.
    pub(super) cores: usize,
    /// Memory, in MiB.
    pub(super) memory_mib: u64,
    /// The load average of the minute before the benchmark. It shows whether the machine had other
    /// work.
    pub(super) load: String,
    /// The version that each program reports.
    pub(super) versions: Vec<String>,
}

/// The results of one benchmarked program and configuration.
#[derive(Debug, Serialize)]
pub(super) struct StackReport {
    /// The name of the benchmarked configuration, such as `ours-etcd`.
    pub(super) stack: String,
    /// Samples of the time for one Consul commit plus the wake-up of a watch, with the watch served
    /// by the Raft leader.
    pub(super) floor_led: Vec<f64>,
    /// Like `floor_led`, but with the watch served by the reader's own server.
    pub(super) floor_stale: Vec<f64>,
    /// The results of each fault.
    pub(super) faults: Vec<FaultReport>,
    /// The longest pause of the leader's host that causes no failover, if that was measured.
    pub(super) longest_pause: Option<f64>,
    /// The idle resource usage on the leader and on a standby.
    pub(super) weight: Vec<IdleUsage>,
    /// What was not measured, and why.
    pub(super) missing: Vec<String>,
}

impl StackReport {
    /// Returns a report without results.
    pub(super) fn new(stack: String) -> Self {
        Self {
            stack,
            floor_led: Vec::new(),
            floor_stale: Vec::new(),
            faults: Vec::new(),
            longest_pause: None,
            weight: Vec::new(),
            missing: Vec::new(),
        }
    }

    /// Returns the lower bound for a planned handover: the median time for a commit plus a watch's
    /// wake-up, for the faster kind of watch.
    pub(super) fn floor(&self) -> Option<f64> {
        let medians = [&self.floor_led, &self.floor_stale].map(|times| median(times));
        medians.into_iter().flatten().min_by(f64::total_cmp)
    }
}

/// The results of one fault.
#[derive(Debug, Serialize)]
pub(super) struct FaultReport {
    /// The fault's name on the command line.
    pub(super) fault: String,
    /// The fault's name in tables and pictures.
    pub(super) title: String,
    /// From the fault to the first answer of another host.
    pub(super) takeover: Option<Summary>,
    /// The time from the store's recovery until another host answered. Only set if the fault hit
    /// the store's Raft leader.
    pub(super) after_store: Option<Summary>,
    /// The longest time without an answer.
    pub(super) outage: Option<Summary>,
    /// From another host's first answer until all clients that keep a connection had reconnected to
    /// it.
    pub(super) clients_again: Option<Summary>,
    /// The number of TCP clients that never reconnected to the new leader, in the worst run.
    pub(super) hanging_max: usize,
    /// How long more than one running host answered for the VIP, in the worst run.
    pub(super) overlap_max: f64,
    /// Every run.
    pub(super) runs: Vec<Run>,
}

/// One run: a fault in a healthy cluster, until the cluster is healthy again.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Run {
    /// The host that the fault affected.
    pub(super) before: String,
    /// The host that answered next, if any.
    pub(super) after: Option<String>,
    /// The host that was the store's Raft leader.
    pub(super) raft_leader: Option<String>,
    /// From the fault to the first answer of the next host; `None` if there was no answer.
    pub(super) takeover: Option<f64>,
    /// The time from the fault until the store responded again, if it lost its Raft leader.
    pub(super) store_back: Option<f64>,
    /// The longest time without an answer, until the cluster was healthy again; `None` if it never
    /// was.
    pub(super) outage: Option<f64>,
    /// How the TCP clients reconnected after the VIP moved; `None` if no host took over.
    pub(super) clients: Option<Clients>,
    /// How long more than one running host answered for the VIP, until the cluster was healthy
    /// again.
    pub(super) overlap: f64,
    /// How long more than one running host had the VIP on its interface, even if muted.
    pub(super) address_overlap: f64,
    /// When the fault was healed.
    pub(super) healed: f64,
    /// What was still wrong at the end.
    pub(super) trouble: Option<String>,
    /// The periods during which each host had the VIP, excluding times when the host was powered
    /// off.
    pub(super) tenures: Vec<Stretch>,
    /// The periods during which each host answered the client, each from the first request of an
    /// unbroken series to its last reply.
    pub(super) service: Vec<Stretch>,
    /// When the client's requests were not answered.
    pub(super) silences: Vec<Silence>,
}

/// The outcome for the TCP clients that were connected to the VIP when it moved.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Clients {
    /// The number of connected clients.
    pub(super) connected: usize,
    /// The time from the new host's first reply until all clients had reconnected; `None` if some
    /// never did.
    pub(super) again: Option<f64>,
    /// The number of clients that had still not reconnected when the cluster was healthy again.
    pub(super) hanging: usize,
    /// How often a client connected to the old host after that host had lost the VIP.
    pub(super) misled: usize,
}

impl From<Following> for Clients {
    fn from(following: Following) -> Self {
        Self {
            connected: following.clients,
            again: following.took.map(milliseconds),
            hanging: following.hanging,
            misled: following.misled,
        }
    }
}

/// A period during which a host had the VIP, or answered for it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Stretch {
    /// The host.
    pub(super) host: String,
    /// Its beginning.
    pub(super) from: f64,
    /// Its end; `None` if it had not ended.
    pub(super) until: Option<f64>,
}

/// Consecutive requests that were not answered.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Silence {
    /// When the first unanswered request was sent.
    pub(super) from: f64,
    /// When the last unanswered request was sent.
    pub(super) until: f64,
    /// The number of unanswered requests.
    pub(super) lost: usize,
}

/// The resources that the benchmarked software uses on one host while idle.
#[derive(Clone, Debug, Serialize)]
pub(super) struct IdleUsage {
    /// Whether the host had the VIP: "leader" or "standby".
    pub(super) role: &'static str,
    /// The number of its processes on that host.
    pub(super) processes: usize,
    /// Their resident memory at the end, in KiB.
    pub(super) resident_kib: u64,
    /// Their largest resident memory so far, in KiB.
    pub(super) peak_kib: u64,
    /// The number of their threads.
    pub(super) threads: u64,
    /// Their processor time per minute, in seconds, without that of child processes that have
    /// ended.
    pub(super) cpu_seconds: f64,
    /// CPU time per minute of child processes that have exited, such as check scripts, in seconds.
    pub(super) script_seconds: f64,
    /// Requests to the host's Consul agent per minute; `None` if the agent did not count them.
    pub(super) requests: Option<f64>,
}

impl FaultReport {
    /// Returns whether every run ended in a healthy cluster, with no takeover or outage longer than `limit`.
    pub(super) fn is_within(&self, limit: f64) -> bool {
        self.runs.iter().all(|run| {
            let moved = run
                .takeover
                .map_or(self.fault == Fault::SilentStore.name(), |time| {
                    time <= limit
                });
            moved && run.outage.is_some_and(|time| time <= limit)
        })
    }

    /// Returns the summary of some runs.
    pub(super) fn of(fault: String, title: String, runs: Vec<Run>) -> Self {
        let summary =
            |time: fn(&Run) -> Option<f64>| Summary::of(&runs.iter().map(time).collect::<Vec<_>>());
        let clients = runs.iter().filter_map(|run| run.clients);
        Self {
            fault,
            title,
            takeover: summary(|run| run.takeover),
            after_store: summary(|run| Some(run.takeover? - run.store_back?))
                .filter(|_| runs.iter().any(|run| run.store_back.is_some())),
            outage: summary(|run| run.outage),
            clients_again: summary(|run| run.clients?.again),
            hanging_max: clients.map(|clients| clients.hanging).max().unwrap_or(0),
            overlap_max: runs.iter().map(|run| run.overlap).fold(0.0, f64::max),
            runs,
        }
    }
}

/// Returns a time in milliseconds, rounded to the microsecond.
pub(super) fn milliseconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(takeover: Option<f64>, overlap: f64) -> Run {
        Run {
            before: "web1".to_owned(),
            after: takeover.map(|_| "web2".to_owned()),
            raft_leader: None,
            takeover,
            store_back: None,
            outage: Some(3.5),
            clients: takeover.map(|_| Clients {
                connected: 3,
                again: Some(4.5),
                hanging: 0,
                misled: 0,
            }),
            overlap,
            address_overlap: overlap,
            healed: 20.0,
            trouble: None,
            tenures: vec![Stretch {
                host: "web1".to_owned(),
                from: -5_000.0,
                until: Some(1.25),
            }],
            service: Vec::new(),
            silences: Vec::new(),
        }
    }

    #[test]
    fn json_contains_summary_and_every_run() {
        let runs = vec![run(Some(10.0), 0.0), run(None, 2.0)];
        let report = FaultReport::of("stop".to_owned(), "stop".to_owned(), runs);
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["takeover"]["min"], 10.0);
        assert_eq!(json["takeover"]["max"], serde_json::Value::Null);
        assert_eq!(json["outage"]["median"], 3.5);
        assert_eq!(json["clients_again"]["min"], 4.5);
        assert_eq!(json["clients_again"]["max"], serde_json::Value::Null);
        assert_eq!(json["overlap_max"], 2.0);
        assert_eq!(json["runs"].as_array().unwrap().len(), 2);
        assert_eq!(json["runs"][0]["tenures"][0]["until"], 1.25);
    }

    #[test]
    fn one_late_or_missing_takeover_fails_the_time_limit() {
        for (second, expected) in [(Some(900.0), true), (Some(3600.0), false), (None, false)] {
            let runs = vec![run(Some(900.0), 0.0), run(second, 0.0)];
            let report = FaultReport::of("kill".to_owned(), "kill".to_owned(), runs);
            assert_eq!(report.is_within(2000.0), expected, "{second:?}");
        }
    }

    #[test]
    fn recorded_times_keep_microsecond_precision() {
        assert_eq!(milliseconds(Duration::from_nanos(1_234_567)), 1.235);
    }
}
