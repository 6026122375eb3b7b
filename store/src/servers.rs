//! Pure: the servers of a store, as far as they decide whether it survives the loss of a machine.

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
        self == other || self.addresses.iter().any(|it| other.addresses.contains(it))
    }
}
