//! Tests of which source of a setting takes precedence.

use std::time::Duration;

use secrecy::ExposeSecret;
use vip_elector::config::{KernelLease, LogFormat};

use super::{Host, warnings};

/// The value that a source sets, and a function that adds this source to a host.
type Layer = (&'static str, fn(Host) -> Host);

/// Starts with a host on which every config source sets the Consul address, and removes the sources
/// one by one in order of precedence.
#[test]
fn consul_address_comes_from_highest_precedence_source() {
    let layers: [Layer; 5] = [
        ("flag", |host| host.argument("--addr=flag")),
        ("vip-variable", |host| {
            host.variable("VIP_DCS_ENDPOINTS", "vip-variable")
        }),
        ("own-option", |host| {
            host.file(super::FILE, in_file("vip-elector: {addr: own-option}\n"))
        }),
        ("file", |host| host.file(super::FILE, in_file(""))),
        ("variable", |host| host.file(super::FILE, super::MINIMAL)),
    ];
    for (number, (winner, _)) in layers.iter().enumerate() {
        // Apply the sources in reverse, because several of them write the same file and the last
        // write wins.
        let base = Host::minimal("").variable("CONSUL_HTTP_ADDR", "variable");
        let host = layers[number..]
            .iter()
            .rev()
            .fold(base, |host, (_, add)| add(host));
        let config = host.good();
        let described = config.describe();
        assert!(
            described.contains(&format!("addr: http://{winner} ")),
            "{winner}:\n{described}"
        );
    }
    let described = Host::minimal("").good().describe();
    assert!(
        described.contains("addr: http://127.0.0.1:8500 "),
        "{described}"
    );

    fn in_file(more: &str) -> String {
        format!("{}dcs-endpoints: file\n{more}", super::MINIMAL)
    }
}

#[test]
fn consul_token_comes_from_highest_precedence_source() {
    let layers: [Layer; 8] = [
        ("flag", |host| host.argument("--token=flag")),
        ("flag-file", |host| host.argument("--token-file=/flag")),
        ("variable", |host| {
            host.variable("CONSUL_HTTP_TOKEN", "variable")
        }),
        ("variable-file", |host| {
            host.variable("CONSUL_HTTP_TOKEN_FILE", "/variable")
        }),
        ("vip-variable", |host| {
            host.variable("VIP_CONSUL_TOKEN", "vip-variable")
        }),
        ("own-file", |host| {
            let text = "consul-token: key\nvip-elector: {token-file: /own}\n";
            host.file(super::FILE, format!("{}{text}", super::MINIMAL))
        }),
        ("credential", |host| {
            host.variable("CREDENTIALS_DIRECTORY", "/run/c")
        }),
        ("key", |host| {
            host.file(
                super::FILE,
                format!("{}consul-token: key\n", super::MINIMAL),
            )
        }),
    ];
    for (number, (winner, _)) in layers.iter().enumerate() {
        let base = Host::minimal("")
            .file("/flag", "flag-file\n")
            .file("/variable", " variable-file ")
            .file("/own", "own-file")
            .file("/run/c/consul-token", "credential\n");
        let host = layers[number..]
            .iter()
            .rev()
            .fold(base, |host, (_, add)| add(host));
        let token = host.good().access.token.unwrap();
        assert_eq!(token.expose_secret(), *winner);
    }
    let shown = warnings(&Host::minimal("").argument("--token=flag").good());
    assert!(shown.contains("every local user can read it"), "{shown}");
    assert!(Host::minimal("").good().access.token.is_none());
}

#[test]
fn conflicting_token_variables_cause_warning() {
    for (in_file, warns) in [("hunter2\n", false), ("hunter3\n", true)] {
        let host = Host::minimal("")
            .file("/token", in_file)
            .variable("CONSUL_HTTP_TOKEN", "hunter2")
            .variable("CONSUL_HTTP_TOKEN_FILE", "/token");
        let shown = warnings(&host.good());
        assert_eq!(shown.contains("CONSUL_HTTP_TOKEN_FILE"), warns, "{shown}");
        assert!(!shown.contains("hunter"), "{shown}");
    }
}

#[test]
fn flags_override_vip_elector_section_of_file() {
    let text = "vip-elector:\n  ttl: 20s\n  lock-delay: 0s\n  check-id: web\n  manage-vip: false\n  \
                log-format: json\n  log-level: debug\n";
    let config = Host::minimal(text).good();
    assert_eq!(config.groups[0].session.ttl, Duration::from_secs(20));
    assert_eq!(config.groups[0].session.lock_delay, Duration::ZERO);
    assert_eq!(config.groups[0].session.check_id.as_deref(), Some("web"));
    assert_eq!(config.log.format, LogFormat::Json);
    assert_eq!(config.log.level, tracing::Level::DEBUG);

    let config = Host::minimal(text)
        .argument("--ttl=30s")
        .argument("--lock-delay=1m")
        .argument("--check-id=db")
        .argument("--log-format=text")
        .argument("--log-level=warn")
        .good();
    assert_eq!(config.groups[0].session.ttl, Duration::from_secs(30));
    assert_eq!(config.groups[0].session.lock_delay, Duration::from_secs(60));
    assert_eq!(config.groups[0].session.check_id.as_deref(), Some("db"));
    assert_eq!(config.log.format, LogFormat::Text);
    assert_eq!(config.log.level, tracing::Level::WARN);
}

#[test]
fn flag_can_disable_manage_vip_set_in_file() {
    let text = "ip: 192.168.0.9\ninterface: bond0\nvip-elector: {manage-vip: true}\n";
    assert!(Host::minimal(text).good().manage_vip);
    assert!(
        !Host::minimal(text)
            .argument("--manage-vip=false")
            .good()
            .manage_vip
    );
}

#[test]
fn vip_environment_variables_override_file() {
    let config = Host::minimal("ip: 192.168.0.1\nnetmask: 8\ninterface: lo\ntrigger-value: a\n")
        .variable("VIP_IP", "192.168.0.2")
        .variable("VIP_NETMASK", "16")
        .variable("VIP_INTERFACE", "bond0")
        .variable("VIP_TRIGGER_KEY", "/other")
        .variable("VIP_TRIGGER_VALUE", "b")
        .variable("VIP_MANAGER_TYPE", "basic")
        .argument("--manage-vip")
        .good();
    insta::assert_snapshot!(config.describe());
}

#[test]
fn vip_environment_variables_work_without_config_file() {
    let host = Host::new()
        .variable("VIP_DCS_TYPE", "consul")
        .variable("VIP_TRIGGER_KEY", "a");
    assert_eq!(host.good().groups[0].trigger_key, "a");
    let refusal = host.argument("--manage-vip").refusal();
    assert!(refusal.starts_with("ip (VIP_*) is missing"), "{refusal}");
}

#[test]
fn ip_interface_and_key_flags_suffice_to_manage_vip() {
    let host = Host::new()
        .argument("--ip=192.168.0.10/24")
        .argument("--interface=bond0")
        .argument("--trigger-key=service/web/leader");
    let config = host.good();
    let vip = &config.groups[0].vips[0];
    assert_eq!(
        (vip.address.to_string(), vip.prefix, vip.interface.as_str()),
        ("192.168.0.10".to_owned(), 24, "bond0")
    );
    assert_eq!(config.groups[0].trigger_key, "service/web/leader");
    assert!(config.manage_vip);
}

#[test]
fn legacy_environment_variables_are_accepted_with_warning() {
    let config = Host::with_file("dcs-type: consul\n")
        .variable("VIP_KEY", "other")
        .good();
    assert_eq!(config.groups[0].trigger_key, "other");
    assert_eq!(
        warnings(&config),
        "VIP_KEY (environment VIP_KEY) is an old name that only vip-manager 4.2 and earlier read; \
         rename it to VIP_TRIGGER_KEY\n"
    );
    let config = Host::minimal("").variable("VIP_KEY", "other").good();
    assert_eq!(config.groups[0].trigger_key, "service/db/leader");
    assert_eq!(
        warnings(&config),
        "VIP_KEY (environment VIP_KEY) uses an old name and is overridden by /etc/vip-manager.yml \
         line 2, key `trigger-key`, as in vip-manager 5; remove the old name\n"
    );
    assert_eq!(
        warnings(&Host::minimal("").variable("VIP_CONSUL_TOKEN", "x").good()),
        ""
    );
}

#[test]
fn empty_variables_and_flags_are_treated_as_unset() {
    let config = Host::minimal("")
        .variable("CONSUL_HTTP_ADDR", "")
        .variable("CONSUL_HTTP_TOKEN", "")
        .variable("VIP_TRIGGER_KEY", "")
        .argument("--check-id=")
        .argument("--addr=")
        .argument("--token=")
        .argument("--hostname=")
        .good();
    assert_eq!(config.groups[0].trigger_key, "service/db/leader");
    assert_eq!(config.groups[0].session.check_id, None);
    assert!(config.access.token.is_none());
}

#[test]
fn trigger_value_comes_from_flag_then_file_then_host_name() {
    let value = |host: &Host| host.good().groups[0].trigger_value.clone();
    let file = Host::minimal("trigger-value: by-file\n").named("web1.example.org");
    assert_eq!(value(&file), "by-file");
    assert_eq!(warnings(&file.good()), "");
    let flag = file.argument("--hostname=by-flag");
    assert_eq!(value(&flag), "by-flag");
    insta::assert_snapshot!("value_not_the_trigger_value", warnings(&flag.good()));
    let neither = Host::minimal("").named("web1.example.org");
    assert_eq!(value(&neither), "web1.example.org", "as vip-manager has it");
    assert_eq!(warnings(&neither.good()), "");
    let alone = neither
        .variable("VIP_IP", "192.168.0.9")
        .variable("VIP_INTERFACE", "bond0")
        .argument("--manage-vip");
    assert_eq!(value(&alone), "web1");
}

#[test]
fn hostname_flag_applies_to_every_group() {
    let config = Host::with_two_files("trigger-key: a\n", "trigger-key: b\ntrigger-value: x\n")
        .argument("--hostname=me")
        .good();
    assert!(
        config
            .groups
            .iter()
            .all(|group| group.trigger_value == "me")
    );
    assert_eq!(config.groups[0].file.to_str(), Some("/etc/a.yml"));
    assert_eq!(config.groups[1].name(), "b");
}

#[test]
fn process_wide_setting_in_one_file_applies_to_all_groups() {
    let config = Host::with_two_files(
        "trigger-key: a\ndcs-endpoints: http://one:8500\nvip-elector: {log-format: json}\n",
        "trigger-key: b\n",
    )
    .good();
    assert_eq!(config.log.format, LogFormat::Json);
    insta::assert_snapshot!(config.describe());
}

#[test]
fn flag_resolves_conflict_between_config_files() {
    let host = Host::with_two_files(
        "trigger-key: a\ndcs-endpoints: http://one:8500\n",
        "trigger-key: b\ndcs-endpoints: http://two:8500\n",
    );
    assert!(host.load().is_err());
    assert!(host.argument("--addr=http://three:8500").load().is_ok());
}

#[test]
fn short_lock_delay_causes_no_config_warning() {
    let managed = |lock_delay: &str| {
        Host::minimal("ip: 192.168.0.9\ninterface: bond0\n")
            .argument("--manage-vip")
            .argument(format!("--lock-delay={lock_delay}"))
            .good()
    };
    for lock_delay in ["250ms", "1s", "2s", "2.5s"] {
        assert_eq!(warnings(&managed(lock_delay)), "");
    }
}

#[test]
fn lock_delay_below_250_ms_needs_ten_heartbeats() {
    for (lock_delay, flag, is_accepted) in [
        ("150ms", "--peer-interval=10ms", true),
        ("150ms", "--peer-interval=15ms", true),
        ("200ms", "--peer-interval=20ms", true),
        ("250ms", "--peer-interval=1s", true),
        ("250ms", "--peer-watch=off", true),
        ("149ms", "--peer-interval=10ms", false),
        ("150ms", "--peer-interval=16ms", false),
        ("249ms", "--peer-interval=50ms", false),
        ("249ms", "--peer-watch=off", false),
    ] {
        let host = Host::minimal("ip: 192.168.0.9\ninterface: bond0\n")
            .argument("--manage-vip")
            .argument(format!("--lock-delay={lock_delay}"))
            .argument(flag);
        assert_eq!(host.load().is_ok(), is_accepted, "{lock_delay} {flag}");
    }
}

#[test]
fn lock_delay_not_longer_than_vip_manager_interval_causes_warning() {
    for (interval, typed, lock_delay, warned) in [
        ("1000", None, 2000, 0),
        ("250", None, 1250, 0),
        ("5000", None, 6000, 0),
        ("90000", None, 60_000, 1),
        ("1000", Some("1s"), 1000, 1),
        ("1000", Some("1001ms"), 1001, 0),
    ] {
        let host = Host::minimal("").variable("VIP_INTERVAL", interval);
        let flag = typed.map(|typed| format!("--lock-delay={typed}"));
        let config = flag.into_iter().fold(host, Host::argument).good();
        let found = config.groups[0].session.lock_delay.as_millis();
        assert_eq!(
            (found, config.warnings.len()),
            (lock_delay, warned),
            "{interval} {typed:?}"
        );
    }
}

#[test]
fn disabling_kernel_lease_causes_warning() {
    let managed = |file: &str| {
        let file = format!("ip: 192.168.0.9\ninterface: bond0\n{file}");
        Host::minimal(&file).argument("--manage-vip")
    };
    assert_eq!(managed("").good().kernel_lease, KernelLease::Auto);
    let off = managed("").argument("--kernel-lease=off").good();
    assert_eq!(off.kernel_lease, KernelLease::Off);
    insta::assert_snapshot!(warnings(&off));
    let file = "vip-elector:\n  kernel-lease: off\n";
    assert_eq!(managed(file).good().kernel_lease, KernelLease::Off);
    assert_eq!(
        warnings(&Host::minimal("").argument("--kernel-lease=off").good()),
        "",
        "without --manage-vip there is none"
    );
}

#[test]
fn ttl_and_lock_delay_are_limited_to_consul_ranges() {
    for argument in [
        "--ttl=10s",
        "--ttl=24h",
        "--lock-delay=60s",
        "--lock-delay=0",
    ] {
        assert!(
            Host::minimal("").argument(argument).load().is_ok(),
            "{argument}"
        );
    }
    for argument in [
        "--ttl=9999999999ns",
        "--ttl=24h1ns",
        "--lock-delay=60.000000001s",
    ] {
        assert!(
            Host::minimal("").argument(argument).load().is_err(),
            "{argument}"
        );
    }
}
