//! Tests reading a health check directly from the Consul agent, while Consul's catalog always shows
//! the check as passing.

use vip_core::election::check::GRACE;
use vip_store::access::{Access, Endpoint};

use super::*;

const CRITICAL: &str = "check 'web' is critical";

fn show(agent: &Server, node: &str, status: &str) {
    let check = check("web", "", status, "").replace(r#""n""#, &format!(r#""{node}""#));
    agent.show(200, &format!(r#"{{"web":{check}}}"#));
}

fn passing(node: &str, delay: Duration) -> Server {
    let agent = Server::agent(delay);
    show(&agent, node, "passing");
    agent
}

async fn polled(agent: &Server) {
    tokio::time::timeout(GENEROUS, agent.wait_for_requests(3))
        .await
        .unwrap();
}

#[tokio::test]
async fn critical_check_without_output_is_tolerated_right_after_agent_disconnect() {
    for (trouble, expected) in [
        (server::BREAK, Health::Unknown),
        (500, Health::Bad(CRITICAL.into())),
    ] {
        let agent = passing("n", Duration::ZERO);
        let mut host = Host::start(None, Some("web"), &agent);
        host.is_good().await;
        agent.show(trouble, "");
        polled(&agent).await;
        show(&agent, "n", "critical");
        let next = host.health.wait_for(|health| *health != Health::Good);
        assert_eq!(
            *tokio::time::timeout(GENEROUS, next).await.unwrap().unwrap(),
            expected
        );
    }
}

#[tokio::test]
async fn check_state_is_read_from_slow_agent() {
    let agent = passing("n", Duration::from_secs(3));
    show(&agent, "n", "critical");
    Host::start(None, Some("web"), &agent)
        .is_bad(CRITICAL)
        .await;
}

#[tokio::test]
async fn fallback_endpoint_is_used_only_for_same_consul_node() {
    let own = passing("n", Duration::ZERO);
    let other = passing("m", Duration::ZERO);
    show(&own, "n", "critical");
    let endpoint =
        |server: &Server| Endpoint::Http(format!("http://{}", server.address).parse().unwrap());
    let client = Client::new(&Access::plain(vec![endpoint(&own), endpoint(&other)]));
    let mut host = Host::through(watching(None, Some("web")), client.unwrap());
    host.is_bad(CRITICAL).await;
    own.show(server::BREAK, "");
    polled(&other).await;
    assert_eq!(*host.health.borrow(), Health::Bad(CRITICAL.into()));
    show(&other, "n", "passing");
    host.is_good().await;
}

#[tokio::test]
async fn silent_agent_makes_health_stale_only_while_servers_have_a_leader() {
    let health_after_silence = async |raft_leader| {
        let agent = Server::busy_agent(raft_leader);
        show(&agent, "n", "passing");
        let mut host = Host::start(None, Some("web"), &agent);
        host.is_good().await;
        agent.show(server::BUSY, "");
        let changed = host.health.wait_for(|health| *health != Health::Good);
        let _ = tokio::time::timeout(GRACE + Duration::from_secs(3), changed).await;
        let health = host.health.borrow().clone();
        show(&agent, "n", "critical");
        host.is_bad(CRITICAL).await;
        health
    };
    let healths = tokio::join!(
        health_after_silence(""),
        health_after_silence("10.0.0.1:8300")
    );
    assert_eq!(healths, (Health::Good, Health::Stale));
}
