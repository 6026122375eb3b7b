//! Pure: the times that several parts of the machine use.

use core::time::Duration;

/// How long a watch may stay open before it is sent again. This covers the seconds of Consul's
/// `wait`, its jitter of a sixteenth, and the way there and back.
pub(super) const WATCH_TIMEOUT: Duration = Duration::from_secs(13);

/// The shortest time between sending a watch that returns without news and sending the next one.
pub(super) const WATCH_PACE: Duration = Duration::from_millis(200);

/// The pause before the next watch if the last one returned with news. The requests that follow
/// from the news go first, and meet less traffic that way. A change during the pause is not missed.
/// The daemon's look at the network waits as long after a change of roles.
pub const WATCH_DELAY_AFTER_NEWS: Duration = Duration::from_millis(10);

/// How long a host that could not hold the address lets others go first.
pub(super) const DELAY_AFTER_SETBACK: Duration = Duration::from_secs(2);

/// Added to every wait for another host's lease to end.
pub(super) const WAIT_EXTRA: Duration = Duration::from_millis(10);

/// How long a leader is given to look at its health when the store is back. After an outage that took all agents
/// along, it must not lose the address to a host that was only faster at that.
pub(super) const RECOVERY: Duration = Duration::from_secs(3);

/// For how long a host with other VIPs than its group leaves a free lock to the others.
/// It is bounded because two hosts that have seen different last leaders would wait for each other.
pub(super) const GIVES_WAY_FOR: Duration = Duration::from_secs(10);

/// After how many heartbeat intervals without a reply a voter is missed.
pub(super) const MISSED_BEATS: u32 = 4;
