//! Applier: unmutes the addresses that a killed process has left in the fence, and that no configuration names any more.
//!
//! An address may leave the fence only when it is gone and no process can still add it. A process that can has locked it, or in
//! this process reserved it. So this holds both while it looks at the kernel and takes the address out.

use std::net::IpAddr;
use std::sync::Arc;

use tokio::task::JoinSet;
use tracing::info;
use vip_base::clock::tick;

use super::checks::OWN_PACE;
use super::host::HostLocks;
use super::reservations::AddressReservations;
use crate::vip::fence::leftovers;
use crate::vip::shared_kernel::SharedKernel;

/// Starts the task on the thread of the addresses, which may read nftables.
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

/// Ends when all are unmuted or in use again.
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
        tick(OWN_PACE).await;
        for &address in &left {
            // Without this first look, the lock could keep a daemon from starting that would go on with the address.
            if is_gone(&kernel, address).await
                && let Some(_reserved) = reservations.take(&[address])
                && let Some(_locked) = locks.take_free(address).await
                && is_gone(&kernel, address).await
                && fence.mutes(address)
            {
                fence.unmute(address).await;
                fence.hand_back(&[address]).await;
                info!(%address, "an earlier process had left this address in the fence, and it is no longer mute");
            }
        }
    }
}

async fn is_gone(kernel: &SharedKernel, address: IpAddr) -> bool {
    let looked = kernel
        .netlink
        .look(|tables| leftovers::is_gone(tables, address));
    looked.await.unwrap_or(false)
}
