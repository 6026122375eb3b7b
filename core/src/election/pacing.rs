//! Pure: the intervals, timeouts and limits that depend on how many groups a process has.
//!
//! The groups of a process share its store requests, heartbeat socket and threads. With more
//! groups, each group uses longer timeouts and sends less. Safety does not depend on any of these
//! fields.

use core::time::Duration;

/// The intervals, timeouts and limits of one group. They are fixed when the group starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// How long a leader waits for the store to confirm its lock before it sends another request,
    /// as a multiple of the usual interval between such requests. With several groups, a request
    /// may be queued behind those of the others.
    pub confirm_timeout_intervals: u32,
    /// Whether the leaders of all groups ask the store to confirm their locks at the same instants,
    /// so that the requests can be batched.
    pub aligns_confirms: bool,
    /// Whether all groups renew their sessions at the same instants, so that the renewals can be
    /// batched.
    pub aligns_renewals: bool,
    /// Into how many batches the groups' periodic lock checks are divided; at least 1. Each batch
    /// is sent at its own instant within the interval, so more slots spread the load on the store.
    pub confirm_slots: u32,
    /// Whether a leader checks its lock in the store less often while its voters reply to its
    /// heartbeats, since those replies extend its lease too. This works only if the replies are
    /// frequent.
    pub relaxes_confirms: bool,
    /// The upper limit on the timeout of a store request that may be queued behind those of all
    /// other groups. Below the limit, that timeout grows with the lock-delay. If `None`, such
    /// requests get no extra time.
    pub longest_queue: Option<Duration>,
    /// The timeout for writing the key that advertises this host as a candidate for leadership.
    pub entry_timeout: Duration,
    /// The timeout of a handover or release. No host has the VIP during that time, but giving up
    /// earlier would make all hosts wait for the lock-delay.
    pub handover_timeout: Duration,
    /// The timeout for the two requests with which a stopping standby withdraws as a candidate and
    /// then reads the lock. The read detects a lock that was handed to it at the last moment. If it
    /// timed out too early, that lock would stay held until the session ends.
    pub withdraw_timeout: Duration,
    /// How long a watch (blocking query) may stay open, as a multiple of the lock-delay. Applies
    /// only if that is longer than the default. Long watches save load, because each one that times
    /// out costs the store as much as a leader's check of its lock.
    pub watch_lock_delays: u32,
    /// Whether the lock is also watched through the store's raft leader, which learns of changes
    /// first.
    pub watches_through_leader: bool,
    /// If set, candidates of equal priority try to acquire a free lock in turn, this far apart. If
    /// all hosts tried for all locks at once, most requests would be wasted.
    pub equal_candidate_pause: Option<Duration>,

    /// Whether a leader must get a permit from a process-wide pool before it gives up its lock. The
    /// pool limits how many groups hand over at once.
    pub handover_needs_permit: bool,
    /// Whether a standby that is stopping must also get a permit from the process-wide pool that
    /// limits concurrent handovers.
    pub leaving_needs_permit: bool,
    /// Whether a leader that has handed over waits for the successor to acknowledge that it has the
    /// VIP.
    pub waits_for_acknowledgement: bool,
    /// Whether a stopping host deletes the key that advertises it as running but unable to lead
    /// (its member entry). If not, the leader deletes the key, which lets the host stop sooner.
    pub deletes_member_entry: bool,
    /// The longest time for which a standby keeps answering heartbeats after it is told to stop.
    /// `None` if it stops at once.
    ///
    /// Stopping all groups of a host slows the store down, and a leader's short lease could then
    /// expire. The delay gives such leaders time to switch to a long lease first.
    pub stop_notice: Option<Duration>,

    /// Whether the process's socket sends one heartbeat for all groups.
    pub shares_heartbeats: bool,
    /// If set, the group's state machine sends a heartbeat only at about this interval, to save CPU
    /// time. The UDP socket that all groups share repeats the heartbeat in between. That socket
    /// also passes only some of the incoming heartbeats on to the state machine.
    pub own_beat_interval: Option<Duration>,
    /// Whether the group takes part in vouching, if the host supports it. As a standby, the host
    /// then promises the leader not to take the lock. As the leader, it extends its lease by such
    /// promises.
    pub vouches: bool,
    /// A multiplier for two of the leader's timers: how long a voter may leave heartbeats
    /// unanswered, and the minimum time between two changes of the list of voters.
    pub voter_time_factor: u32,
    /// When a leader picks its successor, it skips voters that have stopped replying to its
    /// heartbeats. This is the minimum time without a reply after which a voter is skipped.
    pub min_voter_silence: Duration,
    /// Whether a leader that wants to step down first asks its possible successors whether they are
    /// there. A process with many groups passes a query to only some of them, and may not answer.
    pub calls_roll: bool,

    /// Whether the leader may use the short lease that a fast takeover needs. Every heartbeat reply
    /// must extend such a lease, so this is false if the process has too many groups to handle each
    /// reply.
    pub allows_short_lease: bool,

    /// The longest time for which the driver's event loop sleeps.
    pub loop_interval: Duration,
    /// How long publishing the status may be deferred if the only new events are datagrams from
    /// other hosts, which rarely change the status.
    pub datagram_status_delay: Duration,
    /// How long publishing the status may be deferred if the only new events are voters' replies to
    /// heartbeats. These replies extend the lease that the status shows. So the delay is zero where
    /// leases may be short, or the published lease could look expired.
    pub vouched_status_delay: Duration,
    /// Whether network I/O and the VIP tasks run on their own threads. This is decided when the
    /// process starts.
    pub has_worker_threads: bool,
    /// Whether startup is staggered: the locks are read while the groups are being set up, and one
    /// group gets a session before the others start.
    pub staggers_start: bool,
}

impl Pacing {
    /// The timing for a process with a single group.
    pub const SINGLE: Self = Self {
        confirm_timeout_intervals: 1,
        aligns_confirms: false,
        aligns_renewals: false,
        confirm_slots: 1,
        relaxes_confirms: true,
        longest_queue: None,
        entry_timeout: Duration::from_secs(2),
        handover_timeout: Duration::from_secs(1),
        withdraw_timeout: Duration::from_millis(300),
        watch_lock_delays: 0,
        watches_through_leader: true,
        equal_candidate_pause: None,
        handover_needs_permit: false,
        leaving_needs_permit: false,
        waits_for_acknowledgement: false,
        deletes_member_entry: true,
        stop_notice: None,
        shares_heartbeats: false,
        own_beat_interval: None,
        vouches: true,
        voter_time_factor: 1,
        min_voter_silence: Duration::ZERO,
        calls_roll: true,
        allows_short_lease: true,
        loop_interval: Duration::from_secs(1),
        datagram_status_delay: Duration::from_millis(250),
        vouched_status_delay: Duration::ZERO,
        has_worker_threads: false,
        staggers_start: false,
    };

    /// The timing for a process with several groups, which share store requests and heartbeats.
    pub const SEVERAL: Self = Self {
        confirm_timeout_intervals: 2,
        aligns_confirms: true,
        handover_timeout: Duration::from_secs(3),
        withdraw_timeout: Duration::from_secs(1),
        handover_needs_permit: true,
        stop_notice: Some(Duration::from_secs(2)),
        shares_heartbeats: true,
        ..Self::SINGLE
    };

    /// The timing for a process with so many groups that handling every heartbeat in each group
    /// would cost too much. It trades failover speed for lower load.
    pub const LARGE: Self = Self {
        aligns_renewals: true,
        relaxes_confirms: false,
        longest_queue: Some(Duration::from_secs(10)),
        entry_timeout: Duration::from_secs(5),
        watch_lock_delays: 3,
        watches_through_leader: false,
        equal_candidate_pause: Some(Duration::from_millis(200)),
        leaving_needs_permit: true,
        waits_for_acknowledgement: true,
        deletes_member_entry: false,
        own_beat_interval: Some(Duration::from_millis(800)),
        voter_time_factor: 4,
        min_voter_silence: Duration::from_secs(1),
        calls_roll: false,
        allows_short_lease: false,
        loop_interval: Duration::from_secs(5),
        vouched_status_delay: Duration::from_millis(250),
        has_worker_threads: true,
        staggers_start: true,
        ..Self::SEVERAL
    };
}
