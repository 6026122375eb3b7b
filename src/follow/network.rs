//! Applier: probes for other holders of the VIP, and queries the fence, in Patroni mode.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use vip_base::lock::lock;
use vip_core::election::status::Occupant;
use vip_core::vip::duplicates::holders;

use super::cluster::Member;
use super::vip_check::VipChecker;
use crate::config::{Group, Vip};
use crate::vip::shared_kernel::SharedKernel;

pub(crate) struct Network {
    kernel: Arc<SharedKernel>,
    vips: Vec<Vip>,
    /// The machine that replied to the last probe for the VIP, if any.
    pub(super) occupant: Mutex<Option<Occupant>>,
    pub(super) checker: VipChecker,
}

impl Network {
    pub(crate) fn new(kernel: &Arc<SharedKernel>, group: &Arc<Group>) -> Arc<Self> {
        Arc::new(Self {
            kernel: Arc::clone(kernel),
            vips: group.vips.clone(),
            occupant: Mutex::default(),
            checker: VipChecker::new(kernel, group),
        })
    }

    pub(super) fn may_probe(&self) -> bool {
        self.kernel.options.probes_hosts
    }

    /// Probes whether one of `hosts` has the VIP. If `hosts` is `None`, probes whether any machine
    /// has it. Until a member has held the VIP, any machine that answers ARP or NDP counts too.
    pub(super) async fn is_taken(self: Arc<Self>, hosts: Option<Vec<IpAddr>>) -> bool {
        let unknown_host = self.checker.occupant().await;
        let last = *lock(&self.occupant);
        let (asker, known) = (
            &self.kernel.announcements.prober,
            hosts.as_deref().unwrap_or_default(),
        );
        let (_, replies) = asker.probe_holder(&self.vips, known, last).await;
        let found = holders(&replies, hosts.is_none()).next().or(unknown_host);
        *lock(&self.occupant) = found;
        found.is_some()
    }

    /// Returns whether this member replies to the kind of ping that is used to find the VIP's
    /// holder. If it does not, such a ping could miss the VIP on that member.
    pub(super) async fn reaches(&self, member: &Member) -> bool {
        let hosts = BTreeSet::from_iter(member.addresses.iter().chain(&member.database));
        for vip in &self.vips {
            for host in hosts
                .iter()
                .filter(|host| host.is_ipv4() == vip.address.is_ipv4())
            {
                if self.kernel.announcements.prober.reaches(vip, **host).await {
                    return true;
                }
            }
        }
        false
    }

    pub(super) fn has_fence(&self) -> bool {
        self.kernel.fence.is_some() && self.kernel.no_fence.borrow().is_none()
    }

    pub(super) fn is_muted(&self) -> bool {
        self.vips
            .iter()
            .any(|vip| self.kernel.is_muted(vip.address))
    }
}
