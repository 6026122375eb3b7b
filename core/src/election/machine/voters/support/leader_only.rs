//! Pure: the leader-only voter list. A leader that has no voters, and is warned that the store is
//! about to lose its quorum, writes a list that names only itself.
//!
//! That is an ordinary voter list whose only voter is the leader. It applies once the store has
//! confirmed it. Every other host is unlisted and waits for the vouching limit, and the lease ends
//! before that wait does. So a wrong, late or forged warning costs only time. A failover then takes
//! 10 minutes, which is why a leader writes such a list only after a warning.
//!
//! The warning is a switchover request that names [`QUORUM_ENDS`]. The leader deletes the request
//! once it can keep the VIP without the store, and the machine that is stopping waits for that
//! deletion.

use core::time::Duration;

use super::{ListBasis, VoterSupport};
use crate::election::candidate::{QUORUM_ENDS, Request};
use crate::election::lease::LeaseParams;
use crate::election::machine::Params;
use crate::election::rules::Rule;
use crate::election::status::NoVotersReason;
use crate::election::time::Timestamp;

/// For how long a warning that the store will lose its quorum stays valid. The member of the
/// private etcd has stopped by then, so a store that still responds has kept or regained its
/// quorum.
const WARNING_LASTS: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) struct Warning {
    index: u64,
    at: Timestamp,
    /// Whether another host has vouched for this leader since the warning. If so, the warning no
    /// longer justifies a leader-only list: should that host stop replying later, the cause is
    /// unknown.
    has_voter: bool,
}

impl Request {
    pub(crate) fn is_warning(&self) -> bool {
        self.to.as_deref() == Some(QUORUM_ENDS)
    }
}

impl VoterSupport {
    /// Records the quorum warning with this index, if there is one, and expires an old warning.
    /// This needs no deadline, because a leader takes a step for each heartbeat.
    pub(crate) fn heed_warning(
        &mut self,
        now: Timestamp,
        index: Option<u64>,
        lease_params: &LeaseParams,
    ) {
        let last_answer = self.newest_answer();
        let index = index.filter(|_| lease_params.keeps(Rule::WarningIsHandled));
        let expires = lease_params.keeps(Rule::WarningExpires);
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

    /// Returns whether `request` is a warning that the store will lose its quorum, and not all of
    /// this leader's voters have vouched since the warning.
    pub(crate) fn is_unprepared_for(
        &self,
        request: &Request,
        vouched_at: Option<Timestamp>,
        lease_params: &LeaseParams,
    ) -> bool {
        let warning = self.warning;
        warning
            .is_some_and(|warning| warning.index == request.index && vouched_at <= Some(warning.at))
            && lease_params.keeps(Rule::WarningWaitsForList)
    }

    /// Returns whether this leader should write a voter list that names only itself, because it has
    /// a quorum warning and no host replies.
    ///
    /// The leader needs a UDP address for that. Without one, the next process on this host would
    /// not recognise itself on the list.
    pub(super) fn wants_leader_only_list(
        &self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
    ) -> bool {
        let lease_params = &params.lease_params;
        let counts =
            |warning: Warning| !warning.has_voter || !lease_params.keeps(Rule::VoterEndsWarning);
        (self.warning.is_some_and(counts) || !lease_params.keeps(Rule::LeaderOnlyListNeedsWarning))
            && lease_params.keeps(Rule::WarnedLeaderListsItself)
            && basis.address.is_some()
            && matches!(
                self.wanted_voters(now, params, basis),
                Err(NoVotersReason::NoHostReplies)
            )
    }

    /// Returns whether none of the voter lists that may be active names another host.
    pub(crate) fn lists_no_other_host(&self, lease_params: &LeaseParams) -> bool {
        let mut lists = self.lists.iter();
        match lease_params.keeps(Rule::LeaderOnlyListIsConfirmed) {
            true => lists.all(|list| list.others.is_empty()),
            false => lists.next_back().is_none_or(|list| list.others.is_empty()),
        }
    }
}
