//! Applier: the stores that a cluster can run on, and a client that works with both.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::etcd::Member;
use super::{Agent, Error, Key, Session};
use crate::netns::Namespace;
use crate::parts::{self, Part};

/// What holds the locks of a cluster.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Store {
    /// A Consul agent on each host
    #[default]
    Consul,
    /// An etcd member on each host; VIP_LAB_ETCD=3.4 or 3.5 chooses its version
    Etcd,
}

/// A client for a host's Consul agent or etcd member. On etcd, "session" means an etcd lease.
#[derive(Clone, Debug)]
pub struct StoreClient(Client);

#[derive(Clone, Debug)]
enum Client {
    Consul(Agent),
    Etcd(Member),
}

impl Store {
    /// Returns the store's name as used in `dcs-type`, on the command line and in file names.
    pub fn name(self) -> &'static str {
        match self {
            Self::Consul => "consul",
            Self::Etcd => "etcd",
        }
    }

    /// Returns a phrase for one server of this store, for use in reports.
    pub fn server(self) -> &'static str {
        match self {
            Self::Consul => "a Consul server",
            Self::Etcd => "an etcd member",
        }
    }

    /// Finds or downloads the store's binary. The first call must be made before entering the
    /// sandbox.
    pub fn program(self) -> Result<PathBuf, parts::Error> {
        match self {
            Self::Consul => Part::Consul.path(),
            Self::Etcd => Part::Etcd.path(),
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Consul => "Consul",
            Self::Etcd => "etcd",
        })
    }
}

impl StoreClient {
    pub(super) fn new(store: Store, namespace: Namespace) -> Self {
        Self(match store {
            Store::Consul => Client::Consul(Agent::new(namespace)),
            Store::Etcd => Client::Etcd(Member::new(namespace)),
        })
    }

    /// Returns a key, or `None` if it does not exist.
    pub fn key(&self, key: &str) -> Result<Option<Key>, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.key(key),
            Client::Etcd(member) => member.key(key),
        }
    }

    /// Returns a key as this host's own server has it. The outer `None` means that this server has
    /// lost its leader, so its data may be outdated.
    pub fn stale_key(&self, key: &str) -> Result<Option<Option<Key>>, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.stale_key(key),
            Client::Etcd(member) => member.stale_key(key),
        }
    }

    /// Returns all keys whose names begin with `prefix`.
    pub fn keys_below(&self, prefix: &str) -> Result<Vec<Key>, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.keys_below(prefix),
            Client::Etcd(member) => member.keys_below(prefix),
        }
    }

    /// Returns the address of the raft leader.
    pub fn raft_leader(&self) -> Result<Ipv4Addr, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.raft_leader(),
            Client::Etcd(member) => member.raft_leader(),
        }
    }

    /// Returns the sessions, each with its host. etcd does not record who owns a lease, so on etcd
    /// they are derived from the locks and candidate entries among `keys`.
    pub(super) fn sessions(&self, keys: &[Key]) -> Result<Vec<Session>, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.sessions(),
            Client::Etcd(_) => Ok(super::etcd::sessions(keys)),
        }
    }

    /// Returns whether the store would notice the death of this host's daemon soon.
    pub(super) fn watches_daemon(&self) -> Result<bool, Error> {
        match &self.0 {
            Client::Consul(agent) => Ok(agent.liveness_service()?.is_some()),
            // On etcd, the lease expires if the daemon dies, so no separate check is needed.
            Client::Etcd(_) => Ok(true),
        }
    }

    /// Writes a key, without a session.
    pub fn write(&self, key: &str, value: &str) -> Result<(), Error> {
        match &self.0 {
            Client::Consul(agent) => agent.put(&format!("/v1/kv/{key}"), value).map(drop),
            Client::Etcd(member) => member.write(key, value),
        }
    }

    /// Deletes a key.
    pub fn delete(&self, key: &str) -> Result<(), Error> {
        match &self.0 {
            Client::Consul(agent) => agent.delete(key),
            Client::Etcd(member) => member.delete(&[key]),
        }
    }

    /// Deletes every key that the lock of a trigger key consists of, at once.
    pub(super) fn delete_lock(&self, key: &str) -> Result<(), Error> {
        match &self.0 {
            Client::Consul(agent) => agent.delete(key),
            Client::Etcd(member) => member.delete_lock(key),
        }
    }

    /// Makes the store reject writes as if it were full. Only etcd supports this.
    pub(super) fn fill(&self) -> Result<(), Error> {
        match &self.0 {
            Client::Consul(_) => Err(Error::Impossible("Consul has no quota".to_owned())),
            Client::Etcd(member) => member.run_out_of_space(),
        }
    }

    /// Ends a session.
    pub(super) fn destroy(&self, session: &str) -> Result<(), Error> {
        match &self.0 {
            Client::Consul(agent) => {
                let path = format!("/v1/session/destroy/{session}");
                agent.put(&path, "").map(drop)
            }
            Client::Etcd(member) => member.revoke(session),
        }
    }

    /// Returns the key that records the last holder of the lock at `key`, if it exists.
    pub(super) fn last_holder(&self, key: &str) -> Result<Option<Key>, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.key(key),
            Client::Etcd(member) => member.last_holder(key),
        }
    }

    /// Marks a lock as released, unless `holder`, as read by [`last_holder`](Self::last_holder),
    /// has changed since.
    pub(super) fn release(&self, holder: &Key) -> Result<(), Error> {
        match &self.0 {
            Client::Consul(agent) => {
                let (key, flags, index) = (&holder.key, holder.flags, holder.modify_index);
                let path = format!("/v1/kv/{key}?flags={flags}&cas={index}");
                agent.put(&path, "").map(drop)
            }
            Client::Etcd(member) => member.release(holder),
        }
    }

    /// Returns whether a read that needs the raft leader is answered within `limit`.
    pub(super) fn has_leader(&self, limit: Duration) -> bool {
        match &self.0 {
            Client::Consul(agent) => agent.has_leader(limit),
            Client::Etcd(member) => member.read_through_leader(limit).is_ok(),
        }
    }

    /// Checks that this host sees a healthy cluster with all `hosts` and `servers` voting servers.
    /// The error describes what is missing.
    pub(super) fn check_healthy(&self, hosts: &[&str], servers: usize) -> Result<(), String> {
        match &self.0 {
            Client::Consul(agent) => agent.check_healthy(hosts, servers),
            Client::Etcd(member) => member.check_healthy(),
        }
    }

    /// Makes this host's agent rejoin the `others` immediately after a partition.
    pub(super) fn rejoin(&self, others: impl Iterator<Item = Ipv4Addr>) {
        match &self.0 {
            Client::Consul(agent) => {
                // If this attempt comes too early, gossip finds the others later.
                for other in others {
                    let _ = agent.put(&format!("/v1/agent/join/{other}"), "");
                }
            }
            // etcd members reconnect to each other by themselves.
            Client::Etcd(_) => {}
        }
    }
}
