//! Driver: on the leader of a group with several VIPs, probes whether other machines still have
//! some of them. [`OtherMachines`] decides which VIPs to probe, and which not to add.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::warn;
use vip_base::lock::lock;
use vip_core::election::target::VipReport;
use vip_core::vip::duplicates::{REPEATS, Reply};
use vip_core::vip::other_machines::OtherMachines;

use crate::config::Group;
use crate::status::mistakes::{IF_WITHHELD, withheld};
use crate::vip::probing::ProbeSender;

pub(crate) struct DuplicateWatch {
    pub(crate) others: Arc<Mutex<OtherMachines>>,
    pub(crate) prober: Arc<ProbeSender>,
    pub(crate) group: Arc<Group>,
    pub(crate) lock_delay: Duration,
    /// The runtime of the elections, on which the probes run. The VIP tasks' thread can block in
    /// the kernel, which would make a probe appear unanswered.
    pub(crate) runtime: Handle,
    pub(crate) probes: JoinSet<Vec<(IpAddr, Reply)>>,
}

impl DuplicateWatch {
    /// Keeps a probe in flight while this host leads and some of its VIPs are not yet known to be
    /// free.
    pub(super) fn follow(&mut self, leads: bool) {
        let mut others = lock(&self.others);
        if !leads {
            others.end_tenure();
            self.probes = JoinSet::new();
        } else if self.probes.is_empty()
            && let Some((addresses, is_repetition)) = others.next_probe()
        {
            let mut open = self.group.vips.clone();
            open.retain(|vip| addresses.contains(&vip.address));
            let (prober, pause) = (Arc::clone(&self.prober), self.lock_delay / REPEATS);
            let probing = async move {
                match is_repetition {
                    false => prober.probe_holder(&open, &[], None).await.1,
                    true => prober.probe_holder_slowly(&open, pause).await,
                }
            };
            self.probes.spawn_on(probing, &self.runtime);
        }
    }

    /// Waits for the probe in flight, and returns its results; `None` if there is no probe. Cancel
    /// safe.
    pub(super) async fn replies(&mut self) -> Option<Vec<(IpAddr, Reply)>> {
        Some(self.probes.join_next().await?.unwrap_or_default())
    }

    /// Records probe results. Logs a warning for each VIP that the leader now leaves out, because
    /// another machine may be using it.
    pub(super) fn record(&self, replies: &[(IpAddr, Reply)], reports: &[Option<VipReport>]) {
        let newly_withheld = lock(&self.others).record(replies, reports);
        for (address, occupant) in newly_withheld {
            let what = withheld(address, occupant);
            warn!(group = self.group.name(), "{what}; {IF_WITHHELD}");
        }
    }
}
