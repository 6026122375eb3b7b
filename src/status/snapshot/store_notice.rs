//! Pure: lets a leader tell the other hosts by UDP that it cannot reach the store.
//!
//! They could not learn this from the store. The leader cannot write its status there, and the
//! store keeps showing its lock for up to twice the TTL. So the leader sends them a
//! [`Message::ProbeReport`] datagram about its own session.
//!
//! The receivers use that datagram only to report whether a failover would work. It has no effect
//! on the election.

use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::candidate::Contact;
use vip_core::election::peer::{Datagram, GroupId, Message};
use vip_core::election::time::Timestamp;

use super::Snapshot;
use crate::status::verdict::{Kind, Reason, State};
use crate::wording;

/// How often a leader that cannot reach the store notifies the other hosts of that.
pub(crate) const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

impl Snapshot {
    /// If this host leads and cannot reach the store, returns the datagram that reports this, and
    /// the hosts to send it to.
    pub(crate) fn store_notice(&self, group: GroupId) -> Option<(Datagram, Vec<Contact>)> {
        let problem = self.lease().and(self.status.problem.as_ref());
        problem.filter(|problem| problem.kind == FailureKind::Unavailable)?;
        let (own, entries) = (self.status.session.as_ref()?, self.entries.as_ref()?);
        let hosts = entries.candidates.iter().chain(&entries.witnesses);
        let others = hosts.filter(|host| host.session != *own);
        let silence = self.loop_ran_at.since(self.confirmed_at);
        let notice = Datagram {
            from: own.clone(),
            leader: own.clone(),
            sequence: self.loop_ran_at.sequence(),
            message: Message::ProbeReport { group, silence },
        };
        Some((notice, others.filter_map(|host| host.contact).collect()))
    }

    /// Records `datagram` if it is a leader's notification that it cannot reach the store.
    pub(super) fn record_store_notice(&mut self, now: Timestamp, datagram: &Datagram) {
        if datagram.from == datagram.leader
            && matches!(datagram.message, Message::ProbeReport { .. })
        {
            self.last_store_notice = Some((datagram.leader.clone(), now));
        }
    }

    /// Reports a problem if the leader has lost access to the store, but this host has not.
    ///
    /// The leader announces that by UDP every `NOTICE_INTERVAL`. Each announcement counts for three
    /// intervals, so that one lost datagram does not clear the problem.
    pub(super) fn of_store_notice(&self, now: Timestamp) -> Option<Reason> {
        let (session, at) = self.last_store_notice.as_ref()?;
        let leader = self.status.holder.as_ref()?;
        let applies = leader.session == *session && now < *at + NOTICE_INTERVAL * 3;
        (applies && self.status.problem.is_none()).then(|| {
            let (leader, store) = (&leader.value, wording::store().title);
            let what = format!("the leader {leader} cannot reach {store}");
            let remedy = format!("run `vip-elector status` on {leader} to see why");
            State::AtRisk.because(Kind::StoreSilent, what, remedy)
        })
    }
}
