//! Tests of the operators' commands `status`, `switchover`, `drain`, `resume` and `rebalance`, with a
//! real Consul that denies by default.

use std::process::Output;

use libtest_mimic::Trial;
use serde_json::{Value, json};

use crate::acl::{token_for, token_of};
use crate::agent::{Agent, Ports, eventually};
use crate::daemon::Site;
use crate::security::acl_agent;
use crate::trial;

const KEY: &str = "service/op/leader";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "commands_work_from_host_outside_group",
            a_group_is_operated_from_elsewhere,
        ),
        trial(
            "host_publishes_why_and_since_when_it_cannot_lead",
            a_host_says_why_it_would_not_lead,
        ),
        trial(
            "command_without_permission_is_refused_and_names_missing_rule",
            without_the_right_it_is_named,
        ),
        trial(
            "switchover_needs_write_access_only_to_the_request_key",
            switchover_with_narrow_token,
        ),
        trial(
            "retire_removes_service_that_a_stopped_daemon_has_left_in_the_catalog",
            retire_removes_leftover_service,
        ),
        trial(
            "commands_operate_on_several_groups_at_once",
            commands_operate_on_several_groups_at_once,
        ),
    ]
}

/// A Consul agent with ACLs, and the token shared by all hosts of a test, whether or not they run a
/// daemon.
struct Place {
    agent: Agent,
    root: String,
    token: String,
}

impl Place {
    fn new() -> Self {
        Self::with(|site| site)
    }

    /// Starts the agent, and creates the token from the policy that `acl-policy` prints for the
    /// `configured` host.
    fn with(configured: impl FnOnce(Site) -> Site) -> Self {
        let (agent, root) = acl_agent();
        let site = configured(site(&agent, "host1"));
        let token = token_for(&agent, &root, &site);
        Self { agent, root, token }
    }

    fn host(&self, value: &str) -> Site {
        site(&self.agent, value).variable("CONSUL_HTTP_TOKEN", &self.token)
    }

    fn elsewhere(&self) -> Site {
        Site::elsewhere(KEY)
            .flag(&format!("--addr={}", self.agent.url()))
            .variable("CONSUL_HTTP_TOKEN", &self.token)
    }

    fn get(&self, path: &str) -> String {
        self.agent.request_as(&self.root, "GET", path, "")
    }

    /// Returns the value of the trigger key, read without our client.
    fn holder(&self) -> String {
        self.get(&format!("kv/{KEY}?raw"))
    }

    fn stands(&self, value: &str) {
        let path = format!("kv/{KEY}/candidates/{value}");
        eventually("to stand as a candidate", || match self.get(&path) {
            entry if entry.contains("Session") => Ok(()),
            nothing => Err(nothing),
        });
    }
}

fn site(agent: &Agent, value: &str) -> Site {
    Site::new(KEY, value)
        .flag(&format!("--addr={}", agent.url()))
        .flag(&format!("--peer-listen=127.0.0.1:{}", Ports::take().http()))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[track_caller]
fn done(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    text(&output.stdout)
}

#[track_caller]
fn refused(output: &Output, why: &str) {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let printed = text(&output.stderr);
    assert!(printed.contains(why), "{why}:\n{printed}");
}

async fn switchover_with_narrow_token() {
    let place = Place::new();
    let (one, two) = (place.host("host1"), place.host("host2"));
    let first = one.start();
    first.wait_for_log("LOCK ACQUIRED", 1);
    let _second = two.start();
    place.stands("host2");
    let reads = ["key", "session", "node", "service"]
        .map(|kind| format!(r#"{kind}_prefix "" {{ policy = "read" }}"#));
    let write = format!(r#"key "{KEY}/switchover" {{ policy = "write" }}"#);
    let policy = json!({"Name": "narrow", "Rules": format!("{}\n{write}", reads.join("\n"))});
    let Place { agent, root, .. } = &place;
    agent.request_as(root, "PUT", "acl/policy", &policy.to_string());
    let operator = Site::elsewhere(KEY)
        .flag(&format!("--addr={}", agent.url()))
        .variable("CONSUL_HTTP_TOKEN", &token_of(agent, root, "narrow"));
    let requester = format!("kv/{KEY}/switchover-by?raw");

    done(&operator.output(&["switchover", "host2"]));
    assert_eq!(place.holder(), "host2");
    assert_eq!(place.get(&requester), "");
    done(&place.elsewhere().output(&["switchover", "host1"]));
    assert!(place.get(&requester).contains('@'));
}

/// An agent without a token leaves the service in the catalog, with its check's last state. Here,
/// the services belong to nodes without an agent, which has the same effect.
async fn retire_removes_leftover_service() {
    let place = Place::new();
    let one = place.host("host1");
    let first = one.start();
    first.wait_for_log("LOCK ACQUIRED", 1);
    let put = |path: &str, body: Value| {
        let body = body.to_string();
        place.agent.request_as(&place.root, "PUT", path, &body)
    };
    for (host, status, why, is_gone) in [
        ("stopped", "passing", "", true),
        ("crashed", "critical", "disk full", true),
        ("unfit", "passing", "disk full", false),
        // This daemon's service has a session of another group bound to it.
        ("shared", "passing", "", false),
    ] {
        let id = format!("vip-elector/{KEY}/{host}");
        let check = format!("service:{id}");
        let service = json!({
            "Node": host, "Address": "192.0.2.1",
            "Service": {"ID": id, "Service": "vip-elector", "Tags": ["leader"], "Meta": {"why": why}},
            "Check": {"CheckID": check, "Name": "n", "ServiceID": id, "Status": status},
        });
        put("catalog/register", service);
        put(&format!("kv/{KEY}/hosts/{host}"), json!({}));
        if host == "shared" {
            let session = json!({"Node": host, "NodeChecks": [], "ServiceChecks": [{"ID": check}]});
            assert!(put("session/create", session).contains("ID"));
        }
        let output = place.elsewhere().output(&["retire", host]);
        match is_gone {
            true => assert!(done(&output).contains("is retired")),
            false => refused(&output, "still appears to be running"),
        }
        let listed = place.get("catalog/service/vip-elector");
        assert_eq!(listed.contains(&id), !is_gone, "{listed}");
    }
}

async fn a_group_is_operated_from_elsewhere() {
    let place = Place::new();
    let (one, two) = (place.host("host1"), place.host("host2"));
    let operator = place.elsewhere();
    let run = |words: &[&str]| operator.output(words);

    let nobody = run(&["status"]);
    assert_eq!(nobody.status.code(), Some(1), "{nobody:?}");
    let shown = text(&nobody.stdout);
    assert!(
        shown.contains(
            "no leader: no host is ready to take the VIP (the trigger key does not exist)"
        ),
        "{shown}"
    );
    refused(
        &run(&["switchover"]),
        "cannot switch over service/op/leader: no leader",
    );

    let first = one.start();
    first.wait_for_log("LOCK ACQUIRED", 1);
    place.stands("host1");
    refused(&run(&["switchover"]), "there is no standby");
    let second = two.start();
    place.stands("host2");

    let shown = done(&run(&["status"]));
    assert!(shown.contains("service/op/leader  host1 leads"), "{shown}");
    assert!(!shown.contains('\x1b'), "{shown}");
    let json: Value = serde_json::from_str(&done(&run(&["status", "--json"]))).unwrap();
    let group = &json["groups"][0];
    assert_eq!(group["leader"], "host1");
    let roles: Vec<_> = group["hosts"].as_array().unwrap().iter().collect();
    let role = |number: usize| {
        (
            roles[number]["host"].as_str(),
            roles[number]["role"].as_str(),
        )
    };
    assert_eq!(role(0), (Some("host1"), Some("leader")));
    assert_eq!(role(1), (Some("host2"), Some("candidate")));

    refused(
        &run(&["switchover", "host1"]),
        "host1 already leads service/op/leader",
    );
    refused(
        &run(&["switchover", "--to=host9"]),
        "known hosts: host1, host2",
    );
    let printed = done(&run(&["switchover", "--to=host2"]));
    assert!(printed.contains("host2 leads now, after"), "{printed}");
    assert!(!printed.contains("no leader for"), "{printed}");
    assert_eq!(place.holder(), "host2");
    second.wait_for_log("LOCK ACQUIRED", 1);
    assert_eq!(place.get(&format!("kv/{KEY}/switchover")), "");

    // Drain the leader. It must stay drained after a restart.
    place.stands("host1");
    let printed = done(&run(&["drain", "host2"]));
    assert!(printed.contains("host2 is drained"), "{printed}");
    assert!(printed.contains("host1 leads now"), "{printed}");
    second.wait_for_log("drained", 1);
    first.wait_for_log("LOCK ACQUIRED", 2);
    refused(&run(&["switchover", "host2"]), "host2 is drained");
    second.stop();
    let second = two.start();
    second.wait_for_log("this host is drained", 1);
    let printed = done(&two.output(&["drain"]));
    assert!(printed.contains("host2 is already drained"), "{printed}");
    first.stop();
    eventually("the lock to be free", || match place.holder() {
        free if free.is_empty() => Ok(()),
        held => Err(held),
    });
    let shown = text(&run(&["status"]).stdout);
    assert!(shown.contains("no leader"), "{shown}");
    assert!(shown.contains("drained by"), "{shown}");

    let printed = done(&run(&["resume", "host2"]));
    assert!(
        printed.contains("host2 is no longer drained, and is a standby"),
        "{printed}"
    );
    second.wait_for_log("LOCK ACQUIRED", 1);
    assert_eq!(place.get(&format!("kv/{KEY}/drain/host2")), "");
    assert!(done(&run(&["resume", "host2"])).contains("is not drained"));

    // With `--force`, a drained leader releases the lock even if there is no other host.
    refused(&two.output(&["drain", "--unless-last"]), "was not drained");
    refused(&two.output(&["drain"]), "add --force");
    let printed = done(&two.output(&["drain", "--force"]));
    assert!(
        printed.contains("no other host can become the leader"),
        "{printed}"
    );
    assert!(printed.contains("no leader now"), "{printed}");
    assert_eq!(place.holder(), "");
    second.stop();
}

async fn a_host_says_why_it_would_not_lead() {
    let checked = |site: Site| site.flag("--check-id=vip-http");
    let place = Place::with(checked);
    let one = place.host("host1").flag("--health-interval=100ms");
    let sick = one.file("sick", "");
    let one = one.flag(&format!("--health-command=echo OUTPUT; ! test -e {sick}"));
    let two = checked(place.host("host2"));
    let guard = r#"{"Name":"vip-guard","Check":{"CheckID":"vip-http","TTL":"1h"}}"#;
    for (path, body) in [
        ("agent/service/register", guard),
        ("agent/check/fail/vip-http?note=503", ""),
    ] {
        let printed = place.agent.request_as(&place.root, "PUT", path, body);
        assert_eq!(printed, "", "{path}");
    }
    let (first, second) = (one.start(), two.start());
    first.wait_for_log("this host is not healthy", 1);
    second.wait_for_log("waiting for this host's Consul check to pass", 1);

    // `status` on a host without a daemon must learn from Consul alone why each host is unfit.
    let operator = place.elsewhere();
    let row = |words: &[&str], host: &str, expected: &[&str]| {
        eventually("to be shown", || {
            let shown = text(&operator.output(words).stdout);
            let row = shown.lines().find(|line| line.contains(host));
            match row {
                Some(row) if expected.iter().all(|text| row.contains(text)) => Ok(()),
                _ => Err(shown),
            }
        });
    };
    row(&["status"], "host1  unfit", &["status 1", " (since "]);
    row(
        &["status", "--wide", "--check-id=vip-http"],
        "host2  unfit",
        &["check vip-http is critical since 20"],
    );

    let why = || {
        let services: serde_json::Value =
            serde_json::from_str(&place.get("catalog/service/vip-elector")).unwrap();
        let mut services = services.as_array().unwrap().clone();
        services.retain(|one| one["ServiceID"].as_str().unwrap().ends_with("/host1"));
        services[0]["ServiceMeta"]["why"].clone()
    };
    assert_eq!(why(), "health-command exited with status 1");
    std::fs::remove_file(sick).unwrap();
    first.wait_for_log("LOCK ACQUIRED", 1);
    eventually("the reason to go", || {
        let why = why();
        why.is_null().then_some(()).ok_or_else(|| why.to_string())
    });

    first.stop();
    second.stop();
}

async fn without_the_right_it_is_named() {
    let place = Place::new();
    let host = place.host("host1");
    let daemon = host.start();
    daemon.wait_for_log("LOCK ACQUIRED", 1);
    place.stands("host1");
    let rules = r#"{"Name":"look","Rules":"key_prefix \"service/\" { policy = \"read\" }"}"#;
    place
        .agent
        .request_as(&place.root, "PUT", "acl/policy", rules);
    let token = crate::acl::token_of(&place.agent, &place.root, "look");
    let reader = Site::elsewhere(KEY)
        .flag(&format!("--addr={}", place.agent.url()))
        .variable("CONSUL_HTTP_TOKEN", &token);
    let shown = done(&reader.output(&["status"]));
    assert!(shown.contains("host1 leads"), "{shown}");
    assert!(shown.contains("incomplete report:"), "{shown}");
    let right = r#"the token needs key_prefix "service/op/leader/" { policy = "write" }"#;
    refused(&reader.output(&["drain", "host1", "--force"]), right);
    assert_eq!(place.get(&format!("kv/{KEY}/drain/host1")), "");
    daemon.stop();
}

async fn commands_operate_on_several_groups_at_once() {
    let another = |site: Site| {
        let text = "dcs-type: consul\ntrigger-key: service/op/another\n";
        let file = site.file("another.yml", text);
        site.flag(&format!("--vip-manager-config={file}"))
    };
    let place = Place::with(another);
    let [one, two] = ["host1", "host2"]
        .map(|value| another(place.host(value)).flag(&format!("--hostname={value}")));
    let groups = [KEY, "service/op/another"];
    let led_by = |value: &str| {
        let leads = |key: &str| place.get(&format!("kv/{key}?raw")) == value;
        groups.into_iter().filter(|key| leads(key)).count()
    };
    let stands = |value: &str| {
        for key in groups {
            let path = format!("kv/{key}/candidates/{value}");
            eventually("to stand as a candidate", || match place.get(&path) {
                entry if entry.contains("Session") => Ok(()),
                nothing => Err(nothing),
            });
        }
    };
    let first = one.start();
    first.wait_for_log("LOCK ACQUIRED", 2);
    let second = two.start();
    stands("host2");
    assert_eq!(led_by("host1"), 2);

    let printed = done(&one.output(&["rebalance"]));
    assert!(
        printed.contains("host1 -> host2  1 group: service/op/"),
        "{printed}"
    );
    assert_eq!((led_by("host1"), led_by("host2")), (1, 1));
    stands("host1");
    let printed = done(&one.output(&["rebalance"]));
    assert!(printed.contains("nothing to move"), "{printed}");

    let printed = done(&one.output(&["switchover", "host2"]));
    assert!(printed.contains("host2 already leads 1 group"), "{printed}");
    assert!(printed.contains("host1 -> host2  1 group"), "{printed}");
    assert_eq!(led_by("host2"), 2);
    stands("host1");

    let printed = done(&one.output(&["switchover", "host1", "another"]));
    assert!(
        printed.contains("service/op/another: host1 leads now"),
        "{printed}"
    );
    assert_eq!(led_by("host2"), 1);
    stands("host2");
    done(&one.output(&["switchover", "host2"]));
    stands("host1");

    let shown = done(&one.output(&["status", "another"]));
    assert!(
        shown.contains("\nservice/op/another  host2 leads"),
        "{shown}"
    );
    assert!(!shown.contains(KEY), "{shown}");
    let unknown = one.output(&["status", "anothr"]);
    assert_eq!(unknown.status.code(), Some(64), "{unknown:?}");

    // Drain and resume a host in all of its groups, first with the hosts' token and then with the
    // management token.
    let root = place.root.clone();
    for token in [&place.token, &root] {
        let operator = another(place.host("host2")).variable("CONSUL_HTTP_TOKEN", token);
        let printed = done(&operator.output(&["drain", "host2"]));
        assert!(
            printed.contains("host2 is drained in 2 groups"),
            "{printed}"
        );
        assert!(
            printed.contains("host1 has taken over 2 groups"),
            "{printed}"
        );
        let shown = done(&operator.output(&["status"]));
        let is_drained = |line: &&str| line.starts_with("  host2 ") && line.contains("drained by");
        assert_eq!(shown.lines().filter(is_drained).count(), 2, "{shown}");
        let printed = done(&operator.output(&["resume", "host2"]));
        assert!(printed.contains("can lead 2 groups"), "{printed}");
        let left = place.get("kv/?keys");
        assert!(!left.contains("drain"), "{left}");
        let printed = done(&operator.output(&["switchover", "host2"]));
        assert!(printed.contains("host1 -> host2  2 groups"), "{printed}");
        stands("host1");
    }
    first.stop();
    second.stop();
}
