//! Manages virtual IPs (VIPs) on Linux: addresses with a lifetime, link state, and ARP and NDP.
//!
//! This crate is the only place that uses rtnetlink, packet sockets and `/proc/sys/net`. It makes
//! no decisions. It reads the kernel's state ([`Netlink::read_fresh`]), performs single operations
//! ([`Netlink::add`], [`Netlink::refresh`], [`Netlink::remove`]), signals changes
//! ([`Netlink::changes`]), announces VIPs to the neighbours ([`Announcer`]), and receives the
//! neighbours' ARP and NDP packets ([`Listener`]). [`Connections`] and [`Resets`] close the TCP
//! connections that remain after a VIP has moved. [`Fence`] drops a VIP's packets within
//! milliseconds after its lease expires.
//!
//! A VIP is never left behind by accident. Each is added with a [`Lifetime`], after which the
//! kernel removes it even if this process has died, and with [`PROTOCOL_ID`], by which a later
//! process recognises it.
//!
//! - [`address`], [`prefix`], [`link`](mod@link), `route`, [`tables`], [`message`], [`wire`],
//!   `ping` and [`claim`] are pure.
//! - [`netlink`], `change_socket`, `request`, `mirror`, `neighbours` and [`changes`] talk to the kernel
//!   over netlink, [`announce`] and [`listen`] use packet sockets, [`resets`] uses a raw socket,
//!   [`connections`] and `forwarded` use netlink again, [`fence`] uses nftables and a packet
//!   socket, and [`sysctl`] reads `/proc`. `stamp` reads a clock, [`heap`] sets up the allocator,
//!   and `memory` locks pages.

pub mod address;
pub mod announce;
mod change_socket;
pub mod changes;
mod claim;
pub mod connections;
pub mod error;
pub mod fence;
mod flags;
mod forwarded;
pub mod heap;
mod link;
pub mod listen;
mod memory;
pub mod message;
mod mirror;
mod neighbours;
mod netlink;
mod ping;
mod prefix;
mod request;
mod resets;
mod route;
mod stamp;
mod sysctl;
mod tables;
pub mod wire;

pub use address::{Address, Ipv6Options, Label, Lifetime, PROTOCOL_ID, Vip};
pub use announce::Announcer;
pub use changes::Changes;
pub use claim::Claim;
pub use connections::{Connection, Connections};
pub use error::{Error, KernelFeature, Operation};
pub use fence::Fence;
pub use flags::interface_flags;
pub use forwarded::list_forwarded;
pub use link::{Link, Mac};
pub use listen::{Interest, Listener};
pub use memory::lock_in_memory;
pub use netlink::Netlink;
pub use netlink::Removed;
pub use prefix::{covers, is_covered};
pub use resets::Resets;
pub use route::{Route, RouteOptions};
pub use sysctl::{ipv6_disabled, ipv6_forwarding};
pub use tables::Tables;
pub use wire::NodeKind;
