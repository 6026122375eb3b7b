//! Pure: the kinds of faults that a store does not have.

use super::kind::Kind;
use crate::cluster::Store;

/// What only Consul has, and why etcd does not.
const ONLY_CONSUL: [(&[Kind], &str); 3] = [
    (
        &[Kind::CheckFailsSilently, Kind::CheckVanishes],
        "etcd runs no health checks",
    ),
    (
        &[Kind::AgentLeave, Kind::Maintenance, Kind::ServiceForgotten],
        "etcd has no agents, nodes or services",
    ),
    (
        &[Kind::ServerErrors, Kind::TooManyRequests],
        "the lab's proxy cannot answer in etcd's name",
    ),
];

impl Kind {
    /// Returns the reason if it cannot be injected on a store.
    pub fn left_out_on(self, store: Store) -> Option<&'static str> {
        let found = ONLY_CONSUL.iter().find(|(kinds, _)| kinds.contains(&self));
        match store {
            Store::Consul => None,
            Store::Etcd => found.map(|(_, reason)| *reason),
        }
    }
}
