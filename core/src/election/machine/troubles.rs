//! Pure: keeping track of what goes wrong between this daemon and the store.

use alloc::format;
use core::time::Duration;

use super::MachineContext;
use crate::election::call::{Answer, Failure, FailureKind};
use crate::election::status::{StoreOperation, StoreProblem};

impl MachineContext {
    /// Records that an answer took so long that a leader could not hold the address on it.
    pub(super) fn record_slow_answer(&mut self, took: Duration) {
        let (doing, kind) = (StoreOperation::Reading, FailureKind::Refused);
        let store = self.params.words.store;
        let message = format!(
            "{store} answers after {} ms, and with this lock-delay the address can be held on answers that take {} ms at \
             most; find out why {store} is slow, or raise --lock-delay",
            took.as_millis(),
            self.longest_answer(&self.params.terms).as_millis()
        );
        let trouble = StoreProblem {
            doing,
            kind,
            message,
        };
        self.troubles.insert(doing, trouble);
    }

    /// Records the result of a request, under what we were doing.
    pub(super) fn note(&mut self, doing: StoreOperation, result: &Result<Answer, Failure>) {
        let Err(failure) = result else {
            self.troubles.remove(&doing);
            if !matches!(doing, StoreOperation::Watching | StoreOperation::Living) {
                // An agent that has carried out a request is reachable, and has a server. A watch does
                // not show that: any server answers it, even one that has lost its leader. Nor does
                // the liveness check, which the agent keeps by itself.
                self.troubles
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
                self.troubles.remove(&doing);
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
                let Failure { kind, message } = failure.clone();
                self.troubles.insert(
                    doing,
                    StoreProblem {
                        doing,
                        kind,
                        message,
                    },
                );
            }
        }
    }
}
