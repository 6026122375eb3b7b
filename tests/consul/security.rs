//! Tests with an ACL that denies by default.

use std::time::Duration;

use libtest_mimic::Trial;
use secrecy::SecretString;
use serde_json::json;
use vip_core::election::call::{Answer, Call, Change, FailureKind, Successor, VotersChange};
use vip_core::election::session::SessionId;
use vip_store::connection::BindingSettings;
use vip_store::consul::{Client, Transport, WATCH_TIMEOUT};
use vip_store::renewal::Renewal;

use crate::agent::{Agent, GENEROUS, Ports, eventually};
use crate::{Host, KEY, access, trial};

const LOCK_DELAY: Duration = Duration::from_secs(1);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("acl_denial_names_required_permission", an_acl_denies),
        trial(
            "documented_acl_policy_is_sufficient",
            documented_acl_policy_is_sufficient,
        ),
        trial(
            "old_acl_policy_is_sufficient_for_election",
            an_old_policy_is_enough,
        ),
    ]
}

async fn an_acl_denies() {
    let (agent, _) = acl_agent();
    let id = SessionId::new("00000000-0000-0000-0000-000000000000");
    for (token, says) in [
        (None, "the token needs "),
        (Some("s3cret"), "does not know this token"),
    ] {
        let mut access = access(&[agent.url()]);
        access.token = token.map(SecretString::from);
        let host = Host::new(&access, "host1", LOCK_DELAY);
        for call in [
            Call::CreateSession {
                name: "one".to_owned(),
                liveness: false,
            },
            Call::Read,
            Call::Watch { index: 1 },
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
            Call::Change(Change::RegisterCandidate(id.clone())),
            Call::Change(Change::Acquire {
                session: id.clone(),
                index: 7,
                voters: VotersChange::Ignored,
            }),
        ] {
            let message = host.fails(call.clone(), FailureKind::Denied).await;
            assert!(message.contains(says), "{call:?}: {message}");
            assert!(!message.contains("s3cret"), "{message}");
        }
        let client = Client::new(&access).unwrap();
        assert_eq!(
            client.agent_node(GENEROUS).await.unwrap_err().kind,
            FailureKind::Denied
        );
    }
}

async fn documented_acl_policy_is_sufficient() {
    let (agent, root) = acl_agent();
    let token = token_for(&agent, &root, "elector", &election_policy());
    let service = agent.path().join("service.json");
    let definition = json!({ "service": {
        "name": "vip-guard",
        "check": { "id": "vip-http", "ttl": "1h", "status": "passing" },
    }});
    std::fs::write(&service, definition.to_string()).unwrap();
    agent
        .cli(
            &root,
            &["services", "register", &service.display().to_string()],
        )
        .unwrap();
    eventually("the check is in the catalog", || {
        agent
            .cli(&root, &["catalog", "services"])
            .and_then(|printed| {
                if printed.contains("vip-guard") {
                    Ok(())
                } else {
                    Err(printed)
                }
            })
    });

    let access = access(&[agent.url()]);
    let host = Host::with_check(&access, "host1", LOCK_DELAY, Some("vip-http"));
    host.fails(Call::Read, FailureKind::Denied).await;
    act_as(&host, &agent, &token);

    let session = host.session("one").await;
    assert_eq!(host.find("one").await, Some(session.clone()));
    host.done(Call::RenewSession(session.clone())).await;
    let delay = host.call(Call::SessionLockDelay(session.clone())).await;
    assert_eq!(delay, Ok(Answer::LockDelay(Some(LOCK_DELAY))));
    host.lead(&session).await;
    host.done(Call::Change(Change::Restore(session.clone())))
        .await;
    host.binding
        .call(Call::Watch { index: 1 }, WATCH_TIMEOUT)
        .await
        .unwrap();
    host.done(crate::release(session.clone())).await;
    host.done(Call::DestroySession(session)).await;
}

/// An old ACL policy lacks the permissions for the features that speed up a takeover. Each such
/// call must be denied separately, while the basic election keeps working.
async fn an_old_policy_is_enough() {
    let (agent, root) = acl_agent();
    let old = token_for(&agent, &root, "old", &election_policy());
    let more = format!(
        r#"{}
           key_prefix "{KEY}/" {{ policy = "write" }}
           service "vip-elector" {{ policy = "write" }}"#,
        election_policy()
    );
    let new = token_for(&agent, &root, "new", &more);
    let binding_settings = BindingSettings {
        liveness_ttl: Some(Duration::from_secs(600)),
        ..crate::binding_settings("host1", LOCK_DELAY)
    };
    let host = Host::of(&access(&[agent.url()]), binding_settings);

    // Create the liveness check and the candidate entry with the newer policy. The old policy must
    // not be able to change them.
    act_as(&host, &agent, &new);
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    let session = host.session("one").await;
    host.lead(&session).await;
    host.done(Call::Change(Change::RegisterCandidate(session.clone())))
        .await;
    act_as(&host, &agent, &old);
    let register = Call::Change(Change::RegisterCandidate(session.clone()));
    let hand_over = Call::Change(Change::HandOver {
        session: session.clone(),
        registered: false,
        successor: Successor {
            session: session.clone(),
            value: "host1".to_owned(),
        },
        requested: false,
    });
    let release = Call::Change(Change::Release {
        session: session.clone(),
        registered: true,
    });
    let needs_keys = format!(r#"needs key_prefix "{KEY}/" {{ policy = "write" }}"#);
    let needs_keys = needs_keys.as_str();
    let needs_service = r#"needs service "vip-elector" { policy = "write" }"#;
    for (call, says) in [
        (Call::RegisterLivenessCheck { leads: true }, needs_service),
        (Call::PassLivenessCheck, needs_service),
        (Call::DeregisterLivenessCheck, needs_service),
        (register.clone(), needs_keys),
        (
            Call::Change(Change::UnregisterCandidate(session.clone())),
            needs_keys,
        ),
        (
            Call::Change(Change::DropSwitchover { index: 1 }),
            needs_keys,
        ),
        (hand_over.clone(), needs_keys),
        (release, needs_keys),
    ] {
        let message = host.fails(call.clone(), FailureKind::Denied).await;
        assert!(message.contains(says), "{call:?}: {message}");
    }
    // Consul before 1.11 silently omits keys that the token may not read, instead of reporting
    // them.
    let watch = Call::WatchGroup { index: 0 };
    match host.call(watch.clone()).await {
        Ok(Answer::Group(read)) => assert_eq!(read.candidates, []),
        other => assert_eq!(other.unwrap_err().kind, FailureKind::Denied),
    }
    act_as(&host, &agent, "");
    let message = host
        .fails(Call::Depose(session.clone()), FailureKind::Denied)
        .await;
    assert!(message.contains(r#"needs session_prefix """#), "{message}");

    act_as(&host, &agent, &old);
    assert_eq!(host.entry().await.session, Some(session.clone()));
    host.done(crate::release(session.clone())).await;
    host.lead(&session).await;

    act_as(&host, &agent, &new);
    match host.call(watch).await {
        Ok(Answer::Group(read)) => assert_eq!(read.candidates.len(), 1),
        other => panic!("{other:?}"),
    }
    host.done(hand_over).await;
    host.done(Call::PassLivenessCheck).await;
    host.done(Call::Change(Change::UnregisterCandidate(session.clone())))
        .await;
    host.done(register).await;
    host.done(Call::RegisterLivenessCheck { leads: true }).await;
    host.done(Call::DeregisterLivenessCheck).await;
    host.fails(Call::PassLivenessCheck, FailureKind::CheckMissing)
        .await;
    host.done(Call::DeregisterLivenessCheck).await;
    host.done(Call::Depose(session.clone())).await;
    host.done(Call::Depose(session)).await;
    assert_eq!(host.read().await.entry, None);
}

/// Returns the rules that an election needs, and no others.
pub(crate) fn election_policy() -> String {
    format!(
        r#"key "{KEY}" {{ policy = "write" }}
           session_prefix "" {{ policy = "write" }}
           node_prefix "" {{ policy = "read" }}
           service_prefix "" {{ policy = "read" }}"#
    )
}

/// Creates a policy, and returns a token with it.
pub(crate) fn token_for(agent: &Agent, root: &str, name: &str, policy: &str) -> String {
    let create = ["acl", "policy", "create", "-name", name, "-rules", policy];
    agent.cli(root, &create).unwrap();
    let create = ["acl", "token", "create", "-policy-name", name];
    token(&agent.cli(root, &create).unwrap())
}

fn act_as(host: &Host, agent: &Agent, token: &str) {
    let mut access = access(&[agent.url()]);
    access.token = Some(SecretString::from(token));
    host.client
        .replace_transport(Transport::new(&access, None, &Renewal::default()).unwrap());
}

/// Starts an agent whose ACLs deny by default, and returns it with its management token.
pub(crate) fn acl_agent() -> (Agent, String) {
    let agent = Agent::start(
        "n1",
        Ports::take(),
        &json!({
            "acl": { "enabled": true, "default_policy": "deny" },
        }),
    );
    let root = token(&eventually("the ACL's bootstrap", || {
        agent.cli("", &["acl", "bootstrap"])
    }));
    agent
        .cli(&root, &["acl", "set-agent-token", "agent", &root])
        .unwrap();
    agent.wait_for_health(&root, "n1");
    (agent, root)
}

fn token(printed: &str) -> String {
    let line = printed
        .lines()
        .find(|line| line.starts_with("SecretID:"))
        .unwrap();
    line.split_whitespace().nth(1).unwrap().to_owned()
}
