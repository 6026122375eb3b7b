//! Tests that trigger keys with unusual characters work in the election, the commands and the ACL
//! policy.

use libtest_mimic::Trial;
use serde_json::{Value, json};

use crate::acl::token_of;
use crate::daemon::Site;
use crate::doctor::Found;
use crate::security::acl_agent;
use crate::trial;

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("trigger_key_may_contain_colon_and_at_sign", || async {
            works("vip/db:5432/web@dc1")
        }),
        trial(
            "trigger_key_may_contain_url_and_shell_metacharacters",
            || async { works("größe/a b+c%41#2?;*[x]~$y'") },
        ),
        trial(
            "trigger_key_may_contain_characters_escaped_in_acl_policies",
            || async { works(r#"a"b\n/{c}`"#) },
        ),
    ]
}

fn works(key: &str) {
    let (agent, root) = acl_agent();
    let site = |name| {
        Site::new(&json!(key).to_string(), name)
            .flag(&format!("--addr={}", agent.url()))
            .flag("--lock-delay=0s")
            .flag("--peer-watch=off")
    };
    let run = |site: &Site, command: &[&str]| {
        let output = site.output(command);
        assert!(output.status.success(), "{command:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let policy = json!({ "Name": "p", "Rules": run(&site("a"), &["acl-policy"]) });
    agent.request_as(&root, "PUT", "acl/policy", &policy.to_string());
    let token = token_of(&agent, &root, "p");
    let [a, b] = ["a", "b"].map(|name| site(name).variable("CONSUL_HTTP_TOKEN", &token));
    let first = a.start();
    first.wait_for_log("LOCK ACQUIRED", 1);
    let second = b.start();
    second.wait_for_log("standing by", 1);
    run(&a, &["switchover", "b", key]);
    assert_eq!(agent.cli(&root, &["kv", "get", key]).unwrap().trim(), "b");
    run(&b, &["drain"]);
    run(&b, &["resume"]);
    let status: Value = serde_json::from_str(&run(&a, &["status", "--json"])).unwrap();
    let group = &status["groups"][0];
    assert_eq!(group["daemon"]["group"], key, "{status}");
    assert_eq!(group["hosts"].as_array().unwrap().len(), 2, "{status}");
    Found::by(&a).has("ok", "lock", "is held by a");
    for printed in [second.stop(), first.stop()] {
        let without_drain = printed.replace("is drained, and cannot become the leader", "");
        assert!(!without_drain.contains("cannot"), "{printed}");
    }
    assert_eq!(
        agent.request_as(&root, "GET", "agent/services", "").trim(),
        "{}"
    );
}
