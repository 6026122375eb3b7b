//! Tests of the ACL policy that a configuration needs.

use vip_elector::doctor::acl;

use super::Host;

fn policy(host: Host) -> String {
    acl::policy(&host.good())
}

#[test]
fn acl_policy_for_typical_config_matches_snapshot() {
    insta::assert_snapshot!(policy(Host::minimal("").argument("--check-id=vip-http")));
}

#[test]
fn acl_policy_for_watched_check_and_two_groups_matches_snapshot() {
    let host = Host::with_two_files("trigger-key: db/leader\n", "trigger-key: web/leader\n")
        .argument("--check-id=vip-http")
        .argument("--check-mode=watch")
        .argument("--peer-watch=off");
    insta::assert_snapshot!(policy(host));
}

#[test]
fn acl_policy_for_minimal_config_matches_snapshot() {
    let host = Host::minimal("").argument("--liveness-ttl=0s");
    insta::assert_snapshot!(policy(host));
}

#[test]
fn manual_lists_every_consul_acl_rule_to_add_when_migrating_from_the_go_version() {
    let page = include_str!("../../../docs/vip-manager.md");
    let policy = policy(Host::minimal("").argument("--check-id=vip-http"));
    // A token made for the Go version of vip-elector can already write sessions and its group's
    // keys.
    let is_granted = |rule: &str| rule.starts_with("session") || rule.contains("service/db/leader");
    let required = policy.split("# Optional").next().unwrap();
    let rules = required.lines().filter(|line| line.ends_with('}'));
    let lacking = Vec::from_iter(rules.filter(|rule| !is_granted(rule)));
    assert_eq!(lacking.len(), 4, "{lacking:?}");
    for rule in lacking {
        assert!(page.contains(&format!("| `{rule}` |")), "{rule}");
    }
}
