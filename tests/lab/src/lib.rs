//! A test lab with virtual hosts, a real Consul or etcd, fault injection, and observers that are
//! independent of the daemon.
//!
//! Everything runs inside a [`sandbox`] of Linux namespaces, which does not affect the machine,
//! needs no network, and disappears with the process. The lab does not use the product's crates,
//! because it tests the product as a black box.
//!
//! This is the library that the test suites use. `commands/` has the program `cargo lab`, which
//! uses the library too, but is not part of it.

pub mod sandbox;

pub mod netns;

pub mod parts;

pub mod runner;

pub mod busy;
pub mod chaos;
pub mod cluster;
pub mod drill;
pub mod exodus;
pub mod keepalived_comparison;
pub mod machine;
pub mod patroni_drill;
pub mod process;
pub mod verdict_check;

pub mod observer;
pub mod usage;

pub mod clock;
pub mod history;
pub mod http;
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
