//! Pure: a leader that is warned that the store is about to lose its quorum, and lists only itself if nobody vouches.
//!
//! That is an ordinary list whose only voter is the leader: it counts once the store has confirmed it, every other host waits
//! as an unlisted one, and the lease ends before that wait does. So a warning that is wrong, late or forged costs only time.
//! It costs 10 minutes if this leader is then lost, which is why no leader does this unasked.
//!
//! The warning is a switchover request that names [`QUORUM_ENDS`]. The leader deletes it once it can do without the store,
//! and the machine that stops waits for that.

use core::time::Duration;

use super::{ListBasis, VoterSupport};
use crate::election::candidate::{QUORUM_ENDS, Request};
use crate::election::lease::LeaseTerms;
use crate::election::machine::Params;
use crate::election::rules::Rule;
use crate::election::status::NoVotersReason;
use crate::election::time::Timestamp;

/// For how long a warning counts. A member of the private etcd has stopped by then, so a store that answers has kept its
/// quorum, or has it again.
const WARNING_LASTS: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) struct Warning {
    index: u64,
    at: Timestamp,
    /// Whether another host has vouched since. If that one falls silent later, it has not said why.
    has_voter: bool,
}

impl Request {
    pub(crate) fn is_warning(&self) -> bool {
        self.to.as_deref() == Some(QUORUM_ENDS)
    }
}

impl VoterSupport {
    /// Takes note of the warning with this index, if there is one for this leader. This needs no deadline, because a leader
    /// is called for each heartbeat.
    pub(crate) fn heed_warning(&mut self, now: Timestamp, index: Option<u64>, terms: &LeaseTerms) {
        let last_answer = self.newest_answer();
        let index = index.filter(|_| terms.keeps(Rule::WarningIsHeeded));
        let expires = terms.keeps(Rule::WarningExpires);
        let warning = &mut self.warning;
        if let Some(index) = index.filter(|index| warning.is_none_or(|last| last.index != *index)) {
            *warning = Some(Warning {
                index,
                at: now,
                has_voter: false,
            });
        }
        warning.take_if(|warning| expires && now >= warning.at + WARNING_LASTS);
        if let Some(warning) = warning {
            warning.has_voter |= last_answer > Some(warning.at);
        }
    }

    /// Returns whether this request is a warning, and the voters of this leader have not all vouched since.
    pub(crate) fn is_unprepared_for(
        &self,
        request: &Request,
        backed: Option<Timestamp>,
        terms: &LeaseTerms,
    ) -> bool {
        let warning = self.warning;
        warning.is_some_and(|warning| warning.index == request.index && backed <= Some(warning.at))
            && terms.keeps(Rule::WarningWaitsForList)
    }

    /// Without a contact, the next process on this host would not find itself on the list.
    pub(super) fn wants_lone_list(
        &self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
    ) -> bool {
        let terms = &params.terms;
        let counts = |warning: Warning| !warning.has_voter || !terms.keeps(Rule::VoterEndsWarning);
        (self.warning.is_some_and(counts) || !terms.keeps(Rule::LoneListNeedsWarning))
            && terms.keeps(Rule::WarnedLeaderListsItself)
            && basis.address.is_some()
            && matches!(
                self.wanted_voters(now, params, basis),
                Err(NoVotersReason::NobodyAnswers)
            )
    }

    /// Returns whether no list that may be in force names another host.
    pub(crate) fn lists_nobody_else(&self, terms: &LeaseTerms) -> bool {
        let mut lists = self.lists.iter();
        match terms.keeps(Rule::LoneListIsConfirmed) {
            true => lists.all(|list| list.others.is_empty()),
            false => lists.next_back().is_none_or(|list| list.others.is_empty()),
        }
    }
}
