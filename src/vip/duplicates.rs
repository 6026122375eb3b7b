//! Driver: asks, for the VIP task of a leader with several addresses, which of them other machines have.
//! [`vip_core::vip::duplicates`] has the argument.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::warn;
use vip_base::lock::lock;
use vip_core::vip::duplicates::{REPEATS, Reply};

use crate::config::{Group, Vip};
use crate::status::counters::AddressCounters;
use crate::status::mistakes::{IF_WITHHELD, withheld};
use crate::vip::answer_monitor::MOST_ADDRESSES;
use crate::vip::old_holder::HolderSearch;

pub(crate) struct DuplicateWatch {
    search: Arc<HolderSearch>,
    group: Arc<Group>,
    counters: Arc<AddressCounters>,
    lock_delay: Duration,
    /// That of the elections. On the thread of the VIP tasks, a wait for the kernel would pass for silence.
    runtime: Handle,
    question: JoinSet<Vec<(IpAddr, Reply)>>,
    /// How many batches of the group's addresses have had their first question in this tenure, or needed none.
    passed: usize,
    /// The addresses whose first question is under way.
    new: Vec<IpAddr>,
}

impl DuplicateWatch {
    /// Its questions run on the current tokio runtime.
    pub(crate) fn new(
        search: Arc<HolderSearch>,
        group: Arc<Group>,
        counters: Arc<AddressCounters>,
        lock_delay: Duration,
    ) -> Self {
        Self {
            search,
            group,
            counters,
            lock_delay,
            runtime: Handle::current(),
            question: JoinSet::new(),
            passed: 0,
            new: Vec::new(),
        }
    }

    /// Keeps a question under way for as long as this host leads and may not add every address. The first question for
    /// an address goes out at once, because its clients wait for it. Only repetitions are slow.
    pub(super) fn follow(&mut self, leads: bool) {
        let mut duplicates = lock(&self.counters.duplicates);
        if !leads {
            duplicates.end_tenure();
            (self.question, self.passed) = (JoinSet::new(), 0);
            return;
        }
        if !self.question.is_empty() {
            return;
        }
        let is_first = !duplicates.has_asked();
        let open_among = |vips: &[Vip]| {
            let is_open = |vip: &&Vip| is_first || duplicates.withholds(vip.address).is_some();
            Vec::from_iter(vips.iter().filter(is_open).cloned())
        };
        let unasked = self.group.vips.chunks(MOST_ADDRESSES).skip(self.passed);
        let next = unasked
            .inspect(|_| self.passed += 1)
            .map(open_among)
            .find(|open| !open.is_empty());
        let is_repetition = next.is_none();
        self.new = Vec::from_iter(next.iter().flatten().map(|vip| vip.address));
        let open = next.unwrap_or_else(|| open_among(&self.group.vips));
        if open.is_empty() {
            return;
        }
        let (search, pause) = (Arc::clone(&self.search), self.lock_delay / REPEATS);
        let asking = async move {
            match is_repetition {
                false => search.survey(&open, &[], None).await.1,
                true => search.survey_slowly(&open, pause).await,
            }
        };
        self.question.spawn_on(asking, &self.runtime);
    }

    /// Waits for the end of a question. Cancel safe.
    pub(super) async fn replies(&mut self) -> Option<Vec<(IpAddr, Reply)>> {
        Some(self.question.join_next().await?.unwrap_or_default())
    }

    /// Records the replies, and logs what is still withheld after its first question.
    pub(super) fn record(&self, replies: &[(IpAddr, Reply)], lacking: &[IpAddr]) {
        let mut duplicates = lock(&self.counters.duplicates);
        duplicates.while_leading(replies, lacking);
        for address in &self.new {
            if let Some(occupant) = duplicates.withholds(*address) {
                let what = withheld(*address, occupant);
                warn!(group = self.group.name(), "{what}; {IF_WITHHELD}");
            }
        }
    }
}
