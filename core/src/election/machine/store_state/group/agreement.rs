//! Pure: whether this host would hold the same addresses as the rest of its group. Safety does not depend on it.
//!
//! Two hosts differ if both name their addresses, and have none in common. That is a mistake, or a change that has not
//! reached all hosts yet. Either way the clients use the last leader's addresses, so the hosts that have those go first.

use alloc::sync::Arc;
use core::net::IpAddr;

use super::Group;
use crate::election::candidate::differ;
use crate::election::machine::Params;
use crate::election::session::SessionId;
use crate::election::status::Mismatch;

impl Group {
    /// Remembers the addresses of the host that was last seen to hold the lock: its entry goes with its session.
    /// `own_vips` is set if that host is this one.
    pub(crate) fn record_leader_vips(
        &mut self,
        holder: &SessionId,
        own_vips: Option<&Arc<[IpAddr]>>,
    ) {
        if let Some(own_vips) = own_vips {
            self.leader_vips = Some(Arc::clone(own_vips));
        } else if self.by_session(holder).is_some() {
            self.leader_vips = Some(self.vips.of(holder));
        }
    }

    pub(crate) fn differs_from(&self, candidate: &SessionId, params: &Params) -> bool {
        differ(&self.vips.of(candidate), &params.options.vips)
    }

    /// Returns whether this host differs from the last leader.
    pub(crate) fn differs_from_leader(&self, params: &Params) -> bool {
        let theirs = self.leader_vips.as_deref();
        theirs.is_some_and(|theirs| differ(theirs, &params.options.vips))
    }

    /// Returns whether another candidate should lead instead of this host. Where no leader is known, two hosts that
    /// agree count for more than one that agrees with nobody.
    pub(crate) fn is_outvoted(&self, params: &Params) -> bool {
        let agreeing = |vips: &[IpAddr]| {
            self.others_vips(params)
                .filter(|theirs| !differ(theirs, vips))
                .count()
        };
        match &self.leader_vips {
            Some(leader) => self.differs_from_leader(params) && agreeing(leader) > 0,
            None => {
                self.differs_from_all(params)
                    && self.others_vips(params).any(|theirs| agreeing(&theirs) > 1)
            }
        }
    }

    /// Returns both values if this host differs from the last leader, or from all other candidates.
    pub(crate) fn mismatch(&self, params: &Params) -> Option<Mismatch> {
        let theirs = match self.differs_from_leader(params) {
            true => self.leader_vips.clone(),
            false => self
                .others_vips(params)
                .next()
                .filter(|_| self.differs_from_all(params)),
        };
        Some(Mismatch {
            theirs: theirs?,
            ours: Arc::clone(&params.options.vips),
            is_with_leader: self.differs_from_leader(params),
        })
    }

    fn differs_from_all(&self, params: &Params) -> bool {
        self.others_vips(params)
            .all(|theirs| differ(&theirs, &params.options.vips))
    }

    fn others_vips(&self, params: &Params) -> impl Iterator<Item = Arc<[IpAddr]>> {
        let others = self.fit().filter(|other| other.value != params.value);
        others.map(|other| self.vips.of(&other.session))
    }
}
