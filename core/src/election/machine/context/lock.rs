//! Pure: handles the results of reading the lock and the hosts' entries from the store, by passing
//! them to each component that needs them.

use super::MachineContext;
use crate::election::candidate::GroupRead;
use crate::election::lock::LockRead;
use crate::election::machine::store_state::history::{Sighting, WaitBasis};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Records the state of the key, as a watch or a consistent read has shown it.
    pub(crate) fn record_lock_state(&mut self, now: Timestamp, read: &LockRead) {
        if self.history.record_lock_state(now, read, self.wait_basis()) == Sighting::Newer {
            self.recognise_lock();
        }
    }

    /// Records a consistent read of the lock that was sent at `requested_at`. Returns whether the read
    /// shows that the store has gone back in time, as after a restore from a snapshot.
    pub(crate) fn record_confirmation(
        &mut self,
        now: Timestamp,
        requested_at: Timestamp,
        own: Option<&SessionId>,
        read: &LockRead,
    ) -> bool {
        let sighting = self
            .history
            .record_confirmation(now, requested_at, read, self.wait_basis());
        if sighting != Sighting::Ignored {
            self.recognise_lock();
        }
        if let (Sighting::Restored, Some(holder)) = (sighting, read.state.holder()) {
            self.end_restored_session(now, own, holder);
        }
        sighting == Sighting::Restored
    }

    /// Updates this host's view of the group from the keys that the hosts publish in the store,
    /// such as their candidate entries.
    pub(crate) fn record_group_read(&mut self, now: Timestamp, read: GroupRead) {
        let value = &self.params.value;
        for candidate in &read.candidates {
            self.lock_delays.record(candidate.lock_delay);
        }
        self.identity
            .detect_twin(now, value, &read, &self.group, &self.history);
        self.flaps.record_known_hosts(&read, value);
        self.history.record_list(&read);
        self.group
            .record_tombstones(&read, self.params.addresses_to_hold());
        self.new_addresses
            .record_read(&read, self.params.addresses_to_hold());
        self.pause.record_read(read.pause.current.clone());
        self.group.update(now, read);
        self.review_group();
        self.voter_support
            .meet_voters(now, &self.group, &self.params);
        self.health
            .record_drain(self.group.is_drained(&self.params.value));
    }

    /// Recomputes what depends on the hosts' entries in the store: whether this host is on the
    /// leader's voter list, which IP addresses belong to the group, and what is known about the
    /// leader.
    ///
    /// Also call this when this host's UDP address changes, because the voter list identifies hosts
    /// by address.
    pub(crate) fn review_group(&mut self) {
        let list = self.last_list_with_us().map(|voters| voters.number);
        self.history.record_group(&self.group, list);
        self.old_holder.meet_hosts(&self.group);
        self.recognise_lock();
    }

    pub(crate) fn wait_basis(&self) -> WaitBasis {
        WaitBasis {
            lease_params: self.params.lease_params,
            longest_wait: self.longest_wait(),
            lacks_lock_delay: self.lock_delays.is_open(),
            list_index: self.group.voters().map(|read| read.index),
            vouched_at: self.vouching.last_at(),
        }
    }

    fn recognise_lock(&mut self) {
        if let Some(holder) = self.history.recognise_lock(&self.group) {
            let own_vips = self
                .history
                .has_had(&holder)
                .then_some(&self.params.options.vips);
            self.group.record_leader_vips(&holder, own_vips);
            self.group.record_leader_health(&holder, &self.params.value);
            if own_vips.is_none() && self.group.by_session(&holder).is_some() {
                self.new_addresses
                    .record_served_addresses(self.group.vips_of(&holder));
            }
        }
    }
}
