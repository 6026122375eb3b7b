//! Pure: how long a recovery and a takeover may take.

use std::time::Duration;

use super::promise::CATCHING_UP;
use crate::network::LATEST;
use crate::schedule::Schedule;

/// For how long after the last fault the simulated operator keeps deleting trigger keys that do not
/// contain a valid lock.
pub const TIDYING: Duration = Duration::from_secs(12);

/// Returns the maximum time from the end of the last fault until a leader has the VIP.
///
/// This is the sum of the worst cases of these steps:
///
/// - The servers elect a raft leader (4 s, and 2 s more if no server can win the first election),
///   which relearns which nodes are alive (3 s).
/// - An in-flight renewal arrives as late as possible ([`LATEST`]), for a session whose daemon is
///   gone. This session then ends after twice its TTL, or when its liveness check expires
///   (`silence`).
/// - The lock-delay of this session blocks all hosts.
/// - A standby finds the key missing, marks it as abandoned, and waits one lock-delay itself.
/// - This takes three requests: a consistent read, the marking and the acquire. Each may have been
///   sent just before the last fault ended, time out after 2 s, and be followed by a pause of up to
///   5 s.
/// - A daemon that was stopping takes up to 5 s, and the supervisor waits another 5 s.
/// - An operator deletes a trigger key that contains no valid lock ([`TIDYING`]).
/// - Clocks that are 0.5 % slow add less than the final second.
pub fn recovery_bound(lock_delay: Duration, silence: Duration) -> Duration {
    let seconds = |seconds| Duration::from_secs(seconds);
    seconds(4 + 2 + 3)
        + LATEST
        + silence
        + 2 * lock_delay
        + seconds(3 * (2 + 5))
        + seconds(10)
        + TIDYING
        + seconds(1)
}

/// Returns the maximum time from the kill or freeze of a leader's daemon until another host has the
/// VIP, if no other fault occurs.
///
/// In this time the failure is detected (`silence`), the end of the session is committed, and the
/// lock-delay passes. All clocks may be 0.5 % slow. The additional second covers a server that
/// learns of commits 0.3 s late, the retry pauses of a standby whose acquire is refused, and half a
/// dozen messages.
pub fn takeover_bound(silence: Duration, lock_delay: Duration) -> Duration {
    (silence + lock_delay).mul_f64(1.005) + Duration::from_secs(1)
}

/// Returns the longest time for which the VIP may stay down while one host is continuously able to
/// lead, whatever faults persist.
///
/// The last leader's session may have to expire. Then the store refuses the lock for one
/// lock-delay, and a standby waits for another. If the network has no random losses, the host
/// catches up with the store meanwhile. With the default settings this gives 20 s, or 30 s if a
/// session may outlive its daemon's session record.
pub fn answer_bound(schedule: &Schedule) -> Duration {
    let vacancy = schedule.silence() + 2 * schedule.longest_lock_delay();
    match schedule.is_shipped {
        // Electing a new raft leader takes 4 s, and restarts every session TTL.
        true => CATCHING_UP.max(vacancy + Duration::from_secs(4)),
        false => CATCHING_UP + vacancy,
    }
}
