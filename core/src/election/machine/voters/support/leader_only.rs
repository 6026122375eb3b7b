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
//!
//! No voter can stop a leader that extends its own lease, which makes some risks greater during the
//! outage:
//!
//! - The leader keeps the VIP even if an operator asks to drain its host.
//! - Hazards H16 and H17 need only the leader to be cut off from the store.
//! - A split brain from hazard H4, H6, H12, H22 or H23 can last for up to 10 minutes.
//! - Only two etcd members know of the list: the one on the leader's machine, and the one that was
//!   shut down. Restoring the second from a backup can make etcd forget the leader unnoticed (H12).

use core::time::Duration;

use super::{ListBasis, VoterSupport};
use crate::election::candidate::{QUORUM_ENDS, Request};
use crate::election::lease::LeaseParams;
use crate::election::machine::Params;
use crate::election::rules::Rule;
use crate::election::status::NoVotersReason;
use crate::election::time::Timestamp;

/// How long a warning that the store is about to lose its quorum stays valid.
///
/// A machine sends the warning just before it stops its etcd member, which takes less than this
/// time. If the store still responds afterwards, it has kept or regained its quorum, and the
/// warning is obsolete.
const WARNING_LASTS: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) struct Warning {
    index: u64,
    at: Timestamp,
    /// Whether any peer has answered a heartbeat since the store outage was announced. If so, that
    /// peer can extend the lease during the outage, and the leader need not prepare to lead alone.
    /// It stays true if the peer then goes silent, because that may be a real failure rather than
    /// the planned shutdown.
    has_voter: bool,
}

impl Request {
    pub(crate) fn is_warning(&self) -> bool {
        self.to.as_deref() == Some(QUORUM_ENDS)
    }
}

impl VoterSupport {
    /// Tracks the warning that announces a planned store outage, and drops it after
    /// `WARNING_LASTS`. `index` is the warning's modify index in the store, or `None` if there is
    /// no warning. This runs on every heartbeat, so it needs no timer.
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

    /// Returns whether `request` announces a store outage, and this leader could not yet keep the
    /// VIP through it. The leader is ready once all its voters have extended its lease after the
    /// announcement.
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

    /// Returns whether this leader should write a voter list that names only itself. Such a list
    /// makes all other hosts wait for minutes before a takeover, so the leader can keep the VIP
    /// through a store outage without help. It is wanted if the leader was warned that the store is
    /// about to lose its quorum, and no peer answers its heartbeats.
    ///
    /// Returns `false` if the leader has no UDP address. Hosts recognise themselves on the list by
    /// that address, so after a restart this host would have to wait for minutes too.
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

    /// Returns whether the leader's voter list names no other host, so that the leader can extend
    /// its lease without any peer's reply. While a write of the list is unacknowledged, both the
    /// old and the new list must meet that condition.
    pub(crate) fn lists_no_other_host(&self, lease_params: &LeaseParams) -> bool {
        let mut lists = self.lists.iter();
        match lease_params.keeps(Rule::LeaderOnlyListIsConfirmed) {
            true => lists.all(|list| list.others.is_empty()),
            false => lists.next_back().is_none_or(|list| list.others.is_empty()),
        }
    }
}
