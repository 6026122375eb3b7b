//! Virtual hosts, a real Consul or etcd, faults, and observers that do not trust the program under test.
//!
//! Everything happens inside a [`sandbox`] of namespaces: the machine sees nothing of it, its
//! network is not needed, and nothing outlives the process. The lab does not use the product's
//! crates, because it must judge the product from outside.

pub mod sandbox;

pub mod netns;

pub mod parts;

pub mod runner;

pub mod busy;
pub mod chaos;
pub mod cluster;
pub mod drill;
pub mod exodus;
pub mod machine;
pub mod pair;
pub mod process;
pub mod scene;
pub mod verdict;

pub mod observer;
pub mod usage;

pub mod clock;
pub mod history;
pub mod random;
pub mod time;
pub mod worker;

/// Returns an error and its causes, on one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}
