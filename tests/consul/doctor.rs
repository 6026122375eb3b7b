//! Tests that `vip-elector doctor` finds problems in a real Consul without changing anything there.

use libtest_mimic::Trial;
use serde_json::{Value, json};

use crate::acl::token_of;
use crate::agent::Agent;
use crate::daemon::Site;
use crate::security::acl_agent;
use crate::{findings, trial};

const KEY: &str = "service/pg/leader";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("doctor_reports_each_missing_permission", rights),
        trial("doctor_finds_problems_in_consul", consul),
        trial(
            "doctor_reports_slow_store_and_suggests_lock_delay",
            || async {
                let agent = Agent::server();
                findings::doctor_reports_slow_store_and_suggests_lock_delay(&agent.url());
            },
        ),
        trial("doctor_explains_tls_error_only_once", || async {
            let agent = Agent::server();
            findings::doctor_explains_tls_error_only_once(&agent.url());
        }),
    ]
}

/// The exit code and findings of one run of `doctor --json`.
pub(crate) struct Found {
    code: Option<i32>,
    findings: Vec<Value>,
}

impl Found {
    pub(crate) fn by(site: &Site) -> Self {
        let output = site.output(&["doctor", "--json"]);
        let report: Value = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)));
        Self {
            code: output.status.code(),
            findings: report["findings"].as_array().unwrap().clone(),
        }
    }

    /// Returns the texts of the findings with this level and this subject.
    fn of(&self, level: &str, about: &str) -> Vec<&str> {
        let wanted = |finding: &&Value| finding["level"] == level && finding["about"] == about;
        let found = self.findings.iter().filter(wanted);
        found
            .map(|finding| finding["what"].as_str().unwrap())
            .collect()
    }

    pub(crate) fn has(&self, level: &str, about: &str, words: &str) {
        let found = self.of(level, about);
        assert!(
            found.iter().any(|what| what.contains(words)),
            "{level} {about} {words}: {:#?}",
            self.findings
        );
    }
}

fn site(agent: &Agent) -> Site {
    Site::new(KEY, "host1").flag(&format!("--addr={}", agent.url()))
}

/// Returns Consul's keys, sessions, services and checks, including their modify indexes, for
/// detecting any change.
fn state(agent: &Agent, root: &str) -> [String; 4] {
    let all = [
        "kv/?recurse",
        "session/list",
        "agent/services",
        "health/node/n1",
    ];
    all.map(|path| agent.request_as(root, "GET", path, ""))
}

async fn rights() {
    let (agent, root) = acl_agent();
    let service =
        json!({ "Name": "guard", "Check": { "CheckID": "c1", "TTL": "1h", "Status": "passing" } });
    agent.request_as(&root, "PUT", "agent/service/register", &service.to_string());
    agent.request_as(&root, "PUT", "kv/other", "x");
    let checked = || site(&agent).flag("--check-id=c1");
    let printed = checked().output(&["acl-policy"]).stdout;
    let printed = String::from_utf8(printed).unwrap();
    let is_rule = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let (required, optional) = printed.split_once("# Optional").unwrap();
    let rules: Vec<&str> = required.lines().filter(is_rule).collect();
    let optional = optional.lines().skip(1).filter(is_rule);
    let all = Vec::from_iter(rules.iter().copied().chain(optional));
    assert!(rules.len() > 4, "{printed}");
    let with = |name: &str, rules: &[&str]| {
        let policy = json!({ "Name": name, "Rules": rules.join("\n") });
        agent.request_as(&root, "PUT", "acl/policy", &policy.to_string());
        let token = token_of(&agent, &root, name);
        checked().variable("CONSUL_HTTP_TOKEN", &token)
    };
    let before = state(&agent, &root);
    let complete = Found::by(&with("all", &all));
    for about in ["acl", "agent", "lock", "servers", "token"] {
        assert_eq!(complete.of("unknown", about), [""; 0]);
    }
    let found = Found::by(&with("required", &rules));
    assert_eq!(found.of("warning", "acl"), [""; 0]);
    for rule in &rules {
        assert!(
            found.of("ok", "acl").contains(rule),
            "{rule}: {:#?}",
            found.findings
        );
    }
    found.has("ok", "token", "the token is valid");
    // Only an optional rule allows reading the agent's configuration.
    found.has("unknown", "agent", "Permission denied");
    found.has("ok", "ttl", "range of 10s to 24h");
    for (number, missing) in rules.iter().enumerate() {
        let rest: Vec<_> = rules
            .iter()
            .copied()
            .filter(|rule| rule != missing)
            .collect();
        let found = Found::by(&with(&format!("without{number}"), &rest));
        let vital = ["key ", "session_prefix "]
            .iter()
            .any(|kind| missing.starts_with(kind));
        let level = if vital { "problem" } else { "warning" };
        found.has(level, "acl", &format!("the token lacks {missing}"));
        assert_eq!(
            found.of("ok", "acl").len(),
            rules.len() - 1,
            "{:#?}",
            found.findings
        );
        if vital {
            assert_eq!(found.code, Some(1));
        }
    }
    assert_eq!(state(&agent, &root), before);
    let found =
        Found::by(&checked().variable("CONSUL_HTTP_TOKEN", "11111111-2222-3333-4444-555555555555"));
    found.has("problem", "token", "ACL not found");
    assert_eq!(found.code, Some(1));
}

async fn consul() {
    let agent = Agent::server();
    let root = "";
    let before = state(&agent, root);
    let found = Found::by(&site(&agent));
    found.has("ok", "consul", "the raft leader is");
    found.has("ok", "token", "ACLs are disabled");
    found.has("warning", "servers", "has only one server");
    found.has("ok", "agent", "node n1, Consul 1.");
    found.has("ok", "lock", "is not created yet");
    found.has("warning", "rivals", "nothing manages the VIP");
    assert_eq!(found.code, Some(0), "{:#?}", found.findings);

    let missing = Found::by(&site(&agent).flag("--check-id=nosuch"));
    missing.has("problem", "check", "no check with the id 'nosuch'");
    let short = Found::by(&site(&agent).flag("--addr=http://127.0.0.1:1"));
    short.has("problem", "consul", "Connection refused");
    assert_eq!(short.code, Some(1));
    assert_eq!(state(&agent, root), before);

    agent.request_as(root, "PUT", &format!("kv/{KEY}"), "settings");
    let found = Found::by(&site(&agent));
    found.has("problem", "lock", "is a regular key (flags 0)");
    assert_eq!(found.code, Some(1));
}
