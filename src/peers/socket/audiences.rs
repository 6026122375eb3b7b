//! Pure: an index from each leader to the groups that receive its heartbeats. It avoids scanning
//! all groups for each of hundreds of heartbeats per second.

use std::collections::BTreeMap;

use vip_core::election::session::SessionId;

/// The subscribers to each leader's heartbeats. The outer key is the leader's session ID, and the
/// inner key is the subscriber's serial number.
#[derive(Debug)]
pub(super) struct Audiences<T>(BTreeMap<SessionId, BTreeMap<u64, T>>);

impl<T> Default for Audiences<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Audiences<T> {
    pub(super) fn join(&mut self, leader: SessionId, number: u64, listener: T) {
        self.0.entry(leader).or_default().insert(number, listener);
    }

    pub(super) fn leave(&mut self, leader: &SessionId, number: u64) {
        if let Some(audience) = self.0.get_mut(leader) {
            audience.remove(&number);
            if audience.is_empty() {
                self.0.remove(leader);
            }
        }
    }

    pub(super) fn of(&self, leader: &SessionId) -> impl Iterator<Item = &T> {
        self.0.get(leader).into_iter().flat_map(BTreeMap::values)
    }

    pub(super) fn has(&self, leader: &SessionId) -> bool {
        self.0.contains_key(leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_to_leader_is_removed_when_its_last_listener_leaves() {
        let (mut audiences, leader) = (Audiences::default(), SessionId::new("db1"));
        audiences.join(leader.clone(), 1, 'a');
        audiences.join(leader.clone(), 2, 'b');
        audiences.leave(&leader, 1);
        assert_eq!(String::from_iter(audiences.of(&leader)), "b");
        audiences.leave(&leader, 2);
        assert!(!audiences.has(&leader));
    }
}
