//! Pure: rules that extend a leader's lease by its voters' promises not to take the lock, even
//! after the leader's session has ended.

use super::MachineContext;
use crate::election::candidate::Candidate;
use crate::election::lease::LeaseTerms;
use crate::election::machine::probes::first_leader::ending_beside;
use crate::election::machine::voters::support::ListBasis;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::session::SessionId;
use crate::election::status::{Ending, Feature, NoVotersReason};
use crate::election::time::Timestamp;

/// A sessionless leader. Its session has ended, but it keeps the VIP while its voters extend its
/// lease, and acquires the lock again with a new session.
#[derive(Debug)]
pub(crate) struct Carried {
    /// The session that has ended.
    pub(crate) session: SessionId,
    pub(crate) tenure: Tenure,
    /// Whether the voters are replying. If not, the leader does not acquire the lock again, because
    /// the voters may have ended its session after finding the VIP unreachable.
    pub(crate) is_backed: bool,
}

impl MachineContext {
    pub(crate) fn list_basis(&self, own: &SessionId) -> ListBasis {
        ListBasis {
            obstacle: self.obstacle_to_voters(own),
            address: self.identity.address(),
            is_fenced: self.vip.is_fenced(&self.params.terms.direct()),
        }
    }

    fn obstacle_to_voters(&self, own: &SessionId) -> Option<NoVotersReason> {
        if self.params.options.machine.is_none() {
            return Some(NoVotersReason::Off);
        }
        if !self.problems.allows(Feature::Voters) || !self.has_candidates() {
            return Some(NoVotersReason::NotAllowed);
        }
        let value = &self.params.value;
        let others = self.group.others(own);
        // Only a candidate with vouching turned off rules out a voter list. A candidate that merely
        // gets no heartbeats still understands the list, and a voter frees the lock for it.
        let mut mute = others.filter(|other| other.machine.is_none());
        let other = mute.find(|other| other.value != *value)?;
        Some(NoVotersReason::CannotVouch(other.value.clone()))
    }

    /// Returns the instant from which the voters' promises extend this leader's lease: the send
    /// time of the newest vouch request that all voters have answered.
    pub(crate) fn backed(&self) -> Option<Timestamp> {
        self.backing
            .backed(&self.params.terms, self.identity.address())
    }

    /// Returns the lease parameters of this host while it leads.
    pub(crate) fn tenure_terms(&self) -> LeaseTerms {
        self.backing.tenure_terms(self.params.terms)
    }

    /// Returns whether this candidate has replied to heartbeats and then stopped, and so is
    /// probably dead.
    pub(crate) fn has_fallen_silent(&self, candidate: &Candidate) -> bool {
        self.backing
            .has_fallen_silent(candidate, &self.group, &self.params, self.gives_way())
    }

    /// Extends the leader's lease by its voters' newest promises. If `leading` is `None`, extends
    /// the lease of a sessionless leader.
    pub(crate) fn prolong_by_voters(&mut self, now: Timestamp, leading: Option<&mut Tenure>) {
        let Some(backed) = self.backed() else { return };
        let carried = self.carried.as_mut().map(|carried| &mut carried.tenure);
        if let Some(tenure) = leading.or(carried) {
            tenure.vouch(now, backed);
            self.liveness.record_sign_of_life();
        }
    }

    /// Makes this host a sessionless leader, which keeps its tenure until it has acquired the lock
    /// again with a new session.
    pub(crate) fn carry(&mut self, now: Timestamp, session: &SessionId, tenure: Tenure) {
        self.heartbeats
            .rely_on_voters(now, true, &self.params.pacing);
        self.carried = Some(Carried {
            session: session.clone(),
            tenure,
            is_backed: false,
        });
    }

    /// Ends this host's tenure if it is a sessionless leader.
    pub(crate) fn drop_carried(&mut self, now: Timestamp, ending: Ending) {
        if self.carried.take().is_some() {
            self.departure.record_reason(ending);
            self.listener.hold_off(now);
        }
    }

    /// Ends the tenure of a sessionless leader if its lease has expired, or if it has another
    /// reason to step down.
    pub(crate) fn check_carried(&mut self, now: Timestamp) {
        let Some(carried) = &mut self.carried else {
            return;
        };
        let address = self.identity.address();
        carried.is_backed = !self.backing.misses_voter(now, &self.params, address);
        if !carried.tenure.lease().is_live(now) {
            self.drop_carried(now, Ending::LeaseExpired);
        } else if let Some(rival) = self.first_leader.rival() {
            self.drop_carried(now, ending_beside(rival));
        } else if self.departure.is_stopping() {
            self.drop_carried(now, Ending::Stopping);
        } else if let Some(blocker) = self.blocker().cloned() {
            self.drop_carried(now, Ending::Blocked(blocker));
        } else if let Some(ending) = self.health.illness(&self.params.terms) {
            self.drop_carried(now, ending);
        }
    }
}
