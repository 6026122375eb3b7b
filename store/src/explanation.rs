//! Pure: builds the error, a [`Failure`], for a failed store request, from the text and causes that
//! describe what went wrong.

use vip_core::election::call::{Failure, FailureKind};
pub use vip_core::election::explanation::Explanation;

use crate::text::{cut, printable};

/// The maximum length of a failure's message, in characters.
const MAX_MESSAGE: usize = 1000;

/// Joins the texts with semicolons, and keeps all causes.
pub(crate) fn join(parts: impl IntoIterator<Item = Explanation>) -> Explanation {
    let parts = parts.into_iter().map(|part| (part.text, part.causes));
    let (texts, causes): (Vec<_>, Vec<_>) = parts.unzip();
    Explanation::new(texts.join("; "), causes.concat())
}

/// Returns a failure with the message `cannot {activity}: {why}`. The message is reduced to one line
/// of limited length, since `why` may quote arbitrary text from a server.
pub(crate) fn failure(kind: FailureKind, activity: &str, why: impl Into<Explanation>) -> Failure {
    let why = why.into();
    Failure {
        kind,
        message: cut(
            &printable(&format!("cannot {activity}: {why}")),
            MAX_MESSAGE,
        ),
        causes: why.causes,
    }
}

/// Returns the failure for a request without a usable answer.
pub(crate) fn unavailable(activity: &str, why: impl Into<Explanation>) -> Failure {
    failure(FailureKind::Unavailable, activity, why)
}

#[cfg(test)]
mod tests {
    use vip_core::election::cause::Cause;

    use super::*;

    #[test]
    fn failure_keeps_causes_of_all_endpoints_when_message_is_cut() {
        let long = Explanation::from("x".repeat(MAX_MESSAGE));
        let last =
            Explanation::foreign("bad certificate".to_owned()).map(|why| format!("b: {why}"));
        let failure = unavailable("read", join([long, last]));
        assert!(!failure.message.contains("certificate"));
        assert_eq!(failure.causes, [Cause::TlsSuspected]);
    }
}
