//! Applier: faults of a host's cables and addresses.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::cluster::{Cluster, Error, Host, Network};
use crate::netns::{Bridge, Losses};

impl Cluster {
    /// Moves all of the host's ports to the isolated bridge, [`Bridge::Island`].
    pub fn partition(&mut self, host: &str) -> Result<(), Error> {
        for cable in self.host_mut(host)?.cables() {
            cable.plug_into(Bridge::Island)?;
        }
        Ok(())
    }

    /// Disconnects the host's port from one of two networks. The carrier stays.
    pub fn cut_off(&mut self, host: &str, network: Network) -> Result<(), Error> {
        let cable = self.host_mut(host)?.cable(network)?;
        Ok(cable.plug_into(Bridge::Island)?)
    }

    /// Makes the host's cable in one of two networks lose packets.
    pub fn degrade_in(
        &mut self,
        host: &str,
        network: Network,
        losses: Losses,
    ) -> Result<(), Error> {
        Ok(self.host_mut(host)?.cable(network)?.degrade(losses)?)
    }

    /// Makes the host's link to `network` flap `times` times: down for `off`, then up for `on`.
    /// Blocks until the last cycle has ended.
    pub fn flap(
        &mut self,
        host: &str,
        network: Network,
        times: u32,
        (off, on): (Duration, Duration),
    ) -> Result<(), Error> {
        let cable = self.host_mut(host)?.cable(network)?;
        for _ in 0..times {
            cable.take_carrier()?;
            std::thread::sleep(off);
            cable.give_carrier()?;
            std::thread::sleep(on);
        }
        Ok(())
    }

    /// Takes away the carrier of the host's port in the client network, as a pulled cable does.
    pub fn take_carrier(&mut self, host: &str) -> Result<(), Error> {
        Ok(self.host_mut(host)?.cables()[0].take_carrier()?)
    }

    /// Gives the host's port in the client network its carrier back.
    pub fn give_carrier(&mut self, host: &str) -> Result<(), Error> {
        Ok(self.host_mut(host)?.cables()[0].give_carrier()?)
    }

    /// Makes the host's links drop packets, at the rate that `losses` gives for each direction.
    pub fn degrade(&mut self, host: &str, losses: Losses) -> Result<(), Error> {
        for cable in self.host_mut(host)?.cables() {
            cable.degrade(losses)?;
        }
        Ok(())
    }

    /// Moves the host's ports back to their networks, with cables that lose nothing. Then makes the
    /// host's Consul join the others at once, as an operator would: on its own, Consul may take
    /// half a minute.
    pub fn reconnect(&mut self, host: &str) -> Result<(), Error> {
        for cable in self.host_mut(host)?.cables() {
            cable.plug_into(Bridge::Network)?;
        }
        let others = self.others(host).map(Host::store_address);
        self.host(host)?.store_client().rejoin(others);
        Ok(())
    }

    /// Removes all addresses, including the VIP, from the host's interface in the client network,
    /// as dhclient, ifup and netplan do before they reconfigure it.
    pub fn flush_addresses(&mut self, host: &str) -> Result<(), Error> {
        Ok(self.host_mut(host)?.cables()[0].flush()?)
    }

    /// Restores the host's own addresses in the client network.
    pub fn restore_addresses(&mut self, host: &str) -> Result<(), Error> {
        Ok(self.host_mut(host)?.cables()[0].configure()?)
    }

    /// Changes the host's own address in the client network, as a new DHCP lease does: the old
    /// address is removed before the new one is added. This requires a separate network for the store.
    pub fn renumber(&mut self, host: &str, address: Ipv4Addr) -> Result<(), Error> {
        let cable = self.host_mut(host)?.cable(Network::Clients)?;
        Ok(cable.renumber(address)?)
    }
}
