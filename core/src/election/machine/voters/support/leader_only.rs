//! Pure: lets a leader without peers keep the VIP through a planned loss of the store's quorum.
//!
//! Normally, a leader outlasts a store outage because its voters, the peers on its voter list,
//! promise not to take the lock. A leader that has no voters, and is warned that the quorum is
//! about to end, writes a list that names only itself.
//!
//! That is an ordinary voter list, and applies once the store has confirmed it. A host that is not
//! on the list must wait for the vouching limit (10 minutes) before it takes over, and the lease
//! ends before that wait does. So a wrong, late or forged warning costs only time. Because a
//! failover is then so slow, a leader writes such a list only after a warning.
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

/// For how long a leader heeds a warning that the store is about to lose its quorum. The etcd
/// member whose shutdown caused the warning has stopped by then, so a store that still responds has
/// kept or regained its quorum.
const WARNING_LASTS: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) struct Warning {
    index: u64,
    at: Timestamp,
    /// Whether a peer has answered a heartbeat since the warning. The leader can then rely on that
    /// peer, and no longer lists itself as its only voter. If the peer stops replying later, the
    /// cause may be unrelated to the warning.
    has_voter: bool,
}

impl Request {
    pub(crate) fn is_warning(&self) -> bool {
        self.to.as_deref() == Some(QUORUM_ENDS)
    }
}

impl VoterSupport {
    /// Records a warning that the store is about to lose its quorum, and expires an old one.
    /// `index` is the store index of the warning's key, if there is one. No timer is needed,
    /// because this runs with each heartbeat.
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

    /// Returns whether `request` warns that the store is about to lose its quorum, and this leader
    /// is not yet able to keep the VIP without the store. It is able once all its voters have
    /// extended its lease after the warning.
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

    /// Returns whether this leader should list itself as its only voter, which lets it keep the VIP
    /// without the store. It should if it was warned that the store is about to lose its quorum,
    /// and no peer answers its heartbeats.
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

    /// Returns whether the leader is its own only voter, on every list of voters that the store may
    /// currently hold.
    pub(crate) fn lists_no_other_host(&self, lease_params: &LeaseParams) -> bool {
        let mut lists = self.lists.iter();
        match lease_params.keeps(Rule::LeaderOnlyListIsConfirmed) {
            true => lists.all(|list| list.others.is_empty()),
            false => lists.next_back().is_none_or(|list| list.others.is_empty()),
        }
    }
}
