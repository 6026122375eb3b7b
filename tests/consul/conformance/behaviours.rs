//! The list of all behaviours of Consul that the safety argument relies on.

mod deaths;
mod handovers;
mod indexes;
mod locks;
mod sessions;
mod transactions;

use std::fmt::Debug;
use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_sim::store::{Command, Op, Reply, Session, Write};
use vip_store::consul::kv::Entry;

use super::interface::{Consul, NODE};

/// The result of checking a behaviour. The error describes the expectation that was not met.
pub(crate) type Verdict = Result<(), String>;

macro_rules! behaviours {
    ($($file:ident: $($name:ident)+;)+) => {
        /// A behaviour that the real Consul and the model must both show.
        #[expect(non_camel_case_types, reason = "each is named as the function that shows it")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Behaviour { $($($name,)+)+ }

        impl Behaviour {
            pub(crate) const ALL: &'static [Self] = &[$($(Self::$name,)+)+];

            /// Checks whether `consul` shows this behaviour. `consul` must be freshly started.
            pub(crate) async fn put_to<C: Consul>(self, consul: &mut C) -> Verdict {
                match self { $($(Self::$name => $file::$name(consul).await,)+)+ }
            }
        }
    };
}

behaviours! {
    sessions:
        session_expires_between_one_and_two_ttls
        session_ttl_out_of_range_is_refused
        session_creation_requires_node_and_passing_checks
        ended_session_cannot_be_renewed
        destroying_unknown_session_succeeds;
    deaths:
        every_session_end_deletes_key_and_starts_lock_delay
        unrelated_check_does_not_end_session
        lock_delay_applies_only_to_keys_held_by_ended_session
        zero_lock_delay_frees_key_immediately
        lock_delay_is_taken_from_ended_session
        lock_delay_lasts_for_configured_time;
    locks:
        held_lock_is_refused_to_other_sessions
        release_keeps_key_and_starts_no_lock_delay
        deleted_key_can_be_locked_immediately
        plain_write_keeps_lock_holder
        empty_value_is_read_as_none;
    transactions:
        all_or_nothing
        transaction_operation_sees_earlier_operations
        transaction_checks_fail_on_unmet_conditions
        unlock_and_lock_in_transaction_take_one_commit
        failed_transaction_reports_most_specific_reason;
    handovers:
        handover_transaction_is_atomic
        ended_session_cannot_hand_over_lock
        handover_starts_no_lock_delay
        handover_requires_successor_to_be_candidate;
    indexes:
        missing_key_reports_index_of_whole_kv_store
        existing_key_reports_its_own_modify_index
        identical_write_keeps_modify_index
        recreating_identical_key_changes_modify_index;
}

/// A lock-delay that outlasts every test.
const LONG: Duration = Duration::from_secs(60);

const TTL: Duration = Duration::from_secs(10);

/// Shorthand helpers for the Consul operations that the behaviour tests use.
trait Deeds: Consul {
    /// Creates a session on `NODE`, bound only to its `serfHealth` check.
    async fn session(&mut self, lock_delay: Duration) -> SessionId {
        self.create(&bound_to(NODE, &["serfHealth"], lock_delay))
            .await
            .unwrap()
    }

    async fn txn(&mut self, operations: &[Op]) -> Reply {
        self.write(&Command::Txn(operations.to_vec())).await
    }

    async fn lock(&mut self, key: &str, id: &SessionId) -> Result<(), FailureKind> {
        let lock = Op::Lock(write(key, "locked"), id.clone());
        self.txn(&[lock]).await.map(drop)
    }

    async fn unlock(&mut self, key: &str, id: &SessionId) -> Result<(), FailureKind> {
        let unlock = Op::Unlock(write(key, "unlocked"), id.clone());
        self.txn(&[unlock]).await.map(drop)
    }

    async fn put(&mut self, key: &str, value: &str) {
        let done = self.write(&Command::Put(write(key, value))).await;
        assert_eq!(done, Ok(Vec::new()));
    }

    async fn delete(&mut self, key: &str) {
        let done = self.write(&Command::Delete(key.to_owned())).await;
        assert_eq!(done, Ok(Vec::new()));
    }

    async fn destroy(&mut self, id: &SessionId) {
        let done = self.write(&Command::DestroySession(id.clone())).await;
        assert_eq!(done, Ok(Vec::new()));
    }

    async fn entry(&mut self, key: &str) -> Option<Entry> {
        self.read(key).await.entry
    }

    async fn holder(&mut self, key: &str) -> Option<SessionId> {
        self.entry(key).await?.session
    }

    /// Returns the key's value, or `None` if the key is missing or has no value.
    async fn value(&mut self, key: &str) -> Option<String> {
        let value = self.entry(key).await?.value?;
        Some(String::from_utf8(value).unwrap())
    }

    /// Returns the key's modify index; 0 if there is no key.
    async fn changed(&mut self, key: &str) -> u64 {
        self.entry(key).await.map_or(0, |entry| entry.modify_index)
    }
}

impl<C: Consul> Deeds for C {}

fn bound_to(node: &str, checks: &[&str], lock_delay: Duration) -> Session {
    Session {
        name: "conformance".to_owned(),
        node: node.to_owned(),
        ttl: TTL,
        lock_delay,
        checks: checks.iter().map(|&check| check.to_owned()).collect(),
        keeps_keys: false,
    }
}

fn write(key: &str, value: &str) -> Write {
    Write {
        key: key.to_owned(),
        value: value.as_bytes().to_vec(),
        flags: 7,
    }
}

fn same<T: Debug + PartialEq>(what: &str, got: T, expected: T) -> Verdict {
    holds(
        got == expected,
        format_args!("{what}: {got:?}, and not {expected:?}"),
    )
}

fn holds(fact: bool, otherwise: impl std::fmt::Display) -> Verdict {
    if fact {
        Ok(())
    } else {
        Err(otherwise.to_string())
    }
}
