//! Pure: when a standby stops vouching for a leader, by what it sees of the lock and of the address.

use core::time::Duration;

use super::{Standby, View};
use crate::election::lock::LockState;
use crate::election::machine::history::remember;
use crate::election::machine::times::RECOVERY;
use crate::election::machine::{CALL_TIMEOUT, MachineContext};
use crate::election::peer::Message;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Stops vouching for `leader` if another tenure holds the lock. It also does if nobody has held the lock for
    /// as long as `loyalty`, and another host could lead. Only a new proof decides, so a silent store ends nothing.
    pub(crate) fn review_leader(
        &mut self,
        now: Timestamp,
        standby: &mut Standby,
        leader: &SessionId,
        loyalty: Duration,
    ) {
        self.vouching.suspended.take_if(|(_, until)| now >= *until);
        self.vouching.hear(leader);
        if !self.vouching.is_for(leader) {
            return;
        }
        let proof_since = if standby.sees_leader() && !self.vouching.tenure.contains(leader) {
            let stranger = &mut self.vouching.stranger;
            stranger.take_if(|(session, _)| session != leader);
            stranger.get_or_insert_with(|| (leader.clone(), now)).1
        } else if let Some((value, since)) = standby.abandoned_by()
            && now >= since + loyalty
            && self.knows_fit_host_except(value)
        {
            now.before(CALL_TIMEOUT)
        } else {
            return;
        };
        match standby.is_proven_since(proof_since) {
            true => remember(&mut self.vouching.over, leader.clone()),
            false => standby.invalidate(now),
        }
    }

    /// Has `leader` give way if it has lost its lock, its port is dead, and this host could lead. That leader cannot say so
    /// through the store. A host that is no voter tells those that are: a witness does not ask for the address.
    pub(crate) fn review_port(
        &mut self,
        now: Timestamp,
        standby: &mut Standby,
        own: &SessionId,
        leader: &SessionId,
    ) {
        let View::Known(LockState::Abandoned { list, .. }) = standby.view else {
            return;
        };
        if !self.reachability.finds_port_dead(leader) || !self.may_lead() {
            return;
        }
        let group = self.params.group;
        match self.voters_of(list) {
            Some(_) => self.review_leader(now, standby, leader, RECOVERY),
            None => self.say_to_all(now, own, leader, Message::GivingWay { group }),
        }
    }

    /// Does not vouch for a leader while it gives way and still holds the lock, if another host could lead. Its
    /// renewals may reach the store although no answer comes back: then it neither hands over nor loses its session.
    pub(crate) fn suspend_holder(&mut self, now: Timestamp, standby: &Standby, leader: &SessionId) {
        if let Some(holder) = standby.holder()
            && holder.session == *leader
            && self.knows_fit_host_except(&holder.value)
        {
            self.vouching.suspended = Some((holder.session, now + RECOVERY));
        }
    }

    fn knows_fit_host_except(&self, leader: &str) -> bool {
        self.may_lead() && !self.sessions.is_lacking()
            || self
                .group
                .has_candidate_except([leader, &self.params.value])
    }
}
