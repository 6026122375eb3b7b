//! Driver: finds out who leads the groups that a drained host has given up.

use tokio::time::Instant;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::admin::{Admin, GroupState};

use super::DRAIN_TIMEOUT;
use crate::operate::group::view::GroupView;
use crate::operate::handovers::pause;
use crate::operate::handovers::successor::Signs;
use crate::operate::pick::listed;
use crate::operate::text::one_line;
use crate::operate::{Error, NAMED, Operator, refuse};

/// Who has a group after the drain. Hosts are named as they are printed.
pub(super) enum Successor {
    Leads(String),
    /// It has the lock, and has given no sign.
    Unseen(String),
    Nobody,
}

impl Successor {
    /// Only the `first` holder can have outlasted the wait, which is a sign too.
    fn of(before: &GroupView, now: &GroupState, first: Option<&SessionId>) -> Self {
        let LockState::Held { value, by, .. } = &now.lock else {
            return Self::Nobody;
        };
        let signs = Signs::of(before);
        match signs.are_missing(now) && (signs.are_required() || first != Some(by)) {
            true => Self::Unseen(one_line(value)),
            false => Self::Leads(one_line(value)),
        }
    }

    pub(super) fn words(&self) -> String {
        match self {
            Self::Leads(host) => format!("{host} has taken over"),
            Self::Unseen(host) => format!("{host} has got the lock, and was not seen to lead"),
            Self::Nobody => "nobody has taken over".to_owned(),
        }
    }
}

impl<S: Admin> Operator<'_, S> {
    /// Waits until each group has a leader that has given a sign, or no candidate. Any leader will do: a host that is
    /// drained at the same time passes on what it gets.
    pub(super) async fn successors(
        &self,
        host: &str,
        before: &[&GroupView],
    ) -> Result<Vec<Successor>, Error> {
        let groups = Vec::from_iter(before.iter().map(|view| view.group.as_str()));
        let is_open = |(view, now): &(&&GroupView, &GroupState)| match now.lock.holder() {
            Some(_) => Signs::of(view).are_missing(now),
            None => {
                refuse::stand_in(view, host).is_some() && !now.entries.read.candidates.is_empty()
            }
        };
        let mut first_holders = vec![None; before.len()];
        let (mut fewest_open, mut progressed) = (before.len(), Instant::now());
        loop {
            let looked = Instant::now();
            // The store may be electing a leader of its own, so a failed read is repeated.
            let read = self.inspector.states(&groups).await;
            if let Ok(read) = &read {
                for (first, now) in first_holders.iter_mut().zip(read) {
                    *first = first.take().or_else(|| now.lock.holder().cloned());
                }
                let open = before.iter().zip(read).filter(is_open).count();
                if open < fewest_open {
                    (fewest_open, progressed) = (open, Instant::now());
                }
            }
            if fewest_open == 0 || progressed.elapsed() >= DRAIN_TIMEOUT {
                let all = before.iter().zip(read?).zip(first_holders);
                return Ok(all
                    .map(|((view, now), first)| Successor::of(view, &now, first.as_ref()))
                    .collect());
            }
            pause(looked).await;
        }
    }

    /// Fails if a group has no leader, although an undrained host seemed able to lead it instead of `host`.
    pub(super) async fn expect_leaders(
        &self,
        host: &str,
        before: &[&GroupView],
        successors: &[Successor],
    ) -> Result<(), Error> {
        let both = before.iter().zip(successors);
        let unled = both.filter(|(_, successor)| !matches!(successor, Successor::Leads(_)));
        let mut unled = Vec::from_iter(unled.map(|(view, _)| *view));
        unled.retain(|view| refuse::stand_in(view, host).is_some());
        if !unled.is_empty() {
            // Whoever drains all hosts at once wants no leader.
            let (views, _) = self.inspector.look_at_all(self.groups).await?;
            unled.retain(|before| {
                let now = views.iter().find(|now| now.group == before.group);
                let is_drained = |other| now.is_some_and(|now| refuse::is_drained(now, other));
                refuse::able(before).any(|other| other != host && !is_drained(other))
            });
        }
        match Vec::from_iter(unled.iter().map(|view| view.group.as_str())).as_slice() {
            [] => Ok(()),
            groups => Err(Error::Refused(format!(
                "{host} has given up {}, and no other host was seen to lead: do not switch {host} off, and see `vip-elector status`",
                listed(groups, NAMED)
            ))),
        }
    }
}
