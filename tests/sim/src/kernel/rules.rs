//! Pure: the rules by which the daemon copes with a busy kernel. They are enforced outside
//! `vip-core`, so the simulation disables them in its own kernel model.

/// A rule that the simulation can disable, to check that the invariants notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelRule {
    /// A VIP stays muted until a daemon has seen that it is gone. If disabled, the fence stops
    /// muting 3 s after the lease ends.
    MuteUntilGone,
    /// The fence covers every VIP. If disabled, it covers only short leases and the end of long
    /// ones.
    FenceAtEveryLockDelay,
    /// The fence's deadline is updated as soon as the desired VIP state changes. If disabled, it is
    /// updated only when the VIP task takes a step.
    FenceFollowsOrders,
    /// A leader steps down if its VIP is not added in time.
    Watchdog,
    /// The VIP task reads the newest desired state before every kernel read or change. If disabled,
    /// it does so only once per pass.
    NewestOrder,
    /// All of the kernel rules together.
    EveryKernelRule,
}

impl KernelRule {
    /// All variants.
    pub const ALL: [Self; 6] = [
        Self::MuteUntilGone,
        Self::FenceAtEveryLockDelay,
        Self::FenceFollowsOrders,
        Self::Watchdog,
        Self::NewestOrder,
        Self::EveryKernelRule,
    ];

    pub(crate) fn is_kept(self, broken: Option<Self>) -> bool {
        broken.is_none_or(|broken| broken != self && broken != Self::EveryKernelRule)
    }
}
