//! Tests the responses that Consul 1.11 and later mark as filtered by ACLs.

use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::session::SessionId;

use super::scripted::{Behavior, Server, access};
use crate::consul::client::Client;
use crate::consul::kv::Consistency;

const TIMEOUT: Duration = Duration::from_secs(10);

const SESSION: &str = "11111111-1111-1111-1111-111111111111";

const FILTERED: &str = "X-Consul-Results-Filtered-By-ACLs: true\r\n";

/// Each header, with the failure that it causes in an empty response.
const HEADERS: [(&str, Option<FailureKind>); 3] = [
    (FILTERED, Some(FailureKind::Denied)),
    ("X-Consul-Results-Filtered-By-ACLs: false\r\n", None),
    ("", None),
];

/// Returns a client of a server that gives this response to every request.
fn client(status: u16, header: &str, body: &str) -> Client {
    let length = body.len();
    let server = Server::start(Behavior::KeepAlive(format!(
        "HTTP/1.1 {status} x\r\nX-Consul-Index: 7\r\n{header}Content-Length: {length}\r\n\r\n{body}"
    )));
    Client::new(&access(&[server.url()])).unwrap()
}

fn failure_kind<T>(result: Result<T, Failure>) -> Option<FailureKind> {
    result.err().map(|failure| failure.kind)
}

#[tokio::test]
async fn empty_response_is_a_denial_only_if_marked_as_filtered() {
    for (header, expected) in HEADERS {
        let (absent, empty) = (client(404, header, ""), client(200, header, "[]"));
        let keys = absent.watch_prefix("k/", 0, TIMEOUT, Consistency::Consistent, TIMEOUT);
        let kinds = [
            failure_kind(keys.await),
            failure_kind(empty.instances("vip-elector", TIMEOUT).await),
            failure_kind(empty.session(&SessionId::new(SESSION), TIMEOUT).await),
        ];
        assert_eq!(kinds, [expected; 3], "{header}");
    }
}

#[tokio::test]
async fn filtered_list_yields_its_visible_entries() {
    let key =
        r#"[{"Key":"k/a","Value":null,"Flags":0,"CreateIndex":1,"ModifyIndex":7,"LockIndex":0}]"#;
    let keys = client(200, FILTERED, key);
    let keys = keys.watch_prefix("k/", 0, TIMEOUT, Consistency::Consistent, TIMEOUT);
    assert_eq!(failure_kind(keys.await), None);

    let check = r#"{"Node":"n","CheckID":"db","Status":"passing","Output":"","ServiceID":""}"#;
    let catalog = client(200, FILTERED, &format!("[{check}]"));
    let ids = catalog.catalog_check_ids("n", TIMEOUT).await.unwrap();
    assert_eq!(Vec::from_iter(ids), ["db"]);
    let agent = client(200, FILTERED, &format!(r#"{{"db":{check}}}"#));
    let (checks, _) = agent.checks_and_scripts(TIMEOUT).await.unwrap();
    assert_eq!(checks.len(), 1);
}

/// The header does not say which check was filtered, so it is no evidence about a missing one.
#[tokio::test]
async fn check_that_is_missing_from_filtered_list_is_not_a_denial() {
    let agent = client(200, FILTERED, "{}");
    assert!(matches!(agent.check("db", None, TIMEOUT).await, Ok(None)));
    let catalog = client(200, FILTERED, "[]");
    let ids = catalog.catalog_check_ids("n", TIMEOUT).await.unwrap();
    assert!(ids.is_empty());
}
