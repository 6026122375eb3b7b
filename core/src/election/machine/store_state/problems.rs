//! Pure: tracks which store requests are failing, and which optional features are disabled because
//! the store has refused them.
//!
//! Invariants:
//!
//! - Each kind of operation has at most one current problem.
//! - A refused feature stays disabled until this host asks for a new session, or until the store
//!   accepts a request that it has denied before.
//! - One feature, the check by which the store detects a dead daemon (the liveness check), can be
//!   enabled again only for a new session. A session that was created without that check cannot use
//!   it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use core::time::Duration;

use crate::election::call::{Answer, Failure, FailureKind};
use crate::election::status::{Feature, StoreOperation, StoreProblem};

#[derive(Debug, Default)]
pub(crate) struct StoreProblems {
    current: BTreeMap<StoreOperation, StoreProblem>,
    /// The features that are disabled for the current session.
    disabled: BTreeSet<Feature>,
    /// The features that the status reports as unavailable, each with the store's reason for
    /// refusing it. A feature stays in this map while it is being retried for a new session, so
    /// that the same refusal is not logged again.
    lost: BTreeMap<Feature, String>,
}

impl StoreProblems {
    /// Records that the store's response came too late for a leader to hold the VIP.
    pub(crate) fn record_slow_answer(&mut self, store: &str, took: Duration, limit: Duration) {
        let message = format!(
            "{store} takes {} ms to respond, but this lock-delay needs responses within {} ms to \
             keep the VIP; find out why {store} is slow, or raise --lock-delay",
            took.as_millis(),
            limit.as_millis()
        );
        let failure = Failure::new(FailureKind::Refused, message);
        self.record(StoreOperation::Reading, &Err(failure));
    }

    /// Records the result of a store request as the current state of the operation `activity`.
    pub(crate) fn record(&mut self, activity: StoreOperation, result: &Result<Answer, Failure>) {
        match result {
            Ok(_) => {
                self.end(activity);
                // Most successes end a store outage, but not these two. Any server answers a watch,
                // even without a raft leader, and Consul's agent handles the liveness check
                // locally.
                if !matches!(activity, StoreOperation::Watching | StoreOperation::Living) {
                    self.current
                        .retain(|_, problem| problem.kind != FailureKind::Unavailable);
                }
            }
            Err(failure) if failure.kind.is_conflict() => self.end(activity),
            // Ignore a watch that gets no response. The requests that need a timely response show
            // whether the store is reachable.
            Err(failure)
                if failure.kind == FailureKind::Unavailable
                    && activity == StoreOperation::Watching => {}
            Err(failure) => {
                self.current
                    .insert(activity, StoreProblem::new(activity, failure.clone()));
            }
        }
    }

    /// Clears the problem of an operation that the store has accepted. If the store had denied that
    /// operation, the token's permissions have changed, so all other denials are cleared too.
    fn end(&mut self, activity: StoreOperation) {
        let is_denial = |problem: &StoreProblem| problem.kind == FailureKind::Denied;
        if self
            .current
            .remove(&activity)
            .as_ref()
            .is_some_and(is_denial)
        {
            self.current.retain(|_, problem| !is_denial(problem));
            self.disabled
                .retain(|feature| *feature == Feature::Liveness);
            self.lost.retain(|feature, _| *feature == Feature::Liveness);
        }
    }

    /// Disables a feature that the store has refused.
    pub(crate) fn disable(&mut self, feature: Feature, failure: &Failure) {
        self.disabled.insert(feature);
        self.current.remove(&feature.operation());
        self.lost
            .entry(feature)
            .or_insert_with(|| failure.message.clone());
    }

    pub(crate) fn allows(&self, feature: Feature) -> bool {
        !self.disabled.contains(&feature)
    }

    /// Returns whether the last renewal of the session has failed.
    pub(crate) fn lacks_store(&self) -> bool {
        self.current.contains_key(&StoreOperation::Renewing)
    }

    /// Enables all features for the next session, because the token may have been given more rights.
    pub(crate) fn enable_all(&mut self) {
        self.disabled.clear();
    }

    /// Called when this host's session ends. Forgets all recorded errors except those that say that
    /// the store is unreachable, and enables all features again. This is not left until the next
    /// session begins, because the status could then show outdated errors for a long time.
    pub(crate) fn end_session(&mut self) {
        self.current
            .retain(|_, problem| problem.kind == FailureKind::Unavailable);
        self.enable_all();
    }

    /// Clears earlier store errors when a new session starts, because they may no longer apply.
    pub(crate) fn begin_session(&mut self) {
        self.current.clear();
        self.disabled.remove(&Feature::Candidates);
        self.lost
            .retain(|feature, _| self.disabled.contains(feature));
    }

    pub(crate) fn worst(&self) -> Option<&StoreProblem> {
        self.current
            .values()
            .max_by_key(|problem| problem.severity())
    }

    pub(crate) const fn lost_features(&self) -> &BTreeMap<Feature, String> {
        &self.lost
    }

    /// Disables a feature if the store has refused its request, so that a retry would be pointless.
    pub(crate) fn disable_if_refused(
        &mut self,
        feature: Feature,
        result: &Result<Answer, Failure>,
    ) {
        if let Err(failure) = result
            && failure.is_final()
        {
            self.disable(feature, failure);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn store_outage_is_cleared_by_successful_read_and_not_by_watch_result() {
        let mut problems = StoreProblems::default();
        problems.record(
            StoreOperation::Renewing,
            &Err(failure(FailureKind::Unavailable)),
        );
        problems.record(StoreOperation::Watching, &Ok(Answer::Done));
        assert!(problems.lacks_store());
        problems.record(StoreOperation::Reading, &Ok(Answer::Done));
        assert!(problems.worst().is_none());
    }

    #[test]
    fn status_reports_permission_error_until_next_store_session() {
        let mut problems = StoreProblems::default();
        problems.disable_if_refused(Feature::Voters, &Err(failure(FailureKind::Unavailable)));
        assert!(problems.allows(Feature::Voters));
        problems.disable_if_refused(Feature::Voters, &Err(failure(FailureKind::Denied)));
        assert!(!problems.allows(Feature::Voters));
        problems.enable_all();
        assert!(problems.allows(Feature::Voters));
        assert!(problems.lost_features().contains_key(&Feature::Voters));
        problems.begin_session();
        assert!(problems.lost_features().is_empty());
    }
}
