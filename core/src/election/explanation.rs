//! Pure: an error message for the operator, together with its machine-readable causes.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::call::Failure;
use super::cause::Cause;

/// Why a request or a health check failed: a text for the operator, and its causes. Unlike a
/// [`Failure`], it does not classify the error for the election, and its text may be a fragment of
/// a longer message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The text for the operator.
    pub text: String,
    /// Machine-readable details of the error.
    pub causes: Vec<Cause>,
    /// The text without the output of a health check; `None` if it quotes no output.
    redacted: Option<String>,
    /// Whether the quoted output must stay on this host.
    is_output_local: bool,
}

impl Explanation {
    /// Returns an explanation whose text contains no output of a health check.
    pub const fn new(text: String, causes: Vec<Cause>) -> Self {
        Self {
            text,
            causes,
            redacted: None,
            is_output_local: false,
        }
    }

    /// Returns an explanation whose `text` quotes the output of a health check. `redacted` is the
    /// same text without the quote.
    pub fn quoting_output(text: String, redacted: String) -> Self {
        Self {
            redacted: (redacted != text).then_some(redacted),
            ..text.into()
        }
    }

    /// Like [`Self::quoting_output`], for the output of a Consul check, which must stay on this
    /// host. Consul's ACLs protect that output separately from the keys that we write.
    pub fn quoting_local_output(text: String, redacted: String) -> Self {
        Self {
            is_output_local: redacted != text,
            ..Self::quoting_output(text, redacted)
        }
    }

    /// Wraps the error text of a server or library, and records whether it mentions TLS.
    pub fn foreign(text: String) -> Self {
        let mentions_tls = text.contains("certificate") || text.contains("TLS");
        let causes = Vec::from_iter(mentions_tls.then_some(Cause::TlsSuspected));
        Self::new(text, causes)
    }

    /// Returns a copy. If Consul refused to create a session because of a health check, the text is
    /// replaced by a short one that names only that check and its output.
    #[must_use]
    pub fn summary(&self) -> Self {
        for cause in &self.causes {
            if let Cause::RefusedCheck { summary, output } = cause {
                return match output.is_empty() {
                    true => summary.into(),
                    false => {
                        Self::quoting_local_output(format!("{summary}: {output}"), summary.clone())
                    }
                };
            }
        }
        self.clone()
    }

    /// Adds a cause.
    #[must_use]
    pub fn with(mut self, cause: Cause) -> Self {
        self.causes.push(cause);
        self
    }

    /// Applies `rewrite` to both the full and the redacted text, and keeps the causes.
    #[must_use]
    pub fn map(&self, rewrite: impl Fn(&str) -> String) -> Self {
        Self {
            text: rewrite(&self.text),
            causes: self.causes.clone(),
            redacted: self.redacted.as_deref().map(rewrite),
            is_output_local: self.is_output_local,
        }
    }

    /// Returns the text for readers who must not see the output of a health check.
    pub fn without_output(&self) -> &str {
        self.redacted.as_ref().unwrap_or(&self.text)
    }

    /// Returns the text for the keys below the trigger key, such as the history. It may quote the
    /// output of `health-command`, but never that of a Consul check.
    pub fn for_group(&self) -> &str {
        match self.is_output_local {
            true => self.without_output(),
            false => &self.text,
        }
    }
}

impl From<String> for Explanation {
    fn from(text: String) -> Self {
        Self::new(text, Vec::new())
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
        Self::new(failure.message.clone(), failure.causes.clone())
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
    fn redacted_session_error_omits_health_check_output() {
        let refused = Cause::RefusedCheck {
            summary: "check 'db' is critical".into(),
            output: "secret".into(),
        };
        let why = Explanation::from("cannot create session").with(refused);
        let why = why.summary();
        assert_eq!(why.for_group(), "check 'db' is critical");
        assert_eq!(why.text, "check 'db' is critical: secret");
        assert_eq!(why.without_output(), "check 'db' is critical");
        assert_eq!(Explanation::from("denied").summary().text, "denied");
    }

    #[test]
    fn text_added_to_error_message_also_appears_in_its_redacted_version() {
        let why = Explanation::quoting_output("failed: secret".into(), "failed".into());
        let why = why.map(|why| format!("probe {why}, see \"docs\""));
        assert_eq!(why.text, "probe failed: secret, see \"docs\"");
        assert_eq!(why.without_output(), "probe failed, see \"docs\"");
        assert_eq!(Explanation::from("down").without_output(), "down");
    }
}
