//! Pure: why this host does not lead, and how long it still waits.

use std::time::Duration;

use vip_base::calendar::rfc3339;
use vip_core::election::health::Health;
use vip_core::election::status::{LockDelay, NoVotersReason, VoterSupport};
use vip_core::election::time::Timestamp;
use vip_store::reason::NotLeadingReason;

use super::Snapshot;
use crate::status::mistakes::CUT_OFF;
use crate::status::reported::Reported;
use crate::status::why::NotLeading;

impl Snapshot {
    /// Returns why this host does not lead, as a sentence.
    pub fn why(&self) -> Option<String> {
        let reason = || {
            self.reason()
                .map(|why| self.with_keepalived(why.to_string()))
        };
        self.failed
            .clone()
            .or_else(|| self.why_not.clone())
            .or_else(reason)
    }

    /// Returns what makes this host unable to lead, as a sentence. `None` if it leads, or if
    /// another host simply leads.
    pub(in crate::status) fn obstacle(&self) -> Option<String> {
        let reason = || self.reason().filter(NotLeading::is_an_obstacle);
        let describe = |why: NotLeading<'_>| {
            why.for_other_hosts()
                .map(|why| why.text)
                .or_else(|| self.why())
                .unwrap_or_default()
        };
        self.failed.clone().or_else(|| reason().map(describe))
    }

    /// Returns why this host's health check fails, if it does.
    pub(in crate::status) fn failing_check(&self) -> Option<String> {
        match &self.status.health {
            Health::Failing { reason, .. } | Health::Bad(reason) => Some(reason.to_string()),
            Health::Unknown | Health::Good | Health::Stale | Health::Drained => None,
        }
    }

    /// Returns how much longer this host waits out the previous leader's lock-delay before it tries
    /// to take the lock. `None` if it is not waiting for that.
    pub(crate) fn lock_delay_left(&self, now: Timestamp) -> Option<Duration> {
        let NotLeading::LockDelay(LockDelay::Until(until) | LockDelay::Unlisted(until)) =
            self.reason()?
        else {
            return None;
        };
        Some(until.since(now))
    }

    /// Returns how much longer this host must wait before it may replace a failed leader. This wait
    /// of up to 10 minutes applies only if the host was not among the peers that extended that
    /// leader's lease.
    pub(in crate::status) fn unlisted_wait_left(&self, now: Timestamp) -> Option<Duration> {
        match self.status.lock_delay? {
            LockDelay::Unlisted(until) => Some(until.since(now)),
            LockDelay::Until(_) | LockDelay::Refused => None,
        }
    }

    /// Returns why this host cannot lead, for publication in its report and its daemon record. A
    /// health check's output is omitted, because more clients can read the daemon record than the
    /// group's own keys.
    pub fn public_reason(&self) -> Option<NotLeadingReason> {
        Some(NotLeadingReason {
            why: self
                .reason()?
                .for_other_hosts()
                .map(|why| self.with_keepalived(why.without_output().to_owned()))
                .or_else(|| self.status.cut_off.then(|| CUT_OFF.to_owned()))?,
            codes: self.why_codes(),
            since: rfc3339(self.why_since),
        })
    }

    /// Returns the machine-readable codes, such as `drained`, for the states that this host's
    /// status messages describe.
    pub(super) fn why_codes(&self) -> Vec<String> {
        let reason = self.reason();
        let mut states = reason.map(|reason| reason.states()).unwrap_or_default();
        let has_no_replies = matches!(
            self.status.voter_support,
            Some(VoterSupport::NoVoters(NoVotersReason::NoHostReplies))
        );
        states.extend(self.status.drained.then_some(Reported::Drained));
        states.extend(
            reason
                .filter(|_| self.runs_with_keepalived)
                .map(|_| Reported::Keepalived),
        );
        states.extend(has_no_replies.then_some(Reported::NoHostReplies));
        states.iter().map(|state| state.code().to_owned()).collect()
    }

    fn with_keepalived(&self, why: String) -> String {
        match self.runs_with_keepalived {
            true => format!("{why}; keepalived runs on this host"),
            false => why,
        }
    }

    pub(super) fn reason(&self) -> Option<NotLeading<'_>> {
        NotLeading::of(&self.status)
    }
}
