//! Driver: waits for a sign that a successor leads. The lock is none, because a dead host is handed it too.

use std::collections::BTreeSet;

use tokio::time::Instant;
use vip_core::election::lock::LockState;
use vip_store::admin::{Admin, GroupState};

use super::{HANDOVER_TIMEOUT, pause};
use crate::operate::group::view::GroupView;
use crate::operate::text::one_line;
use crate::operate::{Error, Operator};

/// What the last leader has written, and so can be expected of the next one.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::operate) struct Signs {
    lists_voters: bool,
    records_move: bool,
}

impl Signs {
    pub(in crate::operate) fn of(before: &GroupView) -> Self {
        Self {
            lists_voters: !before.voters.is_empty(),
            records_move: before.last_move.is_some(),
        }
    }

    /// Returns whether the holder of the lock has yet to give a sign.
    pub(in crate::operate) fn are_missing(self, now: &GroupState) -> bool {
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

    /// Without voters, a host that records no moves has one sign only: its session outlasts the wait.
    pub(in crate::operate) const fn are_required(self) -> bool {
        self.lists_voters
    }
}

/// A host that has been handed the lock of a group.
pub(super) struct Successor<'a> {
    pub(super) group: &'a str,
    /// Its trigger value, as it is printed.
    pub(super) host: &'a str,
    pub(super) signs: Signs,
}

impl<S: Admin> Operator<'_, S> {
    /// Waits until `host` leads the group, which was as `before` when the handover began.
    pub(in crate::operate) async fn until_leading(
        &self,
        host: &str,
        before: &GroupView,
    ) -> Result<(), Error> {
        let (group, host, signs) = (&before.group, &one_line(host), Signs::of(before));
        let unseen = tokio::select! {
            unseen = self.unseen_leaders(vec![Successor { group, host, signs }]) => unseen,
            () = self.interrupted() => return Err(Error::Refused("interrupted".to_owned())),
        };
        match unseen.is_empty() {
            true => Ok(()),
            false => Err(Error::Refused(format!(
                "{host} has got the lock of {group}, and was not seen to lead; see its log, and `vip-elector status`"
            ))),
        }
    }

    /// Returns the groups whose successor has lost the lock again, or has given no sign in time.
    pub(super) async fn unseen_leaders(&self, mut open: Vec<Successor<'_>>) -> BTreeSet<String> {
        let (mut unseen, mut progressed) = (BTreeSet::new(), Instant::now());
        let mut is_read = true;
        while !open.is_empty() && progressed.elapsed() < HANDOVER_TIMEOUT {
            let (looked, count) = (Instant::now(), open.len());
            let groups = Vec::from_iter(open.iter().map(|successor| successor.group));
            // The store may be electing a leader of its own, so a failed read is repeated.
            let read = self.inspector.states(&groups).await;
            is_read = read.is_ok();
            let mut states = read.unwrap_or_default().into_iter();
            open.retain(|successor| match states.next() {
                Some(now) if holds(successor.host, &now) => successor.signs.are_missing(&now),
                Some(_) => {
                    unseen.insert(successor.group.to_owned());
                    false
                }
                None => true,
            });
            if open.len() < count {
                progressed = Instant::now();
            }
            if !open.is_empty() {
                pause(looked).await;
            }
        }
        open.retain(|successor| successor.signs.are_required() || !is_read);
        unseen.extend(open.iter().map(|successor| successor.group.to_owned()));
        unseen
    }
}

fn holds(host: &str, state: &GroupState) -> bool {
    matches!(&state.lock, LockState::Held { value, .. } if one_line(value) == host)
}

#[cfg(test)]
mod tests {
    use std::num::NonZero;

    use vip_core::election::session::SessionId;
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
        assert!(holds("web2", &now) && !holds("web1", &now));
        now.lock = LockState::Missing;
        assert!(!holds("web2", &now));
    }
}
