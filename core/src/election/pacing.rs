//! Pure: the intervals, timeouts and limits that depend on how many groups a process has.
//!
//! The groups of a process share its store requests, heartbeat socket and threads. With more
//! groups, each group uses longer timeouts and sends less. Safety does not depend on any of these
//! fields.

use core::time::Duration;

/// The intervals, timeouts and limits of one group. They are fixed when the group starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// For how many confirmation intervals a confirmation request may be in flight before another
    /// is sent. A request may be queued behind those of other groups.
    pub confirm_timeout_intervals: u32,
    /// Whether all groups request their confirmations at the same instants, so that the requests
    /// can be batched.
    pub aligns_confirms: bool,
    /// Whether all groups renew their sessions at the same instants, so that the renewals can be
    /// batched.
    pub aligns_renewals: bool,
    /// The number of aligned instants per confirmation interval; at least 1. More slots spread the
    /// groups' requests over the interval.
    pub confirm_slots: u32,
    /// Whether a leader requests fewer confirmations while its voters reply to heartbeats. This
    /// requires frequent replies.
    pub relaxes_confirms: bool,
    /// If set, a request that may be queued behind those of all other groups gets a timeout that
    /// grows with the lock-delay, up to this value.
    pub longest_queue: Option<Duration>,
    /// The timeout for writing this host's candidate entry.
    pub entry_timeout: Duration,
    /// The timeout of a handover or release. No host has the VIP during that time, but giving up
    /// earlier would make all hosts wait for the lock-delay.
    pub handover_timeout: Duration,
    /// The timeout for each of the two requests with which a stopping candidate checks whether it
    /// was just handed the lock. If the candidate gave up earlier, such a lock would be freed only
    /// by the end of its session.
    pub withdraw_timeout: Duration,
    /// For how many lock-delays a watch may stay open, if that is longer than the default. A watch
    /// that times out without a change costs as much as a confirmation.
    pub watch_lock_delays: u32,
    /// Whether the lock is also watched through the store's raft leader, which learns of changes
    /// first.
    pub watches_through_leader: bool,
    /// If set, candidates of equal priority try to acquire a free lock in turn, this far apart. If
    /// all hosts tried for all locks at once, most requests would be wasted.
    pub equal_candidate_pause: Option<Duration>,

    /// Whether a leader needs a permit to give up its lock. Permits limit how many groups do so
    /// concurrently.
    pub handover_needs_permit: bool,
    /// Whether a stopping standby also needs one of the permits that limit concurrent handovers.
    pub leaving_needs_permit: bool,
    /// Whether a leader that has handed over waits for the successor to acknowledge that it has the
    /// VIP.
    pub waits_for_acknowledgement: bool,
    /// Whether a stopping host deletes its own member entry. If not, the leader deletes the entry,
    /// which lets the host stop sooner.
    pub deletes_member_entry: bool,
    /// If set, the longest time for which a voter keeps vouching after it was asked to stop.
    /// Stopping all groups of a host slows the store down, so a leader with a short lease first
    /// gets time to switch to a long one.
    pub stop_notice: Option<Duration>,

    /// Whether the process's socket sends one heartbeat for all groups.
    pub shares_heartbeats: bool,
    /// If set, the group itself sends heartbeats only at about this interval, and receives only
    /// some of the other hosts' heartbeats. In between, the shared socket repeats the group's
    /// heartbeat.
    pub own_beat_interval: Option<Duration>,
    /// Whether the group uses voters, if the host supports that: it vouches for other leaders, and
    /// extends its own lease by their promises.
    pub vouches: bool,
    /// The factor that scales both how long a voter may fail to reply and the minimum time between
    /// changes of the voter list.
    pub voter_time_factor: u32,
    /// The minimum time for which a voter must have failed to reply before it is passed over as the
    /// successor in a handover.
    pub min_voter_silence: Duration,

    /// Whether a leader processes every reply of its voters, which the short lease of the fast
    /// takeover requires.
    pub allows_short_lease: bool,

    /// The longest time for which the driver's event loop sleeps.
    pub loop_interval: Duration,
    /// How long publishing the status may be deferred if the only new events are datagrams from
    /// other hosts, which rarely change the status.
    pub datagram_status_delay: Duration,
    /// How long publishing the status may be deferred if the only new events are replies from
    /// voters. These extend the lease, so the delay is zero where leases may be short.
    pub vouched_status_delay: Duration,
    /// Whether network I/O and the VIP tasks run on their own threads. This is decided when the
    /// process starts.
    pub has_worker_threads: bool,
    /// Whether startup is staggered: the locks are read while the groups are being set up, and one
    /// group gets a session before the others start.
    pub staggers_start: bool,
}

impl Pacing {
    /// The pacing for a process with a single group.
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
        allows_short_lease: true,
        loop_interval: Duration::from_secs(1),
        datagram_status_delay: Duration::from_millis(250),
        vouched_status_delay: Duration::ZERO,
        has_worker_threads: false,
        staggers_start: false,
    };

    /// The pacing for a process with several groups, which share store requests and heartbeats.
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

    /// The pacing for a process with so many groups that they cannot each process every heartbeat.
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
        allows_short_lease: false,
        loop_interval: Duration::from_secs(5),
        vouched_status_delay: Duration::from_millis(250),
        has_worker_threads: true,
        staggers_start: true,
        ..Self::SEVERAL
    };
}
