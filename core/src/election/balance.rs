//! Pure: spreads groups evenly over the hosts that can lead them, with few moves.

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// A group, and where it could be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The name of the group.
    pub group: String,
    /// The host that leads it.
    pub leader: String,
    /// The other hosts that may lead it instead: ready candidates that are not drained and whose
    /// priority is not lower than the leader's. A group without any stays where it is.
    pub able: Vec<String>,
}

/// One group that should change its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The name of the group.
    pub group: String,
    /// The host that leads it.
    pub from: String,
    /// The host that should lead it.
    pub to: String,
}

/// Returns the moves after which no host leads two groups fewer than another one from which it could
/// take one. If every host can lead every group, fewer moves are not enough.
///
/// The same groups give the same moves, whatever the order of the hosts in `able`. Groups that are
/// spread evenly give none.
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

/// Who leads which group while the plan is being made. A group may take several steps in it, which
/// are one move in the end, or none.
struct Spread<'a> {
    groups: &'a [Placement],
    /// The leader of each group so far.
    leaders: Vec<&'a str>,
    /// How many groups each host leads so far.
    loads: BTreeMap<&'a str, usize>,
    /// The groups that can go from one host to another.
    ways: BTreeMap<(&'a str, &'a str), BTreeSet<(Cost, usize)>>,
}

/// What a step adds to the number of moves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cost {
    /// The group returns to its present leader, and is not moved at all.
    Saved,
    /// The group is moved anyway.
    Nothing,
    Move,
}

impl<'a> Spread<'a> {
    fn new(groups: &'a [Placement]) -> Self {
        let mut spread = Self {
            groups,
            leaders: groups.iter().map(|group| group.leader.as_str()).collect(),
            loads: BTreeMap::new(),
            ways: BTreeMap::new(),
        };
        for (number, group) in groups.iter().enumerate() {
            *spread.loads.entry(&group.leader).or_default() += 1;
            for (way, cost) in ways(group, &group.leader) {
                spread.ways.entry(way).or_default().insert((cost, number));
            }
        }
        spread
    }

    /// Returns the group that should go next, and where to: from the host with the most groups to the
    /// one with the fewest, among those that differ by two or more.
    fn best_step(&self) -> Option<(usize, &'a str)> {
        let load = |host| self.loads.get(host).copied().unwrap_or_default();
        let steps = self.ways.iter().filter_map(|((from, to), groups)| {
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
        for (way, cost) in ways(group, from) {
            self.ways.entry(way).or_default().remove(&(cost, number));
        }
        for (way, cost) in ways(group, to) {
            self.ways.entry(way).or_default().insert((cost, number));
        }
        *self.loads.entry(from).or_default() -= 1;
        *self.loads.entry(to).or_default() += 1;
    }
}

/// Returns the ways that a group can take from the host `from`.
fn ways<'a>(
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
