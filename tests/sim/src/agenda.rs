//! Pure: the events of a simulation that are still to come, in the order of their times.

use std::time::Duration;

/// The events to come. Of two at the same time, the one that was scheduled first happens first.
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
