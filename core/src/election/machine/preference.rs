//! Pure: a check that only prefers. A host on which it fails stays a candidate, below all others. Safety does not depend on it.

use alloc::string::String;

use super::{FeatureRule, MachineContext};
use crate::election::call::Successor;
use crate::election::candidate::{DEMOTION, is_demoted};
use crate::election::health::Health;
use crate::election::session::SessionId;

impl MachineContext {
    pub(super) const fn is_failing(&self) -> bool {
        matches!(self.health, Health::Failing(_))
    }

    /// Returns the priority that this host's entry should say.
    pub(super) const fn priority(&self) -> i32 {
        match self.is_failing() {
            true => self.params.options.priority.saturating_sub(DEMOTION),
            false => self.params.options.priority,
        }
    }

    /// Returns the best successor, if its check passes and it seems to live.
    pub(super) fn passing_successor(&self, own: &SessionId) -> Option<String> {
        if !self.keeps(FeatureRule::FailingLeaderHandsOver) {
            return None;
        }
        let best = self.successor(own, None).filter(|it| self.passes(it))?;
        let since = self.group.since_of(&best.session);
        (!self.has_fallen_silent(&best.value, since)).then_some(best.value)
    }

    /// Returns the successor of a leader that stays a candidate, unless that one would hand the lock straight back.
    pub(super) fn lasting_successor(&self, own: &SessionId, to: Option<&str>) -> Option<Successor> {
        self.successor(own, to)
            .filter(|it| self.is_failing() || self.passes(it))
    }

    fn passes(&self, host: &Successor) -> bool {
        let entry = self.group.by_session(&host.session);
        entry.is_some_and(|it| !is_demoted(it.priority))
            || !self.keeps(FeatureRule::SuccessorPasses)
    }
}
