//! Tests that `--log-format=go` matches the log of vip-elector's Go predecessor (the "Go tool"), so
//! that existing log parsers keep working.

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::agent::Agent;
use crate::daemon::Site;
use crate::trial;

const KEY: &str = "network/vip/lock";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "daemon_lifecycle_is_logged_with_go_tool_messages",
            a_life_is_told_in_its_words,
        ),
        trial(
            "invalid_input_is_refused_with_go_tool_messages",
            what_it_refuses_is_refused_in_its_words,
        ),
        trial(
            "missing_check_is_logged_with_go_tool_message",
            a_missing_check_is_told_in_its_words,
        ),
    ]
}

/// Returns a daemon configuration with the flags of a typical unit of the Go tool, plus
/// `--log-format=go`.
fn site(agent: &Agent) -> Site {
    Site::new(KEY, "node1")
        .flag(&format!("--addr={}", agent.url()))
        .flag("-hostname=node1")
        .flag("--ttl=10s")
        .flag("--lock-delay=100ms")
        .flag("--log-format=go")
}

/// Returns the session that holds the lock.
fn holder(agent: &Agent) -> Value {
    agent.get(&format!("kv/{KEY}"))[0]["Session"].clone()
}

async fn a_life_is_told_in_its_words() {
    const LEADS: &str = "LOCK ACQUIRED - This node is now the leader";
    let agent = Agent::server();
    let site = site(&agent);
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    let first = holder(&agent);
    agent.request("DELETE", &format!("kv/{KEY}"), "");
    daemon.wait_for_log(LEADS, 2);
    let second = holder(&agent);
    let printed = daemon.stop();

    // The records that the Go tool writes through slog, without their timestamps.
    let of_the_go_tool = [
        json!({ "level": "INFO", "msg": "vip-elector starting" }),
        json!({
            "level": "INFO", "msg": "Configuration", "dcs_type": "consul", "trigger_key": KEY, "check_id": "",
            "session_ttl": 10_000_000_000_u64, "lock_delay": 100_000_000,
        }),
        json!({ "level": "INFO", "msg": "Using hostname", "hostname": "node1" }),
        json!({ "level": "INFO", "msg": "Attempting to create session and acquire lock" }),
        json!({ "level": "INFO", "msg": "Session created", "session_id": first }),
        json!({ "level": "INFO", "msg": LEADS, "hostname": "node1", "session_id": first }),
        json!({ "level": "WARN", "msg": "LOCK LOST - Re-entering election" }),
        json!({ "level": "INFO", "msg": LEADS, "hostname": "node1", "session_id": second }),
        json!({ "level": "INFO", "msg": "Received signal, initiating shutdown", "signal": Signal::SIGTERM as i32 }),
        json!({ "level": "INFO", "msg": "Shutting down, releasing leadership" }),
    ];
    let mut lines = printed.lines().map(|line| {
        assert!(line.contains("{\"time\":\"2"), "{line}");
        object(line)
    });
    for expected in of_the_go_tool {
        let fields = expected.as_object().unwrap();
        let found = lines.any(|line| fields.iter().all(|(name, value)| line[name] == *value));
        assert!(found, "{expected} is missing, or out of order:\n{printed}");
    }
}

async fn what_it_refuses_is_refused_in_its_words() {
    let agent = Agent::server();
    agent.request("PUT", &format!("kv/{KEY}"), "test-value");
    for (more, words) in [
        (
            &[][..],
            &["trigger-key pre-flight check failed", "regular KV entry"][..],
        ),
        (
            &["--ttl=0s"],
            &["failed to parse flags: invalid --ttl", "use 10s"],
        ),
        (
            &["--vip-manager-config=/no/such.yml"],
            &["failed to load vip-manager config"],
        ),
    ] {
        let output = site(&agent).output(more);
        assert!(!output.status.success(), "{output:?}");
        let printed = String::from_utf8(output.stdout).unwrap();
        let last = object(printed.lines().last().unwrap());
        assert_eq!(
            (&last["level"], &last["msg"]),
            (&"ERROR".into(), &"Fatal error".into())
        );
        for word in words {
            assert!(last["error"].as_str().unwrap().contains(word), "{printed}");
        }
    }
}

async fn a_missing_check_is_told_in_its_words() {
    let agent = Agent::server();
    let site = site(&agent).flag("--check-id=late");
    let daemon = site.start();
    daemon.wait_for_log("Health check not found on the local Consul agent", 1);
    daemon.wait_for_log("Failed to create session", 1);
    let printed = daemon.log_text();
    let error = printed
        .lines()
        .find(|line| line.contains("Failed to create session"));
    let error = object(error.unwrap());
    assert!(
        error["error"].as_str().unwrap().contains("Missing check"),
        "{printed}"
    );
    assert!(error["hint"].is_string(), "{printed}");
    let check = json!({ "CheckID": "late", "TTL": "10m", "Status": "passing" });
    let service = json!({ "Name": "late", "Check": check });
    agent.request("PUT", "agent/service/register", &service.to_string());
    daemon.wait_for_log("LOCK ACQUIRED", 1);
    daemon.stop();
}

/// Parses the JSON object in a log line, skipping any prefix that the test harness has added.
fn object(line: &str) -> Value {
    let start = line.find('{').unwrap_or_default();
    serde_json::from_str(&line[start..]).unwrap_or_else(|error| panic!("{error}: {line}"))
}
