//! Driver: probes which of a leader's several VIPs other machines still have. [`OtherMachines`]
//! decides what to probe, and which VIPs to withhold.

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
    /// The runtime of the elections, on which the probes run. The VIP tasks' thread can block in
    /// the kernel, which would make a probe appear unanswered.
    pub(crate) runtime: Handle,
    pub(crate) question: JoinSet<Vec<(IpAddr, Reply)>>,
}

impl DuplicateWatch {
    /// Keeps a probe in flight while this host leads and some of its VIPs are not yet known to be
    /// free.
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

    /// Waits for the probe in flight, and returns its results; `None` if there is no probe. Cancel
    /// safe.
    pub(super) async fn replies(&mut self) -> Option<Vec<(IpAddr, Reply)>> {
        Some(self.question.join_next().await?.unwrap_or_default())
    }

    /// Records probe results, and warns of each VIP that is newly withheld because it may be in
    /// use.
    pub(super) fn record(&self, replies: &[(IpAddr, Reply)], reports: &[Option<VipReport>]) {
        let newly_withheld = lock(&self.others).record(replies, reports);
        for (address, occupant) in newly_withheld {
            let what = withheld(address, occupant);
            warn!(group = self.group.name(), "{what}; {IF_WITHHELD}");
        }
    }
}
