//! Tests each of the election's store calls against a real Consul, with its responses and the
//! errors that Consul can return.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use serde_json::json;
use vip_core::election::call::{Answer, Call, Change, FailureKind, VotersChange};
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::consul::WATCH_TIMEOUT;
use vip_store::consul::kv::Entry;
use vip_store::consul::lock::LOCK_FLAG;
use vip_store::consul::session::KeysAtEnd;

use crate::agent::{Agent, GENEROUS, eventually};
use crate::{Host, KEY, access, trial};

/// A lock-delay long enough that a test which waited for it by mistake would fail.
const LONG: Duration = Duration::from_secs(30);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "session_is_created_renewed_and_destroyed",
            session_is_created_renewed_and_destroyed,
        ),
        trial(
            "session_depends_on_health_check",
            session_depends_on_health_check,
        ),
        trial(
            "session_with_invalid_ttl_or_unknown_node_is_refused",
            session_with_invalid_ttl_or_unknown_node_is_refused,
        ),
        trial("only_one_session_holds_lock", only_one_session_holds_lock),
        trial(
            "released_lock_is_free_immediately",
            released_lock_is_free_immediately,
        ),
        trial(
            "lock_delay_applies_after_unclean_session_end",
            lock_delay_applies_after_unclean_session_end,
        ),
        trial(
            "overwritten_lock_value_is_restored",
            overwritten_lock_value_is_restored,
        ),
        trial(
            "watch_returns_when_key_changes",
            watch_returns_when_key_changes,
        ),
        trial(
            "watch_returns_when_wait_time_expires",
            watch_returns_when_wait_time_expires,
        ),
    ]
}

async fn session_is_created_renewed_and_destroyed() {
    let agent = Agent::server();
    let host = Host::new(
        &access(&[agent.url()]),
        "host1",
        Duration::from_millis(1500),
    );
    let id = host.session("elector-1").await;

    let seen = &agent.get(&format!("session/info/{id}"))[0];
    assert_eq!(seen["Name"], "elector-1");
    assert_eq!(seen["Node"], "n1");
    assert_eq!(seen["LockDelay"].as_f64(), Some(1.5e9));
    assert_eq!(seen["Behavior"], "delete");
    assert_eq!(seen["TTL"], "10000ms");
    assert_eq!(seen["NodeChecks"], json!(["serfHealth"]));

    let other = host.session("elector-10").await;
    assert_eq!(host.find("elector-1").await, Some(id.clone()));
    assert_eq!(host.find("elector-10").await, Some(other));
    assert_eq!(host.find("elector").await, None);

    host.done(Call::RenewSession(id.clone())).await;
    let delay = host.call(Call::SessionLockDelay(id.clone())).await;
    assert_eq!(
        delay,
        Ok(Answer::LockDelay(Some(Duration::from_millis(1500))))
    );

    host.done(Call::DestroySession(id.clone())).await;
    host.done(Call::DestroySession(id.clone())).await;
    assert_eq!(agent.get(&format!("session/info/{id}")), json!([]));
    assert_eq!(host.find("elector-1").await, None);
    assert_eq!(
        host.call(Call::SessionLockDelay(id.clone())).await,
        Ok(Answer::LockDelay(None))
    );
    let message = host
        .fails(Call::RenewSession(id.clone()), FailureKind::SessionGone)
        .await;
    assert!(
        message.starts_with(&format!("cannot renew session {id}: ")),
        "{message}"
    );
}

async fn session_depends_on_health_check() {
    let agent = Agent::server();
    for (register, id, bound) in [
        (
            (
                "agent/service/register",
                r#"{"Name":"s","Check":{"CheckID":"of-s","TTL":"1h"}}"#,
            ),
            "of-s",
            ("ServiceChecks", json!([{ "ID": "of-s", "Namespace": "" }])),
        ),
        (
            (
                "agent/check/register",
                r#"{"ID":"of-n","Name":"n","TTL":"1h"}"#,
            ),
            "of-n",
            ("NodeChecks", json!(["serfHealth", "of-n"])),
        ),
    ] {
        let access = access(&[agent.url()]);
        let host = Host::with_check(&access, "host1", Duration::from_secs(1), Some(id));
        let create = || Call::CreateSession {
            name: "a".to_owned(),
            liveness: false,
        };
        let message = host.fails(create(), FailureKind::CheckRemoved).await;
        assert!(
            message.contains(&format!("Missing check '{id}' registration")),
            "{message}"
        );

        agent.request("PUT", register.0, register.1);
        in_catalog(&agent, id, "critical");
        // A newly registered check is critical until its first run, which is reported as
        // `CheckPending`.
        let message = host.fails(create(), FailureKind::CheckPending).await;
        assert!(
            message.contains(&format!("Check '{id}' is in critical state")),
            "{message}"
        );

        agent.request("PUT", &format!("agent/check/warn/{id}"), "");
        in_catalog(&agent, id, "warning");
        let session = host.session("a").await;
        let seen = &agent.get(&format!("session/info/{session}"))[0];
        let mut checks = seen[bound.0].clone();
        for check in checks.as_array_mut().unwrap() {
            // Newer versions of Consul leave out the empty namespace.
            if let Some(check) = check.as_object_mut() {
                check.entry("Namespace").or_insert("".into());
            }
        }
        assert_eq!(checks, bound.1, "{seen}");

        host.lead(&session).await;
        agent.request("PUT", &format!("agent/check/fail/{id}"), "");
        // When the session dies, its key is deleted, and this wakes up the watch.
        let mut read = host.lock().await;
        let started = Instant::now();
        while read.state != LockState::Missing {
            assert!(
                started.elapsed() < GENEROUS,
                "the check did not end the session"
            );
            match host
                .binding
                .call(Call::Watch { index: read.index }, WATCH_TIMEOUT)
                .await
            {
                Ok(Answer::Lock(newer)) => read = newer,
                other => panic!("{other:?}"),
            }
        }
        host.fails(Call::RenewSession(session), FailureKind::SessionGone)
            .await;
        eventually("lock-delay over", || free_again(&agent));
    }
}

async fn session_with_invalid_ttl_or_unknown_node_is_refused() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let client = vip_store::consul::Client::new(&access).unwrap();
    let new = vip_store::consul::session::NewSession {
        name: "a",
        ttl: Duration::from_secs(5),
        lock_delay: Duration::from_secs(1),
        node: None,
        checks: &[],
        keys: KeysAtEnd::Delete,
    };
    let failure = client.create_session(new, GENEROUS).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::Refused);
    assert!(
        failure.message.contains("Invalid Session TTL"),
        "{}",
        failure.message
    );

    let elsewhere = vip_store::consul::session::NewSession {
        ttl: Duration::from_secs(10),
        node: Some("nobody"),
        ..new
    };
    let failure = client
        .create_session(elsewhere, GENEROUS)
        .await
        .unwrap_err();
    assert_eq!(
        failure.kind,
        FailureKind::CheckMissing,
        "{}",
        failure.message
    );
}

async fn only_one_session_holds_lock() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let one = Host::new(&access, "host1", LONG);
    let two = Host::new(&access, "host2", LONG);
    let (s1, s2) = (one.session("one").await, two.session("two").await);

    assert_eq!(one.read().await.entry, None);
    one.done(Call::Change(Change::MarkAbandoned {
        index: None,
        voters: VotersChange::Ignored,
    }))
    .await;
    two.fails(
        Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
        FailureKind::Changed,
    )
    .await;
    let vacant = one.entry().await;
    assert_eq!(vacant.value.as_deref(), Some(b"(vacant)".as_slice()));
    assert_eq!((vacant.flags, &vacant.session), (LOCK_FLAG, &None));

    let acquire = |session: &SessionId, index| {
        Call::Change(Change::Acquire {
            session: session.clone(),
            index,
            voters: VotersChange::Ignored,
        })
    };
    let index = vacant.modify_index;
    one.fails(acquire(&s1, index + 1), FailureKind::Changed)
        .await;
    let unknown = SessionId::new("00000000-0000-0000-0000-000000000000");
    one.fails(acquire(&unknown, index), FailureKind::SessionGone)
        .await;
    one.done(acquire(&s1, index)).await;
    let held = two.entry().await;
    assert_eq!(
        held,
        Entry {
            value: Some(b"host1".to_vec()),
            flags: LOCK_FLAG,
            session: Some(s1.clone()),
            create_index: vacant.create_index,
            modify_index: held.modify_index,
        }
    );
    let printed = agent.cli("", &["kv", "get", "-detailed", KEY]).unwrap();
    assert!(
        printed.contains(s1.as_str()) && printed.contains("host1"),
        "{printed}"
    );

    let message = two
        .fails(acquire(&s2, held.modify_index), FailureKind::Held)
        .await;
    assert!(
        message.contains(KEY) && message.contains(s2.as_str()),
        "{message}"
    );
    two.fails(Call::Change(Change::Restore(s2.clone())), FailureKind::Held)
        .await;
    two.fails(crate::release(s2.clone()), FailureKind::Changed)
        .await;
    two.fails(acquire(&s2, index), FailureKind::Held).await;
    // Repeating an acquire, as a retry after a lost response would, must succeed.
    one.done(acquire(&s1, held.modify_index)).await;
    assert_eq!(two.entry().await.session, Some(s1));

    agent.cli("", &["kv", "delete", KEY]).unwrap();
    two.fails(acquire(&s2, held.modify_index), FailureKind::Changed)
        .await;
}

async fn released_lock_is_free_immediately() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let one = Host::new(&access, "host1", LONG);
    let two = Host::new(&access, "host2", LONG);
    let (s1, s2) = (one.session("one").await, two.session("two").await);
    one.lead(&s1).await;

    one.done(crate::release(s1.clone())).await;
    let left = two.entry().await;
    assert_eq!(left.value.unwrap_or_default(), b"");
    assert_eq!((left.flags, left.session), (LOCK_FLAG, None));
    one.fails(crate::release(s1.clone()), FailureKind::Changed)
        .await;
    one.fails(
        Call::Change(Change::Restore(s1.clone())),
        FailureKind::Changed,
    )
    .await;
    one.done(Call::DestroySession(s1)).await;

    // The lock is free at once, although the lock-delay is longer than this test.
    two.done(Call::Change(Change::Acquire {
        session: s2.clone(),
        index: left.modify_index,
        voters: VotersChange::Ignored,
    }))
    .await;
    assert_eq!(one.entry().await.session, Some(s2));
}

async fn lock_delay_applies_after_unclean_session_end() {
    let lock_delay = Duration::from_secs(1);
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let one = Host::new(&access, "host1", lock_delay);
    // The lock-delay that applies is the old holder's, not this longer one of the next holder.
    let two = Host::new(&access, "host2", LONG);
    let (s1, s2) = (one.session("one").await, two.session("two").await);
    one.lead(&s1).await;

    let before = Instant::now();
    one.done(Call::DestroySession(s1.clone())).await;
    assert_eq!(two.read().await.entry, None);
    one.call(Call::Change(Change::Restore(s1.clone())))
        .await
        .unwrap_err();
    assert_eq!(two.read().await.entry, None, "nobody restores what is lost");

    two.done(Call::Change(Change::MarkAbandoned {
        index: None,
        voters: VotersChange::Ignored,
    }))
    .await;
    let index = two.entry().await.modify_index;
    let acquire = || {
        Call::Change(Change::Acquire {
            session: s2.clone(),
            index,
            voters: VotersChange::Ignored,
        })
    };
    two.fails(acquire(), FailureKind::LockDelayed).await;
    loop {
        match two.call(acquire()).await {
            Ok(answer) => break assert_eq!(answer, Answer::Done),
            Err(failure) => {
                assert_eq!(
                    failure.kind,
                    FailureKind::LockDelayed,
                    "{}",
                    failure.message
                );
                assert!(before.elapsed() < GENEROUS, "{}", failure.message);
            }
        }
    }
    // Consul must enforce the full lock-delay; the safety of the whole election depends on that.
    assert!(
        before.elapsed() >= lock_delay,
        "free after {:?}",
        before.elapsed()
    );
}

async fn overwritten_lock_value_is_restored() {
    let agent = Agent::server();
    let host = Host::new(&access(&[agent.url()]), "host1", LONG);
    let session = host.session("one").await;
    host.lead(&session).await;

    agent.cli("", &["kv", "put", KEY, "mine"]).unwrap();
    let overwritten = host.entry().await;
    assert_eq!(overwritten.value.as_deref(), Some(b"mine".as_slice()));
    assert_eq!(
        (overwritten.flags, overwritten.session.as_ref()),
        (0, Some(&session))
    );

    host.done(Call::Change(Change::Restore(session.clone())))
        .await;
    let restored = host.entry().await;
    assert_eq!(restored.value.as_deref(), Some(b"host1".as_slice()));
    assert_eq!(
        (restored.flags, restored.session),
        (LOCK_FLAG, Some(session))
    );
}

async fn watch_returns_when_key_changes() {
    let agent = Agent::server();
    let host = Host::new(&access(&[agent.url()]), "host1", LONG);
    let session = host.session("one").await;
    host.lead(&session).await;
    let read = host.read().await;

    let watch = host
        .binding
        .call(Call::Watch { index: read.index }, WATCH_TIMEOUT);
    let release = async {
        // Yield, so that the watch future is polled and sends its request first.
        tokio::task::yield_now().await;
        let started = Instant::now();
        host.done(crate::release(session.clone())).await;
        started
    };
    let (answer, released) = tokio::join!(watch, release);
    // Without a change, the watch would have taken ten seconds.
    assert!(
        released.elapsed() < Duration::from_secs(5),
        "{:?}",
        released.elapsed()
    );
    match answer {
        Ok(Answer::Lock(newer)) => {
            assert!(newer.index > read.index);
            assert!(matches!(newer.state, LockState::Released { .. }));
        }
        other => panic!("{other:?}"),
    }
}

async fn watch_returns_when_wait_time_expires() {
    let agent = Agent::server();
    let host = Host::new(&access(&[agent.url()]), "host1", LONG);
    // The first round watches a missing key, and the second an existing one.
    for _ in 0..2 {
        let read = host.lock().await;
        let started = Instant::now();
        let watch = Call::Watch { index: read.index };
        match host.binding.call(watch, Duration::from_secs(2)).await {
            Ok(Answer::Lock(same)) => assert_eq!(same.state, read.state),
            other => panic!("{other:?}"),
        }
        assert!(
            started.elapsed() > Duration::from_secs(1),
            "{:?}",
            started.elapsed()
        );
        agent.cli("", &["kv", "put", KEY, "x"]).unwrap();
    }
}

fn in_catalog(agent: &Agent, check: &str, state: &str) {
    eventually(&format!("check '{check}' {state} in the catalog"), || {
        let checks = agent.get("health/node/n1");
        let is = |c: &&serde_json::Value| c["CheckID"] == check && c["Status"] == state;
        checks
            .as_array()
            .unwrap()
            .iter()
            .find(is)
            .map(drop)
            .ok_or(checks.to_string())
    });
}

/// Succeeds if no lock-delay blocks the trigger key. It tests that by acquiring the key with a
/// temporary session, and cleans up afterwards.
fn free_again(agent: &Agent) -> Result<(), String> {
    let key = KEY.replace(' ', "%20");
    let created = agent.request("PUT", "session/create", "{}");
    let id = created.split('"').nth(3).ok_or(created.as_str())?;
    let taken = agent.request("PUT", &format!("kv/{key}?acquire={id}"), "");
    if taken.trim() == "true" {
        agent.request("PUT", &format!("kv/{key}?release={id}"), "");
        agent.request("DELETE", &format!("kv/{key}"), "");
    }
    agent.request("PUT", &format!("session/destroy/{id}"), "");
    if taken.trim() == "true" {
        Ok(())
    } else {
        Err(taken)
    }
}
