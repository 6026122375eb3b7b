//! Pure: lists and describes the rules of Patroni mode that the simulation can disable.

use vip_core::follow::Rule;

/// All rules of a follower, which is a daemon in Patroni mode.
pub const ALL: [Rule; 31] = [
    Rule::LeaseCountsFromRequest,
    Rule::OnlyLiveLeaseIsExtended,
    Rule::UnlockedExtendsNothing,
    Rule::WaitCountsFromAnswer,
    Rule::WaitEndsWithLaterConfirmation,
    Rule::WaitNeedsSameIndex,
    Rule::WaitNeedsOwnPatroni,
    Rule::WaitIsLongestLockDelay,
    Rule::EveryMemberDenies,
    Rule::HandoverAfterVipRemoved,
    Rule::HandoverToOneRequest,
    Rule::HandoverCountsFromEarlierConfirmation,
    Rule::ReplyEchoesRequest,
    Rule::InheritanceAfterConfirmation,
    Rule::WaitHasNoGap,
    Rule::WaitOutlastsPromise,
    Rule::StartIsAPromise,
    Rule::EveryMemberPromises,
    Rule::LeaseEndsWithinPromise,
    Rule::PromiseNeedsOwnPatroni,
    Rule::PausedAloneConfirmsNothing,
    Rule::ShortLeaseAsAnnounced,
    Rule::StartIsAnAnnouncement,
    Rule::ShortWaitNeedsAnnouncement,
    Rule::IdleAfterVipRemoved,
    Rule::IdleCountsUntilEcho,
    Rule::NoKeyNeedsEveryFollower,
    Rule::VipIsProbed,
    Rule::OtherLeaderEndsPromises,
    Rule::ResumeNeedsSameIndex,
    Rule::SilenceMayHideAMember,
];

/// Returns the rule as a sentence.
pub const fn text(rule: Rule) -> &'static str {
    match rule {
        Rule::LeaseCountsFromRequest => "a lease counts from the request, not the answer",
        Rule::OnlyLiveLeaseIsExtended => "a lease that has ended is not prolonged or handed over",
        Rule::UnlockedExtendsNothing => "a patroni that knows of no leader prolongs nothing",
        Rule::WaitCountsFromAnswer => "a wait counts from the answer, not the request",
        Rule::WaitEndsWithLaterConfirmation => "a wait ends with a proof that was sent after it",
        Rule::WaitNeedsSameIndex => "another index begins the wait anew",
        Rule::WaitNeedsOwnPatroni => "no wait runs while this host's patroni says 503",
        Rule::WaitIsLongestLockDelay => "a wait is as long as the longest lock-delay",
        Rule::EveryMemberDenies => "all other members say 503, or none counts",
        Rule::HandoverAfterVipRemoved => "hand over after the address is off",
        Rule::HandoverToOneRequest => "a lease is handed to one question",
        Rule::HandoverCountsFromEarlierConfirmation => {
            "a handover counts from a proof before the question"
        }
        Rule::ReplyEchoesRequest => "only the answer to this wait's question counts",
        Rule::InheritanceAfterConfirmation => {
            "an address is inherited if it is there after a proof"
        }
        Rule::WaitHasNoGap => "a time without proofs begins the wait anew",
        Rule::WaitOutlastsPromise => "a wait lasts until this host's promises are over",
        Rule::StartIsAPromise => "a new process keeps the promises that the last one may have made",
        Rule::EveryMemberPromises => "all other members promise, or none counts",
        Rule::LeaseEndsWithinPromise => "a promise prolongs no lease beyond its end",
        Rule::PromiseNeedsOwnPatroni => {
            "a promise prolongs nothing while this host's patroni does not lead"
        }
        Rule::PausedAloneConfirmsNothing => {
            "a patroni in pause proves nothing without the store or another member"
        }
        Rule::ShortLeaseAsAnnounced => "a lease is as short as was announced",
        Rule::StartIsAnAnnouncement => {
            "a new process keeps the announcements that the last one may have made"
        }
        Rule::ShortWaitNeedsAnnouncement => {
            "a wait is short only while the others have announced that"
        }
        Rule::IdleAfterVipRemoved => "a follower is idle only after its address is off",
        Rule::IdleCountsUntilEcho => {
            "a follower is known to be idle only until the stamp that it repeats"
        }
        Rule::NoKeyNeedsEveryFollower => "without a key, every follower must say that it is idle",
        Rule::VipIsProbed => "a wait ends only if nobody answers for the address",
        Rule::OtherLeaderEndsPromises => {
            "a lease on the members' word ends when another patroni says 200"
        }
        Rule::ResumeNeedsSameIndex => "a lease that has run out goes on only with the same index",
        Rule::SilenceMayHideAMember => {
            "no wait ends within the lock-delay after a time without reads"
        }
    }
}
