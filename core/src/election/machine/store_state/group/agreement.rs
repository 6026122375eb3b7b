//! Pure: checks whether this host is configured with the same VIPs as the rest of its group. Safety
//! does not depend on this check.
//!
//! Two hosts *differ* if both publish their VIPs in the store, and they have no VIP in common. The
//! cause is a configuration mistake, or a change that has not reached all hosts yet. Either way,
//! clients use the last leader's VIPs, so hosts with those VIPs are preferred as the next leader.
//!
//! A host that has none of the last leader's VIPs therefore waits for 10 s before it leads, if
//! another candidate has one of them.

use alloc::sync::Arc;
use core::net::IpAddr;

use super::Group;
use crate::election::candidate::differ;
use crate::election::machine::Params;
use crate::election::session::SessionId;
use crate::election::status::Mismatch;

impl Group {
    /// Remembers the VIPs of the lock's holder, because its candidate entry will disappear with its
    /// session. `own_vips` is set if the holder is this host.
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

    /// Returns whether this host has no VIP in common with the last leader.
    pub(crate) fn differs_from_leader(&self, params: &Params) -> bool {
        let theirs = self.leader_vips.as_deref();
        theirs.is_some_and(|theirs| differ(theirs, &params.options.vips))
    }

    /// Returns whether this host seems to be configured with the wrong VIPs, and so should let
    /// another candidate lead. There are two cases:
    ///
    /// - This host shares no VIP with the last leader, but another candidate does.
    /// - No leader is known. This host shares no VIP with any candidate, but two other candidates
    ///   agree with each other.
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

    /// Returns this host's VIPs and those of another host, if they indicate a configuration
    /// mismatch. There is a mismatch if this host shares no VIP with the last leader. There is also
    /// one if none of the other candidates shares a VIP with this host.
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
