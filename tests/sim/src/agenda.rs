//! Pure: the queue of a simulation's pending events, ordered by time.

use std::time::Duration;

/// The pending events. Events with the same time run in the order in which they were scheduled.
///
/// Most events are due within a millisecond, so a sorted list is faster than a heap.
#[derive(Debug)]
pub(crate) struct Agenda<E> {
    latest_first: Vec<(Duration, E)>,
}

impl<E> Agenda<E> {
    pub(crate) const fn new() -> Self {
        Self {
            latest_first: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, at: Duration, event: E) {
        let later = self.latest_first.iter().rposition(|(other, _)| *other > at);
        self.latest_first
            .insert(later.map_or(0, |place| place + 1), (at, event));
    }

    pub(crate) fn pop(&mut self) -> Option<(Duration, E)> {
        self.latest_first.pop()
    }
}
