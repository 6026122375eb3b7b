//! Tests that the daemon and the commands write nothing at or below a trigger key that belongs to
//! another program, such as Patroni.

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::acl::token_of;
use crate::agent::{Agent, eventually};
use crate::daemon::Site;
use crate::doctor::Found;
use crate::security::acl_agent;
use crate::trial;

const KEY: &str = "service/pg/leader";
const PATRONIS: &str = "seems to be Patroni's leader key";
const LEADS: &str = "LOCK ACQUIRED";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "patroni_key_is_not_written_whether_missing_or_held",
            left_alone,
        ),
        trial("key_held_by_other_program_is_not_written", held),
        trial(
            "leader_with_overwritten_key_is_not_mistaken_for_other_program",
            overwritten,
        ),
        trial(
            "other_groups_keep_running_while_patroni_appears_and_disappears",
            comes_and_goes,
        ),
        trial("daemon_with_many_groups_does_not_write_patroni_key", crowd),
        trial(
            "restarted_daemon_releases_lock_on_key_that_belongs_to_patroni",
            adopted,
        ),
        trial("leader_releases_key_when_patroni_appears", appears),
        trial(
            "patroni_keys_hidden_from_token_do_not_block_election",
            hidden,
        ),
    ]
}

fn at(agent: &Agent, site: Site) -> Site {
    site.flag(&format!("--addr={}", agent.url()))
        .flag("--lock-delay=0s")
}

fn patroni(agent: &Agent, token: &str) {
    agent.request_as(
        token,
        "PUT",
        "kv/service/pg/initialize",
        "7312345678901234567",
    );
    agent.request_as(token, "PUT", "kv/service/pg/config", r#"{"ttl":30}"#);
}

/// Acquires `key` as Patroni does: with a session, but without Consul's lock flag.
fn hold(agent: &Agent, key: &str) {
    let made = agent.request("PUT", "session/create", r#"{"Name":"pg-db1"}"#);
    let made: Value = serde_json::from_str(&made).unwrap();
    let path = format!("kv/{key}?acquire={}", made["ID"].as_str().unwrap());
    assert_eq!(agent.request("PUT", &path, "db1").trim(), "true");
}

/// Returns the raw JSON of `key` and all keys below it.
fn tree(agent: &Agent, key: &str) -> String {
    agent.request("GET", &format!("kv/{key}?recurse"), "")
}

fn add_group(site: &Site, name: &str, key: &str) {
    let text = format!("dcs-type: consul\ntrigger-key: {key}\ntrigger-value: a\n");
    std::fs::write(site.run().join(format!("{name}.yml")), text).unwrap();
}

fn with_groups(agent: &Agent) -> Site {
    let site = at(agent, Site::new("service/web/leader", "a"));
    let directory = format!("--config-dir={}", site.run().display());
    site.flag(&directory)
}

fn everything_is_refused(agent: &Agent, key: &str, words: &str) {
    let (site, before) = (at(agent, Site::new(key, "a")), tree(agent, key));
    // The daemon must check who owns the key before its first write, even if Consul is slow to
    // respond.
    agent.freeze();
    let daemon = site.start();
    daemon.wait_for_log(key, 1);
    agent.thaw();
    daemon.wait_for_log(words, 1);
    assert_eq!(daemon.exit_code(), Some(1));
    for command in [
        "status",
        "drain",
        "resume",
        "switchover",
        "failover --force",
    ] {
        let output = site.output(&command.split(' ').collect::<Vec<_>>());
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let explains = printed.contains(words) || printed.contains("run `vip-elector status`");
        assert!(!output.status.success() && explains, "{command}: {printed}");
    }
    Found::by(&site).has("problem", "lock", words);
    assert_eq!(tree(agent, key), before);
}

async fn left_alone() {
    let agent = Agent::server();
    patroni(&agent, "");
    everything_is_refused(&agent, KEY, PATRONIS);
    hold(&agent, KEY);
    everything_is_refused(&agent, KEY, PATRONIS);
}

async fn held() {
    let agent = Agent::server();
    hold(&agent, "db/master");
    everything_is_refused(&agent, "db/master", "session 'pg-db1' holds it");
}

async fn overwritten() {
    let agent = Agent::server();
    let [a, b] = ["a", "b"].map(|name| {
        at(&agent, Site::new(KEY, name))
            .flag("--liveness-ttl=60s")
            .flag("--ttl=300s")
    });
    let leader = a.start();
    leader.wait_for_log(LEADS, 1);
    leader.signal(Signal::SIGSTOP);
    agent.request("PUT", &format!("kv/{KEY}"), "by hand");
    let standby = b.start();
    eventually("b is a candidate", || {
        let stands = tree(&agent, KEY).contains("candidates/b");
        stands.then_some(()).ok_or_else(|| standby.log_text())
    });
    standby.stop();
}

async fn comes_and_goes() {
    let agent = Agent::server();
    // An `initialize` key without a `config` key must not be taken as a sign of Patroni.
    agent.request("PUT", "kv/service/web/initialize", "1");
    patroni(&agent, "");
    let site = with_groups(&agent);
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    add_group(&site, "pg", KEY);
    daemon.signal(Signal::SIGHUP);
    daemon.wait_for_log(PATRONIS, 1);
    for command in [&["drain", "--force"][..], &["resume"]] {
        let output = site.output(command);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(tree(&agent, KEY), "");
    }
    daemon.wait_for_log(LEADS, 2);
    agent.request("DELETE", "kv/service/pg/?recurse", "");
    daemon.wait_for_log(LEADS, 3);
    patroni(&agent, "");
    let printed = daemon.log_text().matches(PATRONIS).count();
    agent.request("DELETE", &format!("kv/{KEY}"), "");
    daemon.wait_for_log(PATRONIS, printed + 1);
    assert_eq!(tree(&agent, KEY), "");
    assert!(agent.get("kv/service/web/leader")[0]["Session"].is_string());
}

async fn crowd() {
    let agent = Agent::server();
    patroni(&agent, "");
    let site = with_groups(&agent);
    add_group(&site, "a", KEY);
    for number in 0..100 {
        add_group(&site, &format!("g{number}"), &format!("vips/{number}"));
    }
    let daemon = site.start();
    daemon.wait_for_log(PATRONIS, 1);
    eventually("the other groups lead", || {
        let leads = agent.request("GET", "kv/vips/99?raw", "") == "a";
        leads.then_some(()).ok_or_else(|| daemon.log_text())
    });
    assert_eq!(tree(&agent, KEY), "");
}

/// Asserts that the trigger key has neither a session nor a value, so that Patroni can acquire it.
fn assert_given_back(agent: &Agent) {
    let mut left: Vec<Value> = serde_json::from_str(&tree(agent, KEY)).unwrap();
    // Ignore the keys that a leader wrote below the trigger key earlier. Patroni ignores them too.
    left.retain(|key| {
        !["/hosts/", "/reports/", "/history"]
            .iter()
            .any(|part| key["Key"].as_str().unwrap().contains(part))
    });
    let is_free = |key: &Value| key["Session"].is_null() && key["Value"].is_null();
    assert!(matches!(&left[..], [key] if is_free(key)), "{left:?}");
}

async fn adopted() {
    let agent = Agent::server();
    let site = at(&agent, Site::new(KEY, "a"))
        .flag("--liveness-ttl=60s")
        .flag("--ttl=300s");
    site.start().wait_for_log(LEADS, 1);
    patroni(&agent, "");
    let daemon = site.start();
    daemon.wait_for_log(PATRONIS, 1);
    assert!(!daemon.log_text().contains(LEADS), "{}", daemon.log_text());
    assert_given_back(&agent);
}

async fn appears() {
    let agent = Agent::server();
    let [a, b] = ["a", "b"].map(|name| at(&agent, Site::new(KEY, name)));
    let leader = a.start();
    leader.wait_for_log(LEADS, 1);
    let standby = b.start();
    eventually("b is a candidate", || {
        let stands = tree(&agent, KEY).contains("candidates/b");
        stands.then_some(()).ok_or_else(|| standby.log_text())
    });
    patroni(&agent, "");
    leader.wait_for_log(PATRONIS, 1);
    standby.wait_for_log(PATRONIS, 1);
    assert_given_back(&agent);
}

async fn hidden() {
    let (agent, root) = acl_agent();
    patroni(&agent, &root);
    agent
        .cli(&root, &["acl", "set-agent-token", "default", &root])
        .unwrap();
    let site = at(&agent, Site::new(KEY, "a"));
    let rules = String::from_utf8(site.output(&["acl-policy"]).stdout).unwrap();
    let (required, _) = rules.split_once("# Optional").unwrap();
    let policy = json!({ "Name": "p", "Rules": required });
    agent.request_as(&root, "PUT", "acl/policy", &policy.to_string());
    let site = site.more(&format!(
        "consul-token: \"{}\"\n",
        token_of(&agent, &root, "p")
    ));
    Found::by(&site).has(
        "unknown",
        "lock",
        "belongs to Patroni, because the token may not read",
    );
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    let printed = daemon.stop();
    assert!(!printed.contains("without a token"), "{printed}");
}
