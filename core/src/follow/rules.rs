//! Pure: lists the safety rules that keep two hosts from having the VIP in Patroni mode. The
//! simulation disables one rule at a time, to show that each is needed.

/// A safety rule of the follower. Breaking one can give two hosts a lease at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    LeaseCountsFromRequest,
    OnlyLiveLeaseIsExtended,
    UnlockedExtendsNothing,
    WaitCountsFromAnswer,
    WaitEndsWithLaterConfirmation,
    WaitNeedsSameIndex,
    WaitNeedsOwnPatroni,
    WaitIsLongestLockDelay,
    EveryMemberDenies,
    HandoverAfterVipRemoved,
    HandoverToOneRequest,
    HandoverCountsFromEarlierConfirmation,
    ReplyEchoesRequest,
    InheritanceAfterConfirmation,
    WaitHasNoGap,
    WaitOutlastsPromise,
    StartIsAPromise,
    EveryMemberPromises,
    LeaseEndsWithinPromise,
    PromiseNeedsOwnPatroni,
    PausedAloneConfirmsNothing,
    ShortLeaseAsAnnounced,
    StartIsAnAnnouncement,
    ShortWaitNeedsAnnouncement,
    IdleAfterVipRemoved,
    IdleCountsUntilEcho,
    NoKeyNeedsEveryFollower,
    VipIsProbed,
    OtherLeaderEndsPromises,
    ResumeNeedsSameIndex,
    SilenceMayHideAMember,
}
