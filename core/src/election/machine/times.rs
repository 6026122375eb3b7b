//! Pure: the durations that several parts of the election machine use.

use core::time::Duration;

/// How long a watch may stay open before it is sent again. This covers Consul's `wait` time, the
/// jitter of up to a sixteenth that Consul adds, and the round trip.
pub(super) const WATCH_TIMEOUT: Duration = Duration::from_secs(13);

/// The shortest interval between two watch requests if the first one returns without a change.
pub(super) const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// The pause before the next watch if the last one has returned a change. The requests that react
/// to the change go first, and so compete with less traffic. A change during the pause is not
/// missed.
///
/// After a change of role, the daemon delays its probe of the network by the same time.
pub const WATCH_DELAY_AFTER_CHANGE: Duration = Duration::from_millis(10);

/// How long a host that could not hold the VIP lets other hosts acquire the lock first.
pub(super) const DELAY_AFTER_FLAP: Duration = Duration::from_secs(2);

/// The margin that is added to every wait for another host's lease to end.
pub(super) const WAIT_EXTRA: Duration = Duration::from_millis(10);

/// How long a leader gets to recheck its health once the store is back. After an outage of all
/// Consul agents, the leader must not lose the VIP to a host that has merely rechecked its health
/// sooner.
pub(super) const RECOVERY: Duration = Duration::from_secs(3);

/// For how long a host whose VIPs differ from its group's leaves a free lock to the other hosts.
/// The time is limited, because two hosts that have seen different last leaders would otherwise
/// wait for each other forever.
pub(super) const MISMATCH_DELAY: Duration = Duration::from_secs(10);

/// After how many heartbeat intervals without a reply the leader considers a voter missing.
pub(super) const MISSED_BEATS: u32 = 4;
