//! Pure: plans switchovers so that each host leads about the same number of groups, moving few
//! groups.

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// A group's current leader, and the hosts that could lead the group instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The name of the group.
    pub group: String,
    /// The name of the group's current leader.
    pub leader: String,
    /// The other hosts that could lead the group. Each is fit to lead, is not drained, and has at
    /// least the leader's priority. If this is empty, the group is not moved.
    pub able: Vec<String>,
}

/// A planned change of one group's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The name of the group.
    pub group: String,
    /// The group's current leader.
    pub from: String,
    /// The host that should become the group's leader.
    pub to: String,
}

/// Plans which groups should change their leader, so that all hosts lead about the same number of
/// groups.
///
/// A group is moved only if that narrows the gap between two hosts. For example, it moves from a
/// host that leads 3 groups to one that leads 1, but not to one that leads 2. The plan is complete
/// when no such move is left, so it is empty if the groups are already balanced.
///
/// If every host can lead every group, the number of moves is minimal. The result does not depend
/// on the order of the hosts in `able`.
pub fn plan(groups: &[Placement]) -> Vec<Move> {
    let mut spread = Spread::new(groups);
    while let Some((number, to)) = spread.best_step() {
        spread.step(number, to);
    }
    let moved = groups.iter().zip(&spread.leaders);
    let moved = moved.filter(|(group, leader)| group.leader != **leader);
    moved
        .map(|(group, leader)| Move {
            group: group.group.clone(),
            from: group.leader.clone(),
            to: (*leader).to_owned(),
        })
        .collect()
}

/// The planner's tentative assignment of groups to leaders. Only the final assignment counts:
/// reassigning a group from A to B and then to C yields one move, from A to C.
struct Spread<'a> {
    groups: &'a [Placement],
    /// The tentative leader of each group, in the order of `groups`.
    leaders: Vec<&'a str>,
    /// The number of groups that are tentatively assigned to each host.
    loads: BTreeMap<&'a str, usize>,
    /// For each pair of hosts `(from, to)`, the indexes of the groups that can be reassigned from
    /// the first to the second. The groups that add the fewest moves to the plan come first.
    edges: BTreeMap<(&'a str, &'a str), BTreeSet<(Cost, usize)>>,
}

/// How reassigning a group changes the total number of moves in the plan.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cost {
    /// One move fewer: the group is assigned back to its current leader.
    Saved,
    /// The plan keeps its length: a group that was going to move anyway gets a different
    /// destination.
    Nothing,
    Move,
}

impl<'a> Spread<'a> {
    fn new(groups: &'a [Placement]) -> Self {
        let mut spread = Self {
            groups,
            leaders: groups.iter().map(|group| group.leader.as_str()).collect(),
            loads: BTreeMap::new(),
            edges: BTreeMap::new(),
        };
        for (number, group) in groups.iter().enumerate() {
            *spread.loads.entry(&group.leader).or_default() += 1;
            for (edge, cost) in edges(group, &group.leader) {
                spread.edges.entry(edge).or_default().insert((cost, number));
            }
        }
        spread
    }

    /// Returns the index of the next group to reassign, and its new host. Picks the two hosts that
    /// differ most in how many groups they lead. Returns `None` if no group can go to a host that
    /// leads at least two groups fewer.
    fn best_step(&self) -> Option<(usize, &'a str)> {
        let load = |host| self.loads.get(host).copied().unwrap_or_default();
        let steps = self.edges.iter().filter_map(|((from, to), groups)| {
            let difference = load(*from).checked_sub(load(*to))?;
            let (cost, number) = groups.first()?;
            (difference >= 2).then_some((difference, Reverse((*cost, *number, *to))))
        });
        steps
            .max()
            .map(|(_, Reverse((_, number, to)))| (number, to))
    }

    fn step(&mut self, number: usize, to: &'a str) {
        let (Some(group), Some(leader)) = (self.groups.get(number), self.leaders.get_mut(number))
        else {
            return;
        };
        let from = core::mem::replace(leader, to);
        for (edge, cost) in edges(group, from) {
            self.edges.entry(edge).or_default().remove(&(cost, number));
        }
        for (edge, cost) in edges(group, to) {
            self.edges.entry(edge).or_default().insert((cost, number));
        }
        *self.loads.entry(from).or_default() -= 1;
        *self.loads.entry(to).or_default() += 1;
    }
}

/// Returns each `(from, to)` pair of hosts along which `group` can be reassigned, with its cost.
fn edges<'a>(
    group: &'a Placement,
    from: &'a str,
) -> impl Iterator<Item = ((&'a str, &'a str), Cost)> {
    let hosts = group.able.iter().chain([&group.leader]);
    let others = hosts.map(String::as_str).filter(move |host| *host != from);
    others.map(move |to| {
        let cost = match (from == group.leader, to == group.leader) {
            (true, _) => Cost::Move,
            (false, true) => Cost::Saved,
            (false, false) => Cost::Nothing,
        };
        ((from, to), cost)
    })
}

#[cfg(test)]
mod tests;
