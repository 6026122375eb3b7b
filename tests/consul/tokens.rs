//! Tests that change the token or the endpoints while a session holds the lock.

use std::time::Duration;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use secrecy::SecretString;
use serde_json::{Value, json};
use vip_core::election::call::{Answer, Call, Change, FailureKind};
use vip_core::election::session::SessionId;
use vip_store::access::Access;
use vip_store::connection::BindingSettings;
use vip_store::consul::Transport;
use vip_store::renewal::Renewal;

use crate::agent::{Agent, Ports, eventually};
use crate::daemon::Site;
use crate::security::{acl_agent, election_policy};
use crate::{Host, KEY, access, binding_settings, trial};

const LOCK_DELAY: Duration = Duration::from_secs(1);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "session_outlives_token_that_created_it",
            a_session_outlives_its_token,
        ),
        trial(
            "liveness_check_outlives_token_that_registered_it",
            a_check_outlives_its_token,
        ),
        trial(
            "new_process_takes_over_previous_service_with_its_own_token",
            a_process_goes_on_with_the_service,
        ),
        trial(
            "service_can_be_deregistered_with_different_token",
            a_service_is_removed_by_another_token,
        ),
        trial(
            "frozen_daemon_is_detected_after_token_rotation",
            a_frozen_daemon_is_missed,
        ),
        trial(
            "liveness_check_is_found_after_endpoints_change",
            a_check_is_found_again,
        ),
    ]
}

/// A Consul agent with ACLs, and two tokens that have the same policy.
struct Tokens {
    agent: Agent,
    root: String,
}

impl Tokens {
    /// The accessor id and the secret of each token.
    const BOTH: [[&str; 2]; 2] = [
        [
            "a0000000-0000-0000-0000-000000000001",
            "c0000000-0000-0000-0000-000000000001",
        ],
        [
            "a0000000-0000-0000-0000-000000000002",
            "c0000000-0000-0000-0000-000000000002",
        ],
    ];

    fn new() -> Self {
        let (agent, root) = acl_agent();
        let rules = format!(
            r#"{}
               key_prefix "service/" {{ policy = "write" }}
               service "vip-elector" {{ policy = "write" }}"#,
            election_policy()
        );
        let create = ["acl", "policy", "create", "-name", "p", "-rules", &rules];
        agent.cli(&root, &create).unwrap();
        for [accessor, secret] in Self::BOTH {
            let create = ["acl", "token", "create", "-policy-name", "p"];
            let named = ["-accessor", accessor, "-secret", secret];
            agent.cli(&root, &[&create[..], &named].concat()).unwrap();
        }
        Self { agent, root }
    }

    fn access(&self, number: usize) -> Access {
        let mut access = access(&[self.agent.url()]);
        access.token = Some(SecretString::from(Self::BOTH[number][1]));
        access
    }

    /// Returns a host that uses token `number`. Its liveness check has a TTL that outlasts the
    /// test.
    fn host(&self, key: &str, number: usize) -> Host {
        let binding_settings = BindingSettings {
            key: key.to_owned(),
            // Longer than any test takes, so that only the check can end the session.
            ttl: Duration::from_secs(60),
            liveness_ttl: Some(Duration::from_secs(600)),
            ..binding_settings("host1", LOCK_DELAY)
        };
        Host::of(&self.access(number), binding_settings)
    }

    fn give(&self, host: &Host, number: usize) {
        host.client.replace_transport(
            Transport::new(&self.access(number), None, &Renewal::default()).unwrap(),
        );
    }

    fn revoke_the_first(&self) {
        let delete = ["acl", "token", "delete", "-id", Self::BOTH[0][0]];
        self.agent.cli(&self.root, &delete).unwrap();
    }

    fn get(&self, path: &str) -> Value {
        let output = self.agent.request_as(&self.root, "GET", path, "");
        serde_json::from_str(&output).unwrap()
    }

    /// Fails the liveness check that `session` is bound to, as if its TTL had expired, and waits
    /// until the servers have ended the session.
    fn the_check_ends(&self, session: &SessionId) {
        let path = format!("session/info/{session}");
        let seen = self.get(&path);
        let check = seen[0]["ServiceChecks"][0]["ID"].as_str().unwrap();
        let check = check.replace(' ', "%20").replace('/', "%2F");
        let fail = format!("agent/check/fail/{check}");
        self.agent.request_as(&self.root, "PUT", &fail, "");
        eventually("the check ends the session", || {
            let sessions = self.get(&path);
            let gone = sessions == json!([]);
            gone.then_some(()).ok_or(sessions.to_string())
        });
    }

    /// Waits until the catalog has no liveness service left.
    fn no_service_is_left(&self) {
        eventually("the service is gone from the catalog", || {
            let services = self.get("catalog/service/vip-elector");
            let gone = services == json!([]);
            gone.then_some(()).ok_or(services.to_string())
        });
    }
}

async fn a_session_outlives_its_token() {
    let tokens = Tokens::new();
    let host = Host::of(&tokens.access(0), binding_settings("host1", LOCK_DELAY));
    let session = host.session("one").await;
    host.lead(&session).await;

    tokens.revoke_the_first();
    let renew = Call::RenewSession(session.clone());
    let message = host.fails(renew.clone(), FailureKind::Denied).await;
    assert!(message.contains("does not know this token"), "{message}");

    tokens.give(&host, 1);
    host.done(renew).await;
    assert_eq!(host.entry().await.session, Some(session.clone()));
    host.done(Call::Change(Change::Restore(session.clone())))
        .await;
    host.done(crate::release(session.clone())).await;
    host.done(Call::DestroySession(session)).await;
}

/// The agent syncs a check's state to the servers using the token that registered the service.
/// After a token change, the service must therefore be registered again.
async fn a_check_outlives_its_token() {
    let tokens = Tokens::new();
    let host = tokens.host(KEY, 0);
    host.done(Call::RegisterLivenessCheck { leads: true }).await;
    let session = bound_session(&host).await;
    let renew = Call::RenewSession(session.clone());
    // Each token change registers the service again, which must not end the session.
    for number in [1, 0].into_iter().cycle().take(21) {
        tokens.give(&host, number);
        host.done(Call::PassLivenessCheck).await;
        host.done(renew.clone()).await;
    }
    tokens.revoke_the_first();
    host.done(Call::PassLivenessCheck).await;
    host.done(renew.clone()).await;

    tokens.the_check_ends(&session);
}

/// A restarted daemon may start with a different group, and so derive a different service name. It
/// must still take over the previous process's service, using its own token.
async fn a_process_goes_on_with_the_service() {
    let tokens = Tokens::new();
    let before = tokens.host("service/one/leader", 0);
    before
        .done(Call::RegisterLivenessCheck { leads: true })
        .await;
    let session = bound_session(&before).await;
    drop(before);

    let next = tokens.host("service/two/leader", 1);
    assert_eq!(next.find("one").await, Some(session.clone()));
    tokens.revoke_the_first();
    next.done(Call::RegisterLivenessCheck { leads: true }).await;
    next.done(Call::PassLivenessCheck).await;
    tokens.the_check_ends(&session);
    next.done(Call::DeregisterLivenessCheck).await;
    tokens.no_service_is_left();
}

async fn a_service_is_removed_by_another_token() {
    let tokens = Tokens::new();
    let host = tokens.host(KEY, 0);
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    eventually("the service is in the catalog", || {
        let services = tokens.get("catalog/service/vip-elector");
        let there = services != json!([]);
        there.then_some(()).ok_or(services.to_string())
    });
    tokens.give(&host, 1);
    tokens.revoke_the_first();
    host.done(Call::DeregisterLivenessCheck).await;
    tokens.no_service_is_left();
}

/// Checks that after a token rotation, the liveness check still ends a frozen daemon's session long
/// before the session's TTL would.
async fn a_frozen_daemon_is_missed() {
    let tokens = Tokens::new();
    let key = "service/pg/leader";
    let site = Site::new(key, "host1");
    let file = site.file("token", Tokens::BOTH[0][1]);
    let site = site
        .flag(&format!("--addr={}", tokens.agent.url()))
        .flag(&format!("--token-file={file}"))
        .flag("--ttl=60s")
        .flag("--log-level=trace");
    let daemon = site.start();
    daemon.wait_for_log("LOCK ACQUIRED", 1);
    // Wait for both registrations, as standby and as leader. Each logs two lines: the request and
    // the response.
    daemon.wait_for_log("registering the liveness check", 4);
    site.file("token", Tokens::BOTH[1][1]);
    daemon.wait_for_log("using the new Consul token", 1);
    tokens.revoke_the_first();
    // Wait for two more updates of the check, each of which logs a request and a response. The
    // second is certain to use the new token.
    let passes = "refreshing the liveness check";
    let before = daemon.log_text().matches(passes).count();
    daemon.wait_for_log(passes, before + 4);

    daemon.signal(Signal::SIGSTOP);
    eventually("the lock of a frozen daemon is free", || {
        let key = tokens
            .agent
            .request_as(&tokens.root, "GET", &format!("kv/{key}"), "");
        let held = key.contains("Session");
        (!held).then_some(()).ok_or(key)
    });
    daemon.signal(Signal::SIGCONT);
    daemon.wait_for_log("LOCK ACQUIRED", 2);
    daemon.stop();
    tokens.no_service_is_left();
}

async fn bound_session(host: &Host) -> SessionId {
    let create = Call::CreateSession {
        name: "one".to_owned(),
        liveness: true,
    };
    match host.call(create).await {
        Ok(Answer::Created(session)) => session,
        other => panic!("{other:?}"),
    }
}

/// After the endpoints change, the client must find the agent that has its liveness check, even if
/// that agent is no longer listed first.
async fn a_check_is_found_again() {
    let server = Agent::server();
    let both = json!({ "client_addr": "127.0.0.1 127.0.0.2" });
    let here = Agent::client_of(&server, Ports::take(), &both);
    let binding_settings = BindingSettings {
        liveness_ttl: Some(Duration::from_secs(600)),
        ..binding_settings("host1", LOCK_DELAY)
    };
    let host = Host::of(&access(&[here.url()]), binding_settings);
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    let session = bound_session(&host).await;
    host.lead(&session).await;

    let moved = format!("http://127.0.0.2:{}", here.ports.http());
    let way = Transport::new(&access(&[server.url(), moved]), None, &Renewal::default()).unwrap();
    host.client.replace_transport(way);
    host.fails(Call::PassLivenessCheck, FailureKind::CheckMissing)
        .await;
    host.done(Call::RegisterLivenessCheck { leads: true }).await;
    host.done(Call::PassLivenessCheck).await;
    host.done(Call::RenewSession(session.clone())).await;
    assert_eq!(host.entry().await.session, Some(session));
    let services = server.get("agent/services");
    assert_eq!(
        services,
        json!({}),
        "what was tried at the wrong agent is gone"
    );
}
