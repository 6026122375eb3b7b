//! Pure: tracks the failures of store requests, and the features that the store has refused.
//!
//! Invariant: there is at most one current problem for each kind of operation. A refused feature
//! stays disabled until this host asks for a new session; the first reason for it is kept for good.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use crate::election::call::{Answer, Failure, FailureKind};
use crate::election::status::{Feature, StoreOperation, StoreProblem};

#[derive(Debug, Default)]
pub(crate) struct StoreProblems {
    current: BTreeMap<StoreOperation, StoreProblem>,
    /// The features that the current session does without.
    disabled: BTreeSet<Feature>,
    /// The features that any session has done without, each with the reason.
    lost: BTreeMap<Feature, String>,
}

impl StoreProblems {
    /// Records that an answer took so long that a leader could not hold the address on it.
    pub(crate) fn record_slow_answer(&mut self, store: &str, took: Duration, limit: Duration) {
        let (doing, kind) = (StoreOperation::Reading, FailureKind::Refused);

        let message = format!(
            "{store} answers after {} ms, and with this lock-delay the address can be held on answers that take {} ms at \
             most; find out why {store} is slow, or raise --lock-delay",
            took.as_millis(),
            limit.as_millis()
        );
        let trouble = StoreProblem {
            doing,
            kind,
            message,
            causes: Vec::new(),
        };
        self.current.insert(doing, trouble);
    }

    /// Records the result of a request, under what we were doing.
    pub(crate) fn record(&mut self, doing: StoreOperation, result: &Result<Answer, Failure>) {
        let Err(failure) = result else {
            self.current.remove(&doing);
            if !matches!(doing, StoreOperation::Watching | StoreOperation::Living) {
                // An agent that has carried out a request is reachable, and has a server. A watch does
                // not show that: any server answers it, even one that has lost its leader. Nor does
                // the liveness check, which the agent keeps by itself.
                self.current
                    .retain(|_, trouble| trouble.kind != FailureKind::Unavailable);
            }
            return;
        };
        match failure.kind {
            // These are answers, not troubles.
            FailureKind::SessionGone
            | FailureKind::Held
            | FailureKind::LockDelayed
            | FailureKind::Changed => {
                self.current.remove(&doing);
            }
            // A watch is only a hint. Whether the store is reachable shows in the requests that must
            // be answered.
            FailureKind::Unavailable if doing == StoreOperation::Watching => {}
            FailureKind::CheckMissing
            | FailureKind::CheckCritical
            | FailureKind::CheckRemoved
            | FailureKind::CheckPending
            | FailureKind::Denied
            | FailureKind::Unavailable
            | FailureKind::Refused => {
                let Failure {
                    kind,
                    message,
                    causes,
                } = failure.clone();
                self.current.insert(
                    doing,
                    StoreProblem {
                        doing,
                        kind,
                        message,
                        causes,
                    },
                );
            }
        }
    }

    /// Does without a feature for as long as this session lives. The next session tries it again,
    /// because people may have changed the rights by then.
    pub(crate) fn disable(&mut self, feature: Feature, failure: &Failure) {
        self.disabled.insert(feature);
        self.current.remove(&feature.doing());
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

    /// Enables all features again, because the token may have been given more rights.
    pub(crate) fn enable_all(&mut self) {
        self.disabled.clear();
    }

    /// Forgets what was learned without a session, because it may be out of date.
    pub(crate) fn begin_session(&mut self) {
        self.current.clear();
        self.disabled.remove(&Feature::Candidates);
    }

    pub(crate) fn worst(&self) -> Option<&StoreProblem> {
        self.current
            .values()
            .max_by_key(|problem| problem.severity())
    }

    pub(crate) const fn lost_features(&self) -> &BTreeMap<Feature, String> {
        &self.lost
    }

    /// Disables a feature if its request was refused, so that repeating it is of no use.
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
    fn only_response_from_server_ends_outage() {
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
    fn refused_feature_is_retried_but_stays_reported() {
        let mut problems = StoreProblems::default();
        problems.disable_if_refused(Feature::Voters, &Err(failure(FailureKind::Unavailable)));
        assert!(problems.allows(Feature::Voters));
        problems.disable_if_refused(Feature::Voters, &Err(failure(FailureKind::Denied)));
        assert!(!problems.allows(Feature::Voters));
        problems.enable_all();
        assert!(problems.allows(Feature::Voters));
        assert!(problems.lost_features().contains_key(&Feature::Voters));
    }
}
