//! Finds another interface on which this host answers for a virtual IP, past the fence.
//!
//! The fence mutes an address on its own interface only. But Linux answers ARP for each of its IPv4
//! addresses on every interface, unless `arp_ignore` says otherwise (the kernel's `ip-sysctl.rst`).
//! `arp_filter` and `rp_filter` do not rule that out: they leave it to the route to each client.
//! An IPv6 address is only advertised on its own interface.
//!
//! Only its addresses tell which network an interface is in, so one without a network is not found.

use std::cell::OnceCell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use vip_base::lock::lock;
use vip_core::election::time::Timestamp;
use vip_netlink::sysctl::answers_arp_for_others;
use vip_netlink::{Link, Tables, Vip, covers, is_covered};

use crate::config;

/// For how long one look at the interfaces serves all addresses. The kernel does not report a change
/// of `arp_ignore`, but a leader asks here whenever its lease is prolonged.
const FRESH: Duration = Duration::from_secs(1);

/// The IPv4 networks in which this host receives ARP requests.
#[derive(Debug, Default)]
pub(super) struct Bypasses(Mutex<Known>);

impl Bypasses {
    /// Returns the name of an interface beside `own` that is in the network of the virtual IP, and
    /// would answer for it.
    pub(super) fn find(
        &self,
        now: Timestamp,
        tables: &Tables,
        own: &Link,
        vip: &config::Vip,
    ) -> Option<Arc<str>> {
        let configured = Vip::new(vip.address, vip.prefix).filter(|_| vip.address.is_ipv4())?;
        let mut known = lock(&self.0);
        if known.at.is_none_or(|at| now >= at + FRESH) {
            known.at = Some(now);
            known.interfaces = tables
                .links()
                .filter_map(|link| Interface::of(tables, link))
                .collect();
        }
        let is_shared = |network: &Vip| {
            covers(*network, vip.address)
                || covers(configured, network.address())
                || is_covered(network.address(), tables.networks(own.index))
        };
        let bypass = known.interfaces.iter().find(|other| {
            // An interface in another VRF does not know the address.
            other.index != own.index
                && other.table == own.table
                && other.networks.iter().any(is_shared)
                && other.answers()
        });
        bypass.map(|other| Arc::clone(&other.name))
    }
}

#[derive(Debug, Default)]
struct Known {
    at: Option<Timestamp>,
    interfaces: Vec<Interface>,
}

#[derive(Debug)]
struct Interface {
    index: u32,
    name: Arc<str>,
    table: Option<u32>,
    networks: Vec<Vip>,
    /// Read only when it matters, which on most hosts is never.
    answers: OnceCell<bool>,
}

impl Interface {
    /// Returns `None` if the interface gets no ARP requests, or is in no IPv4 network. A missing carrier
    /// does not count, because it may return while the daemon is frozen.
    fn of(tables: &Tables, link: &Link) -> Option<Self> {
        if !link.up || !link.arp || !link.has_neighbours() || link.is_port {
            return None;
        }
        let networks: Vec<Vip> = tables
            .networks(link.index)
            .filter(|network| network.address.is_ipv4())
            .filter_map(|network| Vip::new(network.address, network.prefix))
            .collect();
        (!networks.is_empty()).then(|| Self {
            index: link.index,
            name: link.name.as_str().into(),
            table: link.table,
            networks,
            answers: OnceCell::new(),
        })
    }

    /// A setting that cannot be read is taken to be the kernel's default.
    fn answers(&self) -> bool {
        *self
            .answers
            .get_or_init(|| answers_arp_for_others(&self.name).unwrap_or(true))
    }
}
