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
//!
//! `docs/design/checks.md` lists the main limits of the models. They also simplify these details:
//!
//! - Machines outside the group exist, and are probed, only in the schedules for the manual's
//!   scenarios, the clients' network or a changed VIP. The scenarios have only one group.
//! - A machine that answers the first ping of a series also answers all later pings and ARP or NDP
//!   requests, and no probe is postponed to limit the load on the switch. A host receives the reply
//!   to a ping for a VIP that is still on its own interface, which a real kernel would drop.
//! - In the schedules that change the VIP, each host has only one VIP, and only leaders write VIP
//!   records. The operator never restores a removed VIP, and never ends the wait for a new one
//!   early. A host answers the ping before a takeover whether it has the old VIP or the new one.
//! - When a host gets a new UDP address for heartbeats, only the port changes. The socket replies
//!   to heartbeats for each group separately.
//! - Only `tests/schedules/inputs.rs` takes a host's address for heartbeats away entirely, or lets
//!   a Consul script check exit with 1.
//! - In Patroni mode, no schedule drops just a single ping. So only unit tests, and tests on a real
//!   kernel, check that a host which has had a reply from the VIP waits for eight unanswered pings.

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
