use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::net::TcpSocket;
use vip_core::election::call::FailureKind;

use super::*;
use crate::consul::kv::Consistency;
use crate::consul::kv::KeyRead;
use crate::consul::tests::scripted::{Behavior, Server, access, answer};

/// The timeout of a call. The call must return before [`GENEROUS`], which is long enough for a busy
/// machine.
const TIMEOUT: Duration = Duration::from_millis(300);
const GENEROUS: Duration = Duration::from_secs(10);

const ABSENT: &str = "HTTP/1.1 404 Not Found\r\nX-Consul-Index: 7\r\nContent-Length: 0\r\n\r\n";

/// Each unusable answer causes a failure, in limited time, whose message says what came back.
#[tokio::test]
async fn bad_responses_fail_in_bounded_time() {
    let ok = "HTTP/1.1 200 OK\r\nX-Consul-Index: 7\r\n";
    for (name, behavior, kind, says) in [
        (
            "silence",
            Behavior::Silence,
            FailureKind::Unavailable,
            "no response from",
        ),
        (
            "half a header",
            Behavior::Hold("HTTP/1.1 200 OK\r\nX-Cons".into()),
            FailureKind::Unavailable,
            "no response from",
        ),
        (
            "half a body, then silence",
            Behavior::Hold(format!("{ok}Content-Length: 100\r\n\r\n[{{")),
            FailureKind::Unavailable,
            "no response from",
        ),
        (
            "half a body, then the end",
            Behavior::Answer(format!("{ok}Content-Length: 100\r\n\r\n[{{")),
            FailureKind::Unavailable,
            "sent an incomplete response",
        ),
        (
            "another protocol",
            Behavior::Answer("220 mail.example ESMTP\r\n".into()),
            FailureKind::Unavailable,
            "http://127.0.0.1",
        ),
        (
            "garbage for JSON",
            Behavior::Answer(format!("{ok}Content-Length: 6\r\n\r\n<html>")),
            FailureKind::Unavailable,
            "cannot be read",
        ),
        (
            "JSON of another shape",
            Behavior::Answer(format!("{ok}Content-Length: 2\r\n\r\n{{}}")),
            FailureKind::Unavailable,
            "cannot be read",
        ),
        (
            "no index",
            Behavior::Answer("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".into()),
            FailureKind::Unavailable,
            "no X-Consul-Index",
        ),
        (
            "an endless body",
            Behavior::Endless,
            FailureKind::Unavailable,
            "is longer than",
        ),
        (
            "a closed connection",
            Behavior::Reset,
            FailureKind::Unavailable,
            "http://127.0.0.1",
        ),
        (
            "500",
            Behavior::Answer(answer(500, "rpc error making call: EOF")),
            FailureKind::Unavailable,
            "answered 500: rpc error making call: EOF",
        ),
        (
            "403",
            Behavior::Answer(answer(403, "Permission denied")),
            FailureKind::Denied,
            "the token needs key \"k\" {",
        ),
        (
            "429",
            Behavior::Answer(answer(429, "Resource Exhausted")),
            FailureKind::Unavailable,
            "answered 429",
        ),
        (
            "a redirect",
            Behavior::Answer(
                "HTTP/1.1 301 Moved\r\nLocation: http://127.0.0.1:1/\r\nContent-Length: 0\r\n\r\n"
                    .into(),
            ),
            FailureKind::Unavailable,
            "answered 301",
        ),
    ] {
        let server = Server::start(behavior);
        // An endless body must be stopped by its size, not by the timeout.
        let timeout = if name == "an endless body" {
            GENEROUS
        } else {
            TIMEOUT
        };
        let started = Instant::now();
        let failure = read(&client(&[server.url()]), timeout)
            .await
            .expect_err(name);
        assert!(
            started.elapsed() < GENEROUS,
            "{name} took {:?}",
            started.elapsed()
        );
        assert_eq!(failure.kind, kind, "{name}: {}", failure.message);
        assert!(
            failure.message.starts_with("cannot read key 'k': "),
            "{name}: {}",
            failure.message
        );
        assert!(
            failure.message.contains(says),
            "{name}: {}",
            failure.message
        );
    }
}

#[tokio::test]
async fn call_fails_over_from_dead_endpoint() {
    let dead = dead_address();
    let server = Server::start(Behavior::Answer(ABSENT.into()));
    let client = client(&[format!("http://{dead}"), server.url()]);
    let absent = KeyRead {
        index: 7,
        entry: None,
    };
    assert_eq!(read(&client, GENEROUS).await.unwrap(), absent);
    assert_eq!(client.transport().preferred(), 1, "stays with what worked");
}

/// A connection attempt that hangs must use only its share of the call's timeout. The test
/// simulates one with an unanswered TLS handshake.
#[tokio::test]
async fn hanging_connection_leaves_time_to_try_the_next_endpoint() {
    let swallowing = Server::start(Behavior::Silence);
    let server = Server::start(Behavior::Answer(ABSENT.into()));
    let mut access = access(&[format!("https://{}", swallowing.address), server.url()]);
    access.tls.verify = false;
    let client = Client::new(&access).unwrap();
    let started = Instant::now();
    read(&client, Duration::from_secs(4)).await.unwrap();
    assert!(
        started.elapsed() >= Duration::from_millis(1_900),
        "half the time was its share"
    );
    assert_eq!(client.transport().preferred(), 1);
}

/// While a slow answer may still come, another call must not go to the same endpoint.
#[tokio::test]
async fn new_calls_avoid_endpoint_with_slow_pending_request() {
    let slow = Server::start(Behavior::Silence);
    let good = Server::start(Behavior::Answer(ABSENT.into()));
    let client = client(&[slow.url(), good.url()]);
    let turned_away = async {
        while client.transport().preferred() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        answer = read(&client, Duration::from_secs(3)) => panic!("asked until the end: {answer:?}"),
        () = turned_away => {}
    }
    assert!(read(&client, GENEROUS).await.is_ok());
}

#[tokio::test]
async fn error_names_every_dead_endpoint() {
    let (one, two) = (dead_address(), dead_address());
    let client = client(&[format!("http://{one}"), format!("http://{two}")]);
    let failure = read(&client, GENEROUS).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::Unavailable);
    for address in [one, two] {
        let says = format!("http://{address}: Connection refused");
        assert!(failure.message.contains(&says), "{}", failure.message);
    }
}

/// Once a request may have reached a server, it is not sent to another one, because this might
/// create a second session. The next call goes to another endpoint.
#[tokio::test]
async fn sent_request_is_not_retried_on_another_endpoint() {
    for behavior in [
        Behavior::Silence,
        Behavior::Reset,
        Behavior::Answer(answer(500, "No cluster leader")),
    ] {
        let bad = Server::start(behavior);
        let good = Server::start(Behavior::Answer(ABSENT.into()));
        let client = client(&[bad.url(), good.url()]);
        let failure = read(&client, TIMEOUT).await.unwrap_err();
        assert_eq!(
            failure.kind,
            FailureKind::Unavailable,
            "{}",
            failure.message
        );
        assert_eq!((bad.requests(), good.requests()), (1, 0));
        read(&client, GENEROUS).await.unwrap();
        assert_eq!((bad.requests(), good.requests()), (1, 1));
    }
}

/// All servers apply the same ACLs, so a denied request is no reason to try another endpoint.
#[tokio::test]
async fn denied_request_does_not_switch_endpoint() {
    let denying = Server::start(Behavior::KeepAlive(answer(403, "Permission denied")));
    let other = Server::start(Behavior::Answer(ABSENT.into()));
    let client = client(&[denying.url(), other.url()]);
    for _ in 0..2 {
        assert_eq!(
            read(&client, GENEROUS).await.unwrap_err().kind,
            FailureKind::Denied
        );
    }
    assert_eq!(other.requests(), 0);
}

/// Only a consistent read proves that there is a majority. The answer to a stale read may come from
/// any server.
#[tokio::test]
async fn last_responding_endpoint_is_recorded_only_for_consistent_reads() {
    let first = Server::start(Behavior::KeepAlive(ABSENT.into()));
    let second = Server::start(Behavior::KeepAlive(ABSENT.into()));
    let client = client(&[first.url()]);
    assert_eq!(client.answered_from(), None);
    // The second read uses the existing connection.
    for _ in 0..2 {
        read(&client, GENEROUS).await.unwrap();
        assert_eq!(client.answered_from(), Some(first.address));
    }
    client.replace_transport(
        Transport::new(&access(&[second.url()]), None, &Renewal::default()).unwrap(),
    );
    client
        .read("k", Consistency::Stale, GENEROUS)
        .await
        .unwrap();
    assert_eq!(client.answered_from(), Some(first.address));
    read(&client, GENEROUS).await.unwrap();
    assert_eq!(client.answered_from(), Some(second.address));
}

#[tokio::test]
async fn connection_is_reused_across_requests() {
    let server = Server::start(Behavior::KeepAlive(ABSENT.into()));
    let client = client(&[server.url()]);
    for _ in 0..5 {
        read(&client, GENEROUS).await.unwrap();
    }
    assert_eq!((server.requests(), server.connections()), (5, 1));
}

/// A connection keeps a large buffer after a prefix listing, so listings use a separate pool.
#[tokio::test]
async fn prefix_listings_use_separate_connection_pool() {
    let server = Server::start(Behavior::KeepAlive(ABSENT.into()));
    let client = client(&[server.url()]);
    for _ in 0..3 {
        read(&client, GENEROUS).await.unwrap();
        let listing = client.watch_shared_prefix("vips/", 0, Consistency::Stale, 1024, GENEROUS);
        assert_eq!(listing.await.unwrap().index, 7);
    }
    assert_eq!((server.requests(), server.connections()), (6, 2));
}

#[tokio::test]
async fn credentials_are_sent_and_can_be_replaced() {
    let server = Server::start(Behavior::KeepAlive(ABSENT.into()));
    let mut access = access(&[server.url()]);
    access.token = Some("first".into());
    access.http_auth = Some("user".into());
    access.namespace = Some("team".into());
    let client = Client::new(&access).unwrap();
    read(&client, GENEROUS).await.unwrap();
    let head = server.last_head();
    assert!(
        head.starts_with("GET /v1/kv/k?consistent&ns=team HTTP/1.1\r\n"),
        "{head}"
    );
    assert!(head.contains("x-consul-token: first\r\n"), "{head}");
    assert!(head.contains("authorization: Basic dXNlcjo=\r\n"), "{head}");

    access.token = Some("second".into());
    client.replace_transport(Transport::new(&access, None, &Renewal::default()).unwrap());
    read(&client, GENEROUS).await.unwrap();
    assert!(server.last_head().contains("x-consul-token: second\r\n"));

    access.token = Some("bad\n".into());
    Transport::new(&access, None, &Renewal::default())
        .err()
        .unwrap();
    access.token = None;
    client.replace_transport(Transport::new(&access, None, &Renewal::default()).unwrap());
    read(&client, GENEROUS).await.unwrap();
    assert!(!server.last_head().contains("x-consul-token"));
}

#[test]
fn invalid_settings_are_rejected_when_client_is_built() {
    let build = |change: &dyn Fn(&mut Access)| {
        let mut access = access(&["https://user:secret@127.0.0.1:1".to_owned()]);
        change(&mut access);
        Client::new(&access).map(drop).unwrap_err().to_string()
    };
    insta::assert_snapshot!(
        [
            build(&|access| access.endpoints.clear()),
            build(&|access| access.token = Some("a\nb".into())),
            build(&|access| access.tls.roots = vec![b"no certificate".to_vec()]),
            build(&|access| access.tls.server_name = Some("10.0.0.1".to_owned())),
            build(&|access| {
                access.tls.identity = Some(crate::access::Identity {
                    certificate: b"none".to_vec(),
                    key: "none".into(),
                });
            }),
        ]
        .join("\n"),
        @r#"
        no Consul endpoint is configured
        the Consul token contains characters that are not allowed in an HTTP header
        the CA certificates contain no PEM block "CERTIFICATE" (CONSUL_CACERT, CONSUL_CAPATH, CONSUL_CLIENT_CERT, CONSUL_CLIENT_KEY)
        '10.0.0.1' is not a valid TLS server name (CONSUL_TLS_SERVER_NAME)
        cannot read the client certificate as PEM (CONSUL_CACERT, CONSUL_CAPATH, CONSUL_CLIENT_CERT, CONSUL_CLIENT_KEY)
        "#
    );
}

async fn read(client: &Client, timeout: Duration) -> Result<KeyRead, Failure> {
    client.read("k", Consistency::Consistent, timeout).await
}

fn client(endpoints: &[String]) -> Client {
    Client::new(&access(endpoints)).unwrap()
}

/// Returns an address that refuses connections. Its socket stays bound without listening, so that no
/// other test's server can get the same port.
fn dead_address() -> SocketAddr {
    let socket = Box::leak(Box::new(TcpSocket::new_v4().unwrap()));
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket.local_addr().unwrap()
}
