//! The clients for Consul and etcd, the stores through which hosts elect their leaders.
//!
//! A group's election uses only the trait [`Store`]. All groups of a process share one connection:
//! [`vip_core::sharing`] combines their calls into fewer requests, and [`hub`] sends these requests
//! through a [`Backend`]. The backends are in [`crate::consul`] and `etcd`. The daemon's other
//! store operations are in [`connection::Connection`].
//!
//! Operator commands use the trait [`admin::Admin`].
//!
//! The keys below a trigger key have the same format in every store; `entries.rs` parses and
//! serializes them. `prefix_cache.rs` caches listings of a key prefix that contains many groups.
#![forbid(unsafe_code)]

pub mod access;
pub mod admin;
pub mod any;
mod build_error;

pub mod clusters;
pub mod connection;
pub mod consul;
mod deadline;
pub mod entries;
pub mod etcd;
pub mod explanation;
pub mod follow;
pub mod history;
pub mod hub;
pub mod names;
mod owner;
pub mod patroni;
pub mod pool;
mod prefix_cache;
pub mod reason;
pub mod renewal;
pub mod secret;
pub mod servers;
pub mod session_name;
pub mod text;
pub mod tls;
pub mod urls;
pub mod validity;
mod writer;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, Failure};

/// The result of a call.
pub type Outcome = Result<Answer, Failure>;

/// The store client through which one group's election makes its calls.
pub trait Store: Send + Sync + 'static {
    /// The name of the store in messages.
    const NAME: &'static str;

    /// Returns the name of the store in messages. A client that chooses its store at run time
    /// overrides this to return `consul` or `etcd`, whereas its `NAME` is only "the store".
    fn name(&self) -> &'static str {
        Self::NAME
    }

    /// Executes one call within `timeout`. The caller also drops the future after that time.
    fn call(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send;

    /// Returns the cached result if another group has just made the same call, so that no request
    /// is needed.
    fn known(&self, call: &Call, timeout: Duration) -> Option<Outcome> {
        let _ = (call, timeout);
        None
    }
}

/// The Consul or etcd client that serves all groups of a process. Clones share its connections.
///
/// A backend must apply each [`Change`] atomically. If a change writes other keys in addition to
/// the trigger key, such as the voter list, they must be written in the same transaction.
pub trait Backend: Clone + Send + Sync + 'static {
    /// The name of the store in messages.
    const NAME: &'static str;

    /// What the backend needs to know about a group.
    type Group: Group;

    /// Starts a task that carries out a request.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static);

    /// Returns whether tasks started by `spawn` run on a different thread than the groups'
    /// elections.
    fn has_own_thread(&self) -> bool;

    /// Prepares the watches of a group.
    fn enter(&self, group: &Self::Group);

    /// Ends the watches of a group.
    fn leave(&self, group: &Self::Group);

    /// Reads the locks of these groups consistently. Returns one result for each group, in the same
    /// order.
    fn read(
        &self,
        groups: &[Arc<Self::Group>],
        timeout: Duration,
    ) -> impl Future<Output = Vec<Outcome>> + Send;

    /// Carries out the changes of several groups. If one is refused, the others are still carried
    /// out. Returns one result for each change, in the same order.
    fn change(
        &self,
        changes: &[(Arc<Self::Group>, Change)],
        timeout: Duration,
    ) -> impl Future<Output = Vec<Outcome>> + Send;

    /// Carries out a call that concerns a session or the daemon's liveness check, such as creating
    /// or renewing a session. Calls that concern keys go to `read`, `change` and `watch`.
    fn call(
        &self,
        group: &Self::Group,
        call: Call,
        timeout: Duration,
    ) -> impl Future<Output = Outcome> + Send;

    /// Carries out a [watch](Call::is_watch).
    fn watch<'a>(
        &'a self,
        group: &'a Self::Group,
        call: Call,
        timeout: Duration,
    ) -> impl Future<Output = Outcome> + Send + 'a;
}

/// What a backend knows about a group.
pub trait Group: Send + Sync + 'static {
    /// Returns the trigger key.
    fn key(&self) -> &str;

    /// Returns whether both groups create their sessions with the same settings, so that one
    /// session can serve both.
    fn can_share_session(&self, other: &Self) -> bool;

    /// Called when this group cannot share a store session with any existing group, and so starts a
    /// new "class": a set of groups that share one session and one liveness check.
    ///
    /// `earlier` is the number of existing classes that were started by a group with the same name.
    /// A backend can use it to give each class's liveness check a unique name.
    fn begins_class(&mut self, earlier: usize);

    /// Called when `other` joins a set of groups that share a session. `self` is the first group of
    /// that set, whose liveness check serves them all.
    fn add_to_class(&self, other: &Self);

    /// Called when the group `other` is removed from a set of groups that share a session. This
    /// undoes `add_to_class`.
    ///
    /// `self` is the first group of that set, whose liveness check serves them all. It may be the
    /// same group as `other`.
    fn remove_from_class(&self, other: &Self);
}
