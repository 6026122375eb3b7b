//! Pure: derives the state of a lock from a key in Consul.

use std::num::NonZero;
use std::sync::Arc;

use vip_core::election::lock::{LEAVING, LockRead, LockState, NotALock};
use vip_core::election::voters::ListNumber;

use crate::consul::kv::{Entry, KeyRead};
use crate::text::shell_word;

/// The flag that marks a key as a lock: `LockFlagValue` of Consul's `api/lock.go`.
pub const LOCK_FLAG: u64 = 0x2ddc_cbc0_58a5_0c18;

impl KeyRead {
    /// Returns the state of the lock; `key` is the name of the trigger key.
    pub fn lock(&self, key: &str) -> LockRead {
        LockRead {
            index: self.index,
            created: self.entry.as_ref().map_or(0, |entry| entry.create_index),
            state: state(key, self.entry.as_ref()),
        }
    }
}

/// Marks a lock whose leader has published a list of voters, the peers that can extend its lease.
/// This constant fills the upper 32 bits of the key's Consul flags, and the list's number fills the
/// lower 32.
///
/// Such flags differ from [`LOCK_FLAG`], so programs that know nothing about voters do not take the
/// lock.
const GUARD: u64 = 0x7669_7076 << u32::BITS;

/// Returns the Consul flags that mark a key as a lock and also encode `list`, the number of the
/// leader's current list of voters.
pub const fn guard_flags(list: ListNumber) -> u64 {
    // Widening: `u64::from` is not const.
    GUARD | list.0.get() as u64
}

/// Extracts the voter list's number from a lock's flags; `None` if they refer to no list.
fn guarding_list(flags: u64) -> Option<ListNumber> {
    let number = u32::try_from(flags ^ GUARD).ok()?;
    NonZero::new(number).map(ListNumber)
}

/// Returns whether a key with these flags is a lock of this program.
pub(crate) fn is_lock(flags: u64) -> bool {
    flags == LOCK_FLAG || guarding_list(flags).is_some()
}

/// Returns the state of the lock at a key; `entry` is what the key holds.
pub(crate) fn state(key: &str, entry: Option<&Entry>) -> LockState {
    let Some(entry) = entry else {
        return LockState::Missing;
    };
    let index = entry.modify_index;
    let list = guarding_list(entry.flags);
    let value = || String::from_utf8_lossy(entry.value.as_deref().unwrap_or_default()).into_owned();
    match &entry.session {
        // A key with a session is held, even if its Consul `Flags` no longer mark it as a lock. A
        // plain KV write to a held key resets the flags, but leaves the session in place.
        Some(by) => LockState::Held {
            by: by.clone(),
            value: value().trim_end_matches(LEAVING).to_owned(),
            index,
            is_marked: is_lock(entry.flags),
            is_leaving: value().ends_with(LEAVING),
            list,
        },
        None if !is_lock(entry.flags) => LockState::NotALock {
            index,
            found: Arc::new(not_a_lock(key, entry.flags)),
        },
        None if list.is_none() && entry.value.as_deref().unwrap_or_default().is_empty() => {
            LockState::Released { index }
        }
        None => LockState::Abandoned {
            index,
            value: value(),
            list,
        },
    }
}

/// Returns the command that deletes a key.
pub(crate) fn delete_command(key: &str) -> String {
    format!("consul kv delete {}", shell_word(key))
}

/// Describes a trigger key that is not a lock. The message keeps the wording of the Go
/// implementation, because monitoring rules match it.
fn not_a_lock(key: &str, flags: u64) -> NotALock {
    let delete = delete_command(key);
    NotALock {
        difference: format!("Flags={flags}"),
        delete: delete.clone(),
        message: format!(
            "trigger-key pre-flight check failed: existing key at '{key}' is a regular KV entry \
             (Flags={flags}), not a lock key (expected Flags={LOCK_FLAG}). If another program, \
             such as Patroni, uses this key, choose a different trigger-key. Otherwise delete it \
             with `{delete}`, then restart; never pre-create the key with `consul kv put`"
        ),
    }
}
