//! Driver: TCP clients that stay connected to the VIP while its host suffers a fault.

use std::time::{Duration, Instant};

use super::{Cluster, Error};
use crate::observer::measure::{self, Following};
use crate::observer::{Answer, Clients};

/// Timeout for connecting all clients, even thousands.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// The time after which every client has sent its first request, and the host has acknowledged it.
/// Unacknowledged data would be retransmitted, which alone would reveal a VIP move to the client.
const ASKED: Duration = Duration::from_millis(250);

impl Cluster {
    /// How long clients get to reconnect to the VIP's new host before the test continues.
    pub const FOLLOW_LIMIT: Duration = Duration::from_secs(1);

    /// The time after which the standbys have received the leader's list of connected clients, so
    /// that they know the clients even if the leader dies.
    pub const LISTED: Duration = Duration::from_secs(2);

    /// Connects `number` clients to the VIP, which must be on `leader`.
    pub fn connect_clients(&mut self, number: usize, leader: &str) -> Result<Clients, Error> {
        // A previous leader may still have stale connections from earlier clients. If a new client
        // reused such a port, the stale connection would accept its data.
        for host in &mut self.hosts {
            host.lose_clients()?;
        }
        let clients = Clients::start(self.client(), self.vip(), number)?;
        clients.wait_for(leader, CONNECT_LIMIT)?;
        std::thread::sleep(ASKED);
        Ok(clients)
    }

    /// Measures how the clients reconnected after the VIP moved from `old` to the host that sent
    /// `answer`, the first probe reply after the time `fault`.
    pub fn following(
        &self,
        clients: &Clients,
        fault: Instant,
        old: &str,
        answer: &Answer,
    ) -> Result<Following, Error> {
        let tenures = measure::tenures(&self.addresses().events()?, self.vip());
        let contacts = clients.contacts();
        Ok(measure::following(&contacts, &tenures, fault, old, answer))
    }
}
