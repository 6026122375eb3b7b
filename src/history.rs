//! Queues leader changes between the groups that observe them and the task that writes them to the
//! store's history.
//!
//! A group only appends to an in-memory queue, so it never waits for the store.

mod observer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tokio::sync::Notify;
use vip_base::lock::lock;
use vip_store::history::{Event, MOVES, Move};

pub(crate) use self::observer::MoveObserver;

/// History events, oldest first, keyed by group (trigger key) and host (trigger value).
pub(crate) type Events = BTreeMap<(String, String), Vec<Event>>;

/// The state that the groups share with the task that writes and reads their histories.
#[derive(Debug, Default)]
pub(crate) struct Histories {
    pub(crate) unwritten: Mutex<Events>,
    pub(crate) has_unwritten: Notify,
    /// The groups whose history the status page has requested.
    pub(crate) wanted: Mutex<BTreeSet<String>>,
    pub(crate) is_wanted: Notify,
    /// The history of each group as last read for the status page.
    pub(crate) read: Mutex<BTreeMap<String, Vec<Move>>>,
}

impl Histories {
    fn record(&self, group: &str, host: &str, event: Event) {
        let mut unwritten = lock(&self.unwritten);
        let events = unwritten
            .entry((group.to_owned(), host.to_owned()))
            .or_default();
        if events.len() == 2 * MOVES {
            events.remove(0);
        }
        events.push(event);
        self.has_unwritten.notify_one();
    }

    /// Returns the group's cached history, if any, and requests a fresh read in the background.
    fn request_moves(&self, group: &str) -> Option<Vec<Move>> {
        lock(&self.wanted).insert(group.to_owned());
        self.is_wanted.notify_one();
        lock(&self.read).get(group).cloned()
    }
}
