//! Pure: describes writes to keys other than the lock, such as drains and switchover requests.

use std::net::IpAddr;

use vip_core::election::pause::Pause;

use crate::admin::Attribution;
use crate::entries::pause::PauseNote;
use crate::entries::{held_key, pause_key};

/// A write or deletion of one key. Each store translates it into a transaction.
#[derive(Clone, Debug)]
pub struct Edit<'a> {
    /// The key prefix that the edit needs write access to, without the final slash. It is usually
    /// a trigger key.
    pub(crate) scope: &'a str,
    pub(crate) key: String,
    /// The new content; `None` deletes the key.
    pub(crate) content: Option<Vec<u8>>,
    /// The index that the key must still have; 0 if the key must be missing.
    pub(crate) index: Option<u64>,
    /// Other keys that must not exist for the edit to succeed. Only as many are checked as fit into
    /// one transaction.
    pub(crate) missing: Vec<String>,
    /// An extra key and its content, such as the record of who requested a switchover. It is
    /// written just before the main key, in the same transaction.
    pub(crate) annotation: Option<(String, Vec<u8>)>,
}

impl<'a> Edit<'a> {
    pub(crate) const fn delete(scope: &'a str, key: String) -> Self {
        Self {
            scope,
            key,
            content: None,
            index: None,
            missing: Vec::new(),
            annotation: None,
        }
    }

    pub(crate) fn put(scope: &'a str, key: String, content: impl Into<Vec<u8>>) -> Self {
        Self {
            content: Some(content.into()),
            ..Self::delete(scope, key)
        }
    }

    /// Returns a write of the VIP record that says whether `group` serves `address`.
    pub fn vip_record(group: &'a str, address: IpAddr, is_held: bool) -> Self {
        // If the group no longer serves the VIP, empty the VIP's `held/` key instead of deleting
        // it. Hosts treat a VIP without a `held/` key as newly configured, but only if the group
        // has at least one `held/` key. Deleting the last one would turn that detection off.
        let content = if is_held { "held" } else { "" };
        Self::put(group, held_key(group, address), content)
    }

    /// Returns a write that pauses `group`, or replaces the note of its `current` pause. The write
    /// fails if the pause's key has changed since it was read.
    pub fn pause(group: &'a str, note: &PauseNote, current: Option<&Pause>) -> Self {
        let content = note.to_bytes(current.and_then(|pause| pause.leader.as_ref()));
        Self::put(group, pause_key(group), content).if_at(current.map_or(0, |pause| pause.index))
    }

    /// Returns a deletion that ends the pause of `group`.
    pub fn unpause(group: &'a str) -> Self {
        Self::delete(group, pause_key(group))
    }

    /// Returns a write that creates the drain key of `host`, which bars the host from leading.
    /// `key_of` maps a host's name to its drain key.
    ///
    /// `stand_ins` are the hosts that are expected to lead instead. The write fails if one of them
    /// has a drain key too.
    pub(super) fn drain(
        scope: &'a str,
        key_of: impl Fn(&str) -> String,
        host: &str,
        attribution: &Attribution,
        stand_ins: &[&str],
    ) -> Self {
        Self {
            missing: stand_ins.iter().map(|host| key_of(host)).collect(),
            ..Self::put(scope, key_of(host), attribution.to_bytes())
        }
    }

    /// Makes the edit a compare-and-swap: it succeeds only if the key still has this index.
    #[must_use]
    pub const fn if_at(mut self, index: u64) -> Self {
        self.index = Some(index);
        self
    }
}
