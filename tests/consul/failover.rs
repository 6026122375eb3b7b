//! Tests with agents that die, hang and come back, and with more than one endpoint.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use serde_json::json;
use vip_core::election::call::{Answer, Call, FailureKind};
use vip_store::consul::WATCH_TIMEOUT;

use crate::agent::{Agent, GENEROUS, Ports, eventually};
use crate::{Host, access, trial};

const LOCK_DELAY: Duration = Duration::from_secs(1);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "watch_ends_when_agent_is_killed",
            watch_ends_when_agent_is_killed,
        ),
        trial(
            "recovered_agent_is_used_again",
            recovered_agent_is_used_again,
        ),
        trial(
            "dead_first_endpoint_is_skipped",
            dead_first_endpoint_is_skipped,
        ),
        trial(
            "session_created_through_other_agent_stays_bound_to_own_node",
            session_created_through_other_agent_stays_bound_to_own_node,
        ),
        trial(
            "session_moves_to_other_node_if_its_node_is_lost",
            session_moves_to_other_node_if_its_node_is_lost,
        ),
    ]
}

async fn watch_ends_when_agent_is_killed() {
    let mut agent = Agent::server();
    let host = Host::new(&access(&[agent.url()]), "host1", LOCK_DELAY);
    let session = host.session("one").await;
    host.lead(&session).await;
    let index = host.read().await.index;

    let watch = host.binding.call(Call::Watch { index }, WATCH_TIMEOUT);
    let kill = async {
        // Wait for the response to a second request, to be sure that the watch is in flight on its
        // own connection.
        host.done(Call::RenewSession(session.clone())).await;
        agent.kill();
        Instant::now()
    };
    let (answer, killed) = tokio::join!(watch, kill);
    assert_eq!(answer.unwrap_err().kind, FailureKind::Unavailable);
    assert!(
        killed.elapsed() < Duration::from_secs(5),
        "{:?}",
        killed.elapsed()
    );
    let message = host.fails(Call::Read, FailureKind::Unavailable).await;
    assert!(message.contains("Connection refused"), "{message}");
}

async fn recovered_agent_is_used_again() {
    let mut agent = Agent::server();
    let ports = agent.ports;
    let host = Host::new(&access(&[agent.url()]), "host1", LOCK_DELAY);
    host.session("one").await;
    agent.kill();
    host.fails(Call::Read, FailureKind::Unavailable).await;
    let _again = Agent::start("n1", ports, &json!({}));
    host.session("two").await;
}

async fn dead_first_endpoint_is_skipped() {
    let agent = Agent::server();
    let dead = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let host = Host::new(
        &access(&[format!("http://{dead}"), agent.url()]),
        "host1",
        LOCK_DELAY,
    );
    let session = host.session("one").await;
    host.lead(&session).await;
    assert_eq!(host.entry().await.session, Some(session));
}

/// A session that is created through another host's agent must not depend on the health of that
/// host.
async fn session_created_through_other_agent_stays_bound_to_own_node() {
    let server = Agent::server();
    let here = Agent::client_of(&server, Ports::take(), &json!({}));
    let access = access(&[here.url(), server.url()]);
    let host = Host::new(&access, "host1", LOCK_DELAY);
    let session = host.session("one").await;
    assert_eq!(
        server.get(&format!("session/info/{session}"))[0]["Node"],
        "here"
    );

    // After one call times out, the client sends the next one to the other agent.
    here.freeze();
    let failure = host
        .binding
        .call(Call::Read, Duration::from_millis(50))
        .await
        .unwrap_err();
    here.thaw();
    assert_eq!(
        failure.kind,
        FailureKind::Unavailable,
        "{}",
        failure.message
    );
    let started = Instant::now();
    let session = loop {
        match host
            .call(Call::CreateSession {
                name: "two".to_owned(),
                liveness: false,
            })
            .await
        {
            Ok(Answer::Created(session)) => break session,
            // After the freeze, Consul's gossip may briefly consider the agent dead.
            Err(failure) if failure.kind == FailureKind::CheckCritical => {
                assert!(started.elapsed() < GENEROUS, "{}", failure.message);
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        server.get(&format!("session/info/{session}"))[0]["Node"],
        "here"
    );
    assert_eq!(host.find("two").await, Some(session));
}

/// Once a node's agent is permanently gone, Consul rejects all sessions on that node. The client
/// must then switch to the node of another agent.
async fn session_moves_to_other_node_if_its_node_is_lost() {
    let server = Agent::server();
    let mut here = Agent::client_of(&server, Ports::take(), &json!({}));
    let access = access(&[here.url(), server.url()]);
    let host = Host::new(&access, "host1", LOCK_DELAY);
    let session = host.session("one").await;
    here.kill();
    eventually("consul to end the session", || {
        let left = server.get(&format!("session/info/{session}"));
        match left.as_array().is_some_and(Vec::is_empty) {
            true => Ok(()),
            false => Err(left.to_string()),
        }
    });
    let started = Instant::now();
    let mut refused = 0;
    let session = loop {
        let name = "two".to_owned();
        let create = Call::CreateSession {
            name,
            liveness: false,
        };
        match host.binding.call(create, GENEROUS).await {
            Ok(Answer::Created(session)) => break session,
            Err(failure) if failure.message.contains("serfHealth") => refused += 1,
            // The first attempts fail while connecting to the dead agent.
            other => assert!(started.elapsed() < GENEROUS, "{other:?}"),
        }
        assert!(refused < 2, "the node is kept to");
    };
    let info = server.get(&format!("session/info/{session}"));
    assert_eq!(info[0]["Node"], "n1");
}
