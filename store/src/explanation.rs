//! Pure: an error text for the operator, together with the causes that code may act on.

use std::fmt;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;

use crate::text::{cut, printable};

/// The maximum length of a failure's message, in characters.
const MAX_MESSAGE: usize = 1000;

/// Why something failed. Unlike a [`Failure`], it has no kind, and may be only part of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The text for the operator.
    pub text: String,
    /// The details that code may act on.
    pub causes: Vec<Cause>,
}

impl Explanation {
    /// Wraps the error text of a server or library, and records whether it mentions TLS.
    pub(crate) fn foreign(text: String) -> Self {
        let mentions_tls = text.contains("certificate") || text.contains("TLS");
        let causes = Vec::from_iter(mentions_tls.then_some(Cause::TlsSuspected));
        Self { text, causes }
    }

    /// Joins the texts with semicolons, and keeps all causes.
    pub(crate) fn join(parts: impl IntoIterator<Item = Self>) -> Self {
        let parts = parts.into_iter().map(|part| (part.text, part.causes));
        let (texts, causes): (Vec<_>, Vec<_>) = parts.unzip();
        Self {
            text: texts.join("; "),
            causes: causes.concat(),
        }
    }

    /// Adds a cause.
    #[must_use]
    pub fn with(mut self, cause: Cause) -> Self {
        self.causes.push(cause);
        self
    }

    /// Rewrites the text, and keeps the causes.
    #[must_use]
    pub fn map(&self, rewrite: impl FnOnce(&str) -> String) -> Self {
        Self {
            text: rewrite(&self.text),
            causes: self.causes.clone(),
        }
    }

    /// Returns the failure `cannot {doing}: {self}`. Its message is one line of limited length,
    /// whatever text from a server it quotes.
    pub(crate) fn into_failure(self, kind: FailureKind, doing: &str) -> Failure {
        let message = cut(&printable(&format!("cannot {doing}: {self}")), MAX_MESSAGE);
        Failure {
            kind,
            message,
            causes: self.causes,
        }
    }
}

impl From<String> for Explanation {
    fn from(text: String) -> Self {
        Self {
            text,
            causes: Vec::new(),
        }
    }
}

impl From<&str> for Explanation {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<&String> for Explanation {
    fn from(text: &String) -> Self {
        text.clone().into()
    }
}

impl From<&Failure> for Explanation {
    fn from(failure: &Failure) -> Self {
        Self {
            text: failure.message.clone(),
            causes: failure.causes.clone(),
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_keeps_causes_of_all_endpoints_when_message_is_cut() {
        let long = Explanation::from("x".repeat(MAX_MESSAGE));
        let last =
            Explanation::foreign("bad certificate".to_owned()).map(|why| format!("b: {why}"));
        let failure =
            Explanation::join([long, last]).into_failure(FailureKind::Unavailable, "read");
        assert!(!failure.message.contains("certificate"));
        assert_eq!(failure.causes, [Cause::TlsSuspected]);
    }
}
