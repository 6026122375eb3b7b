//! Tests of the liveness check: a TTL check on the daemon's own Consul service, which ends the
//! daemon's session when it turns critical.

use std::path::Path;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use serde_json::{Value, json};
use vip_core::election::call::{Answer, Call, FailureKind};
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::access::Access;
use vip_store::connection::BindingSettings;
use vip_store::consul::WATCH_TIMEOUT;

use crate::agent::{Agent, GENEROUS, Ports, eventually};
use crate::{Host, access, trial};

const LOCK_DELAY: Duration = Duration::from_secs(1);

/// A TTL long enough that the check never expires during a test.
const LONG: Duration = Duration::from_secs(600);

const SERVICE: &str = "vip-elector/service/pg cluster/leader/host1";
const CHECK: &str = "service:vip-elector/service/pg cluster/leader/host1";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "session_ends_if_liveness_check_is_not_refreshed",
            a_session_dies_unfed,
        ),
        trial(
            "session_survives_changes_of_service_tag",
            session_survives_changes_of_service_tag,
        ),
        trial(
            "session_survives_agent_that_lost_its_data",
            session_survives_agent_that_lost_its_data,
        ),
        trial(
            "liveness_check_stays_on_local_agent_when_that_agent_restarts",
            an_agent_restarts,
        ),
        trial(
            "liveness_check_of_previous_process_survives_unreachable_agent",
            liveness_check_of_previous_process_survives_unreachable_agent,
        ),
    ]
}

async fn a_session_dies_unfed() {
    let ttl = Duration::from_secs(1);
    let agent = Agent::server();
    let host = host(&access(&[agent.url()]), ttl);
    host.fails(Call::PassLivenessCheck, FailureKind::CheckMissing)
        .await;
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    let session = session(&host, "a").await;
    host.lead(&session).await;
    let mut read = host.lock().await;

    let refreshed = Instant::now();
    host.done(Call::PassLivenessCheck).await;
    while read.state != LockState::Missing {
        assert!(
            refreshed.elapsed() < GENEROUS,
            "the check did not end the session"
        );
        let watch = Call::Watch { index: read.index };
        match host.binding.call(watch, WATCH_TIMEOUT).await {
            Ok(Answer::Lock(newer)) => read = newer,
            other => panic!("{other:?}"),
        }
    }
    assert!(
        refreshed.elapsed() >= ttl,
        "dead after {:?}",
        refreshed.elapsed()
    );
    host.fails(Call::RenewSession(session), FailureKind::SessionGone)
        .await;

    // Creating a session must first set the check to passing, even if it was critical.
    eventually("critical", || state_is(&agent, "critical"));
    self::session(&host, "b").await;
    // Registering the service again must also set the check to passing, which Consul's registration
    // alone would not do.
    agent.request("PUT", &format!("agent/check/fail/{}", encoded(CHECK)), "");
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    eventually("passing", || state_is(&agent, "passing"));
}

async fn session_survives_changes_of_service_tag() {
    let agent = Agent::server();
    agent.request(
        "PUT",
        "agent/service/register",
        r#"{"Name":"s","Check":{"CheckID":"of-s","TTL":"1h","Status":"passing"}}"#,
    );
    let binding_settings = BindingSettings {
        check_id: Some("of-s".to_owned()),
        ..binding_settings(LONG)
    };
    let host = Host::of(&access(&[agent.url()]), binding_settings);
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    let session = session(&host, "a").await;
    let seen = &agent.get(&format!("session/info/{session}"))[0];
    let bound: Vec<_> = seen["ServiceChecks"].as_array().unwrap().iter().collect();
    let ids: Vec<_> = bound.iter().map(|check| &check["ID"]).collect();
    assert_eq!(ids, ["of-s", CHECK]);

    for leads in [true, false].into_iter().cycle().take(20) {
        host.done(Call::RegisterLivenessCheck { leads }).await;
        let tag = if leads { "leader" } else { "standby" };
        // Wait for the re-registration to reach the servers before checking that the session
        // survived it.
        eventually("the tag is in the catalog", || {
            check_service_tag(&agent, tag)
        });
        host.done(Call::RenewSession(session.clone())).await;
        state_is(&agent, "passing").unwrap();
    }

    host.done(Call::DeregisterLivenessCheck).await;
    eventually("the service is gone from the catalog", || {
        let services = agent.get("catalog/service/vip-elector");
        if services == json!([]) {
            Ok(())
        } else {
            Err(services.to_string())
        }
    });
    host.fails(Call::RenewSession(session), FailureKind::SessionGone)
        .await;
    host.done(Call::DeregisterLivenessCheck).await;
    host.fails(Call::PassLivenessCheck, FailureKind::CheckMissing)
        .await;
    let create = Call::CreateSession {
        name: "b".to_owned(),
        liveness: true,
    };
    let short = Duration::from_millis(500);
    let failure = host.binding.call(create, short).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::CheckMissing);
    assert!(failure.message.contains(CHECK), "{}", failure.message);
    // Creating a session must wait for a newly registered check to reach the servers.
    tokio::join!(self::session(&host, "c"), async {
        tokio::task::yield_now().await;
        host.done(Call::RegisterLivenessCheck { leads: false })
            .await;
    });
}

/// An agent may lose its data while the servers' catalog still has the service. Registering the
/// service again must not end a session that is bound to its check.
async fn session_survives_agent_that_lost_its_data() {
    let agent = Agent::server();
    let host = host(&access(&[agent.url()]), LONG);
    let remembered = json!({
        "Node": "n1", "Address": "127.0.0.1", "SkipNodeUpdate": true,
        "Service": { "ID": SERVICE, "Service": "vip-elector" },
        "Check": {
            "Node": "n1", "CheckID": CHECK, "Name": "n", "ServiceID": SERVICE, "Status": "passing",
        },
    });
    // Retry, because a freshly started agent's anti-entropy sync removes unknown services from the
    // catalog once or twice.
    for attempt in 1.. {
        let output = agent.request("PUT", "catalog/register", &remembered.to_string());
        assert_eq!(output.trim(), "true");
        let session = session(&host, "a").await;
        host.fails(Call::PassLivenessCheck, FailureKind::CheckMissing)
            .await;
        host.done(Call::RegisterLivenessCheck { leads: true }).await;
        eventually("the tag is in the catalog", || {
            check_service_tag(&agent, "leader")
        });
        let renewed = host.call(Call::RenewSession(session)).await;
        if renewed == Ok(Answer::Done) {
            break;
        }
        assert!(attempt < 4, "{renewed:?}");
        let forget = format!("agent/service/deregister/{}", encoded(SERVICE));
        agent.request("PUT", &forget, "");
    }
    state_is(&agent, "passing").unwrap();
}

/// Restarts the host's own agent, which is the first endpoint. The liveness service must never be
/// registered with the other agent.
async fn an_agent_restarts() {
    // Consul's gossip must not believe that the agent is dead while it restarts.
    let patient = json!({ "gossip_lan": {
        "probe_interval": "1s", "probe_timeout": "500ms", "suspicion_mult": 100,
    }});
    let server = Agent::start("n1", Ports::take(), &patient);
    let data = tempfile::tempdir().unwrap();
    let ports = Ports::take();
    let mut here = client(&server, ports, data.path());
    let access = access(&[here.url(), server.url()]);
    let host = host(&access, LONG);
    host.done(Call::RegisterLivenessCheck { leads: true }).await;
    let session = session(&host, "one").await;
    assert_eq!(node(&server, &session), "here");
    host.lead(&session).await;

    here.kill();
    // The other agent does not know the check, but that must not be reported as `CheckMissing`.
    host.fails(Call::PassLivenessCheck, FailureKind::Unavailable)
        .await;
    // A new process that adopts the session must not register the service with the other agent
    // either.
    let next = self::host(&access, LONG);
    assert_eq!(next.find("one").await, Some(session.clone()));
    next.fails(
        Call::RegisterLivenessCheck { leads: true },
        FailureKind::Unavailable,
    )
    .await;
    assert_eq!(server.get("agent/services"), json!({}));

    // The restarted agent still knows the check and its state.
    let mut here = client(&server, ports, data.path());
    host.done(Call::PassLivenessCheck).await;
    next.done(Call::RegisterLivenessCheck { leads: true }).await;
    next.done(Call::PassLivenessCheck).await;
    host.done(Call::RenewSession(session.clone())).await;
    assert_eq!(host.entry().await.session, Some(session.clone()));

    // Restart the agent again, this time without its saved services and checks.
    here.kill();
    host.fails(Call::PassLivenessCheck, FailureKind::Unavailable)
        .await;
    for memory in ["services", "checks", "check"] {
        let _ = std::fs::remove_dir_all(data.path().join(memory));
    }
    let _here = client(&server, ports, data.path());
    host.fails(Call::PassLivenessCheck, FailureKind::CheckMissing)
        .await;
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;
    host.done(Call::PassLivenessCheck).await;
    let again = self::session(&host, "two").await;
    assert_eq!(node(&server, &again), "here");
}

/// An adopted session is bound to the liveness check of whichever group created it. The new process
/// must keep passing that check, even after a fallback agent has reported it as unknown.
async fn liveness_check_of_previous_process_survives_unreachable_agent() {
    let server = Agent::server();
    let here = Agent::client_of(&server, Ports::take(), &json!({}));
    let access = access(&[here.url(), server.url()]);
    let other = BindingSettings {
        key: "service/other".to_owned(),
        ..binding_settings(LONG)
    };
    let before = Host::of(&access, other);
    before
        .done(Call::RegisterLivenessCheck { leads: false })
        .await;
    let adopted = session(&before, "one").await;
    let host = host(&access, LONG);
    assert_eq!(host.find("one").await, Some(adopted));
    host.done(Call::RegisterLivenessCheck { leads: false })
        .await;

    here.freeze();
    let unheard = host
        .binding
        .call(Call::PassLivenessCheck, Duration::from_millis(500));
    assert_eq!(unheard.await.unwrap_err().kind, FailureKind::Unavailable);
    here.thaw();
    let check = "service:vip-elector/service/other/host1";
    // Retry, because the thawed agent may still process a queued request that passes the check.
    eventually("the check to fail", || {
        here.request("PUT", &format!("agent/check/fail/{}", encoded(check)), "");
        match &here.get("agent/checks")[check]["Status"] {
            status if status == "critical" => Ok(()),
            status => Err(status.to_string()),
        }
    });
    host.done(Call::PassLivenessCheck).await;
    assert_eq!(here.get("agent/checks")[check]["Status"], "passing");
}

fn binding_settings(ttl: Duration) -> BindingSettings {
    BindingSettings {
        liveness_ttl: Some(ttl),
        ..crate::binding_settings("host1", LOCK_DELAY)
    }
}

fn host(access: &Access, ttl: Duration) -> Host {
    Host::of(access, binding_settings(ttl))
}

async fn session(host: &Host, name: &str) -> SessionId {
    let create = Call::CreateSession {
        name: name.to_owned(),
        liveness: true,
    };
    match host.call(create).await {
        Ok(Answer::Created(id)) => id,
        other => panic!("{other:?}"),
    }
}

/// Starts a client agent that keeps its name, its ports and its data when it is started again.
fn client(server: &Agent, ports: Ports, data: &Path) -> Agent {
    Agent::client_of(server, ports, &json!({ "data_dir": data }))
}

fn node(agent: &Agent, session: &SessionId) -> Value {
    agent.get(&format!("session/info/{session}"))[0]["Node"].clone()
}

/// Succeeds if the catalog has exactly one instance of the liveness service, with `tag` as its only
/// tag.
fn check_service_tag(agent: &Agent, tag: &str) -> Result<(), String> {
    let services = agent.get("catalog/service/vip-elector");
    let [only] = services.as_array().unwrap().as_slice() else {
        return Err(services.to_string());
    };
    if only["ServiceTags"] == json!([tag]) && only["ServiceID"] == SERVICE {
        Ok(())
    } else {
        Err(services.to_string())
    }
}

/// Succeeds if the catalog has the liveness check in the given `state`.
fn state_is(agent: &Agent, state: &str) -> Result<(), String> {
    let checks = agent.get("health/node/n1");
    let is = |check: &&Value| check["CheckID"] == CHECK && check["Status"] == state;
    let found = checks.as_array().unwrap().iter().find(is);
    found.map(drop).ok_or(checks.to_string())
}

fn encoded(segment: &str) -> String {
    segment.replace(' ', "%20").replace('/', "%2F")
}
