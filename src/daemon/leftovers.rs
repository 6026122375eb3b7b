//! Applier: unblocks former VIPs that a killed daemon has left blocked in nftables.
//!
//! Our nftables rules (the fence) keep dropping a VIP's packets after its daemon has died. If the
//! VIP is no longer configured, this task deletes it from the fence.
//!
//! That is safe only if the VIP is on no interface, and nothing can still add it. Before adding a
//! VIP, another daemon takes a host-wide lock on it, and a group in this process reserves it. So
//! this task holds both the lock and the reservation while it checks the interfaces and unblocks
//! the VIP.

use std::net::IpAddr;
use std::sync::Arc;

use tokio::task::JoinSet;
use tracing::info;
use vip_base::clock::tick;

use super::checks::LOCAL_CHECK_INTERVAL;
use super::instance_lock::HostLocks;
use super::reservations::AddressReservations;
use crate::vip::fence::leftovers;
use crate::vip::shared_kernel::SharedKernel;

/// Starts the cleanup task on the VIP thread, which has the capability to read nftables.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    kernel: Option<&Arc<SharedKernel>>,
    locks: Option<Arc<HostLocks>>,
    reservations: AddressReservations,
) {
    if let Some((kernel, locks)) = kernel.zip(locks) {
        tasks.spawn_on(
            unmute(Arc::clone(kernel), locks, reservations),
            &kernel.runtime,
        );
    }
}

/// Unblocks the IP addresses that an earlier daemon left blocked in our nftables rules. Returns
/// once each of them is unblocked, or is in use as a VIP again.
async fn unmute(
    kernel: Arc<SharedKernel>,
    locks: Arc<HostLocks>,
    reservations: AddressReservations,
) {
    let Some(fence) = &kernel.fence else { return };
    let mut left = leftovers::fenced();
    loop {
        left.retain(|address| {
            !reservations.has(*address) && locks.is_free(*address) && fence.has(*address)
        });
        if left.is_empty() {
            return;
        }
        tick(LOCAL_CHECK_INTERVAL).await;
        for &address in &left {
            // Check that the VIP is on no interface, take its host-wide file lock, and check again.
            // If the VIP is still assigned, a starting daemon may need that lock to adopt it, so we
            // must not take the lock even briefly.
            if is_gone(&kernel, address).await
                && let Some(_reserved) = reservations.take(&[address])
                && let Some(_locked) = locks.take_free(address).await
                && is_gone(&kernel, address).await
                && fence.mutes(address)
            {
                fence.unmute(address).await;
                fence.untrack(&[address]).await;
                info!(%address, "unmuted an address that an earlier vip-elector process had left \
                    in the nftables fence");
            }
        }
    }
}

async fn is_gone(kernel: &SharedKernel, address: IpAddr) -> bool {
    let read_result = kernel
        .netlink
        .read_fresh(|tables| leftovers::is_gone(tables, address));
    read_result.await.unwrap_or(false)
}
