//! A deterministic simulation of whole clusters. It runs the shipped state machines without any
//! real machine, and a seed decides everything that happens to them.
//!
//! The module [`store`] is a model of one Consul server, and [`etcd`] one of a member of etcd. The
//! tests in `tests/consul` and `tests/etcd` check that they answer as the real ones do. A
//! [`replica`] is either. The simulation adds the cluster of servers, the network, hosts with skewed
//! clocks and model kernels, and on each host the *shipped* machines, reconcilers and transactions,
//! and the code by which the groups of a process share their requests.
//!
//! A seed determines which faults hit which host and when ([`schedule::Schedule::draw`]).
//! [`world`] runs this schedule, and [`invariants`] checks what must always hold. It
//! is a [`simulation::Simulation`], which [`sweep`] runs for many seeds and [`shrink`] reduces.

mod agenda;
pub mod change;
pub mod clock;
pub mod companion;
pub mod digest;
pub mod election;
pub mod etcd;
pub mod fault;
pub mod follow;
pub mod group;
pub mod invariants;
pub mod kernel;
pub mod network;
pub mod process;
pub mod raft;
mod reads;
pub mod replica;
pub mod request;
pub mod rules;
pub mod schedule;
pub mod shrink;
pub mod simulation;
pub mod store;
pub mod sweep;
pub mod tally;
pub mod trace;
pub mod world;

pub use vip_store::access::StoreKind;
