//! Pure: implements `spread`, with which a leader hands some of its groups to hosts that lead
//! fewer.
//!
//! Each host computes its own plan from the groups that it runs, and executes only the moves of the
//! groups that it leads.

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{MOVE_INTERVAL, Standing};
use crate::election::balance::{self, Move, Placement};
use crate::election::candidate::Demotion;
use crate::election::time::Timestamp;

/// How long a host must have been a ready candidate before it is given a group. This keeps a
/// rolling restart from moving groups.
pub(super) const SETTLED: Duration = Duration::from_secs(60);

/// How long balancing leaves a group alone after this host has become its leader, or has tried to
/// hand it over.
const COOLDOWN: Duration = Duration::from_secs(10 * 60);

/// Each round executes only `1 / SHARE` of this host's planned moves, rounded up.
const SHARE: usize = 16;

/// The state that balancing keeps between rounds.
#[derive(Debug, Default)]
pub struct Balancer {
    next_plan: Timestamp,
    /// Since when each host has been ready.
    ready_since: BTreeMap<String, Timestamp>,
    /// When this host last tried to hand over each recently moved group.
    last_attempts: BTreeMap<String, Timestamp>,
}

impl Balancer {
    /// Records which hosts are ready.
    fn see(&mut self, now: Timestamp, groups: &[Standing]) {
        let ready: BTreeSet<&String> = groups
            .iter()
            .flat_map(|group| group.ready.iter())
            .filter(|(_, priority)| Demotion::of(*priority).is_none())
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
        self.next_plan = now + MOVE_INTERVAL;
        self.last_attempts.retain(|_, at| now < *at + COOLDOWN);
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
            self.last_attempts.insert(group.clone(), now);
        }
        moves
    }

    /// Returns a group's leader, and the hosts of equal priority that have been ready for long
    /// enough to take the group. Returns `None` if the group has no leader.
    fn placement(&self, now: Timestamp, group: &Standing) -> Option<Placement> {
        let leader = group.leader.as_deref()?;
        let name = &group.group;
        let of_leader = group.priority_of(leader);
        // A group that has just moved here stays, because an operator may have moved it on purpose.
        let has_just_come = group.leads && group.in_role_for < COOLDOWN;
        let is_settled = |host: &String| {
            let since = self.ready_since.get(host);
            since.is_some_and(|since| now >= *since + SETTLED)
        };
        let able = group
            .ready
            .iter()
            .filter(|(host, of)| Some(*of) == of_leader && host != leader && is_settled(host))
            .filter(|_| !self.last_attempts.contains_key(name) && !has_just_come)
            // If this host, as a standby, could not reach the VIP on the previous leader, keep the
            // group here. The other host may lead few groups precisely because its network is
            // broken.
            .filter(|_| !group.came_unanswered)
            .filter(|_| !group.is_paused);
        Some(Placement {
            group: name.clone(),
            leader: leader.to_owned(),
            able: able.map(|(host, _)| host.clone()).collect(),
        })
    }
}
