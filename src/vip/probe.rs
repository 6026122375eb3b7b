//! Applier: checks whether a group's VIP is already in use. Another machine may have it. Or this
//! host may still have it, if the separate program vip-manager adds and removes the VIP here.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tracing::warn;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::status::Occupant;
use vip_netlink::{Error, Mac};

use crate::config::{Group, Vip};
use crate::interfaces::{exposes_address, lacks_address};
use crate::status::checks::Companion;
use crate::vip::probing::ProbeMode;
use crate::vip::shared_kernel::SharedKernel;

/// Checks whether VIPs are in use, for all groups in the current configuration.
pub(crate) struct Prober {
    /// The access to the kernel for sending probes; `None` if vip-manager manages the VIPs.
    pub(crate) kernel: Option<Arc<SharedKernel>>,
    /// The settings of vip-manager, by group.
    managers: Mutex<BTreeMap<String, Manager>>,
    vips: Mutex<BTreeSet<IpAddr>>,
}

impl Prober {
    pub(crate) fn new(kernel: Option<Arc<SharedKernel>>) -> Self {
        Self {
            kernel,
            managers: Mutex::default(),
            vips: Mutex::default(),
        }
    }

    /// Updates the groups' VIPs and vip-manager settings after a reload. A reload that changes
    /// vip-manager's `ip` or `interval` does not restart the group, so the new values must be
    /// passed in here.
    pub(crate) fn set_groups(&self, groups: &[Arc<Group>]) {
        *lock(&self.vips) = groups.iter().flat_map(|group| group.addresses()).collect();
        let managers = groups
            .iter()
            .filter_map(|group| Some((group.name().to_owned(), Manager::of(group)?)));
        *lock(&self.managers) = managers.collect();
    }

    /// Checks whether this host still has the group's VIP, if the separate program vip-manager is
    /// responsible for removing it. Returns `(removal_time, conflicting_vip)`:
    ///
    /// - `removal_time`: how long vip-manager may need to remove the VIP. `None` if this host
    ///   certainly does not have the VIP.
    /// - `conflicting_vip`: the IP on this host that would cause a split brain with the next
    ///   leader, if any.
    pub(crate) fn check_local_vip(
        &self,
        group: &Group,
        found: &Companion,
    ) -> (Option<Duration>, Option<IpAddr>) {
        let newest = lock(&self.managers).get(group.name()).copied();
        let current = newest.or_else(|| Manager::of(group));
        let conflicting_vip = current
            .filter(|_| !found.may_keep_vip)
            .and_then(|manager| manager.conflicting_vip(&found.standby_vips));
        // Wait for the VIP of the old settings too, since vip-manager may still run with those from
        // the group's start.
        let both = Manager::of(group).into_iter().chain(newest);
        let left = both
            .filter(|manager| conflicting_vip.is_some() || !manager.vip.is_some_and(lacks_address));
        let removal_time = left.map(|manager| manager.removal_time).max();
        (removal_time, conflicting_vip)
    }

    /// Returns the longest time that vip-manager may need to remove a VIP, across all groups.
    pub(crate) fn longest_removal(&self) -> Duration {
        lock(&self.managers)
            .values()
            .map(|manager| manager.removal_time)
            .max()
            .unwrap_or_default()
    }

    /// Probes `vips`, and returns one machine for each VIP that is in use. ARP and NDP proxies are
    /// ignored, and so are VIPs that cannot be probed, as on loopback.
    pub(crate) async fn occupants(&self, vips: &[Vip], is_urgent: bool) -> Vec<Occupant> {
        let Some(kernel) = &self.kernel else {
            return Vec::new();
        };
        let mode = if is_urgent {
            ProbeMode::Urgent
        } else {
            ProbeMode::Routine
        };
        let probing = vips.iter().map(|vip| async move {
            let address = vip.address;
            let is_vip = |other: &IpAddr| lock(&self.vips).contains(other);
            let found = match kernel.netlink.link(&vip.interface).await {
                Ok(link) => kernel.announcements.prober.occupant(&link?, address, is_vip, mode).await,
                Err(error) => Err(error),
            };
            if let Err(error) = &found && !matches!(error, Error::NotEthernet(_)) {
                warn!(%address, error = %Chain(error), "cannot probe whether the VIP is in use; assuming that it is free");
            }
            let Mac(mac) = found.ok()??;
            Some(Occupant { address, mac })
        });
        join_all(probing).await.into_iter().flatten().collect()
    }
}

/// The settings of vip-manager, a separate program that can add and remove a group's VIP in place
/// of this daemon.
#[derive(Clone, Copy)]
pub(crate) struct Manager {
    /// `None` if the file names no VIP.
    pub(crate) vip: Option<IpAddr>,
    /// How long vip-manager may need to remove the VIP after the trigger key has changed.
    pub(crate) removal_time: Duration,
    /// Whether a provider routes the VIP, so that no host needs to add it.
    pub(crate) is_routed: bool,
}

impl Manager {
    /// Returns the group's vip-manager settings, or `None` if this daemon manages the VIP itself
    /// (`manage-vip`).
    pub(crate) fn of(group: &Group) -> Option<Self> {
        Some(Self {
            vip: group.unmanaged.first().copied(),
            removal_time: group.removal_time?,
            is_routed: group.is_routed,
        })
    }

    /// Returns the VIP if it is on this host and reachable from the network, so that it would
    /// conflict with another leader's.
    pub(crate) fn exposed_vip(&self) -> Option<IpAddr> {
        self.conflicting_vip(&[])
    }

    /// Returns an IP that is reachable on this host, and that the next leader would add: either the
    /// configured VIP, or one of `standby_vips`. Those differ while the VIP is being changed.
    pub(crate) fn conflicting_vip(&self, standby_vips: &[IpAddr]) -> Option<IpAddr> {
        // Name a leftover first, because vip-manager would remove only the configured VIP.
        let others = standby_vips.iter().filter(|vip| Some(**vip) != self.vip);
        let mut vips = others.chain(&self.vip).copied();
        vips.find(|vip| !self.is_routed && exposes_address(*vip))
    }
}
