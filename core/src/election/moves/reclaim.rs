//! Pure: with `reclaim-after`, when a standby asks a leader of lower priority to hand over.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{PACE, Standing};
use crate::election::candidate::{DEMOTION, is_demoted};
use crate::election::machine::host::flap_damping::{FIRST_REST, LONGEST_REST};
use crate::election::time::Timestamp;

/// When to ask for each group in which this host outranks the leader.
#[derive(Debug, Default)]
pub struct Reclaim {
    after: Option<Duration>,
    /// When to ask next, and how long to pause after that request.
    due_at: BTreeMap<String, (Timestamp, Duration)>,
    rests: BTreeMap<String, Rest>,
}

/// The time in which a host does not ask, because its lease has run out. Whatever has paused it may do so again, and each
/// move ends the connections of all clients.
#[derive(Debug)]
struct Rest {
    expired_leases: u32,
    length: Duration,
    until: Timestamp,
}

impl Rest {
    /// Returns the rest after the lease has run out once more. It doubles, unless the last one is long over.
    fn after(last: Option<&Self>, now: Timestamp, expired_leases: u32) -> Self {
        let last = last.filter(|last| now < last.until + LONGEST_REST);
        let length = last.map_or(FIRST_REST, |last| (last.length * 2).min(LONGEST_REST));
        Self {
            expired_leases,
            length,
            until: now + length,
        }
    }
}

impl Reclaim {
    /// Returns the groups to ask for now. Call it about once a second. One look is never enough, so that whoever has moved
    /// a group sees it arrive.
    pub fn due<'a>(
        &mut self,
        now: Timestamp,
        after: Option<Duration>,
        groups: &'a [Standing],
    ) -> Vec<&'a Standing> {
        let (mut known, mut due) = (core::mem::take(&mut self.due_at), Vec::new());
        if core::mem::replace(&mut self.after, after) != after {
            known.clear();
        }
        let Some(after) = after else { return due };
        for group in groups {
            if self.rests(now, group) || !outranks_leader(group) {
                continue;
            }
            let next = match known.get(&group.group).copied() {
                None => (now + after, PACE),
                Some(next @ (at, _)) if now < at => next,
                // Without an answer from the address, this host may be about to find its own port dead.
                Some(next @ (at, _)) if group.address_answers.is_none() && now < at + PACE => next,
                Some((_, pause)) => {
                    due.push(group);
                    match group.leader_may_refuse {
                        true => (now + pause, (pause * 2).min(LONGEST_REST)),
                        false => (now + PACE, PACE),
                    }
                }
            };
            self.due_at.insert(group.group.clone(), next);
        }
        due
    }

    fn rests(&mut self, now: Timestamp, group: &Standing) -> bool {
        let last = self.rests.get(&group.group);
        if last.map_or(0, |last| last.expired_leases) == group.expired_leases {
            return last.is_some_and(|last| now < last.until);
        }
        let rest = Rest::after(last, now, group.expired_leases);
        self.rests.insert(group.group.clone(), rest);
        true
    }
}

fn outranks_leader(group: &Standing) -> bool {
    let leader = group.leader.as_ref().and_then(|it| group.priority_of(it));
    let Some((own, leader)) = group.priority_of(&group.own).zip(leader) else {
        return false;
    };
    // A leader whose check fails decides by itself when to hand over for that.
    let configured = leader + if is_demoted(leader) { DEMOTION } else { 0 };
    own > leader
        && group.priority > configured
        && !group.is_in_doubt
        && group.address_answers != Some(false)
}
