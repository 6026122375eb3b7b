//! Reservations of addresses. Each address belongs to one group of this process at a time, and to
//! no other process of this host. If a reload moves an address to another group, the first group
//! removes it before the second one looks at it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::watch;
use vip_store::access::Access;

use super::Error;
use super::host::{HostLockGuard, HostLocks};
use crate::config::Group;

/// All reserved addresses. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct AddressReservations(Arc<watch::Sender<BTreeSet<IpAddr>>>);

/// The addresses that one group has reserved, until this is dropped.
#[derive(Debug)]
pub(super) struct AddressReservation {
    reservations: AddressReservations,
    addresses: Vec<IpAddr>,
    /// Locks against other processes of this host, if they can be used.
    holds: Vec<HostLockGuard>,
}

impl AddressReservations {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::channel(BTreeSet::new()).0))
    }

    pub(super) fn has(&self, address: IpAddr) -> bool {
        self.0.borrow().contains(&address)
    }

    /// Reserves all of these addresses, unless another group has one of them.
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

    /// Waits until no other group has any of these addresses, then reserves them all. Cancel safe.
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
    /// Keeps other processes of this host away from the group and its addresses until this is
    /// dropped. Fails if another process already has one of them.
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
    fn an_address_is_one_groups_until_that_lets_it_go() {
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
