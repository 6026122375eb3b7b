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
    /// Only a consistent read or a successful acquire proves that this host's session holds the
    /// lock. If this rule is broken, renewing the session counts as proof too. That is unsafe,
    /// because a Consul server that has lost raft leadership may still accept renewals.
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
    /// If the lock is taken and abandoned again while a standby waits for it, the standby restarts
    /// its wait, from the first consistent read that shows the new state. If broken, the standby
    /// keeps counting from the earlier abandonment.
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
    /// The VIP's lifetime in the kernel ends within the lease, even if the kernel removes the VIP
    /// late. If this rule is broken, the lifetime is rounded up and ignores that lateness, and
    /// nftables starts to drop the VIP's packets 1 s late.
    KernelLifetimeWithinLease,
    /// Once a leader has sent the store a voter list that lets standbys take over after the short
    /// lock-delay, it limits its own lease to that delay, for as long as the list may be active. If
    /// broken, the leader keeps its long lease.
    LeaseFollowsList,
    /// A session that has sent a request to release the lock never leads again, because the request
    /// may still take effect later. If broken, the session leads again when the release gets no
    /// response, and a restarted daemon is not told of the release.
    SpentSessionNeverLeads,
    /// A host that is handed the lock verifies that with a consistent read before it leads. If
    /// broken, the host trusts a watch response, however stale.
    HandedOverLockIsConfirmed,
    /// A dead daemon's session must not end too soon: one lock-delay after its end, a standby takes
    /// over, and the kernel must have removed the old VIP by then. If broken, the TTL of the check
    /// that ends the session is too short for that.
    LivenessOutlastsKernel,
    /// A standby waits long enough for missing heartbeats before it ends the leader's session. One
    /// lock-delay after that it takes over, and the kernel must have removed the old VIP by then.
    /// If broken, a few missed heartbeats suffice.
    HeartbeatTimeoutOutlastsKernel,
    /// A standby that hears neither the leader nor any other machine does not end the leader's
    /// session. If broken, the standby considers the leader dead, which deposes a healthy leader
    /// but causes no split brain.
    CutOffHostNeverDeposes,
    /// After detecting that the store was restored from a snapshot, a host waits for a lock-delay,
    /// even if it had completed a wait before the restore. If broken, the host acts on the restored
    /// state at once.
    RestoredStateIsWaitedOut,
    /// A host that has promised the leader not to take the lock requests it no earlier than one
    /// lock-delay after its last promise. If broken, the wait counts only from the read that showed
    /// the lock as free.
    VouchingIsWaitedOut,
    /// While the store does not confirm the leader's lock, the lease is extended only if every
    /// voter promises not to take the lock. If broken, one voter's promise suffices.
    EveryVoterVouches,
    /// A write of the voter list may have taken effect although its response is missing. So a
    /// leader needs the promises of the voters on every list that may be in the store. If broken,
    /// it considers only the last list that the store has acknowledged.
    EveryListApplies,
    /// A host that is not among the leader's voters waits for 10 minutes (the vouching limit)
    /// before it takes the lock, because the leader may keep the VIP that long without the store.
    /// If broken, the host waits only as long as a voter.
    UnlistedWaitsLonger,
    /// The voters' promises extend a lease for less than 10 minutes (the vouching limit) after the
    /// store last confirmed the lock. After that time, a host that is not a voter may take the
    /// lock. If broken, the lease lasts as long as the voters reply.
    LeaseWithinUnlistedWait,
    /// The lock normally records the number of the leader's voter list. If a list exists but that
    /// number has been overwritten, it is written back before any host takes the lock. If broken,
    /// the lock is taken as if the leader had no voters.
    GuardIsRestored,
    /// A leader ignores a read of the lock that arrives out of order and shows an older state than
    /// it already knows. If broken, the leader returns to that state, and forgets the voter lists
    /// that it has written since.
    StaleConfirmationIsIgnored,
    /// A leader's first voter list never has the short lock-delay; only a list that replaces
    /// another may. A restarted daemon that finds no list then knows that no short one is about to
    /// arrive, and may take a long lease. If broken, the first list may have the short lock-delay.
    ShortListFollowsList,
    /// While the voter list lets a standby take a lock that is still held (the fast takeover),
    /// reading the lock neither starts nor extends a lease, because a takeover may be in flight.
    /// The same applies under a list that another process wrote. If broken, such a read grants a
    /// lease too.
    FastTakeoverLeaseNeedsWrite,
    /// The peers' promises not to take the lock extend the leader's lease only while that lease is
    /// still valid. If broken, they also revive an expired lease.
    VouchNeedsLiveLease,
    /// A standby takes the lock from a session that still holds it only if the leader has allowed
    /// that in its voter list. If broken, any listed standby does so, whatever the list says.
    TakeoverNeedsFastList,
    /// A standby takes a lock that is still held no earlier than one lock-delay after it saw the
    /// lock's last change, because each write by the leader renews the lease. If broken, the
    /// standby counts only from its last reply to a heartbeat.
    TakeoverWaitsForIndex,
    /// A standby takes a lock that is still held no earlier than one lock-delay after it last
    /// promised the leader not to. If broken, the standby counts only from when it saw the lock's
    /// last change.
    TakeoverWaitsForVouch,
    /// A fast takeover fails if the lock's index has changed, as it does when the leader writes. If
    /// broken, the takeover checks only which session holds the lock.
    TakeoverChecksIndex,
    /// A host considers itself one of the leader's voters only if the list has its IP address, as
    /// well as its name and machine id. If broken, a cloned machine takes itself for the voter that
    /// it was cloned from.
    VoterIsOneMachine,
    /// Each host signs its replies with its own secret. If a known secret reappears under another
    /// name or address, the leader forgets the old host. If broken, the new host's replies are
    /// credited to the old one, which therefore remains a voter.
    SecretHasOneHost,
    /// Every running daemon registers with the leader and watches the lock, even if it cannot lead
    /// and has no session. If broken, the leader knows only the hosts that are fit to lead, and
    /// only hosts with a session watch the lock.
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
    /// With `health-mode: prefer`, a host that took over from a leader with a failing check waits
    /// for one check interval before it hands over because its own check fails. The other hosts'
    /// checks may just not have noticed the same failure yet. If broken, it waits no longer than
    /// its predecessor did.
    SuccessorWaitsForInterval,
    /// The lock is not handed to a host whose check fails too, and which would hand it straight
    /// back. If broken, every candidate is treated as passing.
    SuccessorPasses,
    /// The first host to lead under a new trigger key waits until the VIP has answered no probe for
    /// as long as a failover takes, in case another group owns the VIP. If broken, two unanswered
    /// probes are enough.
    FirstLeaderWaits,
    /// Before a host leads under a new trigger key, it waits until the VIP stops answering probes.
    /// If some machine has answered, that wait gets longer. If broken, it does not.
    AnswerLengthensWait,
    /// Before a host leads under a new trigger key, it must wait and probe the VIP. A host named in
    /// a switchover does so in advance, while another program, such as keepalived, still holds the
    /// VIP on that host. If broken, the wait starts only after that program has removed the VIP.
    NamedHostPrepares,
    /// Only a host named in a switchover may do the wait for a new trigger key in advance, while
    /// another program still holds the VIP on that host. If broken, every host may.
    OnlyNamedHostPrepares,
    /// A host that leads under a new trigger key without the usual wait for the VIP to be silent
    /// steps down if another machine claims the VIP. If broken, it keeps leading.
    PreparedLeaderStepsDown,
    /// If the first leader of a new trigger key steps down because another machine has the VIP, it
    /// marks the lock as vacant, so that the next host must wait and probe too. If broken, it
    /// releases the lock, which lets the next host lead at once.
    TenureIsRetracted,
    /// A restarted daemon destroys the previous process's session even if the file that records
    /// that session is lost. If broken, the session lasts until its TTL expires.
    PredecessorIsEnded,
    /// A leader acts on the warning that the store is about to lose its quorum, which arrives as a
    /// switchover request with a reserved target. If broken, the leader takes the target for an
    /// unknown host, and deletes the request.
    WarningIsHandled,
    /// If a leader without voters is warned that the store is about to lose its quorum, it writes a
    /// voter list that names only itself. That lets it keep the VIP during the outage. If broken,
    /// it writes no list.
    WarnedLeaderListsItself,
    /// A leader lists itself as its only voter, which makes all other hosts wait for minutes if it
    /// fails, only after a warning that the store is about to lose its quorum. If broken, any
    /// leader without voters does so.
    LeaderOnlyListNeedsWarning,
    /// A voter list that names only the leader never permits a fast takeover, in which a standby
    /// takes a lock that is still held. If broken, it does.
    LeaderOnlyListIsNotFast,
    /// A leader relies on a voter list that names only itself once the store has acknowledged the
    /// write. If broken, it relies on the list as soon as it has sent it.
    LeaderOnlyListIsConfirmed,
    /// A leader that is warned of an imminent loss of the store's quorum acknowledges the warning
    /// by deleting it. It does so only after its voter list, which lets it outlast the outage, is
    /// safely in the store. If broken, it deletes the warning at once.
    WarningWaitsForList,
    /// A warning to the leader that the store is about to lose its quorum expires after 30 s. If
    /// broken, it applies for as long as that host leads.
    WarningExpires,
    /// A leader that was warned of an imminent loss of the store's quorum drops the warning once
    /// another host acts as its voter, since it can then outlast the outage in the usual way. If
    /// broken, the warning still applies.
    VoterEndsWarning,
    /// A read that several groups share serves only the groups that requested it before it was
    /// sent. If broken, a group may join a read that is already in flight.
    ReadAnswersEarlierCalls,
    /// A group that has stopped using a session shared with other groups is never given that
    /// session again. If broken, it gets the session back as long as other groups keep it alive.
    DetachedSessionIsNotReused,
    /// A group that gives up a session does not destroy the session while other groups use it. If
    /// broken, it does.
    OneGroupEndsNoOther,
    /// A group that leaves a session shared with other groups has finished only once the store has
    /// shown that the session does not hold the group's lock. If broken, the group finishes without
    /// that check.
    DetachIsConfirmed,
    /// Alongside vip-manager, a leader refuses a planned move if vip-manager has not removed the
    /// VIP in time. If broken, the leader releases the lock anyway.
    RemainingVipRefusesMove,
    /// During a planned move, a leader appends `(leaving)` to its name in the trigger key, so that
    /// vip-manager removes the VIP. Whenever it finds that suffix while no move is pending, it
    /// writes its plain name back. If broken, it does so only when it refuses a move.
    VacatedKeyIsRestored,
}
