//! The tests that every store has to pass. They use only the traits of `vip_store`.
//!
//! The test binary of a store includes this file, implements [`Server`], and runs [`trials`].

#[path = "suite/calls.rs"]
pub(crate) mod calls;
#[path = "suite/locks.rs"]
mod locks;
#[path = "suite/operators.rs"]
mod operators;
#[path = "suite/sharing.rs"]
mod sharing;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use libtest_mimic::Trial;
use vip_core::election::session_record::PreviousSession;
use vip_store::admin::Admin;
use vip_store::connection::{BindingSettings, Connection, Published};

/// A real store server that is dedicated to one test. Dropping it stops the server.
pub(crate) trait Server: Sized + 'static {
    type Connection: Connection;

    /// The prefix of the test names for this store.
    const NAME: &'static str = "store";

    /// Whether the store keeps the lock in separate keys, as etcd does, so that the lock survives
    /// the deletion of the trigger key.
    const HAS_LOCK_APART: bool = false;

    /// Starts an empty server, and waits until it responds.
    fn start() -> Self;

    /// Returns a new, independent connection, like that of another daemon process.
    fn connect(&self) -> Self::Connection;

    /// Returns the client that operator commands use.
    fn admin(&self) -> impl Admin;

    /// Writes a key, as an operator would with the store's own tool.
    fn put(&self, key: &str, value: &str);

    /// Deletes a key, as an operator would with the store's own tool.
    fn delete(&self, key: &str);

    /// Returns the number of live sessions.
    fn sessions(&self) -> usize;
}

/// Returns all tests for one kind of server.
pub(crate) fn trials<S: Server>() -> Vec<Trial> {
    macro_rules! named {
        ($($module:ident::$test:ident),+ $(,)?) => {
            vec![$(trial(S::NAME, stringify!($test), || $module::$test(S::start()))),+]
        };
    }
    named![
        locks::session_id_fits_into_heartbeat,
        locks::session_can_be_found_and_renewed_until_destroyed,
        locks::acquire_fails_if_lock_was_held_since_read,
        locks::destroyed_session_does_not_leave_lock_cleanly_released,
        locks::handover_requires_lock_holder_and_registered_successor,
        locks::voter_list_changes_atomically_with_lock,
        locks::takeover_fails_if_holder_has_written_since_read,
        locks::pending_switchover_request_is_not_overwritten,
        operators::read_groups_returns_leader_and_candidates,
        operators::drain_fails_if_replacement_host_is_drained,
        operators::forced_failover_fails_if_lock_changed_since_read,
        operators::many_switchover_requests_each_get_their_own_result,
        operators::only_patronis_key_is_marked_foreign_among_many,
        sharing::shared_session_survives_until_last_group_leaves,
        sharing::rejected_change_does_not_fail_rest_of_batch,
        sharing::shared_prefix_watch_wakes_only_changed_group,
        sharing::delayed_acquire_fails_after_group_leaves_session,
    ]
}

fn trial<F: Future<Output = ()> + 'static>(server: &str, name: &str, test: fn() -> F) -> Trial {
    Trial::test(format!("{server}::{name}"), move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(test());
        Ok(())
    })
}

/// Simulates one host's daemon: its store connection and its trigger value.
pub(crate) struct Host<C> {
    connection: C,
    value: &'static str,
}

impl<C: Connection> Host<C> {
    fn new(server: &impl Server<Connection = C>, value: &'static str) -> Self {
        Self::on(server.connect(), value)
    }

    pub(crate) const fn on(connection: C, value: &'static str) -> Self {
        Self { connection, value }
    }

    fn settings(&self, key: &str) -> BindingSettings {
        let lock_delay = Duration::from_secs(15);
        BindingSettings {
            key: key.to_owned(),
            value: self.value.to_owned(),
            ttl: Duration::from_secs(10),
            lock_delay,
            session_lock_delay: lock_delay,
            check_id: None,
            priority: 0,
            contact: tokio::sync::watch::channel(None).1,
            liveness_ttl: None,
            machine: None,
            witness: false,
            shares_heartbeats: true,
        }
    }

    pub(crate) fn group(&self, key: &str) -> C::Group {
        self.group_with(self.settings(key))
    }

    fn group_with(&self, settings: BindingSettings) -> C::Group {
        let published = Published {
            addresses: None,
            vips: Arc::new([]),
            reason: Arc::new(|| None),
            since: Box::new(SystemTime::now),
        };
        self.connection
            .bind(settings, published, &PreviousSession::Nothing)
    }
}
