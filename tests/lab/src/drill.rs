//! Driver: injects one fault into a healthy cluster, waits for recovery, and returns what the
//! observers measured.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Error, Fault, SETTLE_LIMIT};
use crate::observer::measure::Following;
use crate::time::Timeout;

/// How many clients keep a connection: one is idle, one waits for an answer, one is busy.
pub const CLIENTS: usize = 3;

/// The result of a fault.
#[derive(Debug)]
pub struct Outcome {
    /// The fault.
    pub fault: Fault,
    /// The host that led, and that the fault affected.
    pub before: String,
    /// The host that answered next, and how long after the fault; `None` if no other host answered
    /// in time.
    pub after: Option<(String, Duration)>,
    /// How the [TCP clients](crate::observer::Clients) reconnected after the VIP moved; `None` if
    /// no host took over.
    pub following: Option<Following>,
    /// The longest time without an answer, until the cluster was healthy again.
    pub outage: Duration,
    /// How long more than one running host answered for the VIP, until the cluster was healthy
    /// again: see [`Cluster::breach`].
    pub overlap: Duration,
    /// The host that led when the cluster was healthy again, or what was still wrong at the end.
    pub settled: Result<String, Timeout>,
}

impl Outcome {
    /// Returns whether another host took over, there was no split brain, and the cluster was
    /// healthy at the end.
    pub fn is_good(&self) -> bool {
        self.after.is_some() && self.overlap.is_zero() && self.settled.is_ok()
    }
}

/// The progress of a drill.
#[derive(Clone, Debug)]
pub enum Step<'a> {
    /// The fault is about to be injected at this host.
    Inject(&'a str),
    /// The drill waits for another host to answer, for this time at most.
    Await(Duration),
    /// Another host answers, this long after the fault.
    TakenOver(&'a str, Duration),
    /// How far the TCP clients have reconnected to the new leader.
    Followed(Following),
    /// No other host answered in time.
    NotTakenOver,
    /// The fault of this host is about to be undone.
    Repair(&'a str),
    /// The drill waits until the cluster is healthy, for this time at most.
    Settle(Duration),
}

/// Injects `fault` at the `leader` of a healthy cluster, waits until another host answers, undoes
/// the fault and waits until the cluster is healthy again. The observers measure all the time.
/// Calls `tell` at each step.
pub fn run(
    cluster: &mut Cluster,
    fault: Fault,
    leader: &str,
    mut tell: impl FnMut(Step<'_>),
) -> Result<Outcome, Error> {
    let before = leader.to_owned();
    let clients = cluster.connect_clients(CLIENTS, &before)?;
    if fault.is_silent() {
        sleep(Cluster::LISTED);
    }
    tell(Step::Inject(&before));
    let start = Instant::now();
    cluster.inject(fault, &before)?;
    tell(Step::Await(fault.limit()));
    let answer = cluster
        .wait_for_successor(start, &before, fault.limit())
        .ok();
    let following = |cluster: &Cluster| {
        let following = |answer| cluster.following(&clients, start, &before, answer);
        answer.as_ref().map(following).transpose()
    };
    let after = answer
        .as_ref()
        .map(|answer| (answer.by.to_string(), answer.at - start));
    match &after {
        Some((host, takeover)) => {
            tell(Step::TakenOver(host, *takeover));
            // Clients that do not follow in time are reported, but are no reason to wait longer.
            let _ = clients.wait_for(host, Cluster::FOLLOW_LIMIT);
        }
        None => tell(Step::NotTakenOver),
    }
    if let Some(following) = following(cluster)? {
        tell(Step::Followed(following));
    }
    tell(Step::Repair(&before));
    cluster.repair(fault, &before)?;
    tell(Step::Settle(SETTLE_LIMIT));
    let settled = cluster.settle(SETTLE_LIMIT);
    let window = start..Instant::now();
    let (outage, overlap) = (cluster.outage(window.clone()), cluster.breach(window)?);
    let following = following(cluster)?;
    Ok(Outcome {
        fault,
        before,
        after,
        following,
        outage,
        overlap,
        settled,
    })
}
