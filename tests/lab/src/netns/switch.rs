//! Applier: a switch in its own namespace, and the ports that hosts are connected to.

use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

use super::frames::{self, Received};
use super::line::{FrameCopiers, Losses};
use super::{Error, Namespace};

/// A namespace with two bridges: the network, and an isolated one for hosts that are cut off.
#[derive(Clone, Debug)]
pub struct Switch {
    namespace: Namespace,
}

/// The bridge of a switch that a port belongs to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Bridge {
    /// The normal network, with all hosts.
    Network,
    /// The isolated bridge. Ports that are moved here at the same time can reach each other.
    Island,
}

impl Bridge {
    fn name(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Island => "island",
        }
    }
}

impl Switch {
    /// Creates a switch without ports.
    pub fn new(name: &str) -> Result<Self, Error> {
        let namespace = Namespace::new(name)?;
        for firewall in ["iptables", "ip6tables", "arptables"] {
            // Bridged frames would otherwise pass through the machine's own firewall. These
            // settings exist only if the kernel has loaded the module that does this, so an error
            // is ignored.
            let _ = namespace.sysctl(&format!("net/bridge/bridge-nf-call-{firewall}"), "0");
        }
        for bridge in [Bridge::Network, Bridge::Island].map(Bridge::name) {
            // Without spanning tree, a port forwards at once.
            namespace.ip(&["link", "add", bridge, "type", "bridge", "stp_state", "0"])?;
            namespace.ip(&["link", "set", bridge, "up"])?;
        }
        Ok(Self { namespace })
    }

    /// Returns the switch's namespace. A packet filter installed there is invisible to the hosts.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Connects a host to the switch. The host gets an `eth0` with `address`/24, and the result is
    /// the port at the other end of the cable.
    pub fn plug(&self, host: &Namespace, address: Ipv4Addr) -> Result<Port, Error> {
        self.plug_with(host, "eth0", &[format!("{address}/24")])
    }

    /// Connects a host to the switch. The host gets an interface with this name and these
    /// addresses, each with its prefix length, and the result is the port at the other end of the
    /// cable.
    pub fn plug_with(
        &self,
        host: &Namespace,
        interface: &str,
        addresses: &[String],
    ) -> Result<Port, Error> {
        let port = format!("to-{}", host.name());
        self.namespace.ip(&[
            "link",
            "add",
            &port,
            "type",
            "veth",
            "peer",
            "name",
            interface,
            "netns",
            host.name(),
        ])?;
        configure(host, interface, addresses)?;
        host.ip(&["link", "set", interface, "up"])?;
        let port = Port {
            switch: self.namespace.clone(),
            name: port,
        };
        port.move_to(Bridge::Network)?;
        port.up()?;
        Ok(port)
    }
}

/// Adds these addresses to a host's interface. They can be used at once.
pub(crate) fn configure(
    host: &Namespace,
    interface: &str,
    addresses: &[String],
) -> Result<(), Error> {
    for address in addresses {
        host.ip(&["address", "add", address, "dev", interface, "nodad"])?;
    }
    Ok(())
}

/// The switch's end of a host's cable.
#[derive(Clone, Debug)]
pub struct Port {
    switch: Namespace,
    name: String,
}

impl Port {
    /// Moves the port to a bridge; its carrier stays.
    pub fn move_to(&self, bridge: Bridge) -> Result<(), Error> {
        self.set(&["master", bridge.name()])
    }

    /// Gives the host its carrier.
    pub fn up(&self) -> Result<(), Error> {
        self.set(&["up"])
    }

    /// Takes the host's carrier away, as a pulled cable does.
    pub fn down(&self) -> Result<(), Error> {
        self.set(&["down"])
    }

    /// Makes the cable lose packets until the returned value is dropped. The port must be on
    /// [`Bridge::Network`], and must not be moved in the meantime. The carrier stays.
    pub fn degrade(&self, losses: Losses) -> Result<LossyLine, Error> {
        let [near, far] = ["near", "far"].map(|end| self.name.replace("to", end));
        let peer = ["type", "veth", "peer", "name", &far];
        self.switch
            .ip(&[&["link", "add", &near][..], &peer].concat())?;
        let mut line = LossyLine {
            port: self.clone(),
            near: near.clone(),
            carriers: None,
        };
        for end in [&near, &far] {
            self.switch.ip(&["link", "set", end, "up"])?;
        }
        self.set(&["nomaster"])?;
        line.carriers = self
            .switch
            .enter(|| FrameCopiers::start(&self.name, &near, losses))?
            .map(Some)
            .map_err(|cause| self.switch.failed("carry frames in", cause))?;
        let bridge = Bridge::Network.name();
        self.switch.ip(&["link", "set", &far, "master", bridge])?;
        Ok(line)
    }

    /// Opens a raw socket at the switch's end of the cable, which receives the frames that the host
    /// sends to the MAC address `to`.
    ///
    /// Frames sent through the socket reach the host despite any partition or packet loss, as long
    /// as the host has a carrier.
    pub(crate) fn tap(&self, to: [u8; 6]) -> Result<OwnedFd, Error> {
        self.switch
            .enter(|| frames::open(&self.name, Received::To(to)))?
            .map_err(|cause| self.switch.failed("open a socket in", cause))
    }

    fn set(&self, what: &[&str]) -> Result<(), Error> {
        self.switch
            .ip(&[&["link", "set", &self.name], what].concat())
            .map(drop)
    }
}

/// A cable that loses packets. Dropping this repairs it.
#[derive(Debug)]
pub struct LossyLine {
    port: Port,
    near: String,
    carriers: Option<FrameCopiers>,
}

impl Drop for LossyLine {
    fn drop(&mut self) {
        self.carriers = None;
        let _ = self.port.switch.ip(&["link", "del", &self.near]);
        let _ = self.port.move_to(Bridge::Network);
    }
}
