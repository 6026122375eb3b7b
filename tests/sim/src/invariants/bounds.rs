//! Pure: how long a recovery and a takeover may take.

use std::time::Duration;

use super::promise::CATCHING_UP;
use crate::network::LATEST;
use crate::schedule::Schedule;

/// For how long after the last fault an operator removes values that are not a lock from the
/// trigger key.
pub const TIDYING: Duration = Duration::from_secs(12);

/// Returns how long after the last fault a leader must be up at the latest.
///
/// This is the sum of these steps, each at its worst:
///
/// - The servers elect a raft leader (4 s, and 2 s more if no server can win the first election),
///   which learns again which nodes are alive (3 s).
/// - A renewal that was under way arrives as late as possible ([`LATEST`]), for a session whose
///   daemon is gone. This session then ends after twice its TTL, or when its liveness check runs
///   out (`silence`).
/// - The lock-delay of this session keeps everybody out.
/// - A standby finds the key missing, marks it, and waits for the lock-delay itself.
/// - On this way, there are three requests: proof, mark and acquire. Each of them may have been
///   sent just before the end of the last fault, time out after 2 s, and be followed by a pause of
///   5 s at most.
/// - A stop that was under way takes up to 5 s, and the supervisor waits for another 5 s.
/// - An operator removes what is not a lock from the key ([`TIDYING`]).
/// - Clocks that are slow by 0.5 % add less than the last second.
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

/// Returns how long after a leader's daemon was killed or frozen another host must have the
/// address, if nothing else goes wrong.
///
/// In this time, the silence of the daemon is noticed, the end of its session goes through the log,
/// and its lock-delay passes. All clocks may be slow by 0.5 %. The additional second covers a
/// server that learns of committed commands 0.3 s late, the pauses of a standby whose acquire is
/// refused, and half a dozen messages.
pub fn takeover_bound(silence: Duration, lock_delay: Duration) -> Duration {
    (silence + lock_delay).mul_f64(1.005) + Duration::from_secs(1)
}

/// Returns for how long clients may get no answer while one and the same host could give it, whatever faults last.
///
/// The last leader's session may have to end by itself. Then the store refuses the lock for a lock-delay, and a standby waits
/// for one. Where the network loses nothing by itself, the host catches up with the store meanwhile: with the shipped
/// settings, that makes 20 s, or 30 s if a session may outlive the note of its daemon.
pub fn answer_bound(schedule: &Schedule) -> Duration {
    let vacancy = schedule.silence() + 2 * schedule.longest_lock_delay();
    match schedule.is_shipped {
        // A new raft leader begins each TTL anew, and its election takes 4 s.
        true => CATCHING_UP.max(vacancy + Duration::from_secs(4)),
        false => CATCHING_UP + vacancy,
    }
}
