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
use vip_core::election::note::PreviousSession;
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
        locks::the_id_of_a_session_fits_into_a_heartbeat,
        locks::a_session_is_found_and_renewed_until_it_is_ended,
        locks::an_acquire_fails_if_anybody_has_led_since_its_read,
        locks::the_end_of_a_session_does_not_look_like_a_release,
        locks::only_the_holder_hands_over_and_only_to_a_candidate,
        locks::a_list_of_voters_changes_only_with_its_lock,
        locks::a_held_lock_is_taken_over_only_if_its_holder_has_not_written,
        locks::a_request_for_a_switchover_is_not_overwritten,
        operators::an_operator_sees_the_leader_and_the_candidates,
        operators::two_hosts_are_not_drained_in_favour_of_each_other,
        operators::a_forced_failover_changes_only_the_lock_that_was_seen,
        sharing::groups_share_a_session_and_leave_it_alone,
        sharing::one_that_is_refused_leaves_the_others_alone,
        sharing::a_folder_is_watched_for_all_its_groups,
        sharing::what_is_lost_on_its_way_is_let_go_of,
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
