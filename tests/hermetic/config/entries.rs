//! Tests config files that list further groups under `groups:`.

use std::time::Duration;

use vip_elector::config::{Config, Group, ProbeTarget};

use super::Host;

const TOP: &str = "\
ip: 10.1.9.1/16
trigger-key: vip/vip
vip-elector:
  manage-vip: true
  machine-file: /etc/v/machine.yml
  health-unit: haproxy
  health-mode: prefer
  on-leader: echo top
  service-port: 443
  routes: [10.9.0.0/16 via 10.1.0.1]
  priority: 5
  preempt: true
  preempt-delay: 7s
  reclaim-after: 9s
  groups:
    dns:
      ip: 10.1.9.53/16
      health-port: 53
";

const LOCAL: &str = "/etc/v/local/vip.yml";

fn host(shared: impl AsRef<[u8]>) -> Host {
    Host::new()
        .file("/etc/v/vip.yml", shared)
        .file(
            "/etc/v/machine.yml",
            "trigger-value: lb1\ndcs-type: consul\n",
        )
        .argument("--config=/etc/v/vip.yml")
}

/// Returns a host whose entry `dns` has one more line.
fn with_option(line: &str) -> Host {
    host(format!("{TOP}      {line}\n"))
}

fn names(config: &Config) -> Vec<&str> {
    config.groups.iter().map(|group| group.name()).collect()
}

fn dns(host: &Host) -> Group {
    Group::clone(&host.good().groups[1])
}

#[test]
fn entry_inherits_election_options_but_no_check_hook_or_route() {
    let host = host(TOP)
        .argument("--check-id=web")
        .argument("--on-standby=echo flag");
    let config = host.argument("--ttl=30s").good();
    assert_eq!(names(&config), ["vip/vip", "vip/dns"]);
    let (top, dns) = (&config.groups[0], &config.groups[1]);
    assert_eq!((dns.trigger_value.as_str(), dns.priority), ("lb1", 5));
    assert_eq!(
        (dns.preempt_after, dns.reclaim_after),
        (top.preempt_after, top.reclaim_after)
    );
    assert_eq!(dns.session.ttl, Duration::from_secs(30));
    assert_eq!((dns.service_port, &dns.session.check_id), (None, &None));
    assert_eq!(
        (&dns.hooks.on_leader, &dns.hooks.on_standby),
        (&None, &None)
    );
    assert!(dns.routes.is_empty() && !dns.probe.as_ref().unwrap().only_prefers);
    assert_eq!(
        top.probe.as_ref().unwrap().what,
        ProbeTarget::Unit("haproxy.service".to_owned())
    );
    insta::assert_snapshot!(config.describe());
}

#[test]
fn entry_overrides_inherited_options_and_flags() {
    let ttl = dns(&with_option("ttl: 20s").argument("--ttl=30s"))
        .session
        .ttl;
    assert_eq!(ttl, Duration::from_secs(20));
    assert_eq!(
        dns(&with_option("interface: bond0")).vips[0].interface,
        "bond0"
    );
    assert_eq!(
        dns(&with_option("reclaim-after: never")).reclaim_after,
        None
    );
    let described = with_option("reclaim-after: never").good().describe();
    assert!(described.contains("  reclaim-after: never "), "{described}");
    let config = with_option("preempt: false").good();
    assert_eq!(config.groups[1].preempt_after, None);
    assert!(config.warnings.is_empty(), "{}", config.describe());
}

#[test]
fn entry_must_name_its_key_without_machine_file() {
    let own = TOP.replace("machine-file", "#") + "dcs-type: consul\ninterface: bond0\n";
    let refusal = host(&own).refusal();
    assert!(
        refusal.contains(
            "trigger-key (/etc/v/vip.yml line 16, key `vip-elector.groups.dns`) is missing"
        ),
        "{refusal}"
    );
    let named = host(own.replace("health-port: 53", "trigger-key: team/dns"));
    assert_eq!(
        (dns(&named).name(), &*dns(&named).vips[0].interface),
        ("team/dns", "bond0")
    );
}

#[test]
fn mistake_in_entry_is_refused_with_its_line() {
    for (line, expected) in [
        ("helth-port: 53", "did you mean health-port?"),
        ("listen: 127.0.0.1:8548", "applies to the whole daemon"),
        ("peer-interval: 1s", "applies to the whole daemon"),
        ("keep-privileges: true", "applies to the whole daemon"),
        (
            "dcs-endpoints: http://a:8500",
            "applies to the whole daemon",
        ),
        (
            "groups: {more: {ip: 10.1.9.2}}",
            "applies to the whole daemon",
        ),
        ("vip-elector: {ttl: 10s}", "put its options directly under"),
        ("trigger-key: vip/vip", "is the key of /etc/v/vip.yml too"),
        (
            "addresses: [10.1.9.1]",
            "is the address of /etc/v/vip.yml too",
        ),
        ("health-fall: 0", "from 1 to 100"),
        ("enabled: maybe", "true or false"),
    ] {
        let refusal = with_option(line).refusal();
        assert!(
            refusal.contains("vip.yml line 19") && refusal.contains(expected),
            "{refusal}"
        );
    }
    for (text, expected) in [
        ("    a/b: {ip: 10.1.9.2}\n", "is not a valid name"),
        ("    ip: 10.1.9.2\n", "not a mapping"),
        ("    db:\n", "is missing"),
        ("    dns: {ip: 10.1.9.2}\n", "duplicate"),
    ] {
        let refusal = host(format!("{TOP}{text}")).refusal();
        assert!(
            refusal.contains("line 19") && refusal.contains(expected),
            "{refusal}"
        );
    }
}

#[test]
fn disabled_top_level_leaves_entries_and_their_keys() {
    let without_top = TOP.replace("  priority: 5", "  enabled: false");
    assert_eq!(names(&host(&without_top).good()), ["vip/dns"]);
    assert_eq!(names(&with_option("enabled: false").good()), ["vip/vip"]);
    assert_eq!(
        names(&host(format!("enabled: false\n{TOP}")).good()),
        ["vip/dns"]
    );
    let stray = Host::minimal("enabled: true\ngroups: [db]\n").good();
    assert_eq!(stray.warnings.len(), 2);
    let refusal = host(without_top + "      enabled: false\n").refusal();
    assert!(refusal.contains("last group"), "{refusal}");
}

#[test]
fn local_file_overrides_entry_but_not_its_key() {
    let with = |entry: &str| host(TOP).file(LOCAL, format!("vip-elector: {{groups: {{{entry}}}}}"));
    let config = with("dns: {priority: 9}").good();
    assert_eq!(
        (config.groups[0].priority, config.groups[1].priority),
        (5, 9)
    );
    assert!(
        with("dns: {trigger-key: x}")
            .refusal()
            .contains("same on all hosts")
    );
    let text = with("dsn: {enabled: false}").good().describe();
    assert!(text.contains("has no group of that name"), "{text}");
}

#[test]
fn group_that_local_file_turns_off_runs_as_witness() {
    let shared = TOP.replace("10.1.9.53", "10.8.9.53");
    let config = host(shared)
        .file(LOCAL, "vip-elector: {groups: {dns: {enabled: false}}}")
        .good();
    let (top, dns) = (&config.groups[0], &config.groups[1]);
    assert!(!top.is_witness && dns.is_witness && dns.probe.is_none());

    let config = host(TOP)
        .file(LOCAL, "vip-elector: {enabled: false}")
        .good();
    let (top, dns) = (&config.groups[0], &config.groups[1]);
    assert!(top.is_witness && top.hooks.on_leader.is_none() && !dns.is_witness);
    let changes = host(TOP).good().groups[0].changes_needing_restart(top);
    assert!(
        changes[0]
            .to_string()
            .starts_with("enabled from true to false")
    );
}

#[test]
fn changed_check_or_hook_restarts_no_group() {
    let (before, after) = (host(TOP).good(), with_option("on-leader: promote").good());
    assert!(before.restart_for(&after).is_empty());
    assert!(
        before.groups[1]
            .changes_needing_restart(&after.groups[1])
            .is_empty()
    );
    assert_eq!(before.groups[0], after.groups[0]);
}

#[test]
fn top_level_check_applies_to_all_files_of_a_directory_but_to_no_entry() {
    let config = Host::with_two_files(
        "trigger-key: a\nvip-elector: {health-port: 80}",
        "trigger-key: b\nvip-elector: {groups: {c: {trigger-key: c}}}",
    )
    .good();
    let has_check = Vec::from_iter(config.groups.iter().map(|group| group.probe.is_some()));
    assert_eq!(has_check, [true, true, false]);
}

#[test]
fn entry_conflicts_with_file_of_another_service() {
    let other = "ip: 10.1.9.53/16\ntrigger-key: vip/dns\nvip-elector: {manage-vip: true, machine-file: machine.yml, peer-listen: 8549}";
    let host = host(TOP).file("/etc/v/dns.yml", other);
    assert!(host.good().describe().contains("is the key of"));
    let host = host.file(
        "/etc/systemd/system/multi-user.target.wants/vip-elector@dns.service",
        "",
    );
    assert!(host.refusal().contains("is the address of"));
}

#[test]
fn follower_refuses_entries() {
    let host = Host::new().file("/etc/f.yml", "vip-elector: {groups: {a: {}}}");
    let refusal = host
        .argument("follow")
        .argument("--config=/etc/f.yml")
        .refusal();
    assert!(
        refusal.contains("run one follower for each VIP"),
        "{refusal}"
    );
}

#[test]
fn watched_checks_may_differ_between_groups() {
    let entries = "groups: {b: {trigger-key: b, check-id: db}, c: {trigger-key: c}}";
    let host = Host::minimal(&format!(
        "vip-elector: {{check-mode: watch, check-id: web, {entries}}}"
    ));
    let config = host.good();
    assert_eq!(
        (config.check_ids(), config.warnings.len()),
        (["db", "web"].into(), 0)
    );
}
