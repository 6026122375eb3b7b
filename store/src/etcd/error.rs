//! Pure: what a failed request to etcd means, and what to do about it.

use vip_core::election::call::{Failure, FailureKind};

use crate::cause::Cause::{NoPermission, WrongPassword};
use crate::text::{cut, innermost, printable, shorten};
use crate::tls::Certificates;

/// The maximum length of a message, in characters.
const MAX_MESSAGE: usize = 1000;

/// Why a task has given no result.
pub(super) const ENDING: &str = "the daemon is about to end";

const GIVE_USER: &str =
    "give a user with --etcd-user and --etcd-password-file (ETCDCTL_USER, ETCDCTL_PASSWORD)";

/// Why one member has given no usable answer.
#[derive(Clone, Debug)]
pub(super) struct Error {
    pub(super) cause: Cause,
    pub(super) why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// No connection was made, so nothing was sent.
    Unreached,
    /// The request may have been carried out.
    Unanswered,
    /// No token was to be had. That says nothing about rights: the election must give nothing up for a password that is being
    /// changed.
    NoLogin,
    /// etcd has no space left. It says so also of some requests that it has carried out.
    Full,
    /// The token is old. Nothing was carried out.
    Token,
    /// The token is missing.
    NoUser,
    /// A user was given, but etcd has none.
    NoUsers,
    Denied,
    LeaseGone,
    Refused,
}

impl Error {
    pub(super) fn new(cause: Cause, why: impl Into<String>) -> Self {
        let why = why.into();
        Self { cause, why }
    }

    /// Reads the status of a gRPC call (<https://grpc.io/docs/guides/status-codes/>). The codes of the same error differ
    /// between versions of etcd, so the text decides where it can.
    pub(super) fn of_status(code: &[u8], said: &[u8]) -> Self {
        let said = shorten(said);
        let has = |words: &str| said.contains(words);
        let (cause, advice) = match code {
            _ if has("user name is empty") => (Cause::NoUser, GIVE_USER),
            _ if has("invalid auth token") || has("is old") => (Cause::Token, ""),
            _ if has("authentication is not enabled") => (Cause::NoUsers, ""),
            _ if WrongPassword.is_in(&said) => (
                Cause::NoLogin,
                "check --etcd-user and its password, or --etcd-password-file (ETCDCTL_USER, ETCDCTL_PASSWORD)",
            ),
            _ if NoPermission.is_in(&said) => (
                Cause::Denied,
                "the user, or else the common name of the client certificate, needs the role that vip-elector acl-policy \
                 prints",
            ),
            _ if has("lease not found") => (Cause::LeaseGone, ""),
            _ if has("database space exceeded") => (
                Cause::Full,
                "make room as vip-elector status says; until then, no other host can take over",
            ),
            b"3" | b"12" => (Cause::Refused, ""),
            _ => (Cause::Unanswered, ""),
        };
        Self::new(cause, advised(said, advice))
    }

    /// Explains why a connection has failed.
    pub(super) fn of_connection(
        error: &reqwest::Error,
        certificates: Option<&Certificates>,
    ) -> Self {
        let said = innermost(error);
        let is_away = ["timed out", "unreachable", "No route"]
            .iter()
            .any(|words| said.contains(words));
        let why = match certificates {
            Some(certificates) => certificates.failed(error).unwrap_or(said),
            None if is_away || error.is_connect() => said,
            None => advised(
                said,
                "if this port speaks TLS, write https:// in front of it",
            ),
        };
        let cause = match error.is_connect() {
            true => Cause::Unreached,
            false => Cause::Unanswered,
        };
        Self::new(cause, why)
    }

    /// Returns whether the request may succeed with a new token.
    pub(super) const fn lacks_token(&self) -> bool {
        matches!(self.cause, Cause::Token | Cause::NoUser)
    }

    /// Returns whether another member may give another answer.
    pub(super) const fn is_of_member(&self) -> bool {
        matches!(self.cause, Cause::Unreached | Cause::Unanswered)
    }

    pub(super) fn failure(&self, doing: &str) -> Failure {
        let kind = match self.cause {
            Cause::Unreached | Cause::Unanswered | Cause::NoLogin | Cause::Token | Cause::Full => {
                FailureKind::Unavailable
            }
            Cause::NoUser | Cause::NoUsers | Cause::Denied => FailureKind::Denied,
            Cause::LeaseGone => FailureKind::SessionGone,
            Cause::Refused => FailureKind::Refused,
        };
        failure(kind, doing, &self.why)
    }
}

pub(super) fn failure(kind: FailureKind, doing: &str, why: &str) -> Failure {
    let message = cut(&printable(&format!("cannot {doing}: {why}")), MAX_MESSAGE);
    Failure { kind, message }
}

fn advised(said: String, advice: &str) -> String {
    match advice {
        "" => said,
        _ => format!("{said}; {advice}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_right_or_user_makes_the_election_give_something_up() {
        let kind = |said: &str| Error::of_status(b"3", said.as_bytes()).failure("").kind;
        assert_eq!(kind("etcdserver: permission denied"), FailureKind::Denied);
        assert_eq!(kind("etcdserver: user name is empty"), FailureKind::Denied);
        for said in [
            "authentication failed, invalid user ID or password",
            "invalid auth token",
        ] {
            assert_eq!(kind(said), FailureKind::Unavailable);
        }
    }

    #[test]
    fn only_what_was_certainly_not_carried_out_is_sent_again_or_final() {
        for (code, said, cause) in [
            ("16", "etcdserver: invalid auth token", Cause::Token),
            (
                "3",
                "etcdserver: revision of auth store is old",
                Cause::Token,
            ),
            ("2", "auth: revision in header is old", Cause::Token),
            (
                "3",
                "etcdserver: too many operations in txn request",
                Cause::Refused,
            ),
            (
                "8",
                "etcdserver: mvcc: database space exceeded",
                Cause::Full,
            ),
            ("8", "etcdserver: too many requests", Cause::Unanswered),
            ("14", "etcdserver: request timed out", Cause::Unanswered),
            ("14", "etcdserver: leader changed", Cause::Unanswered),
        ] {
            let error = Error::of_status(code.as_bytes(), said.as_bytes());
            assert_eq!(error.cause, cause, "{said}");
        }
    }
}
