//! Driver: tracks which host takes over a group after its leader steps down. Checking the lock is
//! not enough, because the lock can also be handed to a host that has just died.

use std::net::IpAddr;

use tokio::time::Instant;
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_store::admin::GroupState;

use super::hooks::HookWatch;
use super::timer::{Handover, HandoverTimer};
use crate::operate::group::view::GroupView;
use crate::operate::refuse;
use crate::operate::text::one_line;

/// Tracks the progress of a leader change in one group.
#[derive(Clone, Debug)]
pub(crate) struct Succession {
    /// The trigger key.
    pub(crate) group: String,
    /// The name of the old leader.
    pub(crate) from: String,
    /// See [`GroupView::leader_vip`].
    pub(super) leader_vip: Option<IpAddr>,
    /// The session with which the old leader holds the lock.
    pub(super) session: Option<SessionId>,
    /// The requested new leader; `None` for the best candidate.
    pub(super) to: Option<String>,
    pub(crate) successor: Successor,
    activity_records: ActivityRecords,
    /// Whether a new leader is expected, because another host seemed able to lead.
    expects_leader: bool,
    began: Instant,
    timer: HandoverTimer,
    /// The first new session that was seen holding the lock, with the timing of that handover.
    first_handover: Option<(SessionId, Handover)>,
    pub(crate) removal: Removal,
    pub(crate) hooks: HookWatch,
    /// Whether the latest read did not yet show an active new leader; `true` before the first read.
    pub(super) is_pending: bool,
    /// Whether the old leader had voters, and the latest read shows that it has stepped down, but no
    /// voters of a new leader.
    pub(super) awaits_voters: bool,
}

/// The progress of the old leader's wait for vip-manager to remove the VIP, as shown by the trigger
/// key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    /// The leader has not been seen waiting for vip-manager, or no longer holds the lock.
    NotSeen,
    /// The old leader has begun to step down, but keeps the lock until vip-manager has removed the
    /// VIP from its host.
    Awaited,
    /// The leader has restored its name in the trigger key, because vip-manager did not remove the
    /// VIP.
    Failed,
}

/// The host that has taken over a group, if any. Host names are already sanitised for printing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Successor {
    Leads(String),
    /// The host was given the lock, but has not been observed acting as leader.
    Unconfirmed(String),
    NoHost,
}

/// Which store writes to wait for after a handover, as proof that the new leader is alive. Holding
/// the lock is no proof, because it can be handed to a host that has just died.
///
/// A leader may write a list of the peers that extend its lease (its voters), and an entry in the
/// leader history. Both are optional, so we expect only those that the old leader wrote.
#[derive(Clone, Copy, Debug, Default)]
struct ActivityRecords {
    lists_voters: bool,
    records_move: bool,
}

impl ActivityRecords {
    fn of(before: &GroupView) -> Self {
        Self {
            lists_voters: !before.voters.is_empty(),
            records_move: before.last_move.is_some(),
        }
    }

    /// Returns true if we still expect the new lock holder to prove that it is alive. It does so by
    /// writing to the store, either a list of the peers that extend its lease or an entry in the
    /// leader history.
    fn are_missing(self, now: &GroupState) -> bool {
        let LockState::Held { value, list, .. } = &now.lock else {
            return false;
        };
        list.is_none()
            && match &now.entries.last_move {
                Some(newest) if newest.to != *value => true,
                // The latest history entry names the new lock holder. That proves it alive only if
                // the entry is new, and we can be sure of that only if the old leader wrote an
                // entry too.
                //
                // For example, B leads and writes an entry, A takes over without writing one, and B
                // gets the lock back. The entry then dates from B's first time as leader. In that
                // case, keep waiting if we expect the new holder to write its list of voters.
                Some(_) => self.lists_voters && !self.records_move,
                None => self.lists_voters,
            }
    }
}

impl Succession {
    /// Starts tracking a group whose leader is being asked to hand over to `to`.
    pub(crate) fn new(view: &GroupView, to: Option<&str>) -> Self {
        Self {
            group: view.group.clone(),
            from: view.incumbent().unwrap_or_default().to_owned(),
            leader_vip: view.leader_vip,
            session: view.session.clone(),
            to: to.map(str::to_owned),
            successor: Successor::NoHost,
            activity_records: ActivityRecords::of(view),
            expects_leader: true,
            began: Instant::now(),
            timer: HandoverTimer::new(view.session.clone()),
            first_handover: None,
            removal: Removal::NotSeen,
            hooks: HookWatch::new(view),
            is_pending: true,
            awaits_voters: false,
        }
    }

    /// Starts tracking a group in which `host` is being drained.
    pub(crate) fn without(view: &GroupView, host: &str) -> Self {
        Self {
            expects_leader: refuse::expected_successor(view, host).is_some(),
            ..Self::new(view, None)
        }
    }

    /// Updates the handover's progress from the group's latest state `now`. Returns true if the
    /// caller should keep waiting for a new leader.
    ///
    /// Any host counts as the new leader, because the intended one may itself be drained and hand
    /// the lock to a third host.
    pub(crate) fn update(&mut self, now: &GroupState) -> bool {
        self.removal = match self.removal {
            _ if now.lock.holder() != self.session.as_ref() => Removal::NotSeen,
            _ if now.lock.is_leaving() => Removal::Awaited,
            Removal::Awaited | Removal::Failed => Removal::Failed,
            Removal::NotSeen => Removal::NotSeen,
        };
        self.hooks
            .update(now, now.lock.holder() != self.session.as_ref());
        if self.first_handover.is_none() {
            let passed = self.timer.update(self.began.elapsed(), &now.lock);
            self.first_handover = now.lock.holder().cloned().zip(passed);
        }
        let (is_held, lacks_sign) = (
            now.lock.holder().is_some(),
            self.activity_records.are_missing(now),
        );
        // A new leader normally proves that it is alive by writing to the store, but some hosts
        // write nothing. If the old leader wrote no list of voters, its successor may not either.
        // In that case, report the first host that was handed the lock as the new leader, as long
        // as it still holds the lock.
        let first = self.first_handover.as_ref().map(|(session, _)| session);
        let may_outlast = !self.activity_records.lists_voters && first == now.lock.holder();
        self.successor = match leader(&now.lock).map(one_line) {
            // The lock names a new leader, but that host may be dead: it has not yet written
            // anything to the store, or its session has ended. A leader can keep the VIP without a
            // session, but a host that loses its session right after a handover has more likely
            // died.
            Some(host) if !is_held || lacks_sign && !may_outlast => Successor::Unconfirmed(host),
            Some(host) if self.hooks.is_promoting() => Successor::Unconfirmed(host),
            Some(host) => Successor::Leads(host),
            None => Successor::NoHost,
        };
        let has_candidates = !now.entries.read.candidates.is_empty();
        let has_moved_on = first.is_some() && first != now.lock.holder();
        let is_awaited =
            lacks_sign || self.hooks.is_promoting() || has_moved_on && self.hooks.may_explain();
        self.awaits_voters = self.activity_records.lists_voters
            && now.lock.holder() != self.session.as_ref()
            && lacks_voters(now);
        self.is_pending = (is_awaited || !is_held && self.expects_leader && has_candidates)
            && !self.hooks.fails_repeatedly();
        self.is_pending
    }

    /// Returns the message that `host` leads now. Includes the handover's duration if `host` was
    /// the first to receive the lock.
    pub(crate) fn leads_now(&self, host: &str) -> String {
        match self
            .first_handover
            .as_ref()
            .filter(|(_, passed)| one_line(&passed.to) == host)
        {
            // The lock's timing leaves out the hook, for which the clients have waited too.
            Some(_) if self.hooks.has_before_leader(host) => format!("{host} leads now"),
            Some((_, passed)) => format!("{host} leads now, {}", passed.describe()),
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
pub(crate) fn is_leader_or_candidate(host: &str, state: &GroupState) -> bool {
    let mut candidates = state.entries.read.candidates.iter();
    leader(&state.lock) == Some(host) || candidates.any(|one| one.value == host)
}

/// Returns whether a group has no voters (peers that extend the leader's lease), although it has a
/// host that could become one.
pub(super) fn lacks_voters(now: &GroupState) -> bool {
    let entries = &now.entries.read;
    let is_other = |host: &String| leader(&now.lock) != Some(host);
    let lists = entries.voters.iter().map(|read| &read.voters);
    let mut voters = lists
        .filter(|list| Some(list.number) == now.lock.list())
        .flat_map(|list| &list.hosts);
    let live = entries.candidates.iter().chain(&entries.witnesses);
    let members = entries
        .members
        .iter()
        .filter(|member| member.machine.is_some());
    let mut hosts = live
        .map(|entry| &entry.value)
        .chain(members.map(|member| &member.value));
    !voters.any(|voter| is_other(&voter.value)) && hosts.any(is_other)
}

/// Returns the name of the host that leads according to `lock`.
///
/// A host whose session has ended still counts if the lock has a voter list. The peers on that list
/// can let the host keep the VIP without a session.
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
pub(super) mod tests {
    use std::num::NonZero;

    use vip_core::election::voters::ListNumber;
    use vip_store::admin::GroupEntries;
    use vip_store::history::Move;

    use super::*;
    use crate::operate::handovers::tests::below;

    pub(in crate::operate::handovers) fn held_by_web2(
        has_list: bool,
        moved_to: Option<&str>,
    ) -> GroupState {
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
                attributions: Default::default(),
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
    fn new_leader_counts_as_unconfirmed_after_losing_its_session() {
        let mut one = Succession::new(&GroupView::default(), None);
        let mut now = held_by_web2(true, None);
        one.update(&now);
        assert_eq!(one.successor, Successor::Leads("web2".to_owned()));
        now.lock = LockState::Abandoned {
            index: 9,
            value: "web2".to_owned(),
            list: now.lock.list(),
        };
        one.update(&now);
        assert_eq!(one.successor, Successor::Unconfirmed("web2".to_owned()));
        assert!(
            is_leader_or_candidate("web2", &now),
            "a drain still waits for it"
        );
    }

    #[test]
    fn aborted_handover_is_taken_to_mean_that_vip_removal_failed() {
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
                succession.update(&state);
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
    fn handover_is_complete_only_after_new_leader_has_written_to_the_store() {
        for (lists_voters, records_move, has_list, moved_to, is_open) in [
            (true, false, false, None, true),
            (true, false, true, None, false),
            (true, false, false, Some("web2"), true),
            (true, true, false, Some("web2"), false),
            (false, true, false, Some("web1"), true),
            (false, false, false, None, false),
        ] {
            let signs = ActivityRecords {
                lists_voters,
                records_move,
            };
            let now = held_by_web2(has_list, moved_to);
            assert_eq!(signs.are_missing(&now), is_open, "{signs:?}, {now:?}");
        }
        let mut now = held_by_web2(true, None);
        assert!(is_leader_or_candidate("web2", &now) && !is_leader_or_candidate("web1", &now));
        now.lock = LockState::Missing;
        assert!(!is_leader_or_candidate("web2", &now));
    }
}
