//! Tests the ACL policy that `vip-elector acl-policy` prints, against a Consul that denies
//! everything by default.

use std::io::Write;
use std::process::{Command, Stdio};

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::agent::{Agent, Ports, consul, eventually};
use crate::daemon::{Daemon, Site};
use crate::security::acl_agent;
use crate::trial;

const KEY: &str = "service/pg/leader";

/// The prefix of the keys that drain a host in all of its groups at once.
const DRAINS: &str = "vip-elector/drain/";

/// Text that appears in every message about a missing ACL permission.
const LACKS: &str = "the token needs";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "printed_acl_policy_is_sufficient_for_whole_election",
            printed_policy_is_enough,
        ),
        trial(
            "each_missing_acl_rule_is_reported",
            each_missing_acl_rule_is_reported,
        ),
        trial(
            "patroni_mode_needs_only_read_permission",
            patroni_mode_needs_only_read_permission,
        ),
    ]
}

async fn patroni_mode_needs_only_read_permission() {
    let (agent, root) = acl_agent();
    let policy = policy(&Site::follower(KEY, "db1"));
    assert!(!policy.contains("write"), "{policy}");
    create_policy_as_documented(&root, &agent, &policy);
    let token = token_of(&agent, &root, "vip-elector");
    let choose = |name: &str| agent.request_as(&root, "PUT", &format!("kv/{KEY}"), name);
    let site = || {
        Site::follower(KEY, "db1")
            .flag("follow")
            .more(&format!("dcs-endpoints: {}\n", agent.url()))
    };
    choose("db1");
    site().start().wait_for_log(LACKS, 1);
    let site = site().more(&format!("consul-token: {token}\n"));
    let daemon = site.start();
    daemon.wait_for_log("adding the VIP", 1);
    choose("db2");
    daemon.wait_for_log("db2 is the leader", 1);
    let stdout_text = daemon.stop();
    assert!(
        !stdout_text.contains(&token) && !stdout_text.contains(LACKS),
        "{stdout_text}"
    );
}

async fn printed_policy_is_enough() {
    let (agent, root) = acl_agent();
    for id in ["c1", "c2"] {
        register_check(&agent, &root, id);
    }
    let site = |value, check, mode| {
        site(&agent, KEY, value)
            .flag(&format!("--check-id={check}"))
            .flag(&format!("--check-mode={mode}"))
    };
    let (one, two) = (site("host1", "c1", "session"), site("host2", "c2", "watch"));
    // A standby ends an unresponsive leader's session only if a third host also misses the leader's
    // heartbeats. `observer` is that third host.
    let observer = site("host3", "c2", "watch").flag("--priority=-1");
    let policy = policy(&one);
    assert_eq!(rules(&policy), rules(&self::policy(&two)));
    create_policy_as_documented(&root, &agent, &policy);
    let token = token_of(&agent, &root, "vip-elector");
    let [one, two, observer] =
        [one, two, observer].map(|site| site.variable("CONSUL_HTTP_TOKEN", &token));
    let stands = |value: &str| {
        let path = format!("kv/{KEY}/candidates/{value}");
        eventually("to stand as a candidate", || {
            match agent.request_as(&root, "GET", &path, "") {
                entry if entry.contains("Session") => Ok(()),
                nothing => Err(nothing),
            }
        });
    };
    let request = |to: &str| {
        agent.request_as(&root, "PUT", &format!("kv/{KEY}/switchover"), to);
    };
    let request_is_gone = || {
        eventually("the request to be deleted", || {
            match agent.request_as(&root, "GET", &format!("kv/{KEY}/switchover"), "") {
                nothing if nothing.is_empty() => Ok(()),
                still => Err(still),
            }
        });
    };
    let check = |what: &str| agent.request_as(&root, "PUT", &format!("agent/check/{what}"), "");

    let one = one.start();
    leads(&one, 1);
    let two = two.start();
    stands("host2");
    let observer = observer.start();
    stands("host3");
    receives_heartbeats();
    // Freeze the leader, so that a standby ends its session.
    one.signal(Signal::SIGSTOP);
    eventually("its session to be ended", || {
        let stdout_text = two.log_text() + &observer.log_text();
        match stdout_text.contains("its session was ended") {
            true => Ok(()),
            false => Err(stdout_text),
        }
    });
    leads(&two, 1);
    observer.stop();
    one.signal(Signal::SIGCONT);
    one.wait_for_log("LOCK LOST", 1);
    stands("host1");
    // host2 watches its check, so its daemon hands the lock over when the check fails.
    check("fail/c2");
    leads(&one, 2);
    two.wait_for_log("check 'c2' is critical", 1);
    check("pass/c2");
    stands("host2");
    request("nobody");
    one.wait_for_log("the requested switchover is not possible", 1);
    request_is_gone();
    request("host2");
    leads(&two, 2);
    request_is_gone();
    stands("host1");
    request("host1");
    leads(&one, 3);
    stands("host2");
    // host1's session is bound to its check, so Consul ends the session when the check fails.
    check("fail/c1");
    leads(&two, 3);

    eventually("each liveness service to say what its host is", || {
        let services = get(&agent, &root, "agent/services");
        let tag = |host| services[format!("vip-elector/{KEY}/{host}")]["Tags"][0].clone();
        match [tag("host1"), tag("host2")] {
            tags if tags == ["standby", "leader"] => Ok(()),
            others => Err(format!("{others:?}")),
        }
    });
    for stdout_text in [two.stop(), one.stop()] {
        for words in [
            LACKS,
            "cannot register",
            "cannot end the session",
            "cannot write the voter list",
            "cannot open the UDP port",
            "continuing without",
            "is not detected",
            "whether this whole host is drained",
        ] {
            assert!(!stdout_text.contains(words), "{words}:\n{stdout_text}");
        }
    }
    assert_eq!(get(&agent, &root, "session/list"), json!([]));
    let mut keys: Vec<String> = serde_json::from_value(get(&agent, &root, "kv/?keys")).unwrap();
    keys.retain(|key| {
        !["hosts/", "reports/", "history"]
            .iter()
            .any(|directory| key.starts_with(&format!("{KEY}/{directory}")))
    });
    assert_eq!(keys, [KEY]);
    let services = get(&agent, &root, "agent/services");
    assert_eq!(services[format!("vip-elector/{KEY}/host2")], Value::Null);
}

async fn each_missing_acl_rule_is_reported() {
    let (agent, root) = acl_agent();
    register_check(&agent, &root, "c1");
    let usual: &[&str] = &["--check-id=c1"];
    let bare: &[&str] = &["--liveness-ttl=0s"];
    let all = rules(&policy(&of(&agent, "x", usual)));
    let without = |flags| move |rule| (flags, Some(rule));
    let cases = [
        (usual, None),
        (bare, None),
        (bare, Some("agent_prefix".to_owned())),
    ]
    .into_iter()
    .chain(
        all.iter()
            .map(|rule| resource(rule).to_owned())
            .map(without(usual)),
    );
    let daemons: Vec<_> = cases
        .enumerate()
        .map(|(number, (flags, without))| {
            let name = format!("g{number}");
            let site = of(&agent, &name, flags);
            let (missing, granted): (Vec<_>, Vec<_>) = rules(&policy(&site))
                .into_iter()
                .partition(|rule| Some(resource(rule)) == without.as_deref());
            assert_eq!(missing.len(), usize::from(without.is_some()));
            let policy = json!({ "Name": name, "Rules": granted.join("\n") });
            agent.request_as(&root, "PUT", "acl/policy", &policy.to_string());
            let token = token_of(&agent, &root, &name);
            let site = site.variable("CONSUL_HTTP_TOKEN", &token);
            (missing, site.start(), site)
        })
        .collect();
    for (missing, daemon, _site) in daemons {
        // A missing rule for the drain keys goes unnoticed. Consul before 1.11 does not report that
        // it has hidden keys, and no drain key needs to exist.
        let Some(rule) = missing.first().filter(|rule| resource(rule) != DRAINS) else {
            leads(&daemon, 1);
            let stdout_text = daemon.stop();
            assert!(!stdout_text.contains(LACKS), "{stdout_text}");
            continue;
        };
        let costs = match resource(rule) {
            "key" => "request failed; retrying",
            "key_prefix" => "cannot register as a standby, so",
            "session_prefix" => "Failed to create session",
            "service" => "cannot register the liveness check",
            "service_prefix" | "node_prefix" => "maintenance mode may not be detected",
            "agent_prefix" => "maintenance mode is not detected",
            other => panic!("{other} is a new kind of rule"),
        };
        // The policy grants sessions on all nodes, but the error message names only the node on
        // which the request was denied.
        let named = rule.replace("session_prefix \"\"", "session \"n1\"");
        daemon.wait_for_log(&format!("{LACKS} {named}"), 1);
        daemon.wait_for_log(costs, 1);
    }
}

/// Returns an identifier for a policy rule: the drain key prefix, or otherwise the rule's resource
/// type.
fn resource(rule: &str) -> &str {
    match rule.contains(DRAINS) {
        true => DRAINS,
        false => rule.split(' ').next().unwrap(),
    }
}

fn of(agent: &Agent, name: &str, flags: &[&str]) -> Site {
    let site = site(agent, &format!("service/{name}/leader"), "host1");
    flags.iter().fold(site, |site, flag| site.flag(flag))
}

fn site(agent: &Agent, key: &str, value: &str) -> Site {
    Site::new(key, value)
        .flag(&format!("--addr={}", agent.url()))
        .flag(&format!("--peer-listen=127.0.0.1:{}", Ports::take().http()))
}

/// Waits until the kernel has received three more UDP datagrams. These must be heartbeats, because
/// nothing else in the test uses UDP.
fn receives_heartbeats() {
    let received = || {
        let counters = std::fs::read_to_string("/proc/net/snmp").unwrap();
        let mut udp = counters.lines().filter(|line| line.starts_with("Udp: "));
        let (names, values) = (udp.next().unwrap(), udp.next().unwrap());
        let at = names
            .split(' ')
            .position(|name| name == "InDatagrams")
            .unwrap();
        values.split(' ').nth(at).unwrap().parse::<u64>().unwrap()
    };
    let before = received();
    eventually("heartbeats", || match received() - before {
        0..3 => Err(format!("{} are known", received())),
        _ => Ok(()),
    });
}

fn leads(daemon: &Daemon, count: usize) {
    daemon.wait_for_log("LOCK ACQUIRED", count);
}

/// Creates a token with exactly the policy that `acl-policy` prints for `site`.
pub(crate) fn token_for(agent: &Agent, root: &str, site: &Site) -> String {
    create_policy_as_documented(root, agent, &policy(site));
    token_of(agent, root, "vip-elector")
}

/// Returns the output of `acl-policy` for `site`, and checks that the command works without a
/// token.
fn policy(site: &Site) -> String {
    let printed = site.output(&["acl-policy", "--token-file=/not/there/yet"]);
    assert!(printed.status.success(), "{printed:?}");
    assert_eq!(printed.stderr, b"");
    String::from_utf8(printed.stdout).unwrap()
}

/// Returns the rules that the daemon needs, without the optional ones that follow them.
fn rules(policy: &str) -> Vec<String> {
    let policy = policy.split("# Optional").next().unwrap();
    let rule = |line: &&str| !line.is_empty() && !line.starts_with('#');
    policy.lines().filter(rule).map(str::to_owned).collect()
}

/// Creates the policy with Consul's own command line, as the comment above the printed rules
/// describes.
fn create_policy_as_documented(root: &str, agent: &Agent, policy: &str) {
    let mut create = Command::new(consul())
        .args([
            "acl",
            "policy",
            "create",
            "-name",
            "vip-elector",
            "-rules",
            "-",
        ])
        .env("CONSUL_HTTP_ADDR", agent.url())
        .env("CONSUL_HTTP_TOKEN", root)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut rules = create.stdin.take().unwrap();
    rules.write_all(policy.as_bytes()).unwrap();
    drop(rules);
    assert!(create.wait().unwrap().success(), "{policy}");
}

/// Creates a token with the existing policy named `policy`, and returns its secret.
pub(crate) fn token_of(agent: &Agent, root: &str, policy: &str) -> String {
    let wanted = json!({ "Policies": [{ "Name": policy }] }).to_string();
    let made = agent.request_as(root, "PUT", "acl/token", &wanted);
    let made: Value = serde_json::from_str(&made).unwrap_or_else(|_| panic!("{made}"));
    made["SecretID"].as_str().unwrap().to_owned()
}

/// Registers a service with a check that passes until a test makes it fail.
fn register_check(agent: &Agent, root: &str, id: &str) {
    let service = json!({
        "Name": format!("guard-{id}"),
        "Check": { "CheckID": id, "TTL": "1h", "Status": "passing" },
    });
    agent.request_as(root, "PUT", "agent/service/register", &service.to_string());
    eventually("the check to be in the catalog", || {
        match get(agent, root, "health/node/n1").to_string() {
            checks if checks.contains(&format!("\"{id}\"")) => Ok(()),
            checks => Err(checks),
        }
    });
}

fn get(agent: &Agent, root: &str, path: &str) -> Value {
    serde_json::from_str(&agent.request_as(root, "GET", path, "")).unwrap()
}
