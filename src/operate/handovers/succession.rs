//! Driver: follows who has a group after its leader has given it up. The lock alone does not tell, because a dead host is handed it too.

use tokio::time::Instant;
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_store::admin::GroupState;

use super::timer::{Handover, HandoverTimer};
use crate::operate::group::view::GroupView;
use crate::operate::refuse;
use crate::operate::text::one_line;

/// A group whose leader is to change, and what has been seen of that.
#[derive(Clone, Debug)]
pub(crate) struct Succession {
    /// The trigger key.
    pub(crate) group: String,
    /// The leader.
    pub(crate) from: String,
    /// Its session, which holds the lock.
    pub(super) session: Option<SessionId>,
    /// The next leader; `None` for the best candidate.
    pub(super) to: Option<String>,
    pub(crate) successor: Successor,
    signs: Signs,
    /// Whether another host has seemed able to lead.
    expects_leader: bool,
    began: Instant,
    timer: HandoverTimer,
    /// The first other session that has held the lock, and when it was seen to.
    passed: Option<(SessionId, Handover)>,
    pub(crate) removal: Removal,
    /// Whether the latest read lacked the next leader or its sign; `true` before the first read.
    pub(super) is_pending: bool,
}

/// How far the leader has come in having vip-manager remove the VIP, as the trigger key shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    /// The leader has not been seen waiting for vip-manager, or no longer holds the lock.
    NotSeen,
    /// The key says that the leader is leaving.
    Awaited,
    /// The leader has written its name back, because the VIP has stayed.
    Failed,
}

/// Who has a group. Hosts are named as they are printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Successor {
    Leads(String),
    /// It has the lock, and has given no sign.
    Unseen(String),
    Nobody,
}

/// What the last leader has written, and so can be expected of the next one.
#[derive(Clone, Copy, Debug, Default)]
struct Signs {
    lists_voters: bool,
    records_move: bool,
}

impl Signs {
    fn of(before: &GroupView) -> Self {
        Self {
            lists_voters: !before.voters.is_empty(),
            records_move: before.last_move.is_some(),
        }
    }

    /// Returns whether the holder of the lock has yet to give a sign.
    fn are_missing(self, now: &GroupState) -> bool {
        let LockState::Held { value, list, .. } = &now.lock else {
            return false;
        };
        list.is_none()
            && match &now.entries.last_move {
                Some(newest) if newest.to != *value => true,
                // If the last leader has recorded no move, this may be an old one, and a list is the better sign.
                Some(_) => self.lists_voters && !self.records_move,
                None => self.lists_voters,
            }
    }
}

impl Succession {
    /// Begins to follow a group whose leader is asked to hand over.
    pub(crate) fn new(view: &GroupView, to: Option<&str>) -> Self {
        Self {
            group: view.group.clone(),
            from: view.leader.clone().unwrap_or_default(),
            session: view.session.clone(),
            to: to.map(str::to_owned),
            successor: Successor::Nobody,
            signs: Signs::of(view),
            expects_leader: true,
            began: Instant::now(),
            timer: HandoverTimer::new(view.session.clone()),
            passed: None,
            removal: Removal::NotSeen,
            is_pending: true,
        }
    }

    /// Does the same for a group in which a host is drained.
    pub(crate) fn without(view: &GroupView, host: &str) -> Self {
        Self {
            expects_leader: refuse::stand_in(view, host).is_some(),
            ..Self::new(view, None)
        }
    }

    /// Records a read. Returns whether a leader or its sign is still to come. Any leader will do: a host that is drained at
    /// the same time passes on what it gets.
    pub(crate) fn see(&mut self, now: &GroupState) -> bool {
        self.removal = match self.removal {
            _ if now.lock.holder() != self.session.as_ref() => Removal::NotSeen,
            _ if now.lock.is_leaving() => Removal::Awaited,
            Removal::Awaited | Removal::Failed => Removal::Failed,
            Removal::NotSeen => Removal::NotSeen,
        };
        if self.passed.is_none() {
            let passed = self.timer.see(self.began.elapsed(), &now.lock);
            self.passed = now.lock.holder().cloned().zip(passed);
        }
        let (is_held, lacks_sign) = (now.lock.holder().is_some(), self.signs.are_missing(now));
        // Without voters, a host that records no moves has one sign only: its session outlasts the wait.
        let first = self.passed.as_ref().map(|(session, _)| session);
        let may_outlast = !self.signs.lists_voters && first == now.lock.holder();
        self.successor = match leader(&now.lock).map(one_line) {
            // A successor whose session has ended is more likely dead than going on.
            Some(host) if !is_held || lacks_sign && !may_outlast => Successor::Unseen(host),
            Some(host) => Successor::Leads(host),
            None => Successor::Nobody,
        };
        let has_candidates = !now.entries.read.candidates.is_empty();
        self.is_pending = lacks_sign || !is_held && self.expects_leader && has_candidates;
        self.is_pending
    }

    /// Says that a host leads, with the time of the handover if that host was the first to get the lock.
    pub(crate) fn leads_now(&self, host: &str) -> String {
        match self
            .passed
            .as_ref()
            .filter(|(_, passed)| one_line(&passed.to) == host)
        {
            Some((_, passed)) => format!("{host} leads now, {}", passed.words()),
            None => format!("{host} leads now"),
        }
    }
}

impl AsRef<str> for Succession {
    fn as_ref(&self) -> &str {
        &self.group
    }
}

/// Returns whether a host leads a group, or can lead it next.
pub(crate) fn takes_part(host: &str, state: &GroupState) -> bool {
    let mut candidates = state.entries.read.candidates.iter();
    leader(&state.lock) == Some(host) || candidates.any(|one| one.value == host)
}

/// A host may lead after its session has ended, as long as others vouch for it.
fn leader(lock: &LockState) -> Option<&str> {
    match lock {
        LockState::Abandoned { value, .. } if value == VACANT => None,
        LockState::Held { value, .. }
        | LockState::Abandoned {
            value,
            list: Some(_),
            ..
        } => Some(value),
        LockState::Missing
        | LockState::Released { .. }
        | LockState::Abandoned { .. }
        | LockState::NotALock { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZero;

    use vip_core::election::voters::ListNumber;
    use vip_store::admin::GroupEntries;
    use vip_store::history::Move;

    use super::*;
    use crate::operate::handovers::tests::below;

    fn held_by_web2(has_list: bool, moved_to: Option<&str>) -> GroupState {
        GroupState {
            lock: LockState::Held {
                by: SessionId::new("next"),
                value: "web2".to_owned(),
                index: 8,
                is_marked: true,
                is_leaving: false,
                list: has_list.then_some(ListNumber(NonZero::<u32>::MIN)),
            },
            entries: GroupEntries {
                read: below(None),
                registered: Vec::new(),
                since: Default::default(),
                led_since: None,
                notes: Default::default(),
                last_move: moved_to.map(|to| Move {
                    at: String::new(),
                    from: None,
                    to: to.to_owned(),
                    cause: None,
                }),
            },
        }
    }

    #[test]
    fn a_successor_that_has_lost_its_session_does_not_count_as_the_leader() {
        let mut one = Succession::new(&GroupView::default(), None);
        let mut now = held_by_web2(true, None);
        one.see(&now);
        assert_eq!(one.successor, Successor::Leads("web2".to_owned()));
        now.lock = LockState::Abandoned {
            index: 9,
            value: "web2".to_owned(),
            list: now.lock.list(),
        };
        one.see(&now);
        assert_eq!(one.successor, Successor::Unseen("web2".to_owned()));
        assert!(takes_part("web2", &now), "a drain still waits for it");
    }

    #[test]
    fn removal_fails_only_if_same_leader_stops_leaving() {
        let removal_after = |reads: &[(&str, bool)]| {
            let view = GroupView {
                session: Some(SessionId::new("old")),
                ..GroupView::default()
            };
            let mut succession = Succession::new(&view, None);
            for (session, leaving) in reads {
                let mut state = held_by_web2(false, None);
                if let LockState::Held { by, is_leaving, .. } = &mut state.lock {
                    (*by, *is_leaving) = (SessionId::new(*session), *leaving);
                }
                succession.see(&state);
            }
            succession.removal
        };
        let (leads, leaves, next) = (("old", false), ("old", true), ("next", false));
        assert_eq!(removal_after(&[leads, leads]), Removal::NotSeen);
        assert_eq!(removal_after(&[leads, leaves]), Removal::Awaited);
        assert_eq!(removal_after(&[leaves, next]), Removal::NotSeen);
        assert_eq!(removal_after(&[leaves, leads, leads]), Removal::Failed);
    }

    #[test]
    fn a_successor_leads_only_once_it_has_given_a_sign() {
        for (lists_voters, records_move, has_list, moved_to, is_open) in [
            (true, false, false, None, true),
            (true, false, true, None, false),
            (true, false, false, Some("web2"), true),
            (true, true, false, Some("web2"), false),
            (false, true, false, Some("web1"), true),
            (false, false, false, None, false),
        ] {
            let signs = Signs {
                lists_voters,
                records_move,
            };
            let now = held_by_web2(has_list, moved_to);
            assert_eq!(signs.are_missing(&now), is_open, "{signs:?}, {now:?}");
        }
        let mut now = held_by_web2(true, None);
        assert!(takes_part("web2", &now) && !takes_part("web1", &now));
        now.lock = LockState::Missing;
        assert!(!takes_part("web2", &now));
    }
}
