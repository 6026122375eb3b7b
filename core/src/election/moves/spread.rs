//! Pure: with `spread`, which of the groups that this host leads it hands to hosts that lead fewer.
//!
//! Every host plans from what it knows of the groups that it has in common with others, and carries out its own part.

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{PACE, Standing};
use crate::election::balance::{self, Move, Placement};
use crate::election::candidate::is_demoted;
use crate::election::time::Timestamp;

/// How long a host must have been ready before it gets a group. A rolling restart moves none.
pub(super) const SETTLED: Duration = Duration::from_secs(60);

/// How long a group stays where it is after it has come to a host, by whatever way, and after the host has
/// tried to hand it over.
const REST: Duration = Duration::from_secs(10 * 60);

/// Which part of the groups that should move goes at each look: one of so many.
const SHARE: usize = 16;

/// What is known from earlier looks.
#[derive(Debug, Default)]
pub struct Balancer {
    next_plan: Timestamp,
    /// Since when each host has been ready.
    ready_since: BTreeMap<String, Timestamp>,
    /// The groups that were handed over lately, and when.
    rest: BTreeMap<String, Timestamp>,
}

impl Balancer {
    /// Records which hosts are ready.
    fn see(&mut self, now: Timestamp, groups: &[Standing]) {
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

    /// Returns the groups that this host should hand over now. Call it about once a second.
    pub fn due(&mut self, now: Timestamp, groups: &[Standing]) -> Vec<Move> {
        self.see(now, groups);
        if now < self.next_plan {
            return Vec::new();
        }
        self.next_plan = now + PACE;
        self.rest.retain(|_, at| now < *at + REST);
        let placements: Vec<_> = groups
            .iter()
            .filter_map(|group| self.placement(now, group))
            .collect();
        let led: BTreeSet<&str> = groups
            .iter()
            .filter(|group| group.leads)
            .map(|group| group.group.as_str())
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
    fn placement(&self, now: Timestamp, group: &Standing) -> Option<Placement> {
        let leader = group.leader.as_deref()?;
        let name = &group.group;
        let of_leader = group.priority_of(leader);
        // Somebody may have wanted the group here.
        let has_just_come = group.leads && group.in_role_for < REST;
        let is_settled = |host: &String| {
            let since = self.ready_since.get(host);
            since.is_some_and(|since| now >= *since + SETTLED)
        };
        let able = group
            .ready
            .iter()
            .filter(|(host, of)| Some(*of) == of_leader && host != leader && is_settled(host))
            .filter(|_| !self.rest.contains_key(name) && !has_just_come)
            // Another host may lead fewer groups because nobody reached them there.
            .filter(|_| !group.came_unanswered);
        Some(Placement {
            group: name.clone(),
            leader: leader.to_owned(),
            able: able.map(|(host, _)| host.clone()).collect(),
        })
    }
}
