//! Applier: a host's virtual cable to a switch, and the configuration of its interface.

use std::net::Ipv4Addr;

use crate::netns::{self, Bridge, Error, Losses, LossyLine, Namespace, Port, Switch};
use crate::observer;

/// One of a cluster's two networks. They are the same network unless
/// [`Setup::store_apart`](super::Setup::store_apart) was set.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Network {
    /// The network on `eth0`, which carries the clients' traffic to the VIPs and the hosts'
    /// heartbeats.
    Clients,
    /// The network in which the store's servers and their clients reach each other: `eth1`.
    Store,
}

/// The configuration of an interface.
#[derive(Clone, Debug)]
pub(super) struct Configuration {
    pub(super) address: Ipv4Addr,
    pub(super) prefix: u8,
    /// More addresses, each with its prefix length.
    pub(super) others: Vec<String>,
    /// The gateway of the default route, if there is one.
    pub(super) gateway: Option<Ipv4Addr>,
}

/// An interface of a host, and the switch's port at the other end.
#[derive(Debug)]
pub(super) struct Cable {
    host: Namespace,
    interface: &'static str,
    configuration: Configuration,
    line: Option<LossyLine>,
    port: Port,
}

impl Network {
    fn interface(self) -> &'static str {
        match self {
            Self::Clients => "eth0",
            Self::Store => "eth1",
        }
    }
}

impl Configuration {
    fn addresses(&self) -> Vec<String> {
        let own = format!("{}/{}", self.address, self.prefix);
        std::iter::once(own).chain(self.others.clone()).collect()
    }
}

impl Cable {
    /// Connects a host to the switch of a network, and configures the interface.
    pub(super) fn lay(
        host: &Namespace,
        switch: &Switch,
        network: Network,
        configuration: Configuration,
    ) -> Result<Self, Error> {
        let interface = network.interface();
        let port = switch.plug_with(host, interface, &configuration.addresses())?;
        let cable = Self {
            host: host.clone(),
            interface,
            configuration,
            line: None,
            port,
        };
        cable.route()?;
        Ok(cable)
    }

    /// Returns the host's own address.
    pub(super) fn address(&self) -> Ipv4Addr {
        self.configuration.address
    }

    /// Returns the switch's port at the other end.
    pub(super) fn port(&self) -> &Port {
        &self.port
    }

    /// Moves the port to a bridge, and ends any packet loss.
    pub(super) fn plug_into(&mut self, bridge: Bridge) -> Result<(), Error> {
        self.line = None;
        self.port.move_to(bridge)
    }

    /// Makes the cable lose packets until its port is moved.
    pub(super) fn degrade(&mut self, losses: Losses) -> Result<(), Error> {
        self.line = None;
        self.line = Some(self.port.degrade(losses)?);
        Ok(())
    }

    /// Brings the switch port down, so that the host loses its carrier.
    pub(super) fn take_carrier(&self) -> Result<(), Error> {
        self.port.down()
    }

    /// Brings the switch port up, so that the host regains its carrier.
    pub(super) fn give_carrier(&self) -> Result<(), Error> {
        self.port.up()
    }

    /// Removes all addresses from the interface, including those that other programs have added.
    pub(super) fn flush(&self) -> Result<(), Error> {
        self.host.ip(&["address", "flush", "dev", self.interface])?;
        observer::introduce(&self.host, self.interface)
    }

    /// Configures the interface again, after [`flush`](Self::flush).
    pub(super) fn configure(&self) -> Result<(), Error> {
        netns::configure(&self.host, self.interface, &self.configuration.addresses())?;
        self.route()
    }

    /// Changes the host's own address. The old one is removed first.
    pub(super) fn renumber(&mut self, address: Ipv4Addr) -> Result<(), Error> {
        let old = self.configuration.address.to_string();
        let old = format!("{old}/{}", self.configuration.prefix);
        self.configuration.address = address;
        self.host
            .ip(&["address", "delete", &old, "dev", self.interface])?;
        observer::introduce(&self.host, self.interface)?;
        let new = format!("{address}/{}", self.configuration.prefix);
        netns::configure(&self.host, self.interface, &[new])?;
        self.route()
    }

    /// Restores the host's own address. Returns what was wrong with it, or `None` if it was as
    /// configured.
    pub(super) fn repair(&self) -> Result<Option<&'static str>, Error> {
        let ip = |words: &[&str]| self.host.ip(&[words, &["dev", self.interface]].concat());
        let shown = ip(&["-4", "-o", "address", "show"])?;
        let own = format!(
            "{}/{}",
            self.configuration.address, self.configuration.prefix
        );
        let damage = match shown.lines().find(|line| line.contains(&own)) {
            None => {
                observer::introduce(&self.host, self.interface)?;
                netns::configure(&self.host, self.interface, &[own])?;
                "is gone"
            }
            Some(line) if line.contains(" secondary ") => {
                // Delete the primary addresses. With `promote_secondaries`, the host's own address
                // survives that and becomes the primary one.
                let keep = format!("net/ipv4/conf/{}/promote_secondaries", self.interface);
                self.host.sysctl(&keep, "1")?;
                for line in shown.lines().filter(|line| !line.contains(" secondary ")) {
                    if let Some(address) = line.split_whitespace().nth(3) {
                        ip(&["address", "delete", address])?;
                    }
                }
                self.host.sysctl(&keep, "0")?;
                "would go with another one"
            }
            Some(_) => return Ok(None),
        };
        self.route()?;
        Ok(Some(damage))
    }

    fn route(&self) -> Result<(), Error> {
        let Some(gateway) = self.configuration.gateway else {
            return Ok(());
        };
        let (verb, via) = (["route", "replace", "default", "via"], gateway.to_string());
        let route = [&verb[..], &[&via, "dev", self.interface]].concat();
        self.host.ip(&route).map(drop)
    }
}
