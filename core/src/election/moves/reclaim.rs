//! Pure: implements `reclaim-after`, with which a standby asks a leader of lower priority to hand
//! over.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{MOVE_INTERVAL, Standing};
use crate::election::candidate::{Demotion, rank};
use crate::election::machine::host::flap_damping::{FIRST_HOLD_DOWN, MAX_HOLD_DOWN};
use crate::election::time::Timestamp;

/// Schedules switchover requests for the groups in which this host has a higher priority than the
/// leader.
#[derive(Debug, Default)]
pub struct Reclaim {
    after: Option<Duration>,
    /// For each group, when to send the next switchover request, and the backoff after that
    /// request.
    due_at: BTreeMap<String, (Timestamp, Duration)>,
    rests: BTreeMap<String, HoldDown>,
}

/// A period during which this host does not ask for leadership back, because its lease as leader
/// has recently expired. Whatever stalled the host may recur, and each move of the VIP breaks all
/// clients' connections.
#[derive(Debug)]
struct HoldDown {
    expired_leases: u32,
    length: Duration,
    until: Timestamp,
}

impl HoldDown {
    /// Starts a backoff after this host's lease has expired, during which it does not ask to lead
    /// again. The backoff is twice as long as the previous one (`last`), up to a maximum. It resets
    /// to the minimum if `last` ended long ago.
    fn after(last: Option<&Self>, now: Timestamp, expired_leases: u32) -> Self {
        let last = last.filter(|last| now < last.until + MAX_HOLD_DOWN);
        let length = last.map_or(FIRST_HOLD_DOWN, |last| (last.length * 2).min(MAX_HOLD_DOWN));
        Self {
            expired_leases,
            length,
            until: now + length,
        }
    }
}

impl Reclaim {
    /// Returns the groups for which to request a switchover now. Call this about once a second.
    ///
    /// A group is never returned by the first call that finds it eligible, so that an operator who
    /// has moved the group can see the move complete.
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
            if self.rests(now, group) || group.is_paused || !outranks_leader(group) {
                continue;
            }
            let next = match known.get(&group.group).copied() {
                None => (now + after, MOVE_INTERVAL),
                Some(next @ (at, _)) if now < at => next,
                // It is time to ask for leadership back, but this host has no result yet from
                // probing the VIP on the current leader. Wait a little for that result. If the
                // probe fails, this host's own network port may be dead, and moving the VIP here
                // would cause an outage.
                Some(next @ (at, _))
                    if group.address_answers.is_none() && now < at + MOVE_INTERVAL =>
                {
                    next
                }
                Some((_, pause)) => {
                    due.push(group);
                    match group.leader_may_refuse {
                        true => (now + pause, (pause * 2).min(MAX_HOLD_DOWN)),
                        false => (now + MOVE_INTERVAL, MOVE_INTERVAL),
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
        let rest = HoldDown::after(last, now, group.expired_leases);
        self.rests.insert(group.group.clone(), rest);
        true
    }
}

fn outranks_leader(group: &Standing) -> bool {
    let leader = group
        .leader
        .as_ref()
        .and_then(|host| group.priority_of(host));
    let Some((own, leader)) = group.priority_of(&group.own).zip(leader) else {
        return false;
    };
    // A leader whose health check fails, or whose vip-manager is stopped, lowers its priority. That
    // alone is no reason to ask it to hand over, because it decides by itself when to do so. So
    // this host must also outrank the leader's configured priority.
    let configured = leader + Demotion::of(leader).amount();
    rank(own) > rank(leader)
        && group.priority > configured
        && !group.is_in_doubt
        && group.address_answers != Some(false)
}
