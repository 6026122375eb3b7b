//! Pure: names for the rules on which the safety argument rests.
//!
//! The daemon always follows all rules; no flag, variable or file can disable one. The names let
//! the simulation break one rule at a time
//! ([`LeaseParams::breaking`](super::lease::LeaseParams::breaking)), to show that its checks detect
//! the resulting fault.

/// A rule of the election. Breaking one may cause a split brain, depose a healthy leader, or leave
/// a group without a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rule {
    /// A lease is never longer than the lock-delay. If broken, the lease lasts for the session's
    /// TTL.
    LeaseWithinLockDelay,
    /// Only a consistent read or an acquire confirms that this host's session holds the lock. If
    /// broken, a session renewal is a confirmation too, although a deposed raft leader of Consul
    /// may still accept renewals.
    ConfirmByConsistentRead,
    /// A lease counts from when its request was sent. If broken, the lease counts from when the
    /// response arrived.
    LeaseCountsFromRequest,
    /// A leader releases the lock only after the kernel has reported that the VIP is gone. If
    /// broken, the leader releases without that report.
    ReleaseAfterVipRemoved,
    /// If the lock becomes free without a release, a standby waits until the last leader's lease
    /// has certainly expired. If broken, the standby does not wait.
    AbandonedLockWaitedOut,
    /// The wait for an abandoned lock counts from the first consistent read that shows that exact
    /// state. If broken, the wait is not restarted when the lock is abandoned again.
    EachAbandonmentWaitedOut,
    /// An acquire fails if the key has changed since the read that showed the lock as free. If
    /// broken, the acquire does not check the key's index.
    AcquireChecksIndex,
    /// A standby waits for the longest lock-delay of any leader that it has seen. If broken, the
    /// standby waits only for its own lock-delay.
    LongestLockDelayWaited,
    /// A response to an abandoned request is dropped. If broken, it is taken as the response to the
    /// next request of the same kind.
    StaleAnswersDropped,
    /// The VIP's lifetime, plus the time by which the kernel may be late, ends within the lease. If
    /// broken, the lifetime is rounded up without allowing for lateness, and the fence mutes the
    /// VIP 1 s late.
    KernelLifetimeWithinLease,
    /// A leader uses the short lease whenever a voter list that states the short lock-delay may be
    /// active. If broken, the leader keeps its long lease.
    LeaseFollowsList,
    /// No process leads with a session that has sent a release. If broken, the session leads again
    /// if the release got no response, and the next process does not learn of the release.
    SpentSessionNeverLeads,
    /// The successor in a handover needs a confirmation of its own before it leads. If broken, the
    /// successor trusts a watch response, however stale.
    HandedOverLockIsConfirmed,
    /// A dead daemon's session lasts long enough that the kernel has removed the VIP by the end of
    /// the following lock-delay. If broken, the liveness check has too short a TTL for that.
    LivenessOutlastsKernel,
    /// The heartbeat timeout, after which a standby ends the leader's session, is long enough that
    /// the kernel has removed the VIP by the end of the following lock-delay. If broken, a few
    /// missed heartbeats suffice.
    HeartbeatTimeoutOutlastsKernel,
    /// A standby that hears neither the leader nor any other machine does not end the leader's
    /// session. If broken, the standby considers the leader dead, which deposes a healthy leader
    /// but causes no split brain.
    CutOffHostNeverDeposes,
    /// After detecting that the store was restored from a snapshot, a host waits for a lock-delay,
    /// even if it had completed a wait before the restore. If broken, the host acts on the restored
    /// state at once.
    RestoredStateIsWaitedOut,
    /// A voter requests the lock no earlier than one lock-delay after it last vouched for the
    /// leader. If broken, the wait counts only from the read that showed the lock as free.
    VouchingIsWaitedOut,
    /// Without a confirmation from the store, a lease is extended only if all voters vouch. If
    /// broken, one voter suffices.
    EveryVoterVouches,
    /// A leader needs the promises of the voters on every voter list that may be active. If broken,
    /// it considers only the last list that the store has confirmed.
    EveryListApplies,
    /// A host that is not on the voter list waits for the whole vouching limit before it takes the
    /// lock. If broken, the host waits only as long as a voter.
    UnlistedWaitsLonger,
    /// Without a confirmation from the store, a lease ends before the vouching limit, after which a
    /// host that is not a voter may take the lock. If broken, the lease lasts as long as the voters
    /// reply.
    LeaseWithinUnlistedWait,
    /// If a voter list exists but the lock has lost its guard (the list's number), the guard is
    /// restored before any host takes the lock. If broken, the lock is taken as if there were no
    /// voters.
    GuardIsRestored,
    /// A confirmation that arrives out of order, and shows an older state of the lock, is ignored.
    /// If broken, the leader forgets the voter lists that it has sent since that state.
    StaleConfirmationIsIgnored,
    /// A voter list with the short lock-delay only ever replaces another list, so that a restarted
    /// process which finds no list may safely take a long lease. If broken, the first list may have
    /// the short lock-delay.
    ShortListFollowsList,
    /// A read neither starts nor extends a lease if it shows a voter list that permits a fast
    /// takeover, or a list that another process wrote. If broken, such a read grants a lease too.
    FastTakeoverLeaseNeedsWrite,
    /// The voters' promises extend only a lease that has not expired. If broken, they revive an
    /// expired lease.
    VouchNeedsLiveLease,
    /// A voter takes a lock that is still held only if the voter list permits a fast takeover. If
    /// broken, the voter does so under any list.
    TakeoverNeedsFastList,
    /// A fast takeover happens no earlier than one lock-delay after the voter first saw the lock's
    /// current index. If broken, the voter waits only from its last promise.
    TakeoverWaitsForIndex,
    /// A fast takeover happens no earlier than one lock-delay after the voter last vouched. If
    /// broken, the voter waits only from when it first saw the lock's index.
    TakeoverWaitsForVouch,
    /// A fast takeover fails if the lock's index has changed, as it does when the leader writes. If
    /// broken, the takeover checks only which session holds the lock.
    TakeoverChecksIndex,
    /// A host considers itself a voter only if the voter list also has its IP address. If broken, a
    /// clone of a voter considers itself listed.
    VoterIsOneMachine,
    /// A leader forgets a host whose secret reappears under another name or address. If broken,
    /// replies signed with that secret are credited to the old host, which stays on the voter list.
    SecretHasOneHost,
    /// Every running daemon is known to the leader and watches the lock, even without a session. If
    /// broken, only candidates are known, and only hosts with a session watch.
    MemberNeedsNoSession,
    /// A leader that knows that it is unhealthy gives up the VIP. If broken, it does so only while
    /// the store confirms its lock.
    UnhealthyLeaderStepsDown,
    /// A leader whose health has long been unknown steps down for a healthy host. If broken, the
    /// leader is treated as healthy.
    StaleLeaderStepsDown,
    /// A host probes the VIP before it leads, except after a handover. If broken, the host relies
    /// on the store alone.
    VipIsProbed,
    /// Once another host has answered for the VIP, probes must go unanswered for a lock-delay
    /// before this host leads. If broken, one unanswered probe suffices.
    SilenceFollowsAnswer,
    /// A leader that reaches no machine on the VIP's network reports that, and is replaced. If
    /// broken, the leader does not check its connectivity.
    CutOffLeaderStepsDown,
    /// A leader whose check fails under `health-mode: prefer` hands over to a host whose check
    /// passes. If broken, it keeps leading.
    FailingLeaderHandsOver,
    /// The successor of a failing leader waits for a check interval before it hands over for its
    /// own failure. If broken, it waits no longer than its predecessor did.
    SuccessorWaitsForInterval,
    /// The lock is not handed to a host whose check fails too, and which would hand it straight
    /// back. If broken, every candidate is treated as passing.
    SuccessorPasses,
    /// The first leader of a new key waits until probes of the VIP have gone unanswered for as long
    /// as a failover takes. If broken, two probes are enough.
    FirstLeaderWaits,
    /// A reply to a probe lengthens the first leader's wait. If broken, it does not.
    AnswerLengthensWait,
    /// A switchover target performs the first leader's wait in advance, while another program still
    /// holds the VIP on that host. If broken, the wait starts only after that program has removed
    /// the VIP.
    NamedHostPrepares,
    /// Only the switchover target performs the first leader's wait in advance. If broken, every
    /// host does.
    OnlyNamedHostPrepares,
    /// A first leader that skipped its wait steps down if another machine claims the VIP. If
    /// broken, it keeps leading.
    PreparedLeaderStepsDown,
    /// A first leader that steps down for a conflict marks the lock vacant. If broken, it releases
    /// the lock.
    TenureIsRetracted,
    /// A process destroys the previous process's session even if no session record names it. If
    /// broken, that session lasts until its TTL expires.
    PredecessorIsEnded,
    /// A leader acts on the warning that the store is about to lose its quorum. If broken, it
    /// deletes the warning like a switchover request for an unknown host.
    WarningIsHandled,
    /// A leader without voters that is warned of an imminent loss of quorum writes a leader-only
    /// voter list. If broken, it leaves the lock unguarded.
    WarnedLeaderListsItself,
    /// A leader writes a leader-only voter list only after being warned of an imminent loss of
    /// quorum. If broken, any leader without voters does.
    LeaderOnlyListNeedsWarning,
    /// A leader-only voter list never permits a fast takeover. If broken, it does.
    LeaderOnlyListIsNotFast,
    /// A leader-only voter list applies once the store has confirmed it. If broken, it applies from
    /// when it is sent.
    LeaderOnlyListIsConfirmed,
    /// The leader deletes the warning of an imminent loss of quorum only after the store has
    /// confirmed its voter list. If broken, it deletes the warning at once.
    WarningWaitsForList,
    /// A warning of an imminent loss of quorum expires after 30 s. If broken, it applies for the
    /// whole tenure.
    WarningExpires,
    /// A warning of an imminent loss of quorum ends once another host has vouched for the leader.
    /// If broken, the warning still applies.
    VoterEndsWarning,
    /// A read that several groups share serves only the groups that requested it before it was
    /// sent. If broken, a group may join a read that is already in flight.
    ReadAnswersEarlierCalls,
    /// A group never gets back a shared session from which it has detached. If broken, it does if
    /// other groups still use the session.
    DetachedSessionIsNotReused,
    /// A group that gives up a session does not destroy the session while other groups use it. If
    /// broken, it does.
    OneGroupEndsNoOther,
    /// A group has detached from a shared session only once the store has shown that the session
    /// does not hold the group's lock. If broken, detaching completes without that check.
    DetachIsConfirmed,
    /// Alongside vip-manager, a leader refuses a planned move if vip-manager has not removed the
    /// VIP in time. If broken, the leader releases the lock anyway.
    RemainingVipRefusesMove,
    /// A leader with no planned move pending writes its name back whenever the trigger key shows it
    /// as `(leaving)`. If broken, it does so only when it refuses a move.
    VacatedKeyIsRestored,
}
