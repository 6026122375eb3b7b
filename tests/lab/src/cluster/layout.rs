//! Applier: the networks of a cluster, and the addresses in them.

use std::net::Ipv4Addr;

use super::cable::{Cable, Configuration, Network};
use crate::netns::{Error, Namespace, Switch};

/// The last byte of the client's address. If the store has a network of its own, the client is also
/// the hosts' gateway.
const CLIENT: u8 = 100;

/// Describes which networks a cluster has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Layout {
    /// Whether clients and VIPs use both IPv4 and IPv6.
    pub(super) both_families: bool,
    /// The store has a network of its own.
    pub(super) store_apart: bool,
}

/// The switches that the hosts are connected to.
#[derive(Debug)]
pub(super) struct Switches {
    layout: Layout,
    clients: Switch,
    store: Option<Switch>,
}

impl Layout {
    /// Returns the IP address of the Consul agent or etcd member on host `number`.
    pub(super) fn store(self, number: u8) -> Ipv4Addr {
        if self.store_apart {
            Ipv4Addr::new(10, 88, 0, 10 + number)
        } else {
            self.clients(10 + number).address
        }
    }

    fn clients(self, last: u8) -> Configuration {
        let address = |last| Ipv4Addr::new(10, 77, 0, last);
        let (prefix, others) = if self.both_families {
            (16, vec![format!("fd00:77::{last}/64")])
        } else {
            (24, Vec::new())
        };
        Configuration {
            address: address(last),
            prefix,
            others,
            gateway: (self.store_apart && last != CLIENT).then(|| address(CLIENT)),
        }
    }
}

impl Switches {
    pub(super) fn new(layout: Layout) -> Result<Self, Error> {
        let store = || Switch::new("store-switch");
        Ok(Self {
            layout,
            clients: Switch::new("switch")?,
            store: layout.store_apart.then(store).transpose()?,
        })
    }

    /// Connects the client to the client network.
    pub(super) fn connect_client(&self, client: &Namespace) -> Result<(), Error> {
        let configuration = self.layout.clients(CLIENT);
        Cable::lay(client, &self.clients, Network::Clients, configuration).map(drop)
    }

    /// Connects a host, by its number. Returns its cables: one, or two, of which the last one leads
    /// into the store's network.
    pub(super) fn connect(&self, host: &Namespace, number: u8) -> Result<Vec<Cable>, Error> {
        let clients = self.layout.clients(10 + number);
        let mut cables = vec![Cable::lay(host, &self.clients, Network::Clients, clients)?];
        if let Some(switch) = &self.store {
            let store = Configuration {
                address: self.layout.store(number),
                prefix: 24,
                others: Vec::new(),
                gateway: None,
            };
            cables.push(Cable::lay(host, switch, Network::Store, store)?);
        }
        Ok(cables)
    }
}
