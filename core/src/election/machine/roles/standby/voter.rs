//! Pure: decides when a standby stops vouching for a leader, that is, stops extending its lease.
//! The decision depends on the lock's state, and on whether the VIP is reachable.

use core::time::Duration;

use super::{Standby, View};
use crate::election::lock::LockState;
use crate::election::machine::times::RECOVERY;
use crate::election::machine::{CALL_TIMEOUT, MachineContext};
use crate::election::peer::Message;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl Standby {
    /// Decides whether this host stops vouching for `leader`. Vouching extends the leader's lease,
    /// by promising not to take the lock. This host stops in two cases:
    ///
    /// - Another leader holds the lock.
    /// - `leader` has been without the lock for the duration `loyalty`, and another host could
    ///   lead.
    ///
    /// Both cases need a recent consistent read, so vouching continues while the store is
    /// unreachable.
    pub(crate) fn review_leader(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        leader: &SessionId,
        loyalty: Duration,
    ) {
        core.vouching.record_heartbeat(now, leader);
        if !core.vouching.is_for(leader) {
            return;
        }
        let confirmation_since = if self.sees_leader() && !core.vouching.is_in_tenure(leader) {
            core.vouching.record_unknown_leader(now, leader)
        } else if let Some((value, since)) = self.abandoned_by()
            && now >= since + loyalty
            && core.knows_fit_host_except(value)
        {
            now.before(CALL_TIMEOUT)
        } else {
            return;
        };
        match self.is_confirmed_since(confirmation_since) {
            true => core.vouching.dismiss(leader),
            false => self.invalidate(now),
        }
    }

    /// Lets the lease of a leader run out if that leader seems cut off from the VIP's network, and
    /// this host could lead instead. This handles only a leader that has lost its session, and so
    /// cannot report the problem through the store itself.
    ///
    /// If this host is one of the voters that extend the lease, it stops doing so after `RECOVERY`.
    /// Otherwise it asks the voters to stop. They may not notice the problem by themselves, because
    /// a voter that never leads does not probe the VIP.
    pub(crate) fn review_port(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
        leader: &SessionId,
    ) {
        let View::Known(LockState::Abandoned { list, .. }) = self.view else {
            return;
        };
        if !core.reachability.finds_port_dead(leader) || !core.may_take_lock() {
            return;
        }
        let group = core.params.group;
        match core.voters_of(list) {
            Some(_) => self.review_leader(core, now, leader, RECOVERY),
            None => core.send_to_all(now, own, leader, Message::SteppingDown { group }),
        }
    }

    /// Temporarily stops extending the leader's lease, if the leader wants to step down but still
    /// holds the lock, and another host could lead.
    ///
    /// This handles a one-way network failure, in which the leader's requests reach the store but
    /// the responses are lost. Such a leader cannot hand over, yet its session keeps being renewed,
    /// so it would otherwise lead indefinitely.
    pub(crate) fn suspend_holder(
        &self,
        core: &mut MachineContext,
        now: Timestamp,
        leader: &SessionId,
    ) {
        if let Some(holder) = self.holder()
            && holder.session == *leader
            && core.knows_fit_host_except(&holder.value)
        {
            core.vouching.suspend(holder.session, now + RECOVERY);
        }
    }
}
