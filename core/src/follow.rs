//! Pure: decides when this host has the address of a leader that Patroni has chosen.
//!
//! # The argument
//!
//! Let D be the lock-delay. A *proof* is a read that shows this host as the leader. The right to have the address is a
//! [`Lease`](crate::election::lease::Lease), which counts from when a request was sent and ends less than D later. By then the
//! kernel has removed or muted the address. At most one host has a lease:
//!
//! - A lease is **prolonged** only while it lasts: by a proof, by a read that shows no leader, or by the *word* of every other
//!   member's Patroni that it does not lead. None of these happens during another host's wait. While this host's Patroni leads,
//!   the lease is also prolonged within the time that every other member's follower has *promised* to wait.
//! - A lease is **made** only by a wait, in which there was an instant without any other lease. `machine/peer.rs` says how this
//!   host knows that about each other host. Usually the key has named this host for all of D by then, and this host's promises
//!   are over.
//! - A lease that has run out is **resumed** if the key has not changed since the lease was live: no other host can have ended
//!   a wait.
//! - A lease is **handed over** only while it lasts, after the address is off, and in answer to one question. It then counts
//!   from a proof that the asker had before it asked, so that no third host's wait fits in between.
//! - A lease is **inherited** from this host's last process if the kernel still answers for its address after something that would
//!   have prolonged it.
//!
//! Every lease counts from a proof or from the members' word. A standby's other reads are *looks*, which may show an old state.
//!
//! docs/design/safety.md lists the assumptions and the limits of this argument.

pub mod heartbeat;
pub(crate) mod machine;
pub mod patroni;
mod rules;
pub(crate) mod terms;
#[cfg(test)]
mod tests;

pub use self::machine::{Action, Asker, Event, Machine, Position};
pub use self::patroni::Seen;
pub use self::rules::Rule;
pub use self::terms::Abilities;
pub use self::terms::{LEAST_LOCK_DELAY, LOCK_DELAY, Source, Terms};
