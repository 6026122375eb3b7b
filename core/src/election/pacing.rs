//! Pure: the intervals, timeouts and limits that depend on how many groups a process has.
//!
//! The groups of a process share its requests, its socket and its threads. The more there are, the longer each
//! waits and the less it sends. Safety depends on none of the fields.

use core::time::Duration;

/// How one group paces itself. It keeps the pacing that it has started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// For how many confirm intervals a confirm may be under way before another one is sent. It may have to
    /// wait for the requests of other groups.
    pub confirm_patience: u32,
    /// Whether confirms are sent at instants that all groups have in common, so that they share a request.
    pub aligns_confirms: bool,
    /// The same for the renewals of sessions.
    pub aligns_renewals: bool,
    /// How many such instants each interval has; at least 1. With more, the groups do not all ask at once.
    pub confirm_slots: u32,
    /// Whether a leader confirms less often while its voters answer. They have to answer often for that.
    pub relaxes_confirms: bool,
    /// If set, the timeout of a request that may wait behind those of all other groups grows with the
    /// lock-delay, up to this.
    pub longest_queue: Option<Duration>,
    /// The timeout of a write of the candidate's entry.
    pub entry_timeout: Duration,
    /// The timeout of a handover or release. Nobody has the address meanwhile, but if the group gave up
    /// earlier, everybody would have to wait for the lock-delay.
    pub handover_timeout: Duration,
    /// How long a candidate that stops waits for each of the two answers that show whether it has just been
    /// given the lock. If it gave up earlier, that lock would end with its session.
    pub withdraw_timeout: Duration,
    /// For how many lock-delays a watch may stay open, if that is longer than usual. A watch that ends without
    /// news is as much work as a confirm.
    pub watch_lock_delays: u32,
    /// Whether a second watch of the lock goes through the store's leader.
    pub watches_through_leader: bool,
    /// If set, equally good candidates ask for a free lock one after the other, this far apart. If all hosts
    /// asked for all locks at once, most of the requests would be in vain.
    pub equal_candidate_pause: Option<Duration>,

    /// Whether a leader needs a permit to give up its lock.
    pub handover_needs_permit: bool,
    /// Whether a standby that stops needs one too.
    pub leaving_needs_permit: bool,
    /// Whether a leader that has handed over waits until its successor says that it has the address.
    pub waits_for_receipt: bool,
    /// Whether a host that stops deletes its member's entry. Otherwise the leader does, and the host stops sooner.
    pub deletes_member_entry: bool,
    /// For how long at most a voter goes on vouching after a request to stop. A host that stops with all its groups
    /// makes the store slow, so a leader with a short lease is first given time to lengthen it.
    pub stop_notice: Option<Duration>,

    /// Whether the process's socket sends one heartbeat for all groups.
    pub shares_heartbeats: bool,
    /// If set, a group sends its own heartbeats about this far apart, and hears only some of the others'. The
    /// socket repeats them in between.
    pub own_beat_interval: Option<Duration>,
    /// Whether the group vouches for leaders and relies on that, where the host can.
    pub vouches: bool,
    /// By what factor a voter may be silent for longer than usual, and the list of voters changes less often.
    pub voter_time_factor: u32,
    /// For how long a voter must at least have been silent before a handover avoids it.
    pub least_voter_silence: Duration,

    /// Whether a leader takes note of each answer of its voters, and so may write a direct list.
    pub allows_short_lease: bool,

    /// The longest time for which the driver's loop waits.
    pub loop_interval: Duration,
    /// How late the status may be if only datagrams of other hosts have come since. They rarely change it.
    pub heard_status_delay: Duration,
    /// The same for the answers of voters. They prolong the lease, so a short one needs none.
    pub vouched_status_delay: Duration,
    /// Whether the network and the addresses have threads of their own. That is decided when the process starts.
    pub has_worker_threads: bool,
    /// Whether locks are looked at while groups are prepared, and one group gets a session before the others start.
    pub staggers_start: bool,
}

impl Pacing {
    /// For the only group of a process.
    pub const SINGLE: Self = Self {
        confirm_patience: 1,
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
        waits_for_receipt: false,
        deletes_member_entry: true,
        stop_notice: None,
        shares_heartbeats: false,
        own_beat_interval: None,
        vouches: true,
        voter_time_factor: 1,
        least_voter_silence: Duration::ZERO,
        allows_short_lease: true,
        loop_interval: Duration::from_secs(1),
        heard_status_delay: Duration::from_millis(250),
        vouched_status_delay: Duration::ZERO,
        has_worker_threads: false,
        staggers_start: false,
    };

    /// For one of several groups, which share requests and heartbeats.
    pub const SEVERAL: Self = Self {
        confirm_patience: 2,
        aligns_confirms: true,
        handover_timeout: Duration::from_secs(3),
        withdraw_timeout: Duration::from_secs(1),
        handover_needs_permit: true,
        stop_notice: Some(Duration::from_secs(2)),
        shares_heartbeats: true,
        ..Self::SINGLE
    };

    /// For one of so many groups that they cannot all hear and answer every heartbeat.
    pub const LARGE: Self = Self {
        aligns_renewals: true,
        relaxes_confirms: false,
        longest_queue: Some(Duration::from_secs(10)),
        entry_timeout: Duration::from_secs(5),
        watch_lock_delays: 3,
        watches_through_leader: false,
        equal_candidate_pause: Some(Duration::from_millis(200)),
        leaving_needs_permit: true,
        waits_for_receipt: true,
        deletes_member_entry: false,
        own_beat_interval: Some(Duration::from_millis(800)),
        voter_time_factor: 4,
        least_voter_silence: Duration::from_secs(1),
        allows_short_lease: false,
        loop_interval: Duration::from_secs(5),
        vouched_status_delay: Duration::from_millis(250),
        has_worker_threads: true,
        staggers_start: true,
        ..Self::SEVERAL
    };
}
