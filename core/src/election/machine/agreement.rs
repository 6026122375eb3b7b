//! Pure: whether this host would hold the same addresses as the rest of its group. Safety does not depend on it.
//!
//! Two hosts differ if both name their addresses, and have none in common. That is a mistake, or a change that has not
//! reached all hosts yet. Either way the clients use the last leader's addresses, so the hosts that have those go first.

use alloc::sync::Arc;
use core::net::IpAddr;
use core::time::Duration;

use super::MachineContext;
use crate::election::candidate::differ;
use crate::election::session::SessionId;
use crate::election::status::Mismatch;

/// For how long a host that differs leaves a free lock to the others. It is bounded because two hosts that have seen
/// different last leaders would wait for each other.
pub(super) const GIVES_WAY_FOR: Duration = Duration::from_secs(10);

impl MachineContext {
    /// Remembers the addresses of the host that was last seen to hold the lock: its entry goes with its session.
    pub(super) fn record_leader_vips(&mut self, holder: &SessionId) {
        if self.has_had(holder) {
            self.group.leader_vips = Some(Arc::clone(&self.params.options.vips));
        } else if self.group.by_session(holder).is_some() {
            self.group.leader_vips = Some(self.group.vips.of(holder));
            self.record_served_addresses(self.group.vips.of(holder));
        }
    }

    pub(super) fn differs_from(&self, candidate: &SessionId) -> bool {
        differ(&self.group.vips.of(candidate), &self.params.options.vips)
    }

    /// Returns whether this host differs from the last leader.
    pub(super) fn differs_from_leader(&self) -> bool {
        let theirs = self.group.leader_vips.as_deref();
        theirs.is_some_and(|theirs| differ(theirs, &self.params.options.vips))
    }

    /// Returns whether another candidate should lead instead of this host. Where no leader is known, two hosts that
    /// agree count for more than one that agrees with nobody.
    pub(super) fn is_outvoted(&self) -> bool {
        let agreeing = |vips: &[IpAddr]| self.others_vips().filter(|it| !differ(it, vips)).count();
        match &self.group.leader_vips {
            Some(leader) => self.differs_from_leader() && agreeing(leader) > 0,
            None => self.differs_from_all() && self.others_vips().any(|it| agreeing(&it) > 1),
        }
    }

    /// Returns both values if this host differs from the last leader, or from all other candidates.
    pub(super) fn mismatch(&self) -> Option<Mismatch> {
        let theirs = match self.differs_from_leader() {
            true => self.group.leader_vips.clone(),
            false => self
                .others_vips()
                .next()
                .filter(|_| self.differs_from_all()),
        };
        Some(Mismatch {
            theirs: theirs?,
            ours: Arc::clone(&self.params.options.vips),
            is_with_leader: self.differs_from_leader(),
        })
    }

    fn differs_from_all(&self) -> bool {
        self.others_vips()
            .all(|theirs| differ(&theirs, &self.params.options.vips))
    }

    fn others_vips(&self) -> impl Iterator<Item = Arc<[IpAddr]>> {
        let others = self.group.fit().filter(|it| it.value != self.params.value);
        others.map(|it| self.group.vips.of(&it.session))
    }
}
