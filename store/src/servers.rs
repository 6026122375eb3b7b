//! Pure: the servers of a store, as far as they decide whether it survives the loss of a machine.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// How many servers are known at most. Neither store works with so many.
pub(crate) const MAX_SERVERS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Servers {
    /// Those that have a vote.
    pub voters: Vec<Server>,
    /// Why the store takes no writes, or why that could not be asked.
    pub alarms: Result<Vec<String>, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub name: String,
    /// Where the other servers reach it; empty if its name could not be looked up.
    pub addresses: Vec<IpAddr>,
    /// `None` if that could not be found out.
    pub is_up: Option<bool>,
}

impl Server {
    pub fn shares_machine_with(&self, other: &Self) -> bool {
        self == other
            || self
                .addresses
                .iter()
                .any(|address| other.addresses.contains(address))
    }
}

/// The servers, and what would keep those that are up from committing with one another. The lists have their names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreHealth {
    pub servers: Servers,
    pub raft_leader: Option<String>,
    /// They run, but do not reach a raft leader. So they are not up.
    pub leaderless: Vec<String>,
    /// They have committed none of several entries in time.
    pub slow: Vec<String>,
    /// They follow the raft leader, but do not hear every other server that is up.
    pub deaf: Vec<String>,
    /// Why more servers may be slow.
    pub disks_unchecked: Option<String>,
    /// Why more servers may be deaf.
    pub links_unchecked: Option<String>,
    /// The places of the endpoints through which this client has not reached the raft leader.
    pub failed_endpoints: Vec<usize>,
    /// The TCP port on which each server listens for the others, if the store shows it.
    pub peer_ports: BTreeMap<String, u16>,
}

impl From<Servers> for StoreHealth {
    /// Takes every server that is up for sound.
    fn from(servers: Servers) -> Self {
        Self {
            servers,
            raft_leader: None,
            leaderless: Vec::new(),
            slow: Vec::new(),
            deaf: Vec::new(),
            disks_unchecked: None,
            links_unchecked: None,
            failed_endpoints: Vec::new(),
            peer_ports: BTreeMap::new(),
        }
    }
}
