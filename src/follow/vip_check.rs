//! Driver: sends the ARP or NDP probes of a follower's [`VipCheck`].

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};
use vip_core::election::status::Occupant;
use vip_core::follow::vip_check::{Finding, VipCheck};

use super::cluster::Cluster;
use crate::config::Group;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;

/// The pause between two probes.
const PAUSE: Duration = Duration::from_millis(500);

/// Probes whether a machine outside Patroni's cluster has the VIP, until a member has held it.
pub(super) struct VipChecker {
    kernel: Arc<SharedKernel>,
    group: Arc<Group>,
    state: watch::Sender<VipCheck>,
}

impl VipChecker {
    pub(super) fn new(kernel: &Arc<SharedKernel>, group: &Arc<Group>) -> Self {
        Self {
            kernel: Arc::clone(kernel),
            group: Arc::clone(group),
            state: watch::Sender::new(match kernel.options.probes_hosts {
                true => VipCheck::Pending,
                false => VipCheck::Over,
            }),
        }
    }

    /// Probes until the check is over.
    pub(super) async fn run(&self, cluster: watch::Receiver<Arc<Cluster>>) {
        let prober = Prober::new(Some(Arc::clone(&self.kernel)));
        prober.set_groups(std::slice::from_ref(&self.group));
        let mut has_warned = false;
        while *self.state.borrow() != VipCheck::Over {
            // Warn only about a machine that two probes have found, the second with the member list
            // at hand. The first probe may end before this host knows who leads.
            let may_warn = self.state.borrow().occupant().is_some() && cluster.borrow().is_settled;
            self.record(self.probe(&prober, &cluster).await);
            let occupant = self.state.borrow().occupant();
            if let Some(occupant) = occupant.filter(|_| may_warn && !has_warned) {
                has_warned = true;
                warn!(
                    group = self.group.name(),
                    "{occupant}, and is not a known Patroni member, so this host will not add the \
                     VIP; correct `ip` in the config file, or remove the address from that machine; \
                     if it is a router that answers for the VIP on purpose, set \
                     `probe-before-takeover: 0s`"
                );
            }
            sleep(PAUSE).await;
            if has_warned && self.state.borrow().occupant().is_none() {
                has_warned = false;
                info!(
                    group = self.group.name(),
                    "this host may add the VIP again when Patroni chooses it"
                );
            }
        }
    }

    /// Returns the machine outside Patroni's cluster that has the VIP, if any. Waits only if the
    /// daemon's first probe has not ended yet.
    pub(super) async fn occupant(&self) -> Option<Occupant> {
        let mut state = self.state.subscribe();
        let state = state.wait_for(|state| *state != VipCheck::Pending).await;
        state.ok()?.occupant()
    }

    pub(super) fn record(&self, finding: Finding) {
        self.state.send_modify(|state| state.record(finding));
    }

    async fn probe(&self, prober: &Prober, cluster: &watch::Receiver<Arc<Cluster>>) -> Finding {
        let vips = &self.group.vips;
        for vip in vips {
            let link = self.kernel.netlink.link(&vip.interface).await;
            if !link.is_ok_and(|link| link.is_some_and(|link| link.up && link.carrier)) {
                return Finding::NoLink;
            }
        }
        let is_first = *self.state.borrow() == VipCheck::Pending;
        let occupants = prober.occupants(vips, is_first).await;
        let members = cluster.borrow().peer_addresses();
        let sender = &self.kernel.announcements.prober;
        for occupant in &occupants {
            if let Some(vip) = vips.iter().find(|vip| vip.address == occupant.address)
                && sender.is_one_of(vip, occupant.mac, &members).await
            {
                return Finding::Member;
            }
        }
        occupants
            .first()
            .copied()
            .map_or(Finding::Silence, Finding::UnknownHost)
    }
}
