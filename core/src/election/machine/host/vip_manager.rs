//! Pure: what this host knows about vip-manager, the separate daemon that may move its VIP.
//!
//! Invariant: a vip-manager is assumed to work until the driver reports that it is stopped.

use core::time::Duration;

use crate::election::time::Timestamp;

/// How long the VIP must have been absent, with vip-manager stopped, before a leader hands over.
/// A restart of vip-manager takes less, and so does not move the VIP.
const ABSENCE_LIMIT: Duration = Duration::from_secs(10);

/// Whether this host's vip-manager runs and, if it does not, whether the VIP is on this host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VipManagerState {
    /// vip-manager runs, is not used, or is hidden from the daemon, as in a container.
    #[default]
    NotStopped,
    /// vip-manager is stopped, but has left the VIP on this host, where clients reach it.
    StoppedWithVip,
    /// vip-manager is stopped, and the VIP is not on this host.
    StoppedWithoutVip,
    /// vip-manager is stopped, and the interfaces do not show whether clients reach the VIP here.
    /// For example, a provider routes the VIP, or the config file names none.
    StoppedVipUnknown,
}

#[derive(Debug, Default)]
pub(crate) struct VipManager {
    state: VipManagerState,
    /// When `state` last changed. `None` before the first change.
    since: Option<Timestamp>,
}

impl VipManager {
    pub(crate) fn record(&mut self, now: Timestamp, state: VipManagerState) {
        if core::mem::replace(&mut self.state, state) != state {
            self.since = Some(now);
        }
    }

    /// Returns whether this host would not get the VIP if it became the leader.
    ///
    /// A host that still has the VIP does not need vip-manager for that. It keeps its rank, because
    /// any other leader would cause a split brain.
    pub(crate) const fn cannot_add_vip(&self) -> bool {
        match self.state {
            VipManagerState::NotStopped | VipManagerState::StoppedWithVip => false,
            VipManagerState::StoppedWithoutVip | VipManagerState::StoppedVipUnknown => true,
        }
    }

    /// Returns when this host, if it leads, should hand over because vip-manager is stopped. Returns
    /// `None` unless the VIP is known to be absent.
    pub(crate) fn hands_over_at(&self) -> Option<Timestamp> {
        let is_absent = self.state == VipManagerState::StoppedWithoutVip;
        Some(self.since.filter(|_| is_absent)? + ABSENCE_LIMIT)
    }
}
