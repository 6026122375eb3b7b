//! Pure: when a follower sends its requests. No rule of safety depends on that.

use core::time::Duration;

use super::Action;
use crate::election::time::Timestamp;
use crate::follow::terms::Terms;

/// The time between two questions for the lease, and the least between two reads.
pub(super) const REPEAT: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(super) struct Requests {
    last_read: Option<Timestamp>,
    open_reads: u32,
    is_hurried: bool,
    pub(super) patroni: Single,
    pub(super) members: Single,
}

/// A kind of request of which one is under way at a time.
#[derive(Debug, Default)]
pub(super) struct Single {
    last: Option<Timestamp>,
    pub(super) is_open: bool,
}

impl Single {
    fn due_at(&self, terms: &Terms, from: Option<Timestamp>) -> Option<Timestamp> {
        let next = self.last.map(|last| last + terms.often());
        Some(
            from.filter(|_| !self.is_open)?
                .max(next.unwrap_or_default()),
        )
    }
}

impl Requests {
    /// Asks for a read as soon as possible.
    pub(super) const fn hurry(&mut self) {
        self.is_hurried = true;
    }

    pub(super) const fn read_ended(&mut self) {
        self.open_reads = self.open_reads.saturating_sub(1);
    }

    pub(super) fn read_at(&self, terms: &Terms, pace: Duration) -> Option<Timestamp> {
        let pace = if self.is_hurried { REPEAT } else { pace };
        let at = self.last_read.map(|last| last + pace).unwrap_or_default();
        (self.open_reads < terms.open_reads()).then_some(at)
    }

    /// Returns when the next request to a Patroni is due. `wants` says from when on each kind is wanted.
    pub(super) fn of_patroni_at(
        &self,
        terms: &Terms,
        wants: [Option<Timestamp>; 2],
    ) -> Option<Timestamp> {
        let kinds = [&self.patroni, &self.members].into_iter().zip(wants);
        kinds
            .filter_map(|(kind, from)| kind.due_at(terms, from))
            .min()
    }

    /// Returns the requests that are due, and notes that they are under way.
    pub(super) fn take_due(
        &mut self,
        now: Timestamp,
        terms: &Terms,
        pace: Duration,
        [patroni, members]: [Option<Timestamp>; 2],
    ) -> impl Iterator<Item = Action> + use<> {
        let reads = self.read_at(terms, pace).is_some_and(|at| at <= now);
        if reads {
            (self.last_read, self.is_hurried) = (Some(now), false);
            self.open_reads += 1;
        }
        let take = |kind: &mut Single, from, action| {
            kind.due_at(terms, from).filter(|at| *at <= now)?;
            (kind.last, kind.is_open) = (Some(now), true);
            Some(action)
        };
        let due = [
            reads.then_some(Action::Read),
            take(&mut self.patroni, patroni, Action::AskPatroni),
            take(&mut self.members, members, Action::AskMembers),
        ];
        due.into_iter().flatten()
    }
}
