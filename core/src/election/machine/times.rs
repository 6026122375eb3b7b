//! Pure: the durations that several parts of the election machine use.

use core::time::Duration;

/// The client-side timeout of a watch (blocking query), after which the watch is sent again. It
/// covers Consul's `wait` time, the jitter that Consul adds (up to 1/16 of `wait`), and the network
/// round trip.
pub(super) const WATCH_TIMEOUT: Duration = Duration::from_secs(13);

/// The shortest interval between two watch requests if the first one returns without a change.
pub(super) const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// How long to pause before watching the store again, after a watch has reported a change. A change
/// often triggers urgent requests, such as acquiring the lock, and the pause keeps the new watch
/// from slowing them down. The new watch still reports any change made during the pause.
///
/// The daemon also waits this long before it probes the network after a change of role.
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
