//! Tests when the daemon uses the `consul-token` from vip-manager's config file, and when it falls
//! back to sending no token.

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use serde_json::json;

use crate::acl::token_of;
use crate::agent::Agent;
use crate::daemon::Site;
use crate::doctor::Found;
use crate::security::acl_agent;
use crate::trial;

const WITHOUT: &str = "continues without a token";
const LEADS: &str = "LOCK ACQUIRED";
const READS: &str = r#"key "t/lock" { policy = "read" }"#;
const WRITES: &str = r#"key "t/lock" { policy = "write" }"#;
const SESSIONS: &str = r#"session "n1" { policy = "write" }"#;

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = vec![
        trial(
            "vip_manager_token_is_dropped_when_anonymous_access_has_more_permissions",
            stays,
        ),
        trial(
            "vip_manager_token_is_kept_if_it_lacks_only_optional_permissions",
            lesser,
        ),
    ];
    for (lacks, rules) in [
        ("a_session", WRITES.to_owned()),
        ("the_key", format!("{READS}\n{SESSIONS}")),
    ] {
        let name = format!("vip_managers_token_is_left_out_if_it_is_refused_{lacks}");
        trials.push(trial(&name, || async { left_out(rules) }));
    }
    trials
}

fn token(agent: &Agent, root: &str, name: &str, rules: &str) -> String {
    let policy = json!({ "Name": name, "Rules": rules });
    agent.request_as(root, "PUT", "acl/policy", &policy.to_string());
    token_of(agent, root, name)
}

fn set_default(agent: &Agent, root: &str, token: &str) {
    agent
        .cli(root, &["acl", "set-agent-token", "default", token])
        .unwrap();
}

fn site(agent: &Agent, token: &str) -> Site {
    Site::new("t/lock", "a")
        .flag(&format!("--addr={}", agent.url()))
        .flag("--lock-delay=0s")
        .more(&format!("consul-token: \"{token}\"\n"))
}

fn left_out(rules: String) {
    let (agent, root) = acl_agent();
    set_default(&agent, &root, &root);
    let weak = token(&agent, &root, "weak", &rules);
    let site = site(&agent, &weak)
        .flag("--ttl=300s")
        .flag("--liveness-ttl=60s");
    site.start().wait_for_log(LEADS, 1);
    let daemon = site.start();
    daemon.wait_for_log("resumed the previous process's session", 1);
    daemon.wait_for_log(LEADS, 1);
    daemon.signal(Signal::SIGHUP);
    daemon.wait_for_log("was reloaded", 1);
    Found::by(&site).has("warning", "token", WITHOUT);
    for command in [&["status"][..], &["drain", "--force"], &["resume"]] {
        let output = site.output(command);
        assert!(output.status.success(), "{output:?}");
    }
    let printed = daemon.stop();
    assert_eq!(printed.matches(WITHOUT).count(), 1, "{printed}");
    assert!(
        !printed.contains("denied") && !printed.contains(&weak),
        "{printed}"
    );

    // A token that is configured explicitly for vip-elector is never dropped, even if it lacks
    // permissions.
    let site = site.variable("CONSUL_HTTP_TOKEN", &weak);
    Found::by(&site).has("problem", "acl", "the token lacks");
}

async fn stays() {
    let (agent, root) = acl_agent();
    set_default(&agent, &root, &token(&agent, &root, "half", SESSIONS));
    let site = site(&agent, &token(&agent, &root, "weak", READS));
    let daemon = site.start();
    daemon.wait_for_log("cannot create session", 1);
    assert!(
        !daemon.log_text().contains(WITHOUT),
        "{}",
        daemon.log_text()
    );
    set_default(&agent, &root, &root);
    daemon.wait_for_log(LEADS, 1);
    daemon.wait_for_log(WITHOUT, 1);
}

async fn lesser() {
    let (agent, root) = acl_agent();
    set_default(&agent, &root, &root);
    let site = site(
        &agent,
        &token(&agent, &root, "least", &format!("{WRITES}\n{SESSIONS}")),
    );
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    let printed = daemon.stop();
    assert!(
        printed.contains("denied") && !printed.contains(WITHOUT),
        "{printed}"
    );
}
