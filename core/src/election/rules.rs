//! Pure: the rules that the safety argument is made of, each with a name.
//!
//! The daemon keeps all of them: no flag, variable or file can break one. They have names so that
//! the simulation can break one at a time
//! ([`LeaseTerms::breaking`](super::lease::LeaseTerms::breaking)) and show that it notices. A test
//! that cannot fail proves nothing.

/// A rule of the election. Breaking one may let two hosts hold the address, cost a healthy leader
/// its lead, or leave a group without a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rule {
    /// A lease is never longer than the lock-delay. If broken, it is as long as the TTL.
    LeaseWithinLockDelay,
    /// Only a consistent read or an acquire proves that our session holds the lock. If broken, a
    /// renewal counts as a proof, although a deposed Consul leader may still accept it.
    ConfirmByConsistentRead,
    /// A lease counts from when the request was sent. If broken, it counts from when the answer
    /// arrived.
    LeaseCountsFromRequest,
    /// The lock is released only after the kernel has reported that the address is off. If broken,
    /// it is released before.
    ReleaseAfterAddressOff,
    /// If a leader's tenure ended without anybody saying that its address is off, a standby waits
    /// until that leader's lease is certainly over. If broken, it does not wait.
    UncleanEndingWaitedOut,
    /// The wait for each abandoned lock counts from the first proof of that very state. If broken,
    /// it counts from the proof of the first abandoned lock that was seen.
    EachEndingWaitedOut,
    /// An acquire fails if anything has happened to the key since it was seen free. If broken, it
    /// asks for the lock whatever has happened.
    AcquireChecksIndex,
    /// A wait is as long as the longest lock-delay of any holder seen. If broken, it is as long as
    /// this host's own lock-delay.
    LongestLockDelayWaited,
    /// An answer to a request that is no longer waited for is dropped. If broken, it counts as the
    /// answer to the next request of its kind.
    StaleAnswersDropped,
    /// The address's lifetime in the kernel, plus the time by which the kernel may be late, ends
    /// within the lease. If broken, the lifetime is rounded up, and the kernel's lateness is
    /// ignored.
    KernelLifetimeWithinLease,
    /// A lease is as short as the shortest lock-delay that a list of voters may say. If broken, it
    /// stays as long as it was.
    LeaseFollowsList,
    /// A session that has sent a release never leads again, in any process. If broken, it leads
    /// again if the release was not answered, and the next process does not learn that it was sent.
    SpentSessionNeverLeads,
    /// A host that was handed the lock proves that it holds it, like any other, before it leads. If
    /// broken, it trusts the watch, however old the watch's answer is.
    HandedOverLockIsConfirmed,
    /// A session that dies because its daemon died outlives the daemon for long enough that the
    /// kernel has removed the address when the lock-delay is over. If broken, the liveness check
    /// has a shorter TTL.
    LivenessOutlastsKernel,
    /// A leader must be silent for so long before its session is ended that the kernel has removed
    /// its address when the lock-delay is over. If broken, a few missed heartbeats are enough.
    PatienceOutlastsKernel,
    /// A host that hears neither the leader nor anybody else ends no session. If broken, it
    /// considers the leader dead. That costs a healthy leader its address, but does not give the
    /// address to another host too early.
    CutOffDeposesNobody,
    /// What the store shows after it was restored from a snapshot is not acted on before a lock-delay
    /// has passed, and a wait that was over before the restore does not count. If broken, it is
    /// trusted like anything else.
    RestoredStateIsWaitedOut,
    /// A host asks for the lock no earlier than a lock-delay after it last vouched. If broken, only
    /// the proof that nobody holds the lock counts.
    VouchingIsWaitedOut,
    /// A leader relies on the store or on all of its voters. If broken, one of them is enough.
    EveryVoterVouches,
    /// A leader counts with every list of voters that may be in force. If broken, it counts with the
    /// last one that a proof has shown.
    EveryListCounts,
    /// A host that is no voter waits for much longer. If broken, it waits as if it was one.
    UnlistedWaitsLonger,
    /// A leader without a proof gives up before a host that is no voter may take the lock. If
    /// broken, it goes on for as long as its voters answer.
    LeaseWithinUnlistedWait,
    /// A lock that lost its guard while there are voters gets it back before anybody takes it. If
    /// broken, it is taken like a lock without voters.
    GuardIsRestored,
    /// A proof that shows an older lock than one that has overtaken it counts for nothing. If broken, the
    /// leader forgets the lists that it has sent since.
    OvertakenProofIsIgnored,
    /// A list with a short lock-delay is written only over another list, so that a process which finds no
    /// list may take a long lease. If broken, the first list may be short.
    ShortListFollowsList,
    /// A read that shows a direct list, or one of another process, neither starts nor prolongs a lease. If broken, it
    /// does like any other.
    DirectLeaseNeedsWrite,
    /// The answers of the voters prolong only a lease that is live. If broken, they bring one back.
    VouchNeedsLiveLease,
    /// A voter takes a lock that is held only if its list is direct. If broken, it does beside any list.
    TakeoverNeedsDirectList,
    /// It does so no earlier than a lock-delay after it first saw the lock's index. If broken, only its vouch counts.
    TakeoverWaitsForIndex,
    /// It does so no earlier than a lock-delay after it last vouched. If broken, only the index counts.
    TakeoverWaitsForVouch,
    /// A takeover fails if the leader has written since. If broken, it only checks who holds the lock.
    TakeoverChecksIndex,
    /// A host is on a list only if its address is, too. If broken, a clone counts as listed.
    VoterIsOneMachine,
    /// A leader forgets a host whose secret has come back under another name or address. If broken, the
    /// answers count for the old one, which stays on the list.
    SecretHasOneHost,
    /// Every running daemon is known to the leader, and watches the lock. If broken, only candidates are
    /// known, and only hosts with a session watch.
    MemberNeedsNoSession,
    /// A leader that knows that it is ill gives the address up. If broken, it does so only while the store
    /// confirms its lock.
    IllLeaderLetsGo,
    /// A leader whose health has long been unknown gives way to a host that is well. If broken, it counts
    /// as well itself.
    StaleLeaderGivesWay,
    /// A host asks the network before it leads, unless the address was handed to it. If broken, it believes the store.
    NetworkIsAsked,
    /// Once another host has answered, the address must be silent for a lock-delay. If broken, one question is enough.
    SilenceFollowsAnswer,
    /// A leader that reaches nobody on the network of the address says so, and is replaced. If broken, it does not look.
    CutOffLeaderGivesWay,
    /// A leader whose `prefer` check fails hands over to a host that passes. If broken, it stays.
    FailingLeaderHandsOver,
    /// The successor of a failing leader waits for a check interval before it hands over for its
    /// own failure. If broken, it waits no longer than its predecessor did.
    SuccessorWaitsForInterval,
    /// The lock is not handed to a host that would hand it straight back. If broken, every candidate
    /// counts as passing.
    SuccessorPasses,
    /// A first leader waits until the VIP has been silent for as long as a failover takes. If
    /// broken, two probes are enough.
    FirstLeaderWaits,
    /// A reply to a probe lengthens the first leader's wait. If broken, it does not.
    AnswerLengthensWait,
    /// A switchover target runs its wait while another program still holds the VIP on that host. If
    /// broken, the wait starts afterwards.
    NamedHostPrepares,
    /// Only the switchover target runs its wait in advance. If broken, every host does.
    OnlyNamedHostPrepares,
    /// A leader that skipped the wait steps down if another machine claims the VIP. If broken, it
    /// stays.
    PreparedLeaderGivesWay,
    /// A first leader that steps down for a conflict marks the lock vacant. If broken, it releases
    /// the lock.
    TenureIsRetracted,
    /// A process destroys its predecessor's session even if no session record names it. If broken,
    /// that session runs until its TTL.
    PredecessorIsEnded,
    /// A leader acts on the warning that the store is about to lose its quorum. If broken, it
    /// deletes the warning like a request for an unknown host.
    WarningIsHeeded,
    /// A warned leader without voters writes a leader-only voter list. If broken, it removes the
    /// guard.
    WarnedLeaderListsItself,
    /// Only a warned leader writes a leader-only voter list. If broken, any leader without voters
    /// does.
    LoneListNeedsWarning,
    /// A leader-only voter list is never direct. If broken, it is.
    LoneListIsNotDirect,
    /// A leader-only voter list applies once the store has confirmed it. If broken, it applies from
    /// when it is sent.
    LoneListIsConfirmed,
    /// The leader deletes the quorum warning only after its list is confirmed. If broken, it does so
    /// at once.
    WarningWaitsForList,
    /// A quorum warning applies for 30 s. If broken, it applies for the whole tenure.
    WarningExpires,
    /// A quorum warning ends once another host has vouched. If broken, it still applies.
    VoterEndsWarning,
    /// A read that several groups share answers only the groups that asked before it was sent. If
    /// broken, a call joins a read that is under way.
    ReadAnswersEarlierCalls,
    /// A group never gets a session back that it has detached from. If broken, it does if other
    /// groups still use the session.
    LeftSessionIsNotReturned,
    /// A group that gives up a session which other groups use does not end that session. If broken,
    /// it does.
    OneGroupEndsNoOther,
    /// A group has detached from a shared session only when it is proven that the session does not
    /// lock the group's key. If broken, it has detached as soon as it wants to.
    LeavingIsProven,
    /// Alongside vip-manager, a leader refuses a planned move while it still has the VIP. If broken,
    /// it releases the lock when vip-manager has had its time.
    RemainingVipRefusesMove,
    /// A leader that is not moving writes its name back whenever the trigger key says that it is
    /// leaving. If broken, it only does so when it refuses a move.
    VacatedKeyIsRestored,
}
