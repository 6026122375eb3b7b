use super::*;

/// Status and text as Consul 1.8.7 and later versions send them, and the expected kind.
#[test]
fn consul_errors_are_classified_by_status_and_text() {
    use FailureKind::{CheckCritical, CheckMissing, Denied, Refused, SessionGone, Unavailable};
    use Operation::{
        CreateSession, DeposeSession, DestroySession, PassCheck, ReadAgent, ReadGroup, ReadKey,
        ReadSession, RemoveService, RenewSession, Transact, TransactGroup, WriteService,
    };
    for (operation, status, body, expected) in [
        (CreateSession, 200, r#"{"ID":"x"}"#, None),
        (
            CreateSession,
            500,
            "Check 'vip-http' is in critical state",
            Some(CheckCritical),
        ),
        (
            CreateSession,
            500,
            "rpc error making call: Check 'serfHealth' is in critical state",
            Some(CheckCritical),
        ),
        (
            CreateSession,
            500,
            "Missing check 'vip-http' registration",
            Some(CheckMissing),
        ),
        (
            CreateSession,
            500,
            "Missing node registration",
            Some(CheckMissing),
        ),
        (
            CreateSession,
            500,
            "Invalid Session TTL '5000000000', must be between [10s=24h0m0s]",
            Some(Refused),
        ),
        (
            CreateSession,
            400,
            "Request decode failed: EOF",
            Some(Refused),
        ),
        (CreateSession, 403, "Permission denied", Some(Denied)),
        (
            CreateSession,
            403,
            "Permission denied: token with AccessorID 'x' lacks permission 'session:write' on \"n1\"",
            Some(Denied),
        ),
        (
            RenewSession,
            404,
            "Session id '565fe19a' not found",
            Some(SessionGone),
        ),
        (
            RenewSession,
            500,
            "rpc error making call: No cluster leader",
            Some(Unavailable),
        ),
        (DestroySession, 500, "Unknown session \"565fe19a\"", None),
        (
            DestroySession,
            500,
            "rpc error making call: Unknown session \"565fe19a\"",
            None,
        ),
        (DestroySession, 500, "No cluster leader", Some(Unavailable)),
        (DestroySession, 404, "", Some(Refused)),
        (ReadSession, 403, "ACL not found", Some(Denied)),
        (
            ReadSession,
            500,
            "rpc error making call: ACL not found",
            Some(Denied),
        ),
        (ReadKey, 404, "", None),
        (ReadKey, 400, "Invalid index", Some(Refused)),
        (
            ReadKey,
            403,
            "rpc error making call: Permission denied",
            Some(Denied),
        ),
        (ReadKey, 401, "", Some(Denied)),
        (ReadKey, 429, "Resource Exhausted", Some(Unavailable)),
        (ReadKey, 408, "", Some(Unavailable)),
        (
            ReadKey,
            500,
            "rpc error making call: EOF",
            Some(Unavailable),
        ),
        (ReadKey, 503, "rate limit exceeded", Some(Unavailable)),
        (ReadKey, 301, "Moved", Some(Unavailable)),
        (
            ReadKey,
            400,
            "Client sent an HTTP request to an HTTPS server.",
            Some(Refused),
        ),
        (Transact, 409, r#"{"Errors":[]}"#, None),
        (
            Transact,
            413,
            "Value exceeds 524288 byte limit",
            Some(Refused),
        ),
        (Transact, 500, "No cluster leader", Some(Unavailable)),
        (ReadGroup, 404, "", None),
        (TransactGroup, 409, r#"{"Errors":[]}"#, None),
        (DeposeSession, 403, "Permission denied", Some(Denied)),
        (DeposeSession, 500, "Unknown session \"565fe19a\"", None),
        (
            PassCheck,
            500,
            "CheckID \"c\" does not have associated TTL",
            Some(CheckMissing),
        ),
        (PassCheck, 500, "Unknown check \"c\"", Some(CheckMissing)),
        (
            PassCheck,
            404,
            "Unknown check ID \"c\". Ensure that the check ID is passed, not the check name.",
            Some(CheckMissing),
        ),
        (PassCheck, 403, "Permission denied", Some(Denied)),
        (PassCheck, 500, "EOF", Some(Unavailable)),
        (RemoveService, 500, "Unknown service \"s\"", None),
        (RemoveService, 404, "Unknown service ID \"s\".", None),
        (RemoveService, 403, "Permission denied", Some(Denied)),
        (WriteService, 403, "Permission denied", Some(Denied)),
        (WriteService, 404, "", Some(Refused)),
        (ReadAgent, 404, "", Some(Refused)),
        // An error text that is special for one operation must not be special for another.
        (
            ReadKey,
            500,
            "Check 'x' is in critical state",
            Some(Unavailable),
        ),
        (ReadAgent, 409, "", Some(Refused)),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        assert_eq!(
            kind_of(operation, status, body.as_bytes()),
            expected,
            "{operation:?} {status} {body}"
        );
    }
}

#[test]
fn failed_transaction_with_several_errors_reports_the_most_specific_one() {
    use FailureKind::{Changed, Denied, Held, LockDelayed, Refused, SessionGone, Unavailable};
    let held = r#"failed to lock key "k", lock is already held"#;
    let index = r#"failed index check for key "k", current modify index 19 != 3"#;
    let session = r#"failed session check for key "k", current session "" != "a7a2227c""#;
    for (reasons, expected) in [
        (vec![held], Held),
        (vec![index], Changed),
        (vec![index, held], Held),
        (
            vec![r#"failed to lock key "k" due to lock delay"#],
            LockDelayed,
        ),
        (vec![r#"invalid session "565fe19a""#], SessionGone),
        (
            vec![
                r#"failed to check session, key "k" doesn't exist"#,
                r#"invalid session "565fe19a""#,
            ],
            SessionGone,
        ),
        (
            vec![r#"failed to check index, key "k" doesn't exist"#],
            Changed,
        ),
        (vec![r#"key "k" exists"#], Changed),
        (
            vec![
                session,
                r#"failed to unlock key "k", lock isn't held, or is held by another session"#,
            ],
            Changed,
        ),
        (vec![r#"failed to set key "k", index is stale"#], Changed),
        (vec!["Permission denied", "Permission denied"], Denied),
        (vec![r#"unknown KV verb "zonk""#], Refused),
        (vec![], Unavailable),
    ] {
        let reasons: Vec<String> = reasons.into_iter().map(String::from).collect();
        assert_eq!(
            sort_rollback(&request(Operation::Transact, "do it"), &reasons).kind,
            expected,
            "{reasons:?}"
        );
    }
}

/// A key whose name contains one of Consul's phrases must not change what a rollback means.
#[test]
fn transaction_failure_is_classified_correctly_when_key_name_resembles_a_consul_error() {
    let reasons =
        [r#"failed index check for key "due to lock delay", current modify index 19 != 3"#];
    let request = request(Operation::Transact, "do it");
    let failure = sort_rollback(&request, &reasons.map(String::from));
    assert_eq!(failure.kind, FailureKind::Changed);
}

#[test]
fn error_message_says_what_failed_what_consul_answered_and_how_to_fix_it() {
    let message = |operation, activity: &str, status, body: &str| {
        let status = StatusCode::from_u16(status).unwrap();
        classify(
            &request(operation, activity),
            status,
            body.as_bytes(),
            &"http://127.0.0.1:8500",
        )
        .unwrap_err()
        .message
    };
    insta::assert_snapshot!(
        [
            message(Operation::CreateSession, "create session 'a'", 403, "Permission denied"),
            message(Operation::ReadKey, "read key 'k'", 403, "ACL not found"),
            message(Operation::ReadKey, "read key 'k'", 401, "Authorization Required"),
            message(
                Operation::CreateSession,
                "create session 'a'",
                500,
                "Missing check 'vip-http' registration\n",
            ),
            message(
                Operation::CreateSession,
                "create session 'a'",
                500,
                "Missing node registration",
            ),
            message(Operation::ReadKey, "read key 'k'", 502, "<html>\n<h1>Bad Gateway</h1>"),
            message(Operation::ReadKey, "read key 'k'", 503, ""),
            message(Operation::ReadAgent, "read the agent's name", 404, ""),
            message(
                Operation::ReadKey,
                "read key 'k'",
                400,
                "Client sent an HTTP request to an HTTPS server.\n",
            ),
            sort_rollback(
                &request(Operation::Transact, "acquire the lock"),
                &["Permission denied".to_owned()],
            )
            .message,
            message(Operation::ReadChecks, "look up check 'c'", 403, "Permission denied"),
            sort_rollback(
                &request(Operation::TransactGroup, "register").about(Some("service/pg/leader")),
                &["Permission denied".to_owned()],
            )
            .message,
        ]
        .join("\n"),
        @r#"
        cannot create session 'a': http://127.0.0.1:8500 answered 403: Permission denied; the token needs session "<this node>" { policy = "write" }
        cannot read key 'k': http://127.0.0.1:8500 answered 403: ACL not found; Consul does not know this token: check which token is configured
        cannot read key 'k': http://127.0.0.1:8500 answered 401: Authorization Required; a proxy in front of Consul requires a valid user and password: set CONSUL_HTTP_AUTH or --http-auth-file
        cannot create session 'a': http://127.0.0.1:8500 answered 500: Missing check 'vip-http' registration; register the check with this host's agent
        cannot create session 'a': http://127.0.0.1:8500 answered 500: Missing node registration; the agent's node is not registered in Consul yet
        cannot read key 'k': http://127.0.0.1:8500 answered 502: <html> <h1>Bad Gateway</h1>
        cannot read key 'k': http://127.0.0.1:8500 answered 503 Service Unavailable
        cannot read the agent's name: http://127.0.0.1:8500 answered 404 Not Found; check that the endpoint is a Consul agent
        cannot read key 'k': http://127.0.0.1:8500 answered 400: Client sent an HTTP request to an HTTPS server; this port uses TLS, so start the endpoint with https://
        cannot acquire the lock: Consul rolled back the transaction: Permission denied; the token needs key "<trigger key>" { policy = "write" }
        cannot look up check 'c': http://127.0.0.1:8500 answered 403: Permission denied; the token needs node_prefix "" { policy = "read" } and service_prefix "" { policy = "read" }
        cannot register: Consul rolled back the transaction: Permission denied; the token needs key_prefix "service/pg/leader/" { policy = "write" }
        "#
    );
}

fn request(operation: Operation, activity: &str) -> Request {
    Request::get(operation, "x", activity.to_owned())
}

#[test]
fn error_cause_is_parsed_from_consul_response_ignoring_request_description() {
    let long = "x".repeat(2000);
    let missing_long = format!("Missing check '{long}' registration");
    for (body, expected) in [
        ("No cluster leader", None),
        ("Permission denied", Some(Cause::NoPermission)),
        (
            "rpc error making call: ACL not found",
            Some(Cause::UnknownToken),
        ),
        ("ACL support disabled", Some(Cause::AclDisabled)),
        ("Missing node registration", Some(Cause::UnknownNode)),
        (
            "Check 'db' is in critical state",
            Some(Cause::CriticalCheck("db".into())),
        ),
        (&missing_long, Some(Cause::MissingCheck(long))),
        (
            "Invalid Session TTL '1000000', must be between [10s=24h0m0s]",
            Some(Cause::TtlOutOfRange("10s".into(), "24h0m0s".into())),
        ),
        (
            "failed to set service, index is stale",
            Some(Cause::StaleIndex),
        ),
        (
            "No required SSL certificate was sent",
            Some(Cause::TlsSuspected),
        ),
    ] {
        let activity = "create session 'TLS: ACL not found'".to_owned();
        let request = Request::put(Operation::CreateSession, "session/create", None, activity);
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        let failure = classify(&request, status, body.as_bytes(), &"http://h").unwrap_err();
        let mut causes = failure.causes;
        causes.retain(|cause| !matches!(cause, Cause::RefusedCheck { .. }));
        assert_eq!(causes, Vec::from_iter(expected), "{body}");
    }
}

#[test]
fn session_creation_error_names_the_failing_health_check() {
    for (body, expected) in [
        (
            "rpc error making call: Check 'db' is in critical state",
            "check 'db' is critical",
        ),
        (
            "Missing check 'db' registration",
            "check 'db' is missing; register the check with this host's agent",
        ),
    ] {
        let request = Request::put(
            Operation::CreateSession,
            "session/create",
            None,
            "create".to_owned(),
        );
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        let failure = classify(&request, status, body.as_bytes(), &"http://h").unwrap_err();
        assert_eq!(Explanation::from(&failure).summary().text, expected);
    }
}
