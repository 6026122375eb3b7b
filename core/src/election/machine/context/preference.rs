//! Pure: decides which candidates should replace the leader, because of their priority, a health
//! check in `prefer` mode, or a stopped vip-manager. A host on which such a check fails stays a
//! candidate, but ranks below all healthy ones. A host whose vip-manager is stopped ranks last.
//! Safety does not depend on these rules.

use super::MachineContext;
use crate::election::call::Successor;
use crate::election::candidate::{Candidate, Demotion};
use crate::election::health::Health;
use crate::election::machine::GiveUp;
use crate::election::machine::store_state::group::check_skew::SHORTEST_WAIT;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Returns the reasons for which this host ranks below its configured priority.
    ///
    /// A paused leader whose check fails lowers its priority too. That tells commands at once that
    /// the end of the pause would move the VIP.
    pub(crate) fn demotion(&self) -> Demotion {
        Demotion {
            lacks_vip_manager: self.vip_manager.cannot_add_vip()
                && self.keeps(Rule::StoppedVipManagerRanksLast),
            is_failing: self.health.is_failing() || self.is_excused_by_pause(),
        }
    }

    /// Returns the priority to publish in this host's candidate entry.
    pub(crate) fn priority(&self) -> i32 {
        let configured = self.params.options.priority;
        configured.saturating_sub(self.demotion().amount())
    }

    /// Returns when this leader should hand over to `candidate` because the VIP is down, and only
    /// that host's vip-manager would add it. Returns `None` if it should not.
    pub(crate) fn restores_vip_from(&self, candidate: &Candidate) -> Option<Timestamp> {
        let can_add = !Demotion::of(candidate.priority).lacks_vip_manager;
        let at = self.vip_manager.hands_over_at();
        at.filter(|_| can_add && self.keeps(Rule::LeaderWithoutVipHandsOver))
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
            && self.demotion_of(candidate).is_none()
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
    /// Returns `None` if the successor has a worse [`Demotion`] than this host. That successor could
    /// lead, but would soon hand the lock back.
    pub(crate) fn lasting_successor(&self, own: &SessionId, to: Option<&str>) -> Option<Successor> {
        let next = self.successor(own, to)?;
        let entry = self.group.by_session(&next.session)?;
        (self.demotion_of(entry) <= self.demotion()).then_some(next)
    }

    fn demotion_of(&self, candidate: &Candidate) -> Demotion {
        let mut demotion = Demotion::of(candidate.priority);
        demotion.is_failing &= self.keeps(Rule::SuccessorPasses);
        demotion
    }
}
