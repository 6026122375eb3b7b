//! A deterministic simulation of whole clusters. It runs the production state machines without real
//! hosts, and a seed decides everything that happens to them.
//!
//! The module [`store`] models one Consul server, and [`etcd`] one etcd member. The tests in
//! `tests/consul` and `tests/etcd` check that the models respond as the real stores do. A
//! [`replica`] wraps either model. The simulation adds the server cluster, the network, and hosts
//! with skewed clocks and model kernels. Each host runs the *production* state machines,
//! reconcilers, transactions and request batching.
//!
//! A seed determines which faults hit which host and when ([`schedule::Schedule::draw`]). [`world`]
//! runs this schedule, and [`invariants`] checks what must always hold. Together they form a
//! [`simulation::Simulation`], which [`sweep`] runs for many seeds and [`shrink`] minimises.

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
