//! Pure: when a standby stops vouching for a leader, by what it sees of the lock and of the address.

use core::time::Duration;

use super::{Standby, View};
use crate::election::lock::LockState;
use crate::election::machine::times::RECOVERY;
use crate::election::machine::{CALL_TIMEOUT, MachineContext};
use crate::election::peer::Message;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl Standby {
    /// Stops vouching for `leader` if another tenure holds the lock. It also does if nobody has held the lock for
    /// as long as `loyalty`, and another host could lead. Only a new proof decides, so a silent store ends nothing.
    pub(crate) fn review_leader(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        leader: &SessionId,
        loyalty: Duration,
    ) {
        core.vouching.hear(now, leader);
        if !core.vouching.is_for(leader) {
            return;
        }
        let proof_since = if self.sees_leader() && !core.vouching.is_in_tenure(leader) {
            core.vouching.meet_stranger(now, leader)
        } else if let Some((value, since)) = self.abandoned_by()
            && now >= since + loyalty
            && core.knows_fit_host_except(value)
        {
            now.before(CALL_TIMEOUT)
        } else {
            return;
        };
        match self.is_proven_since(proof_since) {
            true => core.vouching.dismiss(leader),
            false => self.invalidate(now),
        }
    }

    /// Has `leader` give way if it has lost its lock, its port is dead, and this host could lead. That leader cannot say so
    /// through the store. A host that is no voter tells those that are: a witness does not ask for the address.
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
        if !core.reachability.finds_port_dead(leader) || !core.may_lead() {
            return;
        }
        let group = core.params.group;
        match core.voters_of(list) {
            Some(_) => self.review_leader(core, now, leader, RECOVERY),
            None => core.say_to_all(now, own, leader, Message::GivingWay { group }),
        }
    }

    /// Does not vouch for a leader while it gives way and still holds the lock, if another host could lead. Its
    /// renewals may reach the store although no answer comes back: then it neither hands over nor loses its session.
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
