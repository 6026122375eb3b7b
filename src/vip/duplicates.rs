//! Driver: asks, for the VIP task of a leader with several addresses, which of them other machines have.
//! [`OtherMachines`] decides what is asked, and what follows.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::warn;
use vip_base::lock::lock;
use vip_core::election::target::VipReport;
use vip_core::vip::duplicates::{REPEATS, Reply};
use vip_core::vip::others::OtherMachines;

use crate::config::Group;
use crate::status::mistakes::{IF_WITHHELD, withheld};
use crate::vip::ask::Asker;

pub(crate) struct DuplicateWatch {
    pub(crate) others: Arc<Mutex<OtherMachines>>,
    pub(crate) asker: Arc<Asker>,
    pub(crate) group: Arc<Group>,
    pub(crate) lock_delay: Duration,
    /// That of the elections. On the thread of the VIP tasks, a wait for the kernel would pass for silence.
    pub(crate) runtime: Handle,
    pub(crate) question: JoinSet<Vec<(IpAddr, Reply)>>,
}

impl DuplicateWatch {
    /// Keeps a question under way for as long as this host leads and may not add every address.
    pub(super) fn follow(&mut self, leads: bool) {
        let mut others = lock(&self.others);
        if !leads {
            others.end_tenure();
            self.question = JoinSet::new();
        } else if self.question.is_empty()
            && let Some((addresses, is_repetition)) = others.next_question()
        {
            let mut open = self.group.vips.clone();
            open.retain(|vip| addresses.contains(&vip.address));
            let (asker, pause) = (Arc::clone(&self.asker), self.lock_delay / REPEATS);
            let asking = async move {
                match is_repetition {
                    false => asker.survey(&open, &[], None).await.1,
                    true => asker.survey_slowly(&open, pause).await,
                }
            };
            self.question.spawn_on(asking, &self.runtime);
        }
    }

    /// Waits for the end of a question. Cancel safe.
    pub(super) async fn replies(&mut self) -> Option<Vec<(IpAddr, Reply)>> {
        Some(self.question.join_next().await?.unwrap_or_default())
    }

    /// Records the replies, and logs what is still withheld after its first question.
    pub(super) fn record(&self, replies: &[(IpAddr, Reply)], reports: &[Option<VipReport>]) {
        let newly_withheld = lock(&self.others).record(replies, reports);
        for (address, occupant) in newly_withheld {
            let what = withheld(address, occupant);
            warn!(group = self.group.name(), "{what}; {IF_WITHHELD}");
        }
    }
}
