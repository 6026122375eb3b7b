//! Pure: classifies failed etcd requests, and adds advice for the operator.

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;

use crate::explanation::{self, Explanation};
use crate::text::{innermost, shorten};
use crate::tls::Certificates;

/// The error message for a request whose task was cancelled, which happens only at shutdown.
pub(super) const SHUTTING_DOWN: &str = "the daemon is shutting down";

const GIVE_USER: &str =
    "set a user with --etcd-user and --etcd-password-file (ETCDCTL_USER, ETCDCTL_PASSWORD)";

/// The failure of a request to one etcd member.
#[derive(Clone, Debug)]
pub(super) struct Error {
    pub(super) kind: ErrorKind,
    pub(super) why: Explanation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    /// No connection was made, so nothing was sent.
    Unreached,
    /// The request may have been carried out.
    Unanswered,
    /// Logging in to etcd failed, for example because the password is wrong.
    ///
    /// This is reported as an outage (`Unavailable`), because it may pass, as when a password is
    /// being rotated. A denied permission would make the election turn off the features that need
    /// it.
    NoLogin,
    /// etcd has exceeded its space quota. It also returns this error for some requests that it has
    /// applied.
    Full,
    /// The auth token is invalid or outdated. The request had no effect.
    Token,
    /// etcd requires authentication, but the request had no token.
    NoUser,
    /// A user is configured, but etcd has authentication disabled.
    NoUsers,
    Denied,
    LeaseGone,
    Refused,
}

impl Error {
    pub(super) fn new(kind: ErrorKind, why: impl Into<Explanation>) -> Self {
        let why = why.into();
        Self { kind, why }
    }

    /// Classifies a gRPC error (<https://grpc.io/docs/guides/status-codes/>). A known error message
    /// takes precedence over the status code, because etcd versions use different codes for the
    /// same error.
    pub(super) fn of_status(code: &[u8], error_text: &[u8]) -> Self {
        let error_text = shorten(error_text);
        let has = |phrase: &str| error_text.contains(phrase);
        let mut why = Explanation::foreign(error_text.clone());
        let (kind, advice) = match code {
            _ if has("user name is empty") => (ErrorKind::NoUser, GIVE_USER),
            _ if has("invalid auth token") || has("is old") => (ErrorKind::Token, ""),
            _ if has("authentication is not enabled") => (ErrorKind::NoUsers, ""),
            _ if has("authentication failed") => {
                why.causes.push(Cause::WrongPassword);
                (
                    ErrorKind::NoLogin,
                    "check --etcd-user and its password, or --etcd-password-file (ETCDCTL_USER, ETCDCTL_PASSWORD)",
                )
            }
            _ if has("permission denied") => {
                why.causes.push(Cause::NoPermission);
                (
                    ErrorKind::Denied,
                    "grant the role that `vip-elector acl-policy` prints to the etcd user \
                     (without a user, to the client certificate's common name)",
                )
            }
            _ if has("lease not found") => (ErrorKind::LeaseGone, ""),
            _ if has("database space exceeded") => (
                ErrorKind::Full,
                "no other host can take over until etcd has free space: run `vip-elector status` \
                 for the steps",
            ),
            b"3" | b"12" => (ErrorKind::Refused, ""),
            _ => (ErrorKind::Unanswered, ""),
        };
        Self::new(kind, advised(why, advice))
    }

    /// Explains why a connection has failed.
    pub(super) fn of_connection(
        error: &reqwest::Error,
        certificates: Option<&Certificates>,
    ) -> Self {
        let error_text = innermost(error);
        let is_away = ["timed out", "unreachable", "No route"]
            .iter()
            .any(|phrase| error_text.contains(phrase));
        let error_text = Explanation::foreign(error_text);
        let why = match certificates {
            Some(certificates) => certificates.failed(error).unwrap_or(error_text),
            None if is_away || error.is_connect() => error_text,
            None => advised(
                error_text,
                "if this port uses TLS, start the endpoint with https://",
            )
            .with(Cause::TlsSuspected),
        };
        let kind = match error.is_connect() {
            true => ErrorKind::Unreached,
            false => ErrorKind::Unanswered,
        };
        Self::new(kind, why)
    }

    /// Returns whether the request may succeed with a new token.
    pub(super) const fn lacks_token(&self) -> bool {
        matches!(self.kind, ErrorKind::Token | ErrorKind::NoUser)
    }

    /// Returns whether the error is specific to one etcd member, so that another member may
    /// succeed.
    pub(super) const fn is_of_member(&self) -> bool {
        matches!(self.kind, ErrorKind::Unreached | ErrorKind::Unanswered)
    }

    pub(super) fn failure(&self, activity: &str) -> Failure {
        let kind = match self.kind {
            ErrorKind::Unreached
            | ErrorKind::Unanswered
            | ErrorKind::NoLogin
            | ErrorKind::Token
            | ErrorKind::Full => FailureKind::Unavailable,
            ErrorKind::NoUser | ErrorKind::NoUsers | ErrorKind::Denied => FailureKind::Denied,
            ErrorKind::LeaseGone => FailureKind::SessionGone,
            ErrorKind::Refused => FailureKind::Refused,
        };
        explanation::failure(kind, activity, self.why.clone())
    }
}

fn advised(error_text: Explanation, advice: &str) -> Explanation {
    match advice {
        "" => error_text,
        _ => error_text.map(|error_text| format!("{error_text}; {advice}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_permission_or_user_is_classified_as_denied() {
        let kind = |error_text: &str| {
            Error::of_status(b"3", error_text.as_bytes())
                .failure("")
                .kind
        };
        assert_eq!(kind("etcdserver: permission denied"), FailureKind::Denied);
        assert_eq!(kind("etcdserver: user name is empty"), FailureKind::Denied);
        for error_text in [
            "authentication failed, invalid user ID or password",
            "invalid auth token",
        ] {
            assert_eq!(kind(error_text), FailureKind::Unavailable);
        }
    }

    #[test]
    fn grpc_errors_are_classified_by_code_and_text() {
        for (code, error_text, cause) in [
            ("16", "etcdserver: invalid auth token", ErrorKind::Token),
            (
                "3",
                "etcdserver: revision of auth store is old",
                ErrorKind::Token,
            ),
            ("2", "auth: revision in header is old", ErrorKind::Token),
            (
                "3",
                "etcdserver: too many operations in txn request",
                ErrorKind::Refused,
            ),
            (
                "8",
                "etcdserver: mvcc: database space exceeded",
                ErrorKind::Full,
            ),
            ("8", "etcdserver: too many requests", ErrorKind::Unanswered),
            ("14", "etcdserver: request timed out", ErrorKind::Unanswered),
            ("14", "etcdserver: leader changed", ErrorKind::Unanswered),
        ] {
            let error = Error::of_status(code.as_bytes(), error_text.as_bytes());
            assert_eq!(error.kind, cause, "{error_text}");
        }
    }
}
