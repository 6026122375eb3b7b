use std::sync::mpsc::{Sender, channel};

use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt};

use super::*;

struct Codes(Sender<&'static str>);

impl<S: Subscriber> Layer<S> for Codes {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.0.send(event.metadata().name()).unwrap();
    }
}

/// Runs `log`, and returns the code (the `tracing` event name) of each event that it logs.
fn codes(log: impl FnOnce()) -> Vec<&'static str> {
    let (sender, codes) = channel();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(Codes(sender)), log);
    codes.try_iter().collect()
}

#[test]
fn failed_store_request_is_logged_with_an_event_code_matching_the_operation() {
    for (doing, phase, code) in [
        (StoreOperation::Renewing, Phase::Standby, code::RENEW_FAILED),
        (StoreOperation::Living, Phase::Standby, code::RENEW_FAILED),
        (StoreOperation::Living, Phase::Joining, code::REQUEST_FAILED),
        (
            StoreOperation::Leaving,
            Phase::Resigning,
            code::DESTROY_FAILED,
        ),
        (
            StoreOperation::Deposing,
            Phase::Standby,
            code::REQUEST_FAILED,
        ),
        (
            StoreOperation::Reading,
            Phase::Standby,
            code::REQUEST_FAILED,
        ),
    ] {
        let problem = StoreProblem {
            operation: doing,
            kind: FailureKind::Unavailable,
            message: "no answer".to_owned(),
            causes: Vec::new(),
        };
        let after = Status {
            phase,
            problem: Some(problem),
            ..Status::default()
        };
        let logged = codes(|| log_store_problem("k", &Status::default(), &after));
        assert_eq!(logged, [code], "{doing:?}");
    }
}

#[test]
fn losing_the_lock_is_logged_with_an_event_code_matching_the_cause() {
    for (reason, code) in [
        (Some(StepDownReason::Stopping), code::LEADER_STOPPING),
        (Some(StepDownReason::SessionGone), code::LEADER_SESSION_LOST),
        (Some(StepDownReason::Drained), code::LOCK_LOST),
        (Some(StepDownReason::KeyDeleted), code::LOCK_LOST),
        (None, code::LOCK_LOST),
    ] {
        let logged = codes(|| log_lock_lost("k", 0, &Status::default(), reason.as_ref()));
        assert_eq!(logged, [code], "{reason:?}");
    }
}
