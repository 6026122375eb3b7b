//! Applier: with `--reclaim-after`, a standby asks a leader of lower priority to hand over.
//!
//! It asks for a switchover, as an operator would. So leaders of all versions follow, by an ordinary handover.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use vip_core::election::candidate::{DEMOTION, is_demoted};
use vip_core::election::status::Ending;
use vip_core::internal::{FIRST_REST, LONGEST_REST};
use vip_store::connection::Connection;

use super::spread::{CALL_TIMEOUT, PACE};
use crate::status::board::Board;
use crate::status::snapshot::Snapshot;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as it is polled, and rests while there is no `delay`.
pub(super) async fn run(
    board: Board,
    store: impl Connection,
    mut delay: watch::Receiver<Option<Duration>>,
) {
    while let Ok(Some(after)) = delay.wait_for(Option::is_some).await.map(|delay| *delay) {
        let mut claims = Claims::default();
        while *delay.borrow() == Some(after) {
            let groups = board.look(None).groups;
            for due in claims.due(Instant::now(), after, &groups) {
                let (group, own) = (&due.about.group, &due.about.value);
                match store.request_switchover(group, own, CALL_TIMEOUT).await {
                    Ok(()) => info!(
                        group,
                        "asked for a switchover, because this host has a higher priority and reclaim-after"
                    ),
                    Err(error) => warn!(
                        group,
                        error = error.message,
                        "cannot ask for the switchover of reclaim-after; trying again"
                    ),
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    }
}

/// When to ask for each group in which this host outranks the leader.
#[derive(Default)]
struct Claims {
    due_at: BTreeMap<String, Instant>,
    rests: BTreeMap<String, Rest>,
}

/// The time in which a host does not ask, because its lease has run out. Whatever has paused it may do so again, and each
/// move ends the connections of all clients.
struct Rest {
    expired_leases: u32,
    length: Duration,
    until: Instant,
}

impl Rest {
    /// Returns the rest after the lease has run out once more. It doubles, unless the last one is long over.
    fn after(last: Option<&Self>, now: Instant, expired_leases: u32) -> Self {
        let last = last.filter(|last| now < last.until + LONGEST_REST);
        let length = last.map_or(FIRST_REST, |last| (last.length * 2).min(LONGEST_REST));
        Self {
            expired_leases,
            length,
            until: now + length,
        }
    }
}

impl Claims {
    /// Returns the groups to ask for now. One look is never enough, so that whoever has moved a group sees it arrive.
    fn due<'a>(
        &mut self,
        now: Instant,
        after: Duration,
        groups: &'a [Snapshot],
    ) -> Vec<&'a Snapshot> {
        let (known, mut due) = (std::mem::take(&mut self.due_at), Vec::new());
        for group in groups {
            if self.rests(now, group) || !outranks_leader(group) {
                continue;
            }
            let at = match known.get(&group.about.group) {
                None => now + after,
                Some(at) if now < *at => *at,
                // Without an answer from the address, this host may be about to find its own port dead.
                Some(at) if group.status.address_answers.is_none() && now < *at + PACE => *at,
                Some(_) => {
                    due.push(group);
                    now + PACE
                }
            };
            self.due_at.insert(group.about.group.clone(), at);
        }
        due
    }

    fn rests(&mut self, now: Instant, group: &Snapshot) -> bool {
        let last = self.rests.get(&group.about.group);
        if last.map_or(0, |last| last.expired_leases) == group.expired_leases {
            return last.is_some_and(|last| now < last.until);
        }
        let rest = Rest::after(last, now, group.expired_leases);
        self.rests.insert(group.about.group.clone(), rest);
        true
    }
}

fn outranks_leader(group: &Snapshot) -> bool {
    let priority = |host: &str| Some(group.ready.iter().find(|(name, _)| name == host)?.1);
    let (Some(own), Some(leader)) = (
        priority(&group.about.value),
        group.leader().and_then(priority),
    ) else {
        return false;
    };
    // A leader whose check fails decides by itself when to hand over for that.
    let configured = leader + if is_demoted(leader) { DEMOTION } else { 0 };
    own > leader
        && group.about.priority > configured
        && group.status.mismatch.is_none()
        // A request that outlasts its leader would prepare a first leader.
        && !group.may_be_old()
        && group.status.address_answers != Some(false)
        && !matches!(group.status.ending, Some(Ending::Unanswered(_)))
}

#[cfg(test)]
mod tests {
    use super::super::spread::tests::{OWN, group};
    use super::*;

    /// Returns a group that web2 leads, with the priorities of the entries. This host's configured one is 0.
    fn led_by_other(own: i32, leader: i32) -> Snapshot {
        let mut group = group(0, "web2", &[]);
        group.ready = [(OWN.to_owned(), own), ("web2".to_owned(), leader)].into();
        group.status.address_answers = Some(true);
        group
    }

    #[test]
    fn only_a_higher_priority_counts_and_a_failing_check_never_helps() {
        for (own, leader, outranks) in [
            (0, -1, true),
            (0, 0, false),
            (-DEMOTION, -1, false),
            (-DEMOTION, -1 - DEMOTION, true),
            (0, 1 - DEMOTION, false),
        ] {
            assert_eq!(
                outranks_leader(&led_by_other(own, leader)),
                outranks,
                "{own}, {leader}"
            );
        }
    }

    #[test]
    fn a_host_that_nobody_has_reached_leaves_the_address_where_it_is() {
        let mut group = led_by_other(0, -1);
        group.status.ending = Some(Ending::Unanswered("web2".to_owned()));
        assert!(!outranks_leader(&group));
        (group.status.ending, group.status.address_answers) = (None, Some(false));
        assert!(!outranks_leader(&group));
    }

    #[test]
    fn the_delay_begins_again_after_a_break_and_a_request_is_repeated_slowly() {
        let (start, mut claims) = (Instant::now(), Claims::default());
        let asked = (0..25).filter(|second| {
            let groups = [led_by_other(if *second == 3 { -DEMOTION } else { 0 }, -1)];
            let now = start + Duration::from_secs(*second);
            !claims.due(now, Duration::from_secs(5), &groups).is_empty()
        });
        assert_eq!(Vec::from_iter(asked), [9, 19]);
    }

    #[test]
    fn each_lease_that_runs_out_puts_the_request_off_for_longer() {
        let (start, mut claims, mut groups) =
            (Instant::now(), Claims::default(), [led_by_other(0, -1)]);
        let waits = [0_u64, 100, 200, 1000].map(|expired_at| {
            groups[0].expired_leases += 1;
            let at = |wait: u64| start + Duration::from_secs(expired_at + wait);
            (0..100).find(|wait| !claims.due(at(*wait), Duration::ZERO, &groups).is_empty())
        });
        assert_eq!(waits, [11, 21, 41, 11].map(Some));
    }

    #[test]
    fn a_host_that_has_had_no_answer_yet_waits_longer() {
        let (start, mut claims, mut groups) =
            (Instant::now(), Claims::default(), [led_by_other(0, -1)]);
        groups[0].status.address_answers = None;
        let asked = [Duration::ZERO, PACE / 2, PACE]
            .map(|time| claims.due(start + time, Duration::ZERO, &groups).len());
        assert_eq!(asked, [0, 0, 1]);
    }
}
