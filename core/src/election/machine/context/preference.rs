//! Pure: which candidates are better than the leader, by their priority or by a check that only prefers. A host on which
//! such a check fails stays a candidate, below all others. Safety does not depend on it.

use super::MachineContext;
use crate::election::call::Successor;
use crate::election::candidate::{Candidate, DEMOTION, is_demoted};
use crate::election::health::Health;
use crate::election::machine::store_state::group::check_skew::SHORTEST_WAIT;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Returns the priority that this host's entry should say.
    pub(crate) const fn priority(&self) -> i32 {
        match self.health.is_failing() {
            true => self.params.options.priority.saturating_sub(DEMOTION),
            false => self.params.options.priority,
        }
    }

    /// Returns from when on this candidate should lead instead of this host, if it should. An address that has answered
    /// nobody elsewhere does not go back.
    pub(crate) fn preferred_from(&self, candidate: &Candidate) -> Option<Timestamp> {
        let options = &self.params.options;
        let since = self.group.since_of(&candidate.session)?;
        if let Health::Failing { interval, .. } = *self.health.checks()
            && self.passes(candidate)
            && !(options.gives_up_unanswered && self.reachability.came_unanswered())
            && self.keeps(Rule::FailingLeaderHandsOver)
        {
            let wait = match self.keeps(Rule::SuccessorWaitsForInterval) {
                true => self.group.check_skew().wait(interval),
                false => SHORTEST_WAIT,
            };
            return Some(since.max(self.health.failing_since()) + wait);
        }
        let is_higher =
            candidate.priority > options.priority && !self.reachability.came_unanswered();
        Some(since + options.preempt_after.filter(|_| is_higher)?)
    }

    /// Returns the successor of a leader that stays a candidate, unless that one would hand the lock straight back.
    pub(crate) fn lasting_successor(&self, own: &SessionId, to: Option<&str>) -> Option<Successor> {
        let next = self.successor(own, to)?;
        (self.health.is_failing() || self.passes(self.group.by_session(&next.session)?))
            .then_some(next)
    }

    fn passes(&self, candidate: &Candidate) -> bool {
        !is_demoted(candidate.priority) || !self.keeps(Rule::SuccessorPasses)
    }
}
