//! Pure: the rules by which the daemon copes with a busy kernel. They are not in the core, so the model breaks them.

/// A rule that a simulation can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelRule {
    /// An address stays mute until a daemon has seen it gone. Broken, the fence forgets it 3 s after its lease.
    MuteUntilGone,
    /// Every address is behind the fence. Broken, only one with a short lease or the tail of a long one is.
    FenceAtEveryLockDelay,
    /// The fence gets the end of each order at once. Broken, it gets that only with a step of the VIP task.
    FenceFollowsOrders,
    /// A leader whose address does not come up gives way.
    Watchdog,
    /// The VIP task reads the newest order before every look or step. Broken, it does so once in a pass.
    NewestOrder,
    /// All of these.
    EveryKernelRule,
}

impl KernelRule {
    /// All that can be broken.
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
