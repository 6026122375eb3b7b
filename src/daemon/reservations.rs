//! Reserves each VIP for one group at a time, both within this process and against other processes
//! on the host. If a reload moves a VIP to another group, the old group therefore removes it before
//! the new group starts.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::watch;
use vip_store::access::Access;

use super::Error;
use super::instance_lock::{HostLockGuard, HostLocks};
use crate::config::Group;

/// The set of VIPs that the groups of this process have reserved. Clones share the same set.
#[derive(Clone, Debug)]
pub(super) struct AddressReservations(Arc<watch::Sender<BTreeSet<IpAddr>>>);

/// One group's reservation of its VIPs, which is released on drop.
#[derive(Debug)]
pub(super) struct AddressReservation {
    reservations: AddressReservations,
    addresses: Vec<IpAddr>,
    /// The file locks that stop other processes on this host from managing the same VIPs. Empty if
    /// host-wide locking is unavailable.
    holds: Vec<HostLockGuard>,
}

impl AddressReservations {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::channel(BTreeSet::new()).0))
    }

    pub(super) fn has(&self, address: IpAddr) -> bool {
        self.0.borrow().contains(&address)
    }

    /// Reserves all of `addresses`, or returns `None` if another group has reserved any of them.
    pub(super) fn take(&self, addresses: &[IpAddr]) -> Option<AddressReservation> {
        let free = self.0.send_if_modified(|taken| {
            let free = addresses.iter().all(|address| !taken.contains(address));
            if free {
                taken.extend(addresses);
            }
            free
        });
        free.then(|| AddressReservation {
            reservations: self.clone(),
            addresses: addresses.to_vec(),
            holds: Vec::new(),
        })
    }

    /// Waits until none of `addresses` is reserved by another group, then reserves them all. Cancel
    /// safe.
    pub(super) async fn wait(&self, addresses: &[IpAddr]) -> AddressReservation {
        let mut taken = self.0.subscribe();
        loop {
            // Never fails, because `self` keeps the sender alive.
            let _ = taken
                .wait_for(|taken| addresses.iter().all(|one| !taken.contains(one)))
                .await;
            if let Some(reservation) = self.take(addresses) {
                return reservation;
            }
        }
    }
}

impl AddressReservation {
    /// Takes the host-wide locks on the group and its VIPs, and holds them until the reservation is
    /// dropped. Fails if another process holds any of them.
    pub(super) async fn hold(
        &mut self,
        presence: &Arc<HostLocks>,
        group: &Group,
        access: &Access,
    ) -> Result<(), Error> {
        let part = presence.lock_candidate(group, access).await;
        self.holds.push(part.map_err(Error::AlreadyRunning)?);
        for vip in &group.vips {
            self.holds.push(presence.take(vip).await?);
        }
        Ok(())
    }
}

impl Drop for AddressReservation {
    fn drop(&mut self) {
        self.reservations.0.send_modify(|taken| {
            for address in &self.addresses {
                taken.remove(address);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn vip_reservation_is_exclusive_until_dropped() {
        let reservations = AddressReservations::new();
        let one = reservations
            .take(&addresses(&["192.0.2.1", "2001:db8::1"]))
            .unwrap();
        let other = addresses(&["192.0.2.2", "2001:db8::1"]);
        assert!(reservations.take(&other).is_none());
        let wait = reservations.wait(&other);
        tokio::pin!(wait);
        assert!(wait.as_mut().now_or_never().is_none());
        let third = reservations.take(&addresses(&["192.0.2.2"]));
        assert!(third.is_some(), "what is waited for is not claimed");
        drop(one);
        assert!(wait.as_mut().now_or_never().is_none());
        drop(third);
        let other = wait.now_or_never().unwrap();
        assert!(reservations.take(&addresses(&["2001:db8::1"])).is_none());
        drop(other);
        assert!(reservations.take(&[]).is_some());
    }
}
