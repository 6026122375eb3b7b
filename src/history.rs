//! The moves of addresses, between the groups that see them and the task that writes them into the store.
//!
//! A group only leaves a note here, so it never waits for the history.

mod observer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tokio::sync::Notify;
use vip_base::lock::lock;
use vip_store::history::{Event, MOVES, Move};

pub(crate) use self::observer::MoveObserver;

/// Events by trigger key and trigger value, oldest first.
pub(crate) type Events = BTreeMap<(String, String), Vec<Event>>;

/// What the groups of an elector share.
#[derive(Debug, Default)]
pub(crate) struct Histories {
    pub(crate) unwritten: Mutex<Events>,
    pub(crate) has_news: Notify,
    /// The groups that somebody has open on the page.
    pub(crate) wanted: Mutex<BTreeSet<String>>,
    pub(crate) is_wanted: Notify,
    /// What was last read for the page.
    pub(crate) read: Mutex<BTreeMap<String, Vec<Move>>>,
}

impl Histories {
    fn note(&self, group: &str, host: &str, event: Event) {
        let mut unwritten = lock(&self.unwritten);
        let events = unwritten
            .entry((group.to_owned(), host.to_owned()))
            .or_default();
        if events.len() == 2 * MOVES {
            events.remove(0);
        }
        events.push(event);
        self.has_news.notify_one();
    }

    /// Returns the moves that were last read, and has them read again.
    fn ask(&self, group: &str) -> Option<Vec<Move>> {
        lock(&self.wanted).insert(group.to_owned());
        self.is_wanted.notify_one();
        lock(&self.read).get(group).cloned()
    }
}
