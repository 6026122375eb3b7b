//! Pure: this host's health, and whether an operator has drained it.
//!
//! Invariant: with each new session, the host must read from the store again whether it is drained.
//! It does not count as healthy until that read has succeeded, or the host has given up on it.
//!
//! A drained host may still lead if it does not learn of the drain: if the store's ACLs hide the
//! keys below the trigger key, if a deposed raft leader answers the read with old data, or if three
//! reads in a row fail. The host gives up because a group without a leader is worse than a drained
//! leader.

use crate::election::cause::Cause;
use crate::election::health::Health;
use crate::election::lease::LeaseParams;
use crate::election::rules::Rule;
use crate::election::status::StepDownReason;
use crate::election::time::Timestamp;

/// Why a drained host is not fit to lead. Other hosts match this text.
const DRAINED: &str = "drained";

#[derive(Debug)]
pub(crate) struct HostHealth {
    /// The result of the health checks.
    checks: Health,
    /// Since when a `prefer` check, which only lowers the priority, has been failing. Meaningless
    /// while no such check fails.
    failing_since: Timestamp,
    drain: Drain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Drain {
    /// The list of drained hosts has not been read since the current session began.
    Unknown,
    Off,
    On,
}

impl HostHealth {
    pub(crate) const fn new(checks: Health) -> Self {
        Self {
            checks,
            failing_since: Timestamp::ZERO,
            drain: Drain::Unknown,
        }
    }

    pub(crate) const fn checks(&self) -> &Health {
        &self.checks
    }

    pub(crate) const fn failing_since(&self) -> Timestamp {
        self.failing_since
    }

    pub(crate) const fn record_drain(&mut self, is_drained: bool) {
        self.drain = if is_drained { Drain::On } else { Drain::Off };
    }

    pub(crate) const fn is_failing(&self) -> bool {
        matches!(self.checks, Health::Failing { .. })
    }

    /// Returns whether any check fails, or has not passed for too long.
    pub(crate) const fn has_failing_check(&self) -> bool {
        match self.checks {
            Health::Good | Health::Unknown | Health::Drained => false,
            Health::Bad(_) | Health::Stale | Health::Failing { .. } => true,
        }
    }

    /// Returns whether an operator has drained this host in all its groups.
    fn is_host_drained(&self) -> bool {
        self.checks == Health::Drained
            || matches!(&self.checks, Health::Bad(why) if why.causes.contains(&Cause::HostDrained))
    }

    pub(crate) fn record_checks(&mut self, now: Timestamp, health: Health) {
        if !self.is_failing() {
            self.failing_since = now;
        }
        self.checks = health;
    }

    /// Returns this host's health, with a drain reported as bad health.
    ///
    /// An otherwise healthy host is `Unknown` until it has read whether it is drained. If
    /// `reads_group` is `false`, the host cannot read drains from the store, and ignores them.
    pub(crate) fn overall(&self, reads_group: bool) -> Health {
        let drain = if reads_group { self.drain } else { Drain::Off };
        match (drain, &self.checks) {
            _ if self.is_drained(reads_group) => Health::Bad(DRAINED.into()),
            (Drain::Unknown, Health::Good | Health::Failing { .. }) => Health::Unknown,
            (_, health) => health.clone(),
        }
    }

    pub(crate) fn is_drained(&self, reads_group: bool) -> bool {
        self.is_host_drained() || reads_group && self.drain == Drain::On
    }

    /// Returns whether this host has read, during its current session, that it is not drained.
    pub(crate) fn is_known_undrained(&self) -> bool {
        self.drain == Drain::Off && !self.is_host_drained()
    }

    /// Marks the drain state as unknown until the next read from the store, because an operator may
    /// have drained this host while it had no session. A host that is already drained stays
    /// drained.
    pub(crate) fn recheck_drain(&mut self) {
        if self.drain == Drain::Off {
            self.drain = Drain::Unknown;
        }
    }

    pub(crate) fn assume_not_drained(&mut self) {
        if self.drain == Drain::Unknown {
            self.drain = Drain::Off;
        }
    }

    /// Returns the reason to step down if the health check has definitely failed. A leader then
    /// steps down even if no other host can take over.
    pub(crate) fn illness(&self, lease_params: &LeaseParams) -> Option<StepDownReason> {
        let Health::Bad(reason) = &self.checks else {
            return None;
        };
        let keeps_rule = lease_params.keeps(Rule::UnhealthyLeaderStepsDown);
        keeps_rule.then(|| StepDownReason::Unhealthy(reason.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_is_unknown_until_host_has_read_whether_it_is_drained() {
        let mut health = HostHealth::new(Health::Good);
        assert_eq!(health.overall(true), Health::Unknown);
        assert_eq!(health.overall(false), Health::Good);
        health.record_drain(false);
        assert_eq!(health.overall(true), Health::Good);
        health.recheck_drain();
        assert_eq!(health.overall(true), Health::Unknown);
    }

    #[test]
    fn host_stays_drained_when_it_cannot_reread_its_drain_state() {
        let mut health = HostHealth::new(Health::Good);
        health.record_drain(true);
        health.recheck_drain();
        health.assume_not_drained();
        assert!(health.is_drained(true));
    }
}
