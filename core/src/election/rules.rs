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
    /// A leader's lease is never longer than the lock-delay. Without this rule, the lease would
    /// last for the session's TTL.
    LeaseWithinLockDelay,
    /// Only a consistent read or a successful acquire proves that this host's session holds the
    /// lock. Without this rule, renewing the session counts as proof too. That is unsafe, because a
    /// Consul server that has lost raft leadership may still accept renewals.
    ConfirmByConsistentRead,
    /// A lease counts from when its request was sent. Without this rule, the lease counts from when
    /// the response arrived.
    LeaseCountsFromRequest,
    /// A leader releases the lock only after the kernel has reported that the VIP is gone. Without
    /// this rule, the leader releases without that report.
    ReleaseAfterVipRemoved,
    /// If the lock becomes free without a release, a standby waits until the last leader's lease
    /// has certainly expired. Without this rule, the standby does not wait.
    AbandonedLockWaitedOut,
    /// If the lock is taken and abandoned again while a standby waits for it, the standby restarts
    /// its wait, from the first consistent read that shows the new state. Without this rule, the
    /// standby keeps counting from the earlier abandonment.
    EachAbandonmentWaitedOut,
    /// An acquire fails if the key has changed since the read that showed the lock as free. Without
    /// this rule, the acquire does not check the key's index.
    AcquireChecksIndex,
    /// A standby waits for the longest lock-delay of any leader that it has seen. Without this
    /// rule, the standby waits only for its own lock-delay.
    LongestLockDelayWaited,
    /// A response to an abandoned request is dropped. Without this rule, it is taken as the
    /// response to the next request of the same kind.
    StaleAnswersDropped,
    /// The VIP's lifetime in the kernel ends within the lease, even if the kernel removes the VIP
    /// late. Without this rule, the lifetime is rounded up and ignores that lateness, and nftables
    /// starts to drop the VIP's packets 1 s late.
    KernelLifetimeWithinLease,
    /// A leader can allow standbys to take over after a shorter wait. It then keeps its own lease
    /// shorter than that wait, from when it sends the permission to the store until the permission
    /// is certainly withdrawn. Without this rule, it would keep its long lease.
    LeaseFollowsList,
    /// A session that has sent a request to release the lock never leads again, because the request
    /// may still take effect later. Without this rule, the session leads again when the release
    /// gets no response, and a restarted daemon is not told of the release.
    SpentSessionNeverLeads,
    /// After a handover, the new leader confirms with a consistent read that it holds the lock.
    /// Without this rule, it would trust a possibly stale watch response.
    HandedOverLockIsConfirmed,
    /// A dead daemon's session must not end too soon: one lock-delay after its end, a standby takes
    /// over, and the kernel must have removed the old VIP by then. Without this rule, the TTL of
    /// the check that ends the session is too short for that.
    LivenessOutlastsKernel,
    /// A standby ends a silent leader's session only after a minimum time without heartbeats. If
    /// the leader's daemon has died, that time plus the lock-delay lets its kernel expire the VIP
    /// before another host adds it. Without this rule, a few missed heartbeats would end the
    /// session.
    HeartbeatTimeoutOutlastsKernel,
    /// A standby that hears neither the leader nor any other machine does not end the leader's
    /// session. Without this rule, the standby considers the leader dead, which deposes a healthy
    /// leader but causes no split brain.
    CutOffHostNeverDeposes,
    /// A host that detects that the store was restored from a snapshot waits for one lock-delay
    /// before it acts. Any wait that it completed before the restore does not count. Without this
    /// rule, the host would act on the restored state at once.
    RestoredStateIsWaitedOut,
    /// A host that has promised the leader not to take the lock requests it no earlier than one
    /// lock-delay after its last promise. Without this rule, the wait counts only from the read
    /// that showed the lock as free.
    VouchingIsWaitedOut,
    /// During a store outage, the leader's lease is extended only if all its voters (the peers that
    /// it has listed in the store) promise not to take the lock. Without this rule, one voter's
    /// promise would suffice.
    EveryVoterVouches,
    /// A write of the voter list may have taken effect although its response is missing. So a
    /// leader needs the promises of the voters on every list that may be in the store. Without this
    /// rule, it considers only the last list that the store has acknowledged.
    EveryListApplies,
    /// A leader can keep the VIP for 10 minutes without the store, as long as the peers that it has
    /// listed (its voters) keep promising not to take the lock. An unlisted host cannot tell when
    /// they stop, so it waits 10 minutes before it takes a lost leader's lock. Without this rule,
    /// it would wait no longer than a voter.
    UnlistedWaitsLonger,
    /// The voters' promises extend a lease for less than 10 minutes (the vouching limit) after the
    /// store last confirmed the lock. After that time, a host that is not a voter may take the
    /// lock. Without this rule, the lease lasts as long as the voters reply.
    LeaseWithinUnlistedWait,
    /// If another program overwrites the lock, the lock's reference to the leader's voter list is
    /// restored before any host takes it. Without this rule, hosts would not know that voters may
    /// still be extending the leader's lease.
    GuardIsRestored,
    /// A leader ignores a read of the lock that arrives out of order and shows an older state than
    /// it already knows. Without this rule, the leader returns to that state, and forgets the voter
    /// lists that it has written since.
    StaleConfirmationIsIgnored,
    /// A leader's first voter list never enables the fast takeover, which needs a short lease.
    /// Without this rule, a daemon could restart with that write in flight, find no list, and take
    /// a long lease just before the write lands.
    ShortListFollowsList,
    /// While the voter list lets a standby take a lock that is still held (the fast takeover),
    /// reading the lock neither starts nor extends a lease, because a takeover may be in flight.
    /// The same applies under a list that another process wrote. Without this rule, such a read
    /// grants a lease too.
    FastTakeoverLeaseNeedsWrite,
    /// The peers' promises not to take the lock extend the leader's lease only while that lease is
    /// still valid. Without this rule, they also revive an expired lease.
    VouchNeedsLiveLease,
    /// A standby may take the lock away from a live session only if the leader has allowed this in
    /// its stored list of voters. Without this rule, being on that list would be enough.
    TakeoverNeedsFastList,
    /// A standby takes a lock that is still held no earlier than one lock-delay after it saw the
    /// lock's last change, because each write by the leader renews the lease. Without this rule,
    /// the standby counts only from its last reply to a heartbeat.
    TakeoverWaitsForIndex,
    /// A standby takes the lock away from a silent leader only when one lock-delay has passed since
    /// it last replied to a heartbeat, as that reply promised. Without this rule, it would count
    /// only from the lock's last change.
    TakeoverWaitsForVouch,
    /// A fast takeover fails if the lock's index has changed, as it does when the leader writes.
    /// Without this rule, the takeover checks only which session holds the lock.
    TakeoverChecksIndex,
    /// A host considers itself to be on the leader's voter list only if its name, machine id and IP
    /// address all match. Without this rule, the address would be ignored, and a cloned VM would
    /// mistake itself for the original.
    VoterIsOneMachine,
    /// Each host signs its replies with its own secret. If a known secret reappears under another
    /// name or address, the leader forgets the old host. Without this rule, the new host's replies
    /// are credited to the old one, which therefore remains a voter.
    SecretHasOneHost,
    /// Every running daemon registers itself in the store and watches the lock, even if it cannot
    /// lead or has no session. Without this rule, the leader would not know the hosts that are
    /// unfit to lead, and only hosts with a session would watch the lock.
    MemberNeedsNoSession,
    /// A leader that knows that it is unhealthy gives up the VIP. Without this rule, it does so
    /// only while the store confirms its lock.
    UnhealthyLeaderStepsDown,
    /// A leader that has long had no result from its health check steps down in favour of a healthy
    /// host. Without this rule, such a leader would count as healthy.
    StaleLeaderStepsDown,
    /// A host probes the VIP before it leads, except after a handover. Without this rule, the host
    /// relies on the store alone.
    VipIsProbed,
    /// If another host has answered a probe of the VIP, this host leads only after its probes have
    /// gone unanswered for one lock-delay. Without this rule, one unanswered probe would suffice.
    SilenceFollowsAnswer,
    /// A leader that reaches no machine on the VIP's network reports that, and is replaced. Without
    /// this rule, the leader does not check its connectivity.
    CutOffLeaderStepsDown,
    /// A leader whose check fails under `health-mode: prefer` hands over to a host whose check
    /// passes. Without this rule, it keeps leading.
    FailingLeaderHandsOver,
    /// With `health-mode: prefer`, a host that took over from a leader with a failing check waits
    /// for one check interval before it hands over because its own check fails. The other hosts'
    /// checks may just not have noticed the same failure yet. Without this rule, it waits no longer
    /// than its predecessor did.
    SuccessorWaitsForInterval,
    /// The lock is not handed to a host whose check fails too, and which would hand it straight
    /// back. Without this rule, every candidate is treated as passing.
    SuccessorPasses,
    /// If a group's lock key is new, the key may be mistyped, and another group may own the VIP. So
    /// the first leader waits until its probes of the VIP have gone unanswered for as long as a
    /// failover takes. Without this rule, two unanswered probes would suffice.
    FirstLeaderWaits,
    /// Before a host leads under a new trigger key, it waits until the VIP stops answering probes.
    /// If some machine has answered, that wait gets longer. Without this rule, it does not.
    AnswerLengthensWait,
    /// A new group's first leader must probe the VIP for a while before it leads. In a migration
    /// from a program such as keepalived, the host that the operator has chosen runs these probes
    /// in advance, while that program still holds the VIP on the same host. Without this rule,
    /// probing would start only after the program has removed the VIP.
    NamedHostPrepares,
    /// Only a host named in a switchover may do the wait for a new trigger key in advance, while
    /// another program still holds the VIP on that host. Without this rule, every host may.
    OnlyNamedHostPrepares,
    /// A new group's first leader normally waits until probes show that the VIP is unused. If an
    /// operator has let it skip that wait, it steps down when another machine claims the VIP.
    /// Without this rule, it would keep leading.
    PreparedLeaderStepsDown,
    /// If the first leader of a new trigger key steps down because another machine has the VIP, it
    /// marks the lock as vacant, so that the next host must wait and probe too. Without this rule,
    /// it releases the lock, which lets the next host lead at once.
    TenureIsRetracted,
    /// A restarted daemon destroys the previous process's session, even if the file with that
    /// session's id is lost. Without this rule, the old session would live until its TTL expires.
    PredecessorIsEnded,
    /// A leader acts on the warning that the store is about to lose its quorum, which arrives as a
    /// switchover request with a reserved target. Without this rule, the leader takes the target
    /// for an unknown host, and deletes the request.
    WarningIsHandled,
    /// A leader is warned before a planned shutdown costs the store its quorum. If it has no peers
    /// to extend its lease, it then writes a voter list that names only itself, which lets it keep
    /// the VIP during the outage. Without this rule, it would write no such list.
    WarnedLeaderListsItself,
    /// A leader lists itself as its only voter, which makes all other hosts wait for minutes if it
    /// fails, only after a warning that the store is about to lose its quorum. Without this rule,
    /// any leader without voters does so.
    LeaderOnlyListNeedsWarning,
    /// A leader whose voter list names no other host never allows the fast takeover, in which a
    /// standby takes a lock that is still held. Without this rule, such a list could allow it.
    LeaderOnlyListIsNotFast,
    /// A leader relies on a voter list that names only itself once the store has acknowledged the
    /// write. Without this rule, it relies on the list as soon as it has sent it.
    LeaderOnlyListIsConfirmed,
    /// Before a machine stops a store server that the quorum needs, it writes a warning key, and
    /// waits until the leader deletes that key. The leader deletes it only once the store has
    /// accepted the voter list that lets it keep the VIP during the outage. Without this rule, it
    /// would delete the key at once.
    WarningWaitsForList,
    /// A warning to the leader that the store is about to lose its quorum expires after 30 s.
    /// Without this rule, it applies for as long as that host leads.
    WarningExpires,
    /// A leader that has no peers prepares for an announced store outage by writing a voter list
    /// that names only itself. Once a peer replies to its heartbeats, the leader disregards the
    /// announcement, because that peer can extend its lease instead. Without this rule, it would
    /// write such a list again if the peer went silent.
    VoterEndsWarning,
    /// A read that several groups share serves only the groups that requested it before it was
    /// sent. Without this rule, a group may join a read that is already in flight.
    ReadAnswersEarlierCalls,
    /// A group that has left a session shared with other groups never uses that session again.
    /// Without this rule, it could rejoin the session, which the other groups keep alive.
    DetachedSessionIsNotReused,
    /// A group that gives up a session does not destroy the session while other groups use it.
    /// Without this rule, it does.
    OneGroupEndsNoOther,
    /// Several groups can share one session. A group that stops using such a session waits for the
    /// store to confirm that the session does not hold this group's lock. Without this rule, the
    /// group would skip that confirmation.
    DetachIsConfirmed,
    /// Alongside vip-manager, a leader refuses a planned move if vip-manager has not removed the
    /// VIP in time. Without this rule, the leader releases the lock anyway.
    RemainingVipRefusesMove,
    /// Before a planned move, the leader appends `(leaving)` to its name in the lock, so that
    /// vip-manager removes the VIP. If it finds that suffix while no move is pending, for example
    /// after a restart, it removes the suffix. Without this rule, it would do so only right after
    /// refusing a move.
    VacatedKeyIsRestored,
    /// A host that would not get the VIP, because its vip-manager is stopped, ranks below all other
    /// candidates. Without this rule, it keeps its priority.
    StoppedVipManagerRanksLast,
    /// A leader whose vip-manager is stopped hands over once the VIP has been absent for a while.
    /// Without this rule, it keeps the lock.
    LeaderWithoutVipHandsOver,
    /// While a group is paused, no other host takes the lock from the paused leader, even if that
    /// leader is gone. Without this rule, standbys ignore the pause.
    PauseReservesLock,
    /// While a group is paused, its leader does not step down for its health or for a better host.
    /// Without this rule, it does.
    PausedLeaderStays,
    /// A paused leader that has lost the lock takes it again, even if its health check fails.
    /// Without this rule, the VIP stays down until the check passes.
    PausedLeaderReturns,
    /// While a group is paused, its leader hands over only for a switchover or a drain. Without
    /// this rule, it also does so when it stops, or cannot hold the VIP.
    PausePreventsHandover,
    /// Each leader of a paused group records its name in the pause's key. Without this rule, only
    /// the first one does, and gets the VIP back from its successor if the lock is deleted.
    PauseFollowsLeader,
    /// A restarted leader of a paused group reads the pause before it acts on a failed health
    /// check. Without this rule, it steps down if the check's result comes first.
    PauseIsReadFirst,
    /// A leader adds the VIP only after `before-leader` has succeeded. Without this rule, it does
    /// so as soon as the hook has started.
    VipWaitsForHook,
    /// `before-leader` runs again after a lease has ended, because another host may have led since.
    /// Without this rule, an earlier success still counts.
    EachTenureRunsHook,
    /// A hook starts only after the kernel has reported that the VIP is gone. Without this rule,
    /// clients may still reach the service while `before-standby` runs.
    HookWaitsForVipRemoval,
    /// A running hook is killed when the lease ends. Without this rule, it runs on while another
    /// host leads.
    HookEndsWithLease,
    /// A leader passes the lock on only after `before-standby` has ended. Without this rule, it
    /// does so as soon as the hook has started.
    LockWaitsForHook,
    /// A switchover, drain or preemption is cancelled if `before-standby` fails. Without this rule,
    /// the lock passes on anyway.
    FailedHookCancelsMove,
    /// After a cancelled move, `before-leader` must succeed again before the VIP is restored.
    /// Without this rule, the VIP returns to a service that may be half demoted.
    CancelledMoveRunsHook,
}
