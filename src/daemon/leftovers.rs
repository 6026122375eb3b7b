//! Applier: removes VIPs from the nftables fence that a killed process left muted there, and that
//! are no longer configured.
//!
//! A VIP may be unmuted only if it is on no interface and no process can still add it. Any process
//! that could add it holds its host-wide lock or, within this process, its reservation. So this
//! task takes both before it checks the kernel and unmutes the VIP.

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

/// Unmutes the leftover VIPs in the fence. Returns once each of them is unmuted or in use again.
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
            // Check that the VIP is gone before locking it, too. Otherwise our lock could block the
            // start of a daemon that is about to adopt the VIP.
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
