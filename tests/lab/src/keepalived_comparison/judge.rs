//! Pure: finds the differences between keepalived and vip-elector after a step, and checks whether
//! the import warned about them.
//!
//! Only the import's `[weight]` and `[hooks]` warnings can excuse a difference. The others do not
//! apply, because no scenario stops a daemon or has a slow hook, and the files contain no directive
//! that the import drops.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::plan::{Block, Event, Group, HOSTS, Plan};

/// The externally observable state of a host. It is empty if the host is down.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Seen {
    pub(super) addresses: BTreeSet<Ipv4Addr>,
    pub(super) ran: BTreeSet<String>,
    /// The last line that the stub hook wrote to each of its log files, by file name.
    pub(super) hooks: BTreeMap<String, String>,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct View {
    pub(super) theirs: [Seen; 2],
    pub(super) ours: [Seen; 2],
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Subject {
    Address(Ipv4Addr),
    Checks(&'static str),
    Hook(&'static str, String),
}

#[derive(Default)]
pub(super) struct Differences {
    pub(super) named: BTreeSet<&'static str>,
    pub(super) unnamed: BTreeMap<Subject, String>,
}

pub(super) struct Judge<'a> {
    plan: &'a Plan,
    /// For each group, whether the import printed a `[weight]` warning for both hosts.
    weighted: Vec<bool>,
    /// Whether the import printed a `[hooks]` warning for both hosts.
    names_hooks: bool,
    alive: [bool; 2],
    failing: [BTreeSet<usize>; 2],
    /// The state after each earlier step.
    pub(super) past: Vec<View>,
}

pub(super) fn holders(hosts: &[Seen; 2], instance: &Block) -> Vec<usize> {
    (0..2)
        .filter(|host| hosts[*host].addresses.contains(&instance.address()))
        .collect()
}

impl View {
    fn is_apart(&self, group: &Group) -> bool {
        holders(&self.theirs, &group.instances[0]) != holders(&self.ours, &group.instances[0])
    }
}

impl Differences {
    fn add<T: std::fmt::Debug>(&mut self, subject: Subject, theirs: T, ours: T) {
        self.unnamed
            .insert(subject, format!("keepalived {theirs:?}, ours {ours:?}"));
    }
}

impl<'a> Judge<'a> {
    pub(super) fn new(plan: &'a Plan, weighted: Vec<bool>, names_hooks: bool) -> Self {
        Self {
            plan,
            weighted,
            names_hooks,
            alive: [false; 2],
            failing: Default::default(),
            past: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, host: usize, event: Event) {
        match event {
            Event::Start => self.alive[host] = true,
            Event::Die => self.alive[host] = false,
            Event::Fail(check) => self.failing[host].extend([check]),
            Event::Recover(check) => self.failing[host].retain(|failing| *failing != check),
        }
    }

    pub(super) fn compare(&self, view: &View) -> Differences {
        let mut found = Differences::default();
        for (host, name) in HOSTS.into_iter().enumerate() {
            let (theirs, ours) = (&view.theirs[host].ran, &view.ours[host].ran);
            if theirs != ours {
                found.add(Subject::Checks(name), theirs, ours);
            }
        }
        for (group, &weighted) in self.plan.groups.iter().zip(&self.weighted) {
            let ruled = self.holder_by_weight(group).filter(|_| weighted);
            for instance in &group.instances {
                let (theirs, ours) = (
                    holders(&view.theirs, instance),
                    holders(&view.ours, instance),
                );
                if ruled.map_or(ours != theirs, |host| ours != [host]) {
                    let names =
                        |hosts: &[usize]| hosts.iter().map(|host| HOSTS[*host]).collect::<String>();
                    found.add(
                        Subject::Address(instance.address()),
                        names(&theirs),
                        names(&ours),
                    );
                } else if ours != theirs {
                    found.named.insert("[weight] holder");
                }
            }
            for host in 0..2 {
                self.compare_hooks(view, group, host, weighted, &mut found);
            }
        }
        found
    }

    /// Returns the host that must have the VIP according to the import's `[weight]` warning, or
    /// `None` if vip-elector must match keepalived.
    fn holder_by_weight(&self, group: &Group) -> Option<usize> {
        let before = self.past.last().filter(|_| self.alive == [true; 2])?;
        let fails = |host: usize| self.failing[host].iter().any(|check| *check < group.checks);
        if fails(0) != fails(1) {
            return Some(usize::from(fails(0)));
        }
        // If the two programs had different leaders before this step, keepalived's result is no
        // reference, so derive the expected leader from the priorities.
        let holder = *holders(&before.ours, &group.instances[0]).first()?;
        let moves = group.ranks[1 - holder].preempts(&group.ranks[holder]);
        before
            .is_apart(group)
            .then_some(if moves { 1 - holder } else { holder })
    }

    fn compare_hooks(
        &self,
        view: &View,
        group: &Group,
        host: usize,
        weighted: bool,
        found: &mut Differences,
    ) {
        let leads = holders(&view.ours, &group.instances[0]).contains(&host);
        let state = if leads { "MASTER" } else { "BACKUP" };
        let has_fault = !leads && !self.failing[host].is_empty();
        let is_apart = weighted && view.is_apart(group);
        let was_apart = weighted && self.past.iter().any(|view| view.is_apart(group));
        for block in group.sync.iter().chain(&group.instances) {
            let name = block.name();
            let (kind, priority) = match block.id {
                0 => ("GROUP", 0),
                _ => ("INSTANCE", group.ranks[host].priority),
            };
            let records = [
                (
                    format!("{name}.notify"),
                    block
                        .notify
                        .then(|| format!("{kind} {name} {state} {priority}")),
                ),
                (name, block.hooks.contains(&state).then(|| state.to_owned())),
            ];
            for (record, due) in records.into_iter().filter(|_| self.alive[host]) {
                let last = |hosts: &[Seen; 2]| hosts[host].hooks.get(&record).cloned();
                let (theirs, ours) = (last(&view.theirs), last(&view.ours));
                let (expected, excuse) =
                    match (due, theirs.as_ref().and_then(|line| line.rsplit_once(' '))) {
                        (Some(due), _) if is_apart => (Some(due), "[weight] holder"),
                        // The current state has no notify script, so the log's last line is from an
                        // earlier state.
                        (None, _) if is_apart || was_apart => (
                            self.past.last().and_then(|view| last(&view.ours)),
                            "[weight] holder",
                        ),
                        (_, Some((words, _))) if weighted => (
                            Some(format!("{words} {priority}")),
                            "[weight] notify's priority",
                        ),
                        // keepalived went from MASTER to FAULT, for which this block has no script.
                        (Some(due), _)
                            if self.names_hooks
                                && has_fault
                                && theirs.as_deref() == Some("MASTER")
                                && !block.hooks.contains(&"FAULT") =>
                        {
                            (Some(due), "[hooks] BACKUP before FAULT")
                        }
                        _ => (theirs.clone(), ""),
                    };
                if ours != expected {
                    found.add(Subject::Hook(HOSTS[host], record), theirs, ours);
                } else if ours != theirs {
                    found.named.insert(excuse);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Rank;
    use super::*;

    #[test]
    fn comparison_with_keepalived_expects_a_different_leader_only_after_an_import_warning() {
        let rank = |priority| Rank {
            priority,
            state: None,
            nopreempt: false,
            delay: None,
        };
        let instance = Block {
            id: 1,
            hooks: &[],
            notify: false,
        };
        let address = instance.address();
        let group = Group {
            sync: None,
            tracking_weight: false,
            instances: vec![instance],
            checks: 1,
            ranks: [150, 100].map(rank),
        };
        let plan = Plan {
            checks: Vec::new(),
            groups: vec![group],
            scenes: Vec::new(),
        };
        let ours_on = |host: usize| {
            let mut view = View::default();
            view.theirs[0].addresses.insert(address);
            view.ours[host].addresses.insert(address);
            view
        };
        let allowed =
            |judge: &Judge| [0, 1].map(|host| judge.compare(&ours_on(host)).unnamed.is_empty());
        for told in [false, true] {
            let mut judge = Judge::new(&plan, vec![told], false);
            judge.alive = [true; 2];
            judge.past.push(ours_on(0));
            assert_eq!(allowed(&judge), [true, false]);
            judge.note(0, Event::Fail(0));
            assert_eq!(allowed(&judge), [!told, told]);
            judge.past.push(ours_on(1));
            judge.note(0, Event::Recover(0));
            assert_eq!(allowed(&judge), [true, false]);
        }
    }
}
