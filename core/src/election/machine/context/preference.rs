//! Pure: decides which candidates should replace the leader, because of their priority or a health
//! check in `prefer` mode. A host on which such a check fails stays a candidate, but ranks below
//! all healthy ones. Safety does not depend on these rules.

use super::MachineContext;
use crate::election::call::Successor;
use crate::election::candidate::{Candidate, DEMOTION, is_demoted};
use crate::election::health::Health;
use crate::election::machine::GiveUp;
use crate::election::machine::store_state::group::check_skew::SHORTEST_WAIT;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Returns the priority to publish in this host's candidate entry. It is lowered while a
    /// `prefer` check fails.
    pub(crate) const fn priority(&self) -> i32 {
        match self.health.is_failing() {
            true => self.params.options.priority.saturating_sub(DEMOTION),
            false => self.params.options.priority,
        }
    }

    /// Returns when this leader should hand over to `candidate` because that host is healthier or
    /// has a higher priority. Returns `None` if it should not.
    ///
    /// There is an exception if the VIP was unreachable on the previous leader, because a handover
    /// could move it back there. This leader then ignores higher priorities. With
    /// [`GiveUp::IfSilent`], it ignores better health too.
    pub(crate) fn preferred_from(&self, candidate: &Candidate) -> Option<Timestamp> {
        let options = &self.params.options;
        let since = self.group.since_of(&candidate.session)?;
        if let Health::Failing { interval, .. } = *self.health.checks()
            && self.passes(candidate)
            && !(options.gives_up == GiveUp::IfSilent && self.reachability.came_unanswered())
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

    /// Chooses the next leader for a switchover or similar handover, in which this host remains a
    /// candidate.
    ///
    /// Returns `None` if this host is healthy and the successor is not. With `health-mode: prefer`,
    /// that successor could lead, but would soon hand the lock back.
    pub(crate) fn lasting_successor(&self, own: &SessionId, to: Option<&str>) -> Option<Successor> {
        let next = self.successor(own, to)?;
        (self.health.is_failing() || self.passes(self.group.by_session(&next.session)?))
            .then_some(next)
    }

    fn passes(&self, candidate: &Candidate) -> bool {
        !is_demoted(candidate.priority) || !self.keeps(Rule::SuccessorPasses)
    }
}
