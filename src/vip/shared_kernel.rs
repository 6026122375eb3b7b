//! The access to this host's kernel that all groups of a process share.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::info;
use vip_base::clock::BootClock;
use vip_netlink::{Error, Netlink};

use crate::clients::Clients;
use crate::config::{AddressOptions, KernelLease};
use crate::vip::add_permits::AddPermits;
use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::conflict_monitor::ConflictMonitor;
use crate::vip::fence::{AddressFence, leftovers};

/// The netlink connection, packet sockets and fence that all VIPs of a process share.
pub(crate) struct SharedKernel {
    /// The runtime for all VIP tasks. They share one thread with the announcements, so a VIP cannot
    /// be removed between checking for it and announcing it.
    pub runtime: Handle,
    /// The clock whose timers wake the VIP tasks on their own thread.
    pub clock: BootClock,
    /// Reads and changes interfaces and addresses.
    pub netlink: Arc<Netlink>,
    /// Limits how many groups add their VIPs at a time.
    pub add_permits: AddPermits,
    /// Sends gratuitous ARP and Neighbor Advertisements for VIPs.
    pub announcements: Arc<AnnouncementQueue>,
    /// Watches for other machines that claim this host's VIPs.
    pub conflicts: ConflictMonitor,
    /// Resets clients' stale TCP connections after a VIP has moved; `None` if that is disabled.
    pub clients: Option<Clients>,
    /// The nftables rules that drop a VIP's packets once its lease expires; `None` if disabled or
    /// unavailable.
    pub fence: Option<Arc<AddressFence>>,
    /// The reason why the fence is currently unavailable although it is enabled, if it is.
    pub no_fence: watch::Receiver<Option<String>>,
    /// The options that apply to all VIPs.
    pub options: AddressOptions,
    /// If this process has no fence, the VIPs that an earlier process's fence listed at startup.
    fenced_earlier: BTreeSet<IpAddr>,
}

impl SharedKernel {
    /// Opens the netlink connection, the packet socket and, if enabled, the nftables rules. Must be
    /// called on the tokio runtime that will run the VIP tasks.
    ///
    /// # Errors
    ///
    /// - [`Error::Permission`] if the process lacks `CAP_NET_RAW`.
    /// - [`Error::Refused`] if the kernel refuses a socket for another reason.
    pub(crate) fn open(
        options: AddressOptions,
        kernel_lease: KernelLease,
        clock: BootClock,
    ) -> Result<Self, Error> {
        let netlink = Arc::new(Netlink::open()?);
        let clients = match options.resets_clients {
            true => Clients::start(Arc::clone(&netlink)),
            false => None,
        };
        let (fence, no_fence) = open_fence(kernel_lease);
        let announcements = Arc::new(AnnouncementQueue::open(
            fence.clone(),
            Arc::clone(&netlink),
            clients.clone(),
        )?);
        let conflicts = ConflictMonitor::start(Arc::clone(&netlink), Arc::clone(&announcements));
        let fenced_earlier = match fence {
            Some(_) => BTreeSet::new(),
            None => leftovers::fenced(),
        };
        Ok(Self {
            runtime: Handle::current(),
            clock,
            netlink,
            add_permits: AddPermits::default(),
            announcements,
            conflicts,
            clients,
            fence,
            no_fence,
            options,
            fenced_earlier,
        })
    }

    /// Returns whether nftables is dropping a VIP's packets. That can happen even if this process
    /// has no fence, because an earlier process may have left one.
    pub(crate) fn is_muted(&self, address: IpAddr) -> bool {
        match &self.fence {
            Some(fence) => fence.mutes(address),
            None => self.fenced_earlier.contains(&address) && leftovers::is_mute(address),
        }
    }
}

/// Sets up the nftables rules that drop an expired VIP's packets, unless `kernel-lease` is off. The
/// returned channel holds an error message while those rules are not working.
fn open_fence(
    kernel_lease: KernelLease,
) -> (Option<Arc<AddressFence>>, watch::Receiver<Option<String>>) {
    let opened = match kernel_lease {
        KernelLease::Auto => AddressFence::open(),
        KernelLease::Off => return (None, watch::channel(None).1),
    };
    match opened {
        Ok(fence) => {
            let problem = fence.problem();
            (Some(Arc::new(fence)), problem)
        }
        Err(why) => {
            info!(
                error = why,
                "the nftables fence is unavailable on this host, so a failover must wait until \
                 the dead leader is detected, and then for the lock-delay (3 s by default)"
            );
            (None, watch::channel(Some(why)).1)
        }
    }
}
