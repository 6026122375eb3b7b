//! Tests that a file that vip-manager accepts is accepted here, with the same meaning.

use std::net::IpAddr;
use std::time::Duration;

use proptest::prelude::*;
use vip_core::vip::announce::Announcing;
use vip_elector::config::Vip;
use vip_store::access::Endpoint;

use super::{FILE, Host, MINIMAL, warnings};

const SAMPLE: &str = r#"# /etc/vip-manager.yml
dcs-type: consul
dcs-endpoints:
  - "http://127.0.0.1:8500"
trigger-key: "network/sakura-internal/vip/lock"
ip: 192.168.227.200
netmask: 24
interface: bond0
interval: 1000
"#;

#[test]
fn vip_manager_sample_file_loads_without_manage_vip() {
    let config = Host::with_file(SAMPLE)
        .argument("--check-id=vip-http")
        .good();
    insta::assert_snapshot!(config.describe());
    assert_eq!(config.groups[0].vips, []);
    assert_eq!(config.groups[0].session.lock_delay, Duration::from_secs(2));
}

#[test]
fn vip_manager_sample_file_loads_with_manage_vip() {
    let config = Host::with_file(SAMPLE).argument("--manage-vip").good();
    insta::assert_snapshot!(config.describe());
    let address = IpAddr::from([192, 168, 227, 200]);
    let vip = Vip {
        address,
        prefix: 24,
        interface: "bond0".to_owned(),
        label: None,
        announcing: Announcing::of(address),
    };
    assert_eq!(config.groups[0].vips, [vip]);
    assert_eq!(
        config.groups[0].trigger_key,
        "network/sakura-internal/vip/lock"
    );
    assert_eq!(config.groups[0].trigger_value, "node-a");
    assert_eq!(config.groups[0].session.ttl, Duration::from_secs(10));
    assert_eq!(config.groups[0].session.lock_delay, Duration::from_secs(3));
    assert_eq!(warnings(&config), "");
}

#[test]
fn every_setting_of_vip_manager_5_is_known() {
    let text = r#"
interval: 1000
trigger-key: "/service/pgcluster/leader"
trigger-value: "pgcluster_member1"
ip: 192.168.0.123
netmask: 24
interface: bond0
manager-type: basic
dcs-type: consul
dcs-endpoints:
  - http://127.0.0.1:8500
  - https://192.168.0.42:8501
etcd-user: "patroni"
etcd-password: "secret"
etcd-ca-file: "/path/to/ca"
etcd-cert-file: "/path/to/cert"
etcd-key-file: "/path/to/key"
consul-token: "Julian's secret token"
retry-num: 3
retry-after: 250
verbose: false
"#;
    let config = Host::with_file(text).good();
    assert_eq!(warnings(&config), "");
    insta::assert_snapshot!(config.describe());
}

#[test]
fn legacy_option_names_are_accepted_with_warning() {
    let text = "\
type: consul
endpoints: [http://127.0.0.1:8500]
key: service/pgcluster/leader
nodename: member1
ip: 192.168.0.123
mask: 24
iface: bond0
hosting_type: basic
consul_token: secret
retry_num: 3
retry_after: 250
etcd_user: patroni
";
    let config = Host::with_file(text).argument("--manage-vip").good();
    insta::assert_snapshot!(config.describe());
}

#[test]
fn each_legacy_option_name_causes_one_warning() {
    for (older, line) in [
        ("endpoint_type", "endpoint_type: consul\ntrigger-key: a\n"),
        ("endpoint", "endpoint: http://127.0.0.1:8500\n"),
        ("host", "host: member1\n"),
        ("hostingtype", "hostingtype: basic\n"),
        ("hosting-type", "hosting-type: basic\n"),
    ] {
        let host = if line.contains("consul") {
            Host::with_file(line)
        } else {
            Host::minimal(line)
        };
        let warnings = warnings(&host.good());
        assert!(warnings.starts_with(older), "{older}: {warnings}");
        assert_eq!(warnings.lines().count(), 1, "{warnings}");
    }
}

#[test]
fn current_option_name_overrides_legacy_name() {
    for (text, warned) in [("key: service/db/leader\n", 1), ("key: other\n", 2)] {
        for text in [format!("{text}{MINIMAL}"), format!("{MINIMAL}{text}")] {
            let config = Host::with_file(&text).good();
            assert_eq!(config.groups[0].trigger_key, "service/db/leader");
            assert_eq!(config.warnings.len(), warned, "{}", warnings(&config));
        }
    }
}

#[test]
fn config_with_bom_utf16_or_crlf_is_accepted() {
    let text = format!("{MINIMAL}trigger-value: bär\n").replace('\n', "\r\n");
    let units: Vec<u16> = text.encode_utf16().collect();
    let little = units.iter().flat_map(|unit| unit.to_le_bytes());
    let big = units.iter().flat_map(|unit| unit.to_be_bytes());
    for bytes in [
        [0xef, 0xbb, 0xbf]
            .into_iter()
            .chain(text.bytes())
            .collect::<Vec<_>>(),
        [0xff, 0xfe].into_iter().chain(little).collect(),
        [0xfe, 0xff].into_iter().chain(big).collect(),
    ] {
        assert_eq!(Host::with_file(bytes).good().groups[0].trigger_value, "bär");
    }
}

#[test]
fn unknown_keys_get_one_warning_each() {
    let config = Host::minimal("colour: blue\nnested: {a: [1, {b: 2}]}\nlist: [{a: 1}]\n").good();
    insta::assert_snapshot!(warnings(&config));
}

#[test]
fn missing_key_error_mentions_misspelled_key() {
    let text = "dcs-type: consul\ntriger-key: service/web/leader\n";
    let refusal = Host::with_file(text).refusal();
    assert!(refusal.contains("trigger-key"), "{refusal}");
    assert!(
        refusal.contains("triger-key (/etc/vip-manager.yml line 2"),
        "{refusal}"
    );
}

#[test]
fn quoted_and_unquoted_scalars_are_equivalent() {
    let text = "ip: \"192.168.0.1\"\nnetmask: \"24\"\ninterface: bond0\ntrigger-value: 007\n";
    let config = Host::minimal(text).argument("--manage-vip").good();
    assert_eq!(config.groups[0].vips[0].prefix, 24);
    assert_eq!(config.groups[0].trigger_value, "007");
    let text = format!("{text}consul-token: &token 1e3\nvip-elector: {{on-leader: *token}}\n");
    let config = Host::minimal(&text).argument("--manage-vip").good();
    assert_eq!(config.groups[0].hooks.on_leader.as_deref(), Some("1e3"));
}

/// vip-manager would convert the unquoted value, so it would never match the leader's name and the
/// host would never get the VIP.
#[test]
fn unquoted_string_that_yaml_would_alter_as_number_or_date_is_rejected() {
    for (written, read) in [
        ("007", "7"),
        ("1.10", "1.1"),
        ("1e3", "1000"),
        ("2024-01-31", "a date"),
    ] {
        let refusal = Host::minimal(&format!("trigger-value: {written}\n")).refusal();
        let why = format!("is unquoted, so vip-manager reads it as {read}; ");
        assert!(refusal.contains(&why), "{refusal}");
        let config = Host::minimal(&format!("trigger-value: '{written}'\n")).good();
        assert_eq!(config.groups[0].trigger_value, written);
    }
    for plain in ["7", "web1", "yesterday"] {
        let config = Host::minimal(&format!("trigger-value: {plain}\n")).good();
        assert_eq!(config.groups[0].trigger_value, plain);
    }
    let refusal = Host::minimal("consul-token: 0123\n").refusal();
    assert!(
        refusal.starts_with("consul-token (") && !refusal.contains("83"),
        "{refusal}"
    );
}

#[test]
fn config_keys_are_case_insensitive() {
    let config = Host::with_file("DCS-Type: consul\nTrigger-Key: a\n").good();
    assert_eq!(config.groups[0].trigger_key, "a");
}

#[test]
fn empty_config_value_is_treated_as_unset() {
    let config = Host::minimal("ip:\nnetmask:\ntrigger-value: \"\"\nvip-elector:\n").good();
    assert_eq!(config.groups[0].trigger_value, "node-a");
}

#[test]
fn leading_slashes_are_stripped_from_consul_trigger_key() {
    for written in [
        "service/db/leader",
        "/service/db/leader",
        "\"//service/db/leader\"",
    ] {
        let text = format!("dcs-type: consul\ntrigger-key: {written}\n");
        assert_eq!(
            Host::with_file(text).good().groups[0].name(),
            "service/db/leader"
        );
    }
}

#[test]
fn endpoints_are_accepted_with_or_without_scheme() {
    for (written, meant) in [
        ("http://127.0.0.1:8500", "http://127.0.0.1:8500/"),
        ("127.0.0.1:8500", "http://127.0.0.1:8500/"),
        ("consul.service:8500", "http://consul.service:8500/"),
        ("[::1]:8500", "http://[::1]:8500/"),
        ("https://consul:8501/", "https://consul:8501/"),
        ("HTTPS://consul:8501", "https://consul:8501/"),
    ] {
        let config = Host::minimal(&format!("dcs-endpoints: \"{written}\"\n")).good();
        let [Endpoint::Http(url)] = &config.access.endpoints[..] else {
            panic!("{written}: {:?}", config.access.endpoints);
        };
        assert_eq!(url.as_str(), meant);
    }
    let config = Host::minimal("")
        .argument("--addr=unix:///run/consul.sock")
        .good();
    assert_eq!(
        config.access.endpoints,
        [Endpoint::Unix("/run/consul.sock".into())]
    );
}

#[test]
fn endpoint_list_and_comma_separated_string_are_equivalent() {
    let list = Host::minimal("dcs-endpoints: [\"a:8500\", 'https://b:8501']\n").good();
    let text = Host::minimal("dcs-endpoints: a:8500, https://b:8501\n").good();
    let variable = Host::minimal("")
        .variable("VIP_DCS_ENDPOINTS", "a:8500,https://b:8501")
        .good();
    assert_eq!(list.access.endpoints.len(), 2);
    assert_eq!(list.access.endpoints, text.access.endpoints);
    assert_eq!(list.access.endpoints, variable.access.endpoints);
}

#[test]
fn missing_netmask_means_single_address_and_minus_one_means_classful_netmask() {
    for (address, netmask, prefix) in [
        ("192.168.0.9", "", 32),
        ("2001:db8::9", "", 128),
        ("10.0.0.9", "netmask: -1", 8),
        ("172.16.0.9", "netmask: -1", 16),
        ("192.168.0.9", "netmask: -1", 24),
        ("2001:db8::9", "netmask: 64", 64),
    ] {
        let text = format!("ip: {address}\ninterface: bond0\n{netmask}\n");
        let config = Host::minimal(&text).argument("--manage-vip").good();
        assert_eq!(
            config.groups[0].vips[0].prefix, prefix,
            "{address} {netmask}"
        );
    }
}

#[test]
fn interface_is_not_validated_without_manage_vip() {
    assert!(
        Host::minimal("ip: 192.168.0.9\ninterface: eth7\n")
            .load()
            .is_ok()
    );
    assert!(Host::minimal("manager-type: hetzner\n").load().is_ok());
}

/// A witness never holds the VIP, and may be on a different network.
#[test]
fn witness_does_not_need_existing_interface() {
    let managed = Host::minimal("ip: 192.168.0.9\ninterface: eth7\n").argument("--manage-vip");
    assert!(managed.load().is_err());
    assert!(managed.argument("--witness").load().is_ok());
}

#[test]
fn unreadable_file_does_not_hide_other_config_errors() {
    let host = Host::new()
        .file(FILE, MINIMAL)
        .argument("--vip-manager-config=/none")
        .argument(format!("--vip-manager-config={FILE}"))
        .argument("--ttl=1s");
    assert_eq!(host.refusal().lines().count(), 2, "{}", host.refusal());
}

proptest! {
    #[test]
    fn config_loader_never_panics_on_arbitrary_bytes(bytes in any::<Vec<u8>>()) {
        let _ = Host::with_file(bytes).load();
    }

    #[test]
    fn config_loader_never_panics_on_yaml_like_text(text in "([a-z-]{0,8}[:{}\\[\\],&*!|>'\"% \n-]{0,3}){0,30}") {
        let _ = Host::minimal(&text).load();
    }
}
