use std::sync::{Arc, Mutex};
use std::time::Duration;

use vip_core::election::call::{Change, VotersChange};
use vip_core::election::session::SessionId;

use super::*;
use crate::consul::blocking::WATCH_TIMEOUT;
use crate::consul::tests::scripted::{Behavior, Server, access, answer};

const GENEROUS: Duration = Duration::from_secs(10);

/// The lease depends on reads that a quorum has confirmed. A watch must work without a quorum.
#[tokio::test]
async fn reads_use_consistent_mode_and_watches_use_stale_mode() {
    let absent = "HTTP/1.1 404 x\r\nX-Consul-Index: 7\r\nContent-Length: 0\r\n\r\n";
    for (call, timeout, line) in [
        (Call::Read, GENEROUS, "GET /v1/kv/a/k?consistent HTTP/1.1"),
        (
            Call::Watch { index: 7 },
            WATCH_TIMEOUT,
            "GET /v1/kv/a/k?stale&index=7&wait=10000ms HTTP/1.1",
        ),
        (
            Call::Watch { index: 0 },
            Duration::from_millis(4_400),
            "GET /v1/kv/a/k?stale&index=1&wait=3200ms HTTP/1.1",
        ),
        (
            Call::WatchGroup { index: 7 },
            WATCH_TIMEOUT,
            "GET /v1/kv/a/k/?recurse&stale&index=7&wait=10000ms HTTP/1.1",
        ),
        (
            Call::WatchGroup { index: 0 },
            WATCH_TIMEOUT,
            "GET /v1/kv/a/k/?recurse HTTP/1.1",
        ),
    ] {
        let server = Server::start(Behavior::KeepAlive(absent.to_owned()));
        binding(&server).call(call, timeout).await.unwrap();
        let head = server.last_head();
        assert_eq!(head.lines().next(), Some(line));
    }
}

/// The leader's lease starts from the response to an acquire, so status 200 is not enough: the
/// response must show this session as the holder.
#[tokio::test]
async fn acquire_fails_unless_response_shows_our_session() {
    let session = SessionId::new("s1");
    let calls = [
        (
            Call::Change(Change::Acquire {
                session: session.clone(),
                index: 7,
                voters: VotersChange::Ignored,
            }),
            "a/k",
        ),
        (Call::Change(Change::Restore(session.clone())), "a/k"),
        (
            Call::Change(Change::RegisterCandidate(session)),
            "a/k/candidates/host1",
        ),
    ];
    for (call, key) in calls {
        let shown = |key: &str, session: &str| {
            format!(
                r#"{{"Results":[{{"KV":{{"Key":"{key}","Flags":0,"Value":null,{session}"ModifyIndex":8}}}}]}}"#
            )
        };
        for (body, ours) in [
            (shown(key, r#""Session":"s1","#), true),
            (shown(key, r#""Session":"s2","#), false),
            (shown(key, ""), false),
            (shown("a/another", r#""Session":"s1","#), false),
            (r#"{"Results":[],"Errors":null}"#.to_owned(), false),
            (r#"{"Results":null,"Errors":null}"#.to_owned(), false),
        ] {
            let server = Server::start(Behavior::KeepAlive(answer(200, &body)));
            match binding(&server).call(call.clone(), GENEROUS).await {
                Ok(answer) => assert!(ours && answer == Answer::Done, "{body}"),
                Err(failure) => {
                    assert!(!ours, "{}", failure.message);
                    assert_eq!(failure.kind, FailureKind::Unavailable);
                }
            }
        }
    }
}

/// Consul answers a session renewal with the session, and a destroy request with `true`. Any other
/// body must be treated as a failure.
#[tokio::test]
async fn session_calls_fail_on_unexpected_response_body() {
    let session = SessionId::new("s1");
    for (call, body) in [
        (Call::RenewSession(session.clone()), "[]"),
        (Call::RenewSession(session.clone()), "true"),
        (Call::DestroySession(session.clone()), "false"),
        (Call::DestroySession(session.clone()), ""),
        (
            Call::CreateSession {
                name: "n".to_owned(),
                liveness: false,
            },
            r#"{"ID":""}"#,
        ),
        (
            Call::CreateSession {
                name: "n".to_owned(),
                liveness: false,
            },
            "{}",
        ),
        (
            Call::FindSession {
                name: "n".to_owned(),
                id: None,
            },
            "{}",
        ),
        (Call::SessionLockDelay(session.clone()), "null"),
    ] {
        let server = Server::start(Behavior::KeepAlive(answer(200, body)));
        let failure = binding(&server)
            .call(call.clone(), GENEROUS)
            .await
            .unwrap_err();
        assert_eq!(failure.kind, FailureKind::Unavailable, "{call:?} {body}");
    }
}

/// When the servers are slow, the agent applies a registration immediately, but responds late.
#[tokio::test]
async fn timed_out_registration_is_not_repeated_if_agent_applied_it() {
    let taken = Arc::new(Mutex::new(Vec::<serde_json::Value>::new()));
    let services = Arc::clone(&taken);
    let script = move |line: &str, body: &[u8]| {
        let mut services = services.lock().unwrap();
        if line.contains("/agent/service/register") {
            services.push(serde_json::from_slice(body).unwrap());
            if services.len() > 1 {
                return String::new();
            }
        } else if line.contains("/agent/services") {
            let last = services.last().unwrap();
            let all = serde_json::json!({ last["ID"].as_str().unwrap(): last });
            return answer(200, &all.to_string());
        }
        answer(200, "{}")
    };
    let server = Server::start(Behavior::By(Arc::new(script)));
    let client = Client::new(&access(&[server.url()])).unwrap();
    let liveness = liveness::Liveness::of(&BindingSettings {
        liveness_ttl: Some(GENEROUS),
        ..settings()
    })
    .unwrap();
    let register = |leads, timeout| liveness.register(&client, leads, None, timeout);
    register(false, GENEROUS).await.unwrap();
    register(true, Duration::from_secs(1)).await.unwrap_err();
    register(true, GENEROUS).await.unwrap();
    assert_eq!(taken.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn update_of_role_tag_is_postponed_while_consul_servers_are_slow() {
    let tags = Arc::new(Mutex::new(Vec::new()));
    let registered = Arc::clone(&tags);
    let script = move |line: &str, body: &[u8]| {
        if line.contains("/agent/service/register") {
            let service: serde_json::Value = serde_json::from_slice(body).unwrap();
            registered.lock().unwrap().push(service["Tags"][0].clone());
        }
        answer(200, "{}")
    };
    let server = Server::start(Behavior::By(Arc::new(script)));
    let client = Client::new(&access(&[server.url()])).unwrap();
    let liveness = liveness::Liveness::of(&BindingSettings {
        liveness_ttl: Some(Duration::from_secs(3)),
        ..settings()
    })
    .unwrap();
    for leads in [false, true] {
        liveness
            .register(&client, leads, None, GENEROUS)
            .await
            .unwrap();
        liveness.record_answer(Duration::from_secs(2));
        liveness.pass_and_update(&client, GENEROUS).await.unwrap();
    }
    assert_eq!(*tags.lock().unwrap(), ["standby"]);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(20)).await;
    tokio::time::resume();
    liveness.pass_and_update(&client, GENEROUS).await.unwrap();
    assert_eq!(*tags.lock().unwrap(), ["standby", "leader"]);
}

/// From Consul 1.15 on, an agent without a token reports that it has deregistered a service, but
/// leaves it in the catalog.
#[tokio::test]
async fn deregistration_removes_service_from_catalog_if_agent_has_left_it_there() {
    for has_token in [false, true] {
        let removals = Arc::new(Mutex::new(Vec::<serde_json::Value>::new()));
        let seen = Arc::clone(&removals);
        let script = move |line: &str, body: &[u8]| {
            let check = r#"{"CheckID":"service:vip-elector/a/k/host1","Node":"n1","Status":"passing","ServiceID":"","Output":"","Notes":""}"#;
            if line.contains("/agent/checks") {
                return answer(200, &format!(r#"{{"c":{check}}}"#));
            } else if line.contains("/health/node/n1") && !has_token {
                return answer(200, &format!("[{check}]"));
            } else if line.contains("/catalog/deregister") {
                lock(&seen).push(serde_json::from_slice(body).unwrap());
            }
            answer(200, "[]")
        };
        let server = Server::start(Behavior::By(Arc::new(script)));
        let settings = BindingSettings {
            liveness_ttl: Some(GENEROUS),
            ..settings()
        };
        let client = Client::new(&access(&[server.url()])).unwrap();
        let group = ConsulGroup::new(client, settings, Published::default());
        for call in [
            Call::RegisterLivenessCheck { leads: true },
            Call::DeregisterLivenessCheck,
        ] {
            group.call(call, GENEROUS).await.unwrap();
        }
        let removal = serde_json::json!({"Node": "n1", "ServiceID": "vip-elector/a/k/host1"});
        let expected = Vec::from_iter((!has_token).then_some(removal));
        assert_eq!(*lock(&removals), expected);
    }
}

fn binding(server: &Server) -> ConsulGroup {
    ConsulGroup::new(
        Client::new(&access(&[server.url()])).unwrap(),
        settings(),
        Published::default(),
    )
}

fn settings() -> BindingSettings {
    BindingSettings {
        key: "a/k".to_owned(),
        value: "host1".to_owned(),
        ttl: Duration::from_secs(10),
        lock_delay: Duration::from_secs(3),
        session_lock_delay: Duration::from_secs(3),
        check_id: None,
        priority: 0,
        contact: tokio::sync::watch::channel(None).1,
        liveness_ttl: None,
        machine: None,
        witness: false,
        shares_heartbeats: true,
    }
}
