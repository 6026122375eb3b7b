//! Pure: classifies errors and unusable answers, and explains them to the operator.
//!
//! Consul uses few status codes and many messages, so the text of the message decides. The texts
//! have been the same since version 1.7. A client agent puts `rpc error making call: ` in front of
//! them, and newer versions add more text after `Permission denied` and `ACL not found`.

use std::error::Error;
use std::fmt::Display;
use std::io;

use reqwest::StatusCode;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;

use crate::consul::refused_check::{SERF_HEALTH, refused_check, summary};
use crate::consul::request::{Operation, Request};
use crate::explanation::{self, Explanation};
use crate::text::{innermost, root_cause, shorten};

/// Returns `Ok` if the response is acceptable for the request, and otherwise the failure that its
/// status and body indicate.
pub(super) fn classify(
    request: &Request,
    status: StatusCode,
    body: &[u8],
    endpoint: &impl Display,
) -> Result<(), Failure> {
    let Some(kind) = kind_of(request.operation, status, body) else {
        return Ok(());
    };
    let error_text = shorten(body);
    let error_text = error_text.trim_end_matches('.');
    let quoted = if error_text.is_empty() {
        format!("{endpoint} answered {status}")
    } else {
        format!("{endpoint} answered {}: {error_text}", status.as_u16())
    };
    Err(refusal(
        request,
        status,
        kind,
        &String::from_utf8_lossy(body),
        &quoted,
    ))
}

/// Returns the failure for an error answer, with its causes and a hint. `error_text` is Consul's own
/// text, and `quoted` the part of the message that quotes it.
fn refusal(
    request: &Request,
    status: StatusCode,
    kind: FailureKind,
    error_text: &str,
    quoted: &str,
) -> Failure {
    let mut why = Explanation::foreign(error_text.to_owned());
    why.causes.extend(causes_in(error_text));
    let hint = hint(request, status, kind, &why.causes);
    let summarize = |cause| summary(cause, hint.as_deref());
    let short = why.causes.iter().find_map(summarize);
    why.causes.extend(short);
    why.text = match hint {
        _ if error_text.contains("Client sent an HTTP request to an HTTPS server") => {
            why.causes.push(Cause::TlsSuspected);
            format!("{quoted}; this port uses TLS, so start the endpoint with https://")
        }
        Some(hint) => format!("{quoted}; {hint}"),
        None => quoted.to_owned(),
    };
    explanation::failure(kind, &request.activity, why)
}

/// Returns the causes that Consul's error text names.
fn causes_in(error_text: &str) -> impl Iterator<Item = Cause> {
    let phrases = [
        ("Permission denied", Cause::NoPermission),
        ("ACL not found", Cause::UnknownToken),
        ("ACL support disabled", Cause::AclDisabled),
        (NO_NODE, Cause::UnknownNode),
        ("is stale", Cause::StaleIndex),
    ];
    phrases
        .into_iter()
        .filter_map(|(phrase, cause)| error_text.contains(phrase).then_some(cause))
        .chain(refused_check(error_text))
        .chain(ttl_range(error_text))
}

/// Parses `must be between [10s=24h0m0s]`.
fn ttl_range(error_text: &str) -> Option<Cause> {
    let (_, rest) = error_text.split_once("must be between [")?;
    let (min, max) = rest.split_once(']')?.0.split_once('=')?;
    Some(Cause::TtlOutOfRange(min.to_owned(), max.to_owned()))
}

/// Classifies an answer by its status and text; `None` means that it is accepted.
fn kind_of(operation: Operation, status: StatusCode, body: &[u8]) -> Option<FailureKind> {
    if status.is_success() {
        return None;
    }
    let body = String::from_utf8_lossy(body);
    let body_has = |error_text: &str| body.contains(error_text);
    match operation {
        // A missing key and a rolled-back transaction are valid responses, which the caller
        // interprets.
        Operation::ReadKey | Operation::ReadGroup if status == StatusCode::NOT_FOUND => {
            return None;
        }
        Operation::Transact | Operation::TransactGroup if status == StatusCode::CONFLICT => {
            return None;
        }
        // Consul 1.7 with ACLs returns this error for a missing session; later versions report
        // success.
        Operation::DestroySession | Operation::DeposeSession if body_has("Unknown session") => {
            return None;
        }
        // Consul after 1.11, and 1.8 with ACLs, return this error for a missing service. Without
        // ACLs, 1.8 reports success.
        Operation::RemoveService if body_has("Unknown service") => return None,
        // Both error texts mean that the agent has no such check. "Unknown check" comes from Consul
        // with ACLs or after 1.11, and the TTL text from older versions without ACLs.
        Operation::PassCheck
            if body_has("Unknown check") || body_has("does not have associated TTL") =>
        {
            return Some(FailureKind::CheckMissing);
        }
        Operation::RenewSession if status == StatusCode::NOT_FOUND => {
            return Some(FailureKind::SessionGone);
        }
        Operation::CreateSession
        | Operation::RenewSession
        | Operation::DestroySession
        | Operation::DeposeSession
        | Operation::ReadSession
        | Operation::ReadKey
        | Operation::Transact
        | Operation::ReadGroup
        | Operation::TransactGroup
        | Operation::ReadAgent
        | Operation::ReadChecks
        | Operation::WriteService
        | Operation::PassCheck
        | Operation::RemoveService => {}
    }
    let creating = operation == Operation::CreateSession;
    let busy = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
    let forbidden = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
    Some(if forbidden || denies(&body) {
        FailureKind::Denied
    } else if creating && body_has("is in critical state") {
        FailureKind::CheckCritical
    } else if creating && (body_has("Missing check ") || body_has(NO_NODE)) {
        // Treat a missing node like a missing check, since the agent will register either one at
        // its next sync.
        FailureKind::CheckMissing
    } else if (creating && body_has("Invalid Session TTL")) || (status.is_client_error() && !busy) {
        FailureKind::Refused
    } else {
        FailureKind::Unavailable
    })
}

/// Consul's error message for creating a session on a node that it does not know.
const NO_NODE: &str = "Missing node registration";

pub(super) fn denies(error_text: &str) -> bool {
    error_text.contains("Permission denied") || error_text.contains("ACL not found")
}

fn hint(
    request: &Request,
    status: StatusCode,
    kind: FailureKind,
    causes: &[Cause],
) -> Option<String> {
    let lacks_node = causes.contains(&Cause::UnknownNode)
        || causes.contains(&Cause::MissingCheck(SERF_HEALTH.to_owned()));
    match kind {
        FailureKind::Denied if status == StatusCode::UNAUTHORIZED => {
            // Consul itself answers 403, so this comes from a proxy.
            Some(
                "a proxy in front of Consul requires a valid user and password: set \
                 CONSUL_HTTP_AUTH or --http-auth-file"
                    .to_owned(),
            )
        }
        FailureKind::Denied if causes.contains(&Cause::UnknownToken) => {
            Some("Consul does not know this token: check which token is configured".to_owned())
        }
        FailureKind::Denied => Some(format!("the token needs {}", request.right())),
        FailureKind::CheckMissing if lacks_node => {
            Some("the agent's node is not registered in Consul yet".to_owned())
        }
        FailureKind::CheckMissing if request.operation == Operation::PassCheck => None,
        FailureKind::CheckMissing => Some("register the check with this host's agent".to_owned()),
        FailureKind::Refused if status == StatusCode::NOT_FOUND => {
            Some("check that the endpoint is a Consul agent".to_owned())
        }
        FailureKind::Unavailable if status.is_redirection() => {
            Some("check that the endpoint is a Consul agent".to_owned())
        }
        FailureKind::SessionGone
        | FailureKind::CheckCritical
        | FailureKind::CheckRemoved
        | FailureKind::CheckPending
        | FailureKind::Held
        | FailureKind::LockDelayed
        | FailureKind::Changed
        | FailureKind::Unavailable
        | FailureKind::Refused => None,
    }
}

/// Classifies a rolled-back transaction by the errors that Consul reports for its operations.
///
/// If several operations failed, the most informative error decides. For example, "invalid session"
/// takes precedence over "lock is already held", which takes precedence over a failed index check.
pub(super) fn sort_rollback(request: &Request, reasons: &[String]) -> Failure {
    let kinds: Vec<FailureKind> = reasons
        .iter()
        .map(|quoted| kind_of_rollback(quoted))
        .collect();
    let kind = [
        FailureKind::Denied,
        FailureKind::Refused,
        FailureKind::SessionGone,
        FailureKind::LockDelayed,
        FailureKind::Held,
        FailureKind::Changed,
    ]
    .into_iter()
    .find(|kind| kinds.contains(kind))
    .unwrap_or(FailureKind::Unavailable);
    let error_text = shorten(reasons.join("; ").as_bytes());
    let quoted = format!("Consul rolled back the transaction: {error_text}");
    refusal(request, StatusCode::CONFLICT, kind, &error_text, &quoted)
}

/// Classifies the error of one transaction operation. Only matches the start and the end of the
/// message, because the key name in the middle may contain any text.
fn kind_of_rollback(quoted: &str) -> FailureKind {
    if quoted.starts_with("Permission denied") || quoted.starts_with("ACL not found") {
        FailureKind::Denied
    } else if quoted.starts_with("invalid session ") {
        FailureKind::SessionGone
    } else if quoted.ends_with("due to lock delay") {
        FailureKind::LockDelayed
    } else if quoted.ends_with("lock is already held") {
        FailureKind::Held
    } else if [
        "failed index check",
        "failed to check index",
        "failed session check",
        "failed to check session",
        "failed to unlock key",
        "failed to set key",
        "failed to delete key",
    ]
    .iter()
    .any(|start| quoted.starts_with(start))
        || quoted.ends_with(" exists")
        || quoted.ends_with(" doesn't exist")
    {
        FailureKind::Changed
    } else {
        FailureKind::Refused
    }
}

/// Returns a `Denied` failure, for a response that the ACL has filtered although its HTTP status is
/// not an error.
pub(super) fn denied(request: &Request, why: &str) -> Failure {
    let why = format!("{why}; the token needs {}", request.right());
    explanation::failure(FailureKind::Denied, &request.activity, why)
}

/// Explains why a connection failed, as far as the chain of causes shows it, and what to do about
/// it.
pub(super) fn explain(error: &(dyn Error + 'static)) -> String {
    let quoted = innermost(error);
    match root_cause(error).downcast_ref().and_then(about_socket) {
        Some(advice) => format!("{quoted}; {advice}"),
        None => quoted,
    }
}

/// Returns advice for `ENOENT` or `EACCES` from `connect(2)`. These errors indicate a Unix socket,
/// since connections to an IP address fail with others.
fn about_socket(error: &io::Error) -> Option<&'static str> {
    if error.kind() == io::ErrorKind::NotFound {
        Some("the socket does not exist: start Consul, or correct the path of its Unix socket")
    } else if error.raw_os_error() == Some(nix::libc::EACCES) {
        Some("this user may not write to the socket: set unix_sockets in the agent's configuration")
    } else {
        None
    }
}

#[cfg(test)]
mod tests;
