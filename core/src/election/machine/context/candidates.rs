//! Pure: rules that choose the next leader among the candidates.

use alloc::string::String;
use core::cmp::Reverse;

use super::MachineContext;
use crate::election::call::Successor;
use crate::election::candidate::Candidate;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Returns the candidate that should get the lock from `own`: the one with the trigger value
    /// `to`, or else the best. One that has fallen silent gets nothing: if it lives, it takes a released lock.
    pub(crate) fn successor(&self, own: &SessionId, to: Option<&str>) -> Option<Successor> {
        let best = self.best_of(self.eligible(own, to))?;
        Some(Successor {
            session: best.session.clone(),
            value: best.value.clone(),
        })
    }

    /// Returns the other candidates that could hold our addresses, or only the one that is named.
    pub(crate) fn eligible<'a>(
        &'a self,
        own: &'a SessionId,
        to: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Candidate> {
        let others = self
            .group
            .fit_others(own)
            .filter(|candidate| !self.params.has_other_addresses(candidate));
        others.filter(move |candidate| to.is_none_or(|to| candidate.value == to))
    }

    /// Of equally good candidates, it is the one that came last: if all hosts are restarted one after
    /// the other, that one has had its turn, and the address moves once or twice instead of each time.
    /// A host that comes and goes gets the lock only if there is no settled one. Nor does the host of
    /// the store's own leader: if both were lost together, nobody could take the lock before the store
    /// has elected another one.
    pub(crate) fn best_of<'a>(
        &self,
        candidates: impl Iterator<Item = &'a Candidate>,
    ) -> Option<&'a Candidate> {
        let heard = candidates.filter(|candidate| !self.has_fallen_silent(candidate));
        heard.min_by_key(|candidate| {
            (
                Reverse(candidate.priority),
                self.group.is_restless(&candidate.value),
                self.backing.is_beside_store_leader(&candidate.value),
                Reverse(self.group.since_of(&candidate.session)),
                &candidate.value,
            )
        })
    }

    /// Returns whether another candidate should lead instead of this host, because of its VIPs.
    pub(crate) fn is_outvoted(&self) -> bool {
        self.group.is_outvoted(&self.params)
    }

    /// Returns the host that should have the VIP, because the VIP answers no standby here. That host
    /// must know this, so that it does not do the same.
    pub(crate) fn reached_elsewhere(&self, now: Timestamp, own: &SessionId) -> Option<String> {
        if !self.params.options.gives_up_unanswered || !self.reachability.should_give_up(now) {
            return None;
        }
        let knows = |session: &SessionId| self.reachability.was_told_by(session);
        let best = self.successor(own, None)?;
        if knows(&best.session) {
            return Some(best.value);
        }
        let mut others = self.group.others(own).filter(|other| knows(&other.session));
        let next = others.find_map(|other| self.successor(own, Some(&other.value)))?;
        Some(next.value)
    }
}
