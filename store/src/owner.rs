//! Pure: describes the other programs, such as Patroni, that a trigger key may belong to. The
//! detection is specific to each store.

mod guard;

use vip_core::election::lock::{LockState, NotALock};
use vip_core::election::session::SessionId;

pub(crate) use self::guard::{Guarded, OwnerChecks};

/// The program that a key seems to belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The key is named `leader`, and has the sibling keys `initialize` and `config`.
    Patroni,
    /// Another program's session holds the key, without Consul's lock flag. Contains the session's
    /// name, or its ID if the name is unknown.
    Session(String),
}

impl Owner {
    /// Returns two texts for the operator: which program the key seems to belong to, and what to do
    /// instead.
    pub(crate) fn owner_and_advice(&self, key: &str) -> (String, &'static str) {
        match self {
            Self::Patroni => (
                format!(
                    "'{key}' seems to be Patroni's leader key, because the keys `initialize` and \
                     `config` are next to it"
                ),
                "to keep the VIP on Patroni's leader, run `vip-elector follow --config FILE` \
                 instead; for a separate election, choose a different trigger-key",
            ),
            Self::Session(name) => (
                format!(
                    "'{key}' seems to be the leader key of another program, such as Patroni: \
                     session '{name}' holds it without the lock flag"
                ),
                "if that program is Patroni, run `vip-elector follow --config FILE` instead; for \
                 a separate election, choose a different trigger-key",
            ),
        }
    }

    fn message(&self, key: &str) -> String {
        let (whose, instead) = self.owner_and_advice(key);
        format!("refusing to use the trigger key: {whose}; {instead}")
    }

    /// Builds the `NotALock` details for a trigger key that belongs to another program.
    fn not_a_lock(&self, key: &str, delete: String) -> NotALock {
        NotALock {
            difference: match self {
                Self::Patroni => "Patroni's".to_owned(),
                Self::Session(_) => "another program's".to_owned(),
            },
            delete,
            message: self.message(key),
        }
    }

    /// Returns the state `NotALock` for a key that belongs to another program. In that state, a
    /// group that is starting stops, and the commands that move the VIP refuse to act. A group that
    /// is already running is kept from writing by `Guarded` instead.
    ///
    /// `seen` is the state that was actually read; only its index is kept. `delete` is the shell
    /// command that deletes the key.
    pub(crate) fn lock_state(&self, key: &str, seen: &LockState, delete: String) -> LockState {
        LockState::NotALock {
            index: seen.index().unwrap_or_default(),
            found: self.not_a_lock(key, delete).into(),
        }
    }
}

/// Returns the sibling keys `initialize` and `config` if `key` ends with `/leader`, like Patroni's
/// leader key. Patroni leaves these keys in place even while it is stopped and its leader key is
/// missing.
pub fn patroni_siblings(key: &str) -> Option<[String; 2]> {
    let prefix = key.strip_suffix("/leader")?;
    Some(["initialize", "config"].map(|name| format!("{prefix}/{name}")))
}

/// Returns the holder's session if the key is held but is not marked as a vip-elector lock (on
/// Consul, by the lock flag). Such a session may belong to another program.
pub(crate) fn unmarked_holder(state: &LockState) -> Option<&SessionId> {
    let is_unmarked = matches!(
        state,
        LockState::Held {
            is_marked: false,
            ..
        }
    );
    state.holder().filter(|_| is_unmarked)
}
