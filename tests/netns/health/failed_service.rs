//! Tests in which the leader's service fails while the other hosts still extend its lease. The VIP
//! must move away from a failed service, but stay if only the Consul agent restarts or reloads.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use serde_json::{Value, json};
use vip_lab::cluster::{CHECK_ID, Cluster, LOCAL_URL, Setup};
use vip_lab::time::until;

use crate::failover::fast_takeover::until_all_stand;
use crate::site_daemon;

type Outcome = Result<(), Box<dyn Error>>;
type Test = fn(&mut Cluster) -> Outcome;

/// The host that leads in these tests. Its Consul agent is not a server, so the cluster survives
/// the agent's loss.
const LEADER: &str = "web2";

/// The time allowed for the VIP to leave a leader that knows its check has failed. It is below the
/// 16 s after which a leader also steps down if the check's state is merely unknown.
const KNOWN_ILL: Duration = Duration::from_secs(12);

/// The general timeout. It is far below the 10 minutes for which peers may extend the leader's
/// lease.
const LIMIT: Duration = Duration::from_secs(30);

/// The ACL management token, used by the Consul agents and by the test itself.
const ROOT_TOKEN: &str = "11111111-1111-1111-1111-111111111111";

/// The daemons' token in the tests with ACLs.
const DAEMON_TOKEN: &str = "22222222-2222-2222-2222-222222222222";

/// An ACL policy that does not let the daemons read the service's health check.
const NARROW_POLICY: &str = r#"
key_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
service "vip-elector" { policy = "write" }
"#;

const READ_SERVICES: &str = r#"service_prefix "" { policy = "read" }"#;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Setup, Test); 7] = [
        (
            "check_failing_without_output_moves_vip",
            setup("session").consul(silent_check(0)),
            fails_silently,
        ),
        (
            "check_failing_with_discarded_output_moves_vip",
            setup("session").consul(json!({ "discard_check_output": true })),
            fails,
        ),
        (
            "deregistered_check_moves_vip",
            setup("session"),
            deregistered,
        ),
        (
            "leader_without_consul_agent_drops_vip_when_health_probe_fails",
            setup("session"),
            probe_fails,
        ),
        (
            "leader_without_consul_agent_steps_down_for_healthy_host",
            setup("session"),
            agent_gone,
        ),
        (
            "vip_stays_until_restarted_agent_runs_session_check",
            setup("session"),
            agent_back,
        ),
        (
            "vip_stays_until_restarted_agent_runs_watched_check",
            setup("watch"),
            agent_back,
        ),
    ];
    let with_acl: [(&str, &str, Test); 4] = [
        (
            "vip_moves_when_deregistered_check_stays_in_catalog",
            READ_SERVICES,
            left_in_catalog,
        ),
        (
            "vip_stays_when_consul_servers_drop_node_whose_check_is_hidden_by_acl",
            "",
            servers_lose_node,
        ),
        (
            "vip_moves_when_check_hidden_by_acl_is_deregistered",
            "",
            deregistered,
        ),
        (
            "vip_stays_when_token_loses_permission_to_read_the_check",
            READ_SERVICES,
            check_becomes_hidden,
        ),
    ];
    let plain = tests.map(|(name, setup, test)| Trial::test(name, move || run(&setup, test)));
    let with_acl =
        with_acl.map(|(name, rules, test)| Trial::test(name, move || run_with_acl(rules, test)));
    plain.into_iter().chain(with_acl).collect()
}

fn setup(mode: &str) -> Setup {
    let program = site_daemon().args([
        format!("--check-mode={mode}"),
        format!("--health-url={LOCAL_URL}"),
        "--health-interval=300ms".to_owned(),
    ]);
    Setup::new().servers(1).daemon(program)
}

/// Returns the configuration of a check that prints nothing, and exits with `status`.
fn silent_check(status: u8) -> Value {
    json!({
        "enable_local_script_checks": true,
        "service": { "check": { "http": "", "args": ["/bin/sh", "-c", format!("exit {status}")] } }
    })
}

fn run(setup: &Setup, test: Test) -> Result<(), Failed> {
    Ok(setup.run(|cluster, first| run_with_leader(cluster, first, test))?)
}

/// Runs `test` with ACLs enabled. The daemons' token has [`NARROW_POLICY`] plus `more_rules`.
fn run_with_acl(more_rules: &str, test: Test) -> Result<(), Failed> {
    let acl = json!({ "acl": {
        "enabled": true,
        "default_policy": "deny",
        "policy_ttl": "1s",
        "token_ttl": "1s",
        "tokens": { "master": ROOT_TOKEN, "agent": ROOT_TOKEN, "default": ROOT_TOKEN },
    }});
    let program = site_daemon().env("CONSUL_HTTP_TOKEN", DAEMON_TOKEN);
    let setup = Setup::new().servers(1).consul(acl).daemon(program);
    Ok(setup.run_unsettled(|cluster| {
        let agent = cluster.hosts()[0].agent();
        let policy = json!({ "Name": "daemons", "Rules": format!("{NARROW_POLICY}{more_rules}") });
        agent.put("/v1/acl/policy", &policy.to_string())?;
        let token = json!({ "SecretID": DAEMON_TOKEN, "Policies": [{ "Name": "daemons" }] });
        agent.put("/v1/acl/token", &token.to_string())?;
        cluster.skip_first_wait(LIMIT)?;
        let first = cluster.settle(LIMIT)?;
        run_with_leader(cluster, &first, test)
    })?)
}

/// Moves the VIP from `first` to [`LEADER`], waits until the other hosts extend that leader's
/// lease, and then runs `test`.
fn run_with_leader(cluster: &mut Cluster, first: &str, test: Test) -> Outcome {
    if first != LEADER {
        until_all_stand(cluster, first)?;
        let since = Instant::now();
        cluster.switch_over(LEADER)?;
        cluster.wait_for_successor(since, first, LIMIT)?;
    }
    until_all_stand(cluster, LEADER)?;
    until_vouched_for(cluster)?;
    let since = Instant::now();
    test(cluster)?;
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Waits until the leader has published a voter list that enables the fast takeover, which it does
/// once its peers reply to heartbeats.
fn until_vouched_for(cluster: &Cluster) -> Outcome {
    let agent = cluster.host(LEADER)?.agent();
    let lock = agent.key(cluster.key())?.ok_or("there is no lock")?;
    let voters = format!("{}/voters", cluster.key());
    Ok(until("the leader to rely on its voter", LIMIT, || {
        let list = agent.key(&voters).ok().flatten();
        let own = list.filter(|list| list.modify_index >= lock.modify_index);
        let list = own.and_then(|list| list.value).unwrap_or_default();
        let is_quick = list.contains(r#""direct":true"#);
        is_quick.then_some(()).ok_or(list)
    })?)
}

fn moves_within(cluster: &Cluster, limit: Duration) -> Outcome {
    cluster.wait_for_successor(Instant::now(), LEADER, limit)?;
    Ok(cluster.wait_for_removal(LEADER, limit)?)
}

fn fails_silently(cluster: &mut Cluster) -> Outcome {
    // Use exit status 2, because Consul treats status 1 as only a warning.
    cluster.configure_consul(LEADER, silent_check(2))?;
    cluster.reload_consul(LEADER)?;
    moves_within(cluster, KNOWN_ILL)
}

fn fails(cluster: &mut Cluster) -> Outcome {
    cluster.fail_check(LEADER)?;
    moves_within(cluster, KNOWN_ILL)
}

fn deregistered(cluster: &mut Cluster) -> Outcome {
    cluster.deregister_check(LEADER)?;
    moves_within(cluster, KNOWN_ILL)
}

/// Deregisters a check whose own token has lost its rights. Before Consul 1.15, the agent then cannot
/// remove the check from the catalog.
fn left_in_catalog(cluster: &mut Cluster) -> Outcome {
    const CHECK_TOKEN: &str = "33333333-3333-3333-3333-333333333333";
    const ACCESSOR: &str = "44444444-4444-4444-4444-444444444444";
    let agent = cluster.host(LEADER)?.agent();
    let token = |policies: Value| {
        json!({ "AccessorID": ACCESSOR, "SecretID": CHECK_TOKEN, "Policies": policies }).to_string()
    };
    let all_rights = json!([{ "Name": "global-management" }]);
    agent.put("/v1/acl/token", &token(all_rights))?;
    let check = json!({ "ID": CHECK_ID, "Name": CHECK_ID, "TTL": "24h", "Status": "passing" });
    let register = format!("/v1/agent/check/register?token={CHECK_TOKEN}");
    agent.put(&register, &check.to_string())?;
    agent.put(&format!("/v1/acl/token/{ACCESSOR}"), &token(json!([])))?;
    agent.put(&format!("/v1/agent/check/deregister/{CHECK_ID}"), "")?;
    moves_within(cluster, KNOWN_ILL)
}

fn check_becomes_hidden(cluster: &mut Cluster) -> Outcome {
    let (since, agent) = (Instant::now(), cluster.hosts()[0].agent());
    let policy: Value = agent.get("/v1/acl/policy/name/daemons")?;
    let id = policy["ID"].as_str().ok_or("the policy has no ID")?;
    let narrow = json!({ "Name": "daemons", "Rules": NARROW_POLICY });
    agent.put(&format!("/v1/acl/policy/{id}"), &narrow.to_string())?;
    // Wait for the agent's cached policy to expire, and for the daemon to poll the check several
    // times.
    sleep(Duration::from_secs(6));
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    fails(cluster)
}

/// Removes the leader's node from the catalog, and registers it again without its service checks,
/// as Consul's servers do for a node that is still a gossip member.
fn servers_lose_node(cluster: &mut Cluster) -> Outcome {
    let (since, server) = (Instant::now(), cluster.hosts()[0].agent());
    let entry: Value = server.get(&format!("/v1/catalog/node/{LEADER}"))?;
    server.put(
        "/v1/catalog/deregister",
        &json!({ "Node": LEADER }).to_string(),
    )?;
    sleep(Duration::from_secs(2));
    let node = json!({
        "Node": LEADER,
        "ID": entry["Node"]["ID"],
        "Address": entry["Node"]["Address"],
        "Check": { "CheckID": "serfHealth", "Name": "Serf Health Status", "Status": "passing" },
    });
    server.put("/v1/catalog/register", &node.to_string())?;
    sleep(Duration::from_secs(5));
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    Ok(())
}

fn probe_fails(cluster: &mut Cluster) -> Outcome {
    cluster.make_consul_leave(LEADER)?;
    // Give the leader time to learn that its session is gone.
    sleep(Duration::from_secs(2));
    cluster.fail_local_health(LEADER)?;
    moves_within(cluster, KNOWN_ILL)
}

fn agent_gone(cluster: &mut Cluster) -> Outcome {
    cluster.make_consul_leave(LEADER)?;
    cluster.fail_check(LEADER)?;
    moves_within(cluster, LIMIT)
}

/// Checks that the VIP stays while the leader's Consul agent leaves, rejoins, and first runs the
/// health check only several seconds later.
fn agent_back(cluster: &mut Cluster) -> Outcome {
    let every = |interval| json!({ "service": { "check": { "interval": interval } } });
    let since = Instant::now();
    cluster.make_consul_leave(LEADER)?;
    // Consul first runs a check at a random time within its interval, so a huge interval keeps it
    // from running.
    cluster.configure_consul(LEADER, every("1000h"))?;
    cluster.start_store(LEADER)?;
    let agent = cluster.host(LEADER)?.agent();
    until("the agent to be back", LIMIT, || {
        agent.key(cluster.key()).map_err(|error| error.to_string())
    })?;
    sleep(Duration::from_secs(4));
    cluster.configure_consul(LEADER, every("1s"))?;
    cluster.reload_consul(LEADER)?;
    assert_eq!(cluster.settle(LIMIT)?, LEADER);
    for _ in 0..20 {
        agent.put("/v1/agent/reload", "")?;
        sleep(Duration::from_millis(50));
    }
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    Ok(())
}
