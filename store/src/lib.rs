//! The interface to the store through which hosts elect their leaders.
//!
//! The driver of a group only uses the trait [`Store`]. All groups of a process share their access
//! to the store: [`vip_core::sharing`] combines their calls into fewer requests, and [`hub`] sends these
//! requests through a [`Backend`]. There is one backend for each kind of store; they are
//! in [`crate::consul`] and `etcd`. What a daemon needs beside the calls of its elections is in
//! [`connection::Connection`].
//!
//! The commands of operators use the trait [`admin::Admin`].
//!
//! The keys below a trigger key have the same format in every store; `entries.rs` reads and writes
//! it. `folder.rs` caches what a store that can list keys has shown about many groups at once.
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
mod folder;
pub mod follow;
pub mod history;
pub mod hub;
pub mod names;
mod owner;
pub mod patroni;
pub mod pool;
pub mod reason;
pub mod renewal;
pub mod secret;
pub mod servers;
pub mod session_name;
pub mod text;
pub mod tls;
pub mod validity;
mod writer;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, Failure};

/// The result of a call.
pub type Outcome = Result<Answer, Failure>;

/// One group's access to the store.
pub trait Store: Send + Sync + 'static {
    /// The name of the store in messages.
    const NAME: &'static str;

    /// Returns that name, also where the store is chosen at run time.
    fn name(&self) -> &'static str {
        Self::NAME
    }

    /// Carries out one call within `timeout`. The driver drops the future after that time, too.
    fn call(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send;

    /// Returns the result of a call that needs no request, because another group has just made the same.
    fn known(&self, call: &Call, timeout: Duration) -> Option<Outcome> {
        let _ = (call, timeout);
        None
    }
}

/// One kind of store, for all groups of a process. Clones share its connections.
///
/// A backend carries out a [`Change`] as a whole or not at all, whatever the change writes. If a
/// store keeps more data for the lock than the trigger key, such as a list of hosts, the backend
/// writes that data in the same transaction.
pub trait Backend: Clone + Send + Sync + 'static {
    /// The name of the store in messages.
    const NAME: &'static str;

    /// What the backend needs to know about a group.
    type Group: Group;

    /// Starts a task that carries out a request.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static);

    /// Returns whether these tasks run on another thread than the groups.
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

    /// Carries out a call that does not read, change or watch keys.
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

    /// Returns whether the sessions of both groups are created with the same settings, so that one
    /// session can serve both.
    fn can_share_session(&self, other: &Self) -> bool;

    /// Makes this group the first one of a new session class. `earlier` is the number of classes
    /// whose first group has the same trigger key.
    fn begins_class(&mut self, earlier: usize);

    /// Adds a group to the session class whose first group is this one.
    fn add_to_class(&self, other: &Self);

    /// Removes a group from the session class whose first group is this one. The removed group may
    /// be this one itself.
    fn remove_from_class(&self, other: &Self);
}
