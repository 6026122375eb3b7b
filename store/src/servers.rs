//! Pure: the state of the store's servers, used to assess whether the store would survive the loss
//! of a machine.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// How many entries of the store's server list are used at most; further ones are ignored. No
/// working Consul or etcd cluster is this large.
pub(crate) const MAX_SERVERS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Servers {
    /// The servers that vote in raft.
    pub voters: Vec<Server>,
    /// The active etcd alarms, which block writes; `Err` if they could not be queried.
    pub alarms: Result<Vec<String>, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub name: String,
    /// The addresses at which the other servers reach this server; empty if its host name could not
    /// be resolved.
    pub addresses: Vec<IpAddr>,
    /// Whether the server is up; `None` if that could not be determined.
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

/// The store's servers, and the problems that could keep them from committing writes. Servers are
/// identified by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreHealth {
    pub servers: Servers,
    pub raft_leader: Option<String>,
    /// The servers that are running but cannot reach a raft leader. They are not considered up.
    pub leaderless: Vec<String>,
    /// The servers through which no test commit has completed within the time limit.
    pub slow: Vec<String>,
    /// The raft followers that have lost their connection to another server that is up.
    pub disconnected: Vec<String>,
    /// Why commit latency could not be checked on all servers, in which case `slow` may be
    /// incomplete.
    pub disks_unchecked: Option<String>,
    /// Why the links between servers could not all be checked, in which case `disconnected` may be
    /// incomplete.
    pub links_unchecked: Option<String>,
    /// The indexes of the configured endpoints through which this client could not reach the raft
    /// leader.
    pub failed_endpoints: Vec<usize>,
    /// The TCP port on which each server listens for the other servers, if the store reports it.
    pub peer_ports: BTreeMap<String, u16>,
}

impl From<Servers> for StoreHealth {
    /// Assumes that every server that is up is healthy.
    fn from(servers: Servers) -> Self {
        Self {
            servers,
            raft_leader: None,
            leaderless: Vec::new(),
            slow: Vec::new(),
            disconnected: Vec::new(),
            disks_unchecked: None,
            links_unchecked: None,
            failed_endpoints: Vec::new(),
            peer_ports: BTreeMap::new(),
        }
    }
}
