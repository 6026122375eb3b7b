//! Pure: the kinds of faults that cannot be injected on etcd.

use super::kind::Kind;
use crate::cluster::Store;

/// The faults that only apply to Consul, each with the reason why it does not apply to etcd.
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
    /// Returns why this fault cannot be injected on `store`, or `None` if it can.
    pub fn skip_reason_on(self, store: Store) -> Option<&'static str> {
        let found = ONLY_CONSUL.iter().find(|(kinds, _)| kinds.contains(&self));
        match store {
            Store::Consul => None,
            Store::Etcd => found.map(|(_, reason)| *reason),
        }
    }
}
