//! Tests reading a Consul agent's identity, and watching the health checks of its node.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_store::admin::CheckState;
use vip_store::consul::Client;

use crate::agent::{Agent, GENEROUS};
use crate::{access, trial};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("agent_reports_its_identity", agent_reports_its_identity),
        trial("node_checks_are_watched", node_checks_are_watched),
    ]
}

async fn agent_reports_its_identity() {
    let agent = Agent::server();
    let client = Client::new(&access(&[agent.url()])).unwrap();
    assert_eq!(client.agent_node(GENEROUS).await.unwrap(), "n1");
    let stdout_text = client.agent_settings(GENEROUS).await.unwrap();
    assert_eq!(stdout_text.node, "n1");
    let printed = agent.cli("", &["version"]).unwrap();
    assert!(
        printed.contains(&stdout_text.version),
        "{} in {printed}",
        stdout_text.version
    );

    // The node name can also be read from the agent's checks, but only once there is at least one.
    assert_eq!(client.node_of_checks(GENEROUS).await, Ok(None));
    agent.request(
        "PUT",
        "agent/check/register",
        r#"{"ID":"c","Name":"n","TTL":"1h"}"#,
    );
    assert_eq!(
        client.node_of_checks(GENEROUS).await,
        Ok(Some("n1".to_owned()))
    );
}

async fn node_checks_are_watched() {
    let agent = Agent::server();
    let client = Client::new(&access(&[agent.url()])).unwrap();
    let watch = |node: &'static str, index| {
        let client = client.clone();
        async move {
            let wait = Duration::from_secs(10);
            client
                .node_checks(node, index, wait, GENEROUS)
                .await
                .unwrap()
        }
    };
    assert_eq!(watch("nobody", 0).await.checks, []);
    let mut seen = watch("n1", 0).await;
    for (path, body, state) in [
        (
            "agent/service/register",
            r#"{"Name":"s","Check":{"CheckID":"of-s","TTL":"1h"}}"#,
            CheckState::Critical,
        ),
        (
            "agent/check/warn/of-s?note=so%20so",
            "",
            CheckState::Warning,
        ),
        ("agent/check/pass/of-s", "", CheckState::Passing),
    ] {
        let started = Instant::now();
        let (woken, _) = tokio::join!(watch("n1", seen.index), async {
            tokio::task::yield_now().await;
            agent.request("PUT", path, body)
        });
        seen = woken;
        // Consul registers the service before its check, so the first response may not have the
        // check yet.
        while seen
            .checks
            .iter()
            .find(|check| check.id == "of-s")
            .map(|check| check.state)
            != Some(state)
        {
            assert!(started.elapsed() < GENEROUS, "{seen:?}");
            seen = watch("n1", seen.index).await;
        }
        let check = seen.checks.iter().find(|check| check.id == "of-s").unwrap();
        assert_eq!(
            (check.node.as_str(), check.service.as_deref()),
            ("n1", Some("s"))
        );
        assert!(
            state != CheckState::Warning || check.output == "so so",
            "{check:?}"
        );
    }
}
