//! Tests of every kind of bad input, with one snapshot for each error message.

mod access;

use super::{Host, MINIMAL};

const MANAGED: &str = "ip: 192.168.227.200\nnetmask: 24\ninterface: bond0\n";

#[test]
fn error_message_for_each_bad_input_matches_snapshot() {
    for (name, host) in cases() {
        let message = host.refusal();
        assert!(!message.is_empty(), "{name}: refused without a word");
        insta::with_settings!({ snapshot_path => "snapshots/bad_input", prepend_module_to_snapshot => false, omit_expression => true }, {
            insta::assert_snapshot!(name, message);
        });
    }
}

#[test]
fn all_problems_are_reported_together() {
    let text = "dcs-type: patroni\nip: 300.1.1.1\nnetmask: 255.255.255.0\ninterface: eth7\n\
                vip-elector:\n  ttl: 5s\n  lock-dealy: 1s\n";
    let host = Host::with_file(text)
        .argument("--manage-vip")
        .argument("--lock-delay=10")
        .variable("CONSUL_HTTP_ADDR", "ftp://consul")
        .variable("CONSUL_HTTP_TOKEN_FILE", "/etc/no-token");
    insta::assert_snapshot!(host.refusal());
}

#[test]
fn error_shared_by_two_groups_is_reported_once() {
    let host = Host::with_two_files("trigger-key: a\n", "trigger-key: b\n").named("");
    assert_eq!(host.refusal().lines().count(), 1);
}

fn cases() -> Vec<(&'static str, Host)> {
    let mut cases = files();
    cases.extend(groups());
    cases.extend(addresses());
    cases.extend(many());
    cases.extend(options());
    cases.extend(health());
    cases.extend(takeover());
    cases.extend(endpoints());
    cases.extend(secrets());
    cases.extend(access::cases());
    cases
}

fn files() -> Vec<(&'static str, Host)> {
    let with = Host::with_file;
    vec![
        ("file_not_given", Host::new()),
        (
            "file_missing",
            Host::new().argument("--vip-manager-config=/etc/none.yml"),
        ),
        ("file_not_yaml", with("dcs-type: consul\ntrigger-key: [a\n")),
        (
            "file_not_yaml_with_token",
            with("dcs-type: consul\nconsul-token: x: hunter2\n"),
        ),
        (
            "file_in_latin1",
            Host::with_file([MINIMAL.as_bytes(), b"trigger-value: b\xe4r\n"].concat()),
        ),
        (
            "file_with_a_wide_space",
            Host::minimal("trigger-value:\u{a0}web1\n"),
        ),
        ("file_not_text", Host::with_file([0xff, 0xfe, 0xfa])),
        ("file_empty", with("")),
        ("file_only_comments", with("# nothing yet\n")),
        ("file_empty_mapping", with("{}\n")),
        ("file_list", with("- dcs-type: consul\n")),
        ("file_single_value", with("consul\n")),
        ("file_two_documents", with("a: 1\n---\nb: 2\n")),
        ("file_of_aliases", with(&of_aliases())),
        (
            "file_with_escape_sequences",
            Host::minimal("\"vip-elector\": {\"\\e[0m\": 1}\n"),
        ),
        ("file_key_twice", Host::minimal("trigger-key: other\n")),
        ("value_list", Host::minimal("trigger-value: [a, b]\n")),
        ("value_mapping", Host::minimal("ip: {v4: 192.168.0.1}\n")),
        ("spellings_differ", Host::minimal("nodename: a\nhost: b\n")),
        (
            "own_option_outside",
            Host::minimal("check-id: vip-http\nManage-VIP: true\n"),
        ),
        (
            "template_in_quotes",
            Host::minimal("ip: \"{{ vip }}\"\ntrigger-value: '{{ inventory_hostname }}'\n"),
        ),
        (
            "variable_in_the_value",
            Host::minimal("trigger-value: ${HOSTNAME}\n"),
        ),
        (
            "value_with_a_space_behind",
            Host::minimal("trigger-value: 'web1 '\n"),
        ),
        (
            "own_options_with_another_name",
            Host::minimal("vip_elector: {check-id: vip-http}\n"),
        ),
        (
            "template_without_quotes",
            Host::minimal("# {{ ansible_managed }}\nip: {{ vip }}\n"),
        ),
        (
            "value_long",
            Host::minimal(&format!("ip: {}\n", "x".repeat(70_000))),
        ),
        ("own_options_list", Host::minimal("vip-elector: [ttl]\n")),
        (
            "own_option_unknown",
            Host::minimal("vip-elector:\n  tll: 10s\n"),
        ),
        (
            "own_option_wrong",
            Host::minimal("vip-elector:\n  ttl: 5s\n"),
        ),
    ]
}

/// Returns a few lines of YAML that expand to a hundred million values.
fn of_aliases() -> String {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..8 {
        let below = format!("*a{}", level - 1);
        let items = vec![below; 10].join(", ");
        text.push_str(&format!("a{level}: &a{level} [{items}]\n"));
    }
    text + MINIMAL
}

fn groups() -> Vec<(&'static str, Host)> {
    let key = |key: &str| Host::with_file(format!("dcs-type: consul\ntrigger-key: {key}\n"));
    vec![
        (
            "dcs_type_patroni",
            Host::with_file("dcs-type: patroni\ntrigger-key: a\n"),
        ),
        ("dcs_type_missing", Host::with_file("trigger-key: a\n")),
        ("trigger_key_missing", Host::with_file("dcs-type: consul\n")),
        ("trigger_key_empty", key("\"\"")),
        ("trigger_key_slashes", key("//")),
        (
            "trigger_value_two_lines",
            Host::minimal("trigger-value: |\n  a\n  b\n"),
        ),
        (
            "trigger_key_space",
            Host::minimal("").variable("VIP_TRIGGER_KEY", "/ db"),
        ),
        ("trigger_key_placeholder", key("service/$CLUSTER/leader")),
        ("trigger_key_dots", key("service/../leader")),
        ("trigger_key_two_slashes", key("service//leader")),
        ("trigger_key_one_dot", key("service/./leader")),
        ("trigger_key_last_slash", key("service/leader/")),
        (
            "trigger_key_tab",
            Host::minimal("").variable("VIP_TRIGGER_KEY", "a\tb"),
        ),
        (
            "two_groups_same_key",
            Host::with_two_files("trigger-key: a\n", "trigger-key: /a\n"),
        ),
        (
            "two_groups_same_address",
            Host::with_two_files(
                "trigger-key: a\nip: 192.168.0.9\ninterface: bond0\n",
                "trigger-key: b\nip: 192.168.0.9\ninterface: bond0\n",
            )
            .argument("--manage-vip"),
        ),
        (
            "several_files_and_group_variables",
            Host::with_two_files("trigger-key: a\n", "trigger-key: b\n")
                .variable("VIP_IP", "192.168.0.9")
                .variable("VIP_NETMASK", "24")
                .variable("VIP_INTERFACE", "bond0")
                .variable("VIP_TRIGGER_KEY", "c")
                .variable("VIP_TRIGGER_VALUE", "d"),
        ),
        ("hostname_none", Host::minimal("").named("")),
        (
            "manager_type_hetzner",
            Host::minimal(&format!("{MANAGED}manager-type: hetzner\n")).argument("--manage-vip"),
        ),
        (
            "manager_type_unknown",
            Host::minimal("manager-type: magic\n"),
        ),
    ]
}

fn addresses() -> Vec<(&'static str, Host)> {
    let managed = |more: &str| Host::minimal(more).argument("--manage-vip");
    vec![
        ("managed_without_ip", managed("interface: bond0\n")),
        ("managed_without_interface", managed("ip: 192.168.0.9\n")),
        (
            "interface_missing",
            managed("ip: 192.168.0.9\ninterface: bond7\n"),
        ),
        ("ip_no_address", Host::minimal("ip: 192.168.0.300\n")),
        ("ip_host_name", Host::minimal("ip: vip.example.org\n")),
        (
            "ip_with_prefix",
            Host::minimal("ip: 192.168.0.9/24\nnetmask: 16\n"),
        ),
        ("ip_unspecified", Host::minimal("ip: 0.0.0.0\n")),
        ("ip_multicast", Host::minimal("ip: ff02::1\n")),
        (
            "ip_of_ipv4_in_ipv6",
            Host::minimal("ip: \"::ffff:192.168.0.9\"\n"),
        ),
        (
            "ip_of_the_network",
            Host::minimal("ip: 192.168.0.0\nnetmask: 24\n"),
        ),
        (
            "ip_of_broadcasts",
            Host::minimal("ip: 192.168.0.255\nnetmask: 24\n"),
        ),
        (
            "ip_of_the_interfaces_network",
            managed("ip: 10.1.255.255\ninterface: bond1\n"),
        ),
        (
            "interface_alias",
            managed("ip: 192.168.0.9\ninterface: bond0:1\n"),
        ),
        (
            "ip_by_variable",
            Host::minimal("").variable("VIP_IP", "here"),
        ),
        (
            "netmask_dotted",
            Host::minimal("ip: 192.168.0.9\nnetmask: 255.255.255.0\n"),
        ),
        (
            "netmask_dotted_no_mask",
            Host::minimal("ip: 192.168.0.9\nnetmask: 255.0.255.0\n"),
        ),
        (
            "netmask_33",
            Host::minimal("ip: 192.168.0.9\nnetmask: 33\n"),
        ),
        ("netmask_0", Host::minimal("ip: 192.168.0.9\nnetmask: 0\n")),
        (
            "netmask_129",
            Host::minimal("ip: 2001:db8::9\nnetmask: 129\n"),
        ),
        (
            "netmask_class_of_ipv6",
            Host::minimal("ip: 2001:db8::9\nnetmask: -1\n"),
        ),
        (
            "netmask_word",
            Host::minimal("ip: 192.168.0.9\nnetmask: big\n"),
        ),
    ]
}

fn options() -> Vec<(&'static str, Host)> {
    let with = |argument: &str| Host::minimal("").argument(argument);
    let managed = |argument: &str| {
        Host::minimal(MANAGED)
            .argument("--manage-vip")
            .argument(argument)
    };
    vec![
        ("ttl_too_short", with("--ttl=9.999s")),
        ("ttl_too_long", with("--ttl=24h1s")),
        ("ttl_without_unit", with("--ttl=10")),
        ("ttl_negative", with("--ttl=-10s")),
        ("ttl_no_duration", with("--ttl=soon")),
        ("ttl_empty", with("--ttl=")),
        ("ttl_overflow", with("--ttl=9999999h")),
        ("lock_delay_too_long", with("--lock-delay=61s")),
        ("lock_delay_without_unit", with("--lock-delay=1.5")),
        ("lock_delay_zero_managed", managed("--lock-delay=0s")),
        ("lock_delay_below_lease", managed("--lock-delay=249ms")),
        ("kernel_lease_unknown", managed("--kernel-lease=sometimes")),
        ("manage_vip_maybe", with("--manage-vip=maybe")),
        ("log_format_xml", with("--log-format=xml")),
        ("log_level_loud", with("--log-level=loud")),
        ("metrics_all", with("--metrics=all")),
        (
            "two_files_differ",
            Host::with_two_files(
                "trigger-key: a\nvip-elector: {kernel-lease: auto}\n",
                "trigger-key: b\nvip-elector: {kernel-lease: off}\n",
            ),
        ),
    ]
}

fn health() -> Vec<(&'static str, Host)> {
    let with = |argument: &str| Host::minimal("").argument(argument);
    let probed = |argument: &str| with("--health-command=true").argument(argument);
    vec![
        ("check_mode_unknown", with("--check-mode=sometimes")),
        ("check_mode_without_check", with("--check-mode=watch")),
        ("health_url_no_url", with("--health-url=127.0.0.1/health")),
        ("health_url_port", with("--health-url=http://h:99999/")),
        ("health_url_scheme", with("--health-url=tcp://127.0.0.1:80")),
        (
            "health_url_credentials",
            with("--health-url=http://root:hunter2@127.0.0.1/"),
        ),
        (
            "health_lists",
            Host::minimal(
                "vip-elector: {health-unit: [haproxy, ssh.socket], health-port: '80, http'}\n",
            )
            .argument("--health-interface=eth0,eth0:1"),
        ),
        (
            "route_with_unknown_word",
            Host::minimal(&format!(
                "{MANAGED}vip-elector: {{manage-vip: true, routes: [default tos 16]}}\n"
            )),
        ),
        ("health_interval_short", probed("--health-interval=49ms")),
        ("health_interval_long", probed("--health-interval=61m")),
        ("health_timeout_zero", probed("--health-timeout=0s")),
        ("health_timeout_without_unit", probed("--health-timeout=1")),
        ("health_fall_zero", probed("--health-fall=0")),
        ("health_rise_large", probed("--health-rise=101")),
        ("health_rise_fraction", probed("--health-rise=1.5")),
    ]
}

fn takeover() -> Vec<(&'static str, Host)> {
    let with = |argument: &str| Host::minimal("").argument(argument);
    vec![
        ("liveness_ttl_short", with("--liveness-ttl=999ms")),
        ("liveness_ttl_no_duration", with("--liveness-ttl=off")),
        (
            "liveness_ttl_below_kernel",
            Host::minimal(MANAGED)
                .argument("--manage-vip")
                .argument("--lock-delay=1s")
                .argument("--liveness-ttl=1.999s"),
        ),
        ("peer_watch_maybe", with("--peer-watch=maybe")),
        ("peer_listen_port_0", with("--peer-listen=0.0.0.0:0")),
        ("peer_listen_no_port", with("--peer-listen=[::]")),
        ("peer_listen_group", with("--peer-listen=224.0.0.18:8547")),
        ("peer_interval_short", with("--peer-interval=9ms")),
        ("peer_interval_long", with("--peer-interval=11s")),
        ("priority_large", with("--priority=1001")),
        ("priority_word", with("--priority=high")),
        ("preempt_maybe", with("--preempt=maybe")),
        (
            "preempt_delay_without_unit",
            with("--preempt").argument("--preempt-delay=60"),
        ),
    ]
}

fn endpoints() -> Vec<(&'static str, Host)> {
    let with = |addr: &str| Host::minimal("").argument(format!("--addr={addr}"));
    vec![
        ("endpoints_empty_list", Host::minimal("dcs-endpoints: []\n")),
        (
            "endpoints_empty_text",
            Host::minimal("dcs-endpoints: \"\"\n"),
        ),
        ("endpoints_only_commas", with(",,")),
        (
            "endpoints_mapping",
            Host::minimal("dcs-endpoints: [{host: a}]\n"),
        ),
        (
            "endpoint_no_url",
            Host::minimal("dcs-endpoints:\n  - http://127.0.0.1:8500\n  - http://:8500\n"),
        ),
        ("endpoint_port", with("consul:99999")),
        ("endpoint_host_with_space", with("my consul:8500")),
        (
            "endpoint_scheme",
            Host::minimal("").variable("CONSUL_HTTP_ADDR", "ftp://consul"),
        ),
        ("endpoint_socket_relative", with("unix://consul.sock")),
        (
            "endpoint_credentials",
            with("http://root:hunter2@consul:8500"),
        ),
        ("endpoint_query", with("http://consul:8500/?token=x")),
        (
            "endpoint_ssl_maybe",
            Host::minimal("").variable("CONSUL_HTTP_SSL", "maybe"),
        ),
        (
            "endpoint_ssl_verify_maybe",
            Host::minimal("").variable("CONSUL_HTTP_SSL_VERIFY", "maybe"),
        ),
        (
            "two_files_different_endpoints",
            Host::with_two_files(
                "trigger-key: a\ndcs-endpoints: http://one:8500\n",
                "trigger-key: b\ndcs-endpoints: http://two:8500\n",
            ),
        ),
    ]
}

/// Returns a host with a configuration directory and one more flag.
fn in_directory(flag: &str, files: &[(&str, &str)]) -> Host {
    let host = Host::new().argument("--config-dir=/d").argument(flag);
    files.iter().fold(host, |host, (name, text)| {
        host.file(&format!("/d/{name}"), format!("dcs-type: consul\n{text}"))
    })
}

fn many() -> Vec<(&'static str, Host)> {
    let more = |addresses: &str| {
        let text = format!("{MANAGED}vip-elector: {{addresses: {addresses}}}\n");
        Host::minimal(&text).argument("--manage-vip")
    };
    let a = ("a.yml", "trigger-key: a\n");
    vec![
        (
            "directory_missing",
            Host::new().argument("--config-dir=/none"),
        ),
        (
            "directory_and_group_variables",
            in_directory("--ttl=10s", &[a]).variable("VIP_IP", "192.168.0.1"),
        ),
        (
            "directory_same_key",
            in_directory("--ttl=10s", &[a, ("b.yml", "trigger-key: /a\n")]),
        ),
        (
            "directory_same_address",
            in_directory(
                "--manage-vip",
                &[
                    (
                        "a.yml",
                        "trigger-key: a\nip: 192.168.0.1\ninterface: bond0\n",
                    ),
                    (
                        "b.yml",
                        "trigger-key: b\nip: 192.168.0.2\ninterface: bond0\nvip-elector: {addresses: [192.168.0.1]}\n",
                    ),
                ],
            ),
        ),
        (
            "directory_all_problems_together",
            in_directory(
                "--manage-vip",
                &[
                    ("a.yml", "trigger-key: a..b\nip: x\n"),
                    (
                        "b.yml",
                        "trigger-key: b\nip: 192.168.0.2\ninterface: bond0\nvip-elector: {ttl: 1s, tls: 1}\n",
                    ),
                    ("c.yml", "- nothing\n"),
                ],
            ),
        ),
        ("addresses_mapping", more("{ip: 192.168.0.1}")),
        ("addresses_list_of_lists", more("[[192.168.0.1], null]")),
        (
            "addresses_unknown_word",
            more("[{ip: 192.168.0.1, mask: 24}]"),
        ),
        ("addresses_without_ip", more("[{netmask: 24}]")),
        ("addresses_two_values", more("[{ip: [192.168.0.1]}]")),
        (
            "addresses_no_address",
            more("[eth0, 192.168.0.1/24, 224.0.0.1]"),
        ),
        (
            "addresses_twice",
            more("[192.168.0.1, 192.168.0.1, 192.168.227.200]"),
        ),
        (
            "addresses_netmask_of_the_other_family",
            more("[{ip: 192.168.0.1, netmask: 64}]"),
        ),
        (
            "addresses_interface_missing",
            more("[{ip: 192.168.0.1, interface: eth7}]"),
        ),
        (
            "label_of_another_interface",
            more("[{ip: 192.168.0.1, label: eth0}]"),
        ),
        (
            "label_long",
            more("[{ip: 192.168.0.1, label: bond0:0123456789}]"),
        ),
        (
            "label_with_a_space",
            more("[{ip: 192.168.0.1, label: bond0 vip}]"),
        ),
        ("label_of_ipv6", more("[{ip: 2001:db8::1, label: bond0}]")),
        (
            "announcing_never_or_all_the_time",
            more(
                "[{ip: 192.168.0.1, announce-count: 0, announce-interval: 1ms, announce-refresh: 500ms}]",
            ),
        ),
    ]
}

fn secrets() -> Vec<(&'static str, Host)> {
    let with = |name: &str, value: &str| Host::minimal("").variable(name, value);
    vec![
        (
            "token_file_missing",
            Host::minimal("").argument("--token-file=/etc/none"),
        ),
        (
            "token_file_empty",
            with("CONSUL_HTTP_TOKEN_FILE", "/etc/t").file("/etc/t", " \n"),
        ),
        (
            "token_file_lines",
            with("CONSUL_HTTP_TOKEN_FILE", "/etc/t").file("/etc/t", "a\nb\n"),
        ),
        (
            "token_file_not_text",
            with("CONSUL_HTTP_TOKEN_FILE", "/etc/t").file("/etc/t", [0xff]),
        ),
        ("token_not_a_header", with("CONSUL_HTTP_TOKEN", "hunter2\n")),
        (
            "two_files_different_tokens",
            Host::with_two_files(
                "trigger-key: a\nconsul-token: hunter2\n",
                "trigger-key: b\nconsul-token: hunter3\n",
            ),
        ),
    ]
}

#[test]
fn minimal_config_file_is_accepted() {
    assert_eq!(Host::with_file(MINIMAL).good().groups.len(), 1);
}
