//! Pure: the names of a follower's rules, so that the simulation can break them one by one.

/// A rule without which two hosts can have a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    LeaseCountsFromRequest,
    OnlyLiveLeaseIsProlonged,
    UnlockedProlongsNothing,
    WaitCountsFromAnswer,
    WaitEndsWithLaterProof,
    WaitNeedsSameIndex,
    WaitNeedsOwnPatroni,
    WaitIsLongestLockDelay,
    EveryMemberDenies,
    HandoverAfterAddressOff,
    HandoverToOneQuestion,
    HandoverCountsFromEarlierProof,
    AnswerRepeatsQuestion,
    InheritanceAfterProof,
    WaitHasNoGap,
    WaitOutlastsPromise,
    StartIsAPromise,
    EveryMemberPromises,
    LeaseEndsWithinPromise,
    PromiseNeedsOwnPatroni,
    PausedAloneProvesNothing,
    ShortLeaseAsAnnounced,
    StartIsAnAnnouncement,
    ShortWaitNeedsAnnouncement,
    IdleAfterAddressOff,
    IdleCountsUntilEcho,
    NoKeyNeedsEveryFollower,
    NetworkIsAsked,
    RivalEndsWord,
    ResumeNeedsSameIndex,
    SilenceMayHideAMember,
}

impl Rule {
    pub const ALL: [Self; 31] = [
        Self::LeaseCountsFromRequest,
        Self::OnlyLiveLeaseIsProlonged,
        Self::UnlockedProlongsNothing,
        Self::WaitCountsFromAnswer,
        Self::WaitEndsWithLaterProof,
        Self::WaitNeedsSameIndex,
        Self::WaitNeedsOwnPatroni,
        Self::WaitIsLongestLockDelay,
        Self::EveryMemberDenies,
        Self::HandoverAfterAddressOff,
        Self::HandoverToOneQuestion,
        Self::HandoverCountsFromEarlierProof,
        Self::AnswerRepeatsQuestion,
        Self::InheritanceAfterProof,
        Self::WaitHasNoGap,
        Self::WaitOutlastsPromise,
        Self::StartIsAPromise,
        Self::EveryMemberPromises,
        Self::LeaseEndsWithinPromise,
        Self::PromiseNeedsOwnPatroni,
        Self::PausedAloneProvesNothing,
        Self::ShortLeaseAsAnnounced,
        Self::StartIsAnAnnouncement,
        Self::ShortWaitNeedsAnnouncement,
        Self::IdleAfterAddressOff,
        Self::IdleCountsUntilEcho,
        Self::NoKeyNeedsEveryFollower,
        Self::NetworkIsAsked,
        Self::RivalEndsWord,
        Self::ResumeNeedsSameIndex,
        Self::SilenceMayHideAMember,
    ];

    /// Returns the rule as a sentence.
    pub const fn text(self) -> &'static str {
        match self {
            Self::LeaseCountsFromRequest => "a lease counts from the request, not the answer",
            Self::OnlyLiveLeaseIsProlonged => {
                "a lease that has ended is not prolonged or handed over"
            }
            Self::UnlockedProlongsNothing => "a patroni that knows of no leader prolongs nothing",
            Self::WaitCountsFromAnswer => "a wait counts from the answer, not the request",
            Self::WaitEndsWithLaterProof => "a wait ends with a proof that was sent after it",
            Self::WaitNeedsSameIndex => "another index begins the wait anew",
            Self::WaitNeedsOwnPatroni => "no wait runs while this host's patroni says 503",
            Self::WaitIsLongestLockDelay => "a wait is as long as the longest lock-delay",
            Self::EveryMemberDenies => "all other members say 503, or none counts",
            Self::HandoverAfterAddressOff => "hand over after the address is off",
            Self::HandoverToOneQuestion => "a lease is handed to one question",
            Self::HandoverCountsFromEarlierProof => {
                "a handover counts from a proof before the question"
            }
            Self::AnswerRepeatsQuestion => "only the answer to this wait's question counts",
            Self::InheritanceAfterProof => "an address is inherited if it is there after a proof",
            Self::WaitHasNoGap => "a time without proofs begins the wait anew",
            Self::WaitOutlastsPromise => "a wait lasts until this host's promises are over",
            Self::StartIsAPromise => {
                "a new process keeps the promises that the last one may have made"
            }
            Self::EveryMemberPromises => "all other members promise, or none counts",
            Self::LeaseEndsWithinPromise => "a promise prolongs no lease beyond its end",
            Self::PromiseNeedsOwnPatroni => {
                "a promise prolongs nothing while this host's patroni does not lead"
            }
            Self::PausedAloneProvesNothing => {
                "a patroni in pause proves nothing without the store or another member"
            }
            Self::ShortLeaseAsAnnounced => "a lease is as short as was announced",
            Self::StartIsAnAnnouncement => {
                "a new process keeps the announcements that the last one may have made"
            }
            Self::ShortWaitNeedsAnnouncement => {
                "a wait is short only while the others have announced that"
            }
            Self::IdleAfterAddressOff => "a follower is idle only after its address is off",
            Self::IdleCountsUntilEcho => {
                "a follower is known to be idle only until the stamp that it repeats"
            }
            Self::NoKeyNeedsEveryFollower => {
                "without a key, every follower must say that it is idle"
            }
            Self::NetworkIsAsked => "a wait ends only if nobody answers for the address",
            Self::RivalEndsWord => {
                "a lease on the members' word ends when another patroni says 200"
            }
            Self::ResumeNeedsSameIndex => {
                "a lease that has run out goes on only with the same index"
            }
            Self::SilenceMayHideAMember => {
                "no wait ends within the lock-delay after a time without reads"
            }
        }
    }
}
