//! Applier: the stores that a cluster can run on, and the lab's questions to either of them.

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

/// A client for a host's own part of the store: its Consul agent, or its etcd member. On etcd, a
/// session is a lease.
#[derive(Clone, Debug)]
pub struct StoreClient(Client);

#[derive(Clone, Debug)]
enum Client {
    Consul(Agent),
    Etcd(Member),
}

impl Store {
    /// Returns its name in `dcs-type`, on the command line and in the names of files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Consul => "consul",
            Self::Etcd => "etcd",
        }
    }

    /// Returns what each of three hosts runs of it, for a sentence.
    pub fn server(self) -> &'static str {
        match self {
            Self::Consul => "a Consul server",
            Self::Etcd => "an etcd member",
        }
    }

    /// Finds or fetches its program. The first call must come before the sandbox.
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

    /// Returns the sessions, each with its host. etcd does not know whose a lease is: there, these
    /// are the leases that hold a lock or a candidate's entry among `keys`.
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
            // The lease is the liveness check.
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

    /// Makes the store refuse whatever needs space.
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

    /// Returns the key that says who has had the lock of a trigger key last, if there is one.
    pub(super) fn last_holder(&self, key: &str) -> Result<Option<Key>, Error> {
        match &self.0 {
            Client::Consul(agent) => agent.key(key),
            Client::Etcd(member) => member.last_holder(key),
        }
    }

    /// Marks a lock as released, unless [that key](Self::last_holder) has changed.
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

    /// Checks that this host sees a whole cluster of `hosts`, with so many servers. The error says
    /// what is missing.
    pub(super) fn is_whole(&self, hosts: &[&str], servers: usize) -> Result<(), String> {
        match &self.0 {
            Client::Consul(agent) => agent.is_whole(hosts, servers),
            Client::Etcd(member) => member.is_whole(),
        }
    }

    /// Makes this host find the others at once, after it was cut off from them.
    pub(super) fn rejoin(&self, others: impl Iterator<Item = Ipv4Addr>) {
        match &self.0 {
            Client::Consul(agent) => {
                // If this attempt comes too early, gossip finds the others later.
                for other in others {
                    let _ = agent.put(&format!("/v1/agent/join/{other}"), "");
                }
            }
            // A member never stops dialling the others.
            Client::Etcd(_) => {}
        }
    }
}
