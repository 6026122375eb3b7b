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
}

impl Rule {
    pub const ALL: [Self; 14] = [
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
        }
    }
}
