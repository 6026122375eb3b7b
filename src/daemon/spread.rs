//! Applier: with `--spread`, hands groups that this host leads to hosts that lead fewer.
//!
//! Every host plans from what it knows of the groups that it has in common with others, and carries
//! out its own part: it asks itself for a switchover, as an operator would. So the election decides
//! in the usual way whether it follows, and the plan may be wrong without harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};
use vip_core::election::balance::{self, Move, Placement};
use vip_core::election::candidate::is_demoted;
use vip_store::connection::Connection;

use crate::status::Role;
use crate::status::board::Board;
use crate::status::snapshot::Snapshot;

/// The time from one handover to the next, and how often to look meanwhile which hosts are ready.
pub(super) const PACE: Duration = Duration::from_secs(10);
const LOOK_PACE: Duration = Duration::from_secs(2);

/// How long a host must have been ready before it gets a group. A rolling restart moves none.
const SETTLED: Duration = Duration::from_secs(60);

/// How long a group stays where it is after it has come to a host, by whatever way, and after the host has
/// tried to hand it over.
const REST: Duration = Duration::from_secs(10 * 60);

/// Which part of the groups that should move goes at each look: one of so many.
const SHARE: usize = 16;

pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the groups spread for as long as it is polled, whenever `wanted` says so.
pub(super) async fn run(board: Board, store: impl Connection, mut wanted: watch::Receiver<bool>) {
    let (mut balancer, mut next) = (Balancer::default(), Instant::now());
    // A configuration that never changes again drops the sender.
    while *wanted.borrow_and_update() || wanted.changed().await.is_ok() {
        if !*wanted.borrow() {
            balancer = Balancer::default();
            continue;
        }
        let (now, groups) = (Instant::now(), board.look(None).groups);
        balancer.see(now, &groups);
        let moves = match now < next {
            true => Vec::new(),
            false => balancer.plan(now, &groups),
        };
        if now >= next {
            next = now + PACE;
        }
        for Move { group, from, to } in moves {
            info!(
                group,
                to, "handing this group over, because {to} leads fewer than {from}"
            );
            let asked = store.request_switchover(&group, &to, CALL_TIMEOUT);
            if let Err(error) = asked.await {
                debug!(group, error = error.message, "cannot ask for the handover");
            }
        }
        sleep(LOOK_PACE).await;
    }
}

/// What is known from earlier looks.
#[derive(Default)]
struct Balancer {
    /// Since when each host has been ready.
    ready_since: BTreeMap<String, Instant>,
    /// The groups that were handed over lately, and when.
    rest: BTreeMap<String, Instant>,
}

impl Balancer {
    /// Records which hosts are ready.
    fn see(&mut self, now: Instant, groups: &[Snapshot]) {
        let ready: BTreeSet<&String> = groups
            .iter()
            .flat_map(|group| group.ready.iter())
            .filter(|(_, priority)| !is_demoted(*priority))
            .map(|(host, _)| host)
            .collect();
        self.ready_since.retain(|host, _| ready.contains(host));
        for host in ready {
            self.ready_since.entry(host.clone()).or_insert(now);
        }
    }

    /// Returns the groups that this host should hand over now.
    fn plan(&mut self, now: Instant, groups: &[Snapshot]) -> Vec<Move> {
        self.rest.retain(|_, at| now < *at + REST);
        let placements: Vec<_> = groups
            .iter()
            .filter_map(|group| self.placement(now, group))
            .collect();
        let led: BTreeSet<&str> = groups
            .iter()
            .filter(|group| group.role == Role::Leader)
            .map(|group| group.about.group.as_str())
            .collect();
        let mut moves = balance::plan(&placements);
        moves.retain(|one| led.contains(one.group.as_str()));
        moves.truncate(moves.len().div_ceil(SHARE));
        for Move { group, .. } in &moves {
            self.rest.insert(group.clone(), now);
        }
        moves
    }

    /// Returns who leads a group, and which settled hosts could do it as well.
    fn placement(&self, now: Instant, group: &Snapshot) -> Option<Placement> {
        let leader = group.leader()?;
        let name = &group.about.group;
        let priority = |host: &str| {
            let mut ready = group.ready.iter();
            ready
                .find(|(one, _)| one == host)
                .map(|(_, priority)| *priority)
        };
        let of_leader = priority(leader);
        let is_settled = |host: &String| {
            let since = self.ready_since.get(host);
            since.is_some_and(|since| now >= *since + SETTLED)
        };
        let able = group
            .ready
            .iter()
            .filter(|(host, of)| Some(*of) == of_leader && host != leader && is_settled(host))
            .filter(|_| !self.rest.contains_key(name) && !has_just_come(group))
            // Another host may lead fewer groups because nobody reached them there.
            .filter(|_| !group.status.came_unanswered);
        Some(Placement {
            group: name.clone(),
            leader: leader.to_owned(),
            able: able.map(|(host, _)| host.clone()).collect(),
        })
    }
}

/// Returns whether this host has led the group for a short time only. Somebody may have wanted that.
fn has_just_come(group: &Snapshot) -> bool {
    let since = group.since.elapsed().unwrap_or_default();
    group.role == Role::Leader && since < REST
}

#[cfg(test)]
pub(super) mod tests;
