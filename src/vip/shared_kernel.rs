//! The access to this host's kernel that all groups of a process share.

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
use crate::vip::fence::AddressFence;

/// One connection to the kernel and a few packet sockets, however many addresses there are.
pub(crate) struct SharedKernel {
    /// Runs the tasks of all addresses. They share one thread with the announcements, so that no address is
    /// removed between the look that finds it and the frame that announces it.
    pub runtime: Handle,
    /// Wakes these tasks, on their thread.
    pub clock: BootClock,
    /// Reads and changes interfaces and addresses.
    pub netlink: Arc<Netlink>,
    /// Lets a few groups add their addresses at a time.
    pub add_turns: AddPermits,
    /// Announces addresses.
    pub announcements: Arc<AnnouncementQueue>,
    /// Watches for other machines that claim our addresses.
    pub conflicts: ConflictMonitor,
    /// Makes the clients of an address follow it to its new host, if that is enabled.
    pub clients: Option<Clients>,
    /// Mutes addresses when their leases end, if the kernel can.
    pub fence: Option<Arc<AddressFence>>,
    /// Why the kernel cannot do that at present, although it is asked to.
    pub no_fence: watch::Receiver<Option<String>>,
    /// The options that apply to all addresses.
    pub options: AddressOptions,
}

impl SharedKernel {
    /// Opens the connection and the sockets on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// [`Error::Permission`] without `CAP_NET_RAW`, [`Error::Refused`].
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
        Ok(Self {
            runtime: Handle::current(),
            clock,
            netlink,
            add_turns: AddPermits::default(),
            announcements,
            conflicts,
            clients,
            fence,
            no_fence,
            options,
        })
    }
}

/// Opens the fence, and returns why there is none.
fn open_fence(
    kernel_lease: KernelLease,
) -> (Option<Arc<AddressFence>>, watch::Receiver<Option<String>>) {
    let opened = match kernel_lease {
        KernelLease::Auto => AddressFence::open(),
        KernelLease::Off => return (None, watch::channel(None).1),
    };
    match opened {
        Ok(fence) => {
            let trouble = fence.trouble();
            (Some(Arc::new(fence)), trouble)
        }
        Err(why) => {
            info!(
                error = why,
                "this host cannot mute an address at once, so a leader that dies is replaced only when \
                 the others have noticed that, and have waited for the lock-delay (3 s by default)"
            );
            (None, watch::channel(Some(why)).1)
        }
    }
}
