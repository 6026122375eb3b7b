//! Pure: decides when this host holds the VIP in Patroni mode, where Patroni chooses the leader.
//!
//! # The argument
//!
//! A *follower* is this daemon on one member of a Patroni cluster. Let D be the lock-delay. A
//! *confirmation* is a consistent read that shows this host as the leader. A host may hold the VIP
//! only during a [`Lease`](crate::election::lease::Lease), which counts from when a request was
//! sent and ends less than D later. By then the kernel has removed or muted the VIP. At most one
//! host has a lease, because there are only these ways to get or keep one:
//!
//! - A lease is **extended** only before it expires: by a confirmation, by a consistent read that
//!   shows no leader key, or by a 503 ("not the leader") from every other member's Patroni. None of
//!   these can happen during another host's wait. While this host's Patroni leads, the lease is
//!   also extended within the time for which every other member's follower has *promised* to wait.
//! - A lease is **started** only by a wait that includes an instant at which no other host had a
//!   lease. `machine/peer.rs` explains how this host establishes that for each other host. Usually
//!   the leader key has named this host for all of D by then, and this host's promises have ended.
//! - An expired lease is **resumed** if the leader key has not changed since the lease was valid.
//!   No other host can have completed a wait then.
//! - A lease is **handed over** only before it expires, after the VIP is gone, and in response to a
//!   single request. The new lease counts from a confirmation that the requester had before it
//!   asked, so no third host's wait fits in between.
//! - A lease is **inherited** from this host's previous process if the VIP is still present and
//!   unmuted after a response that would have extended the lease.
//!
//! Every lease counts from a confirmation, or from the other members' 503s or promises. A standby's
//! other reads are *stale reads*, which may show an old state.
//!
//! docs/design/safety.md lists the assumptions and the limits of this argument.
//!
//! # Details of the hazards
//!
//! - F1: two Patronis both answer 200 if an isolated leader's key ends before its `ttl`, if
//!   Patroni's loop stalls, or if Patroni's wall clock steps back.
//! - F2: the split brain lasts until the old leader's Patroni demotes its primary, which a paused
//!   Patroni does not do.
//! - F3: a VIP that vip-manager has left behind, and that the follower has taken over, stays for at
//!   most the lock-delay plus 1.3 s.
//! - F4: a duplicate `trigger-value` goes unnoticed only if its host can neither query its Patroni
//!   nor list the members. A longer lock-delay can be unknown after a restart without the fence, or
//!   if its host was never in the other host's list of members.
//! - F5: the split brain lasts for as long as the forging does, and for up to Patroni's `ttl` minus
//!   `loop_wait`.
//! - F6: two replicas can have the VIP if their hosts reach the store but not each other, or if
//!   Patroni's list of members lacks a running member. If a member's response changes and changes
//!   back between two reads, both have the VIP until the next read. Both have it for about 1 s if
//!   they do not hear each other's datagrams and add it at the same time, or if the waiting host's
//!   first ping goes unanswered, or eight later ones in a row. A ping that cannot be sent counts as
//!   unanswered.
//! - F7: the split brain lasts until the two hosts reach each other, or until the old leader's
//!   Patroni demotes its primary. This hazard is why promises extend no lease while Patroni is
//!   retaking a lost leader key.

pub mod heartbeat;
pub(crate) mod machine;
pub(crate) mod params;
pub mod patroni;
mod rules;
#[cfg(test)]
mod tests;
pub mod vip_check;

pub use self::machine::{Action, Event, Machine, Position, Requester};
pub use self::params::Abilities;
pub use self::params::{FollowerParams, LOCK_DELAY, MIN_LOCK_DELAY, Source};
pub use self::patroni::Seen;
pub use self::rules::Rule;
