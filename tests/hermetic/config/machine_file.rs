//! Tests config files that are shared by all machines, and completed by a per-machine
//! `machine-file`.

use super::Host;

const SHARED: &str = "ip: 10.1.9.9/16\ntrigger-key: vip/api\nvip-elector:\n  manage-vip: true\n  \
                      machine-file: /etc/v/etcd/machine.yml\n  peer-listen: 8549\n  health-port: 80\n  on-leader: 'true'\n";
const MACHINE: &str = "trigger-value: lb1\ndcs-type: consul\nvip-elector:\n  peer-listen: 10.1.2.3:8547\n  witness: false\n";

fn host(shared: &str) -> Host {
    Host::new()
        .file("/etc/v/api.yml", shared)
        .file("/etc/v/etcd/machine.yml", MACHINE)
        .argument("--config=/etc/v/api.yml")
}

#[test]
fn machine_file_supplies_host_name_ip_and_interface() {
    let config = host(SHARED).good();
    assert_eq!(config.groups[0].trigger_value, "lb1");
    assert_eq!(config.groups[0].vips[0].interface, "bond1");
    assert_eq!(config.peers.unwrap().listen.to_string(), "10.1.2.3:8549");
    assert!(config.groups[0].probe.is_some());
}

#[test]
fn interface_is_inferred_from_vip_subnet_when_machine_file_exists() {
    let whole = SHARED.replace("machine-file", "#") + "dcs-type: consul\n";
    assert!(host(&whole).refusal().contains("interface"));

    let host = host(&SHARED.replace("10.1.9.9/16", "fd00::9/64"));
    assert!(host.refusal().contains("one of this host's networks"));
    let line =
        |prefix, name| format!("fd000000000000000000000000000001 02 {prefix} 00 80 {name}\n");
    let host = host.file(
        "/proc/net/if_inet6",
        line("40", "bond0") + &line("80", "lo"),
    );
    assert_eq!(host.good().groups[0].vips[0].interface, "bond0");
    let host = host.file(
        "/proc/net/if_inet6",
        line("40", "bond0") + &line("40", "bond1"),
    );
    assert!(host.refusal().contains("only one interface"));
}

#[test]
fn local_file_overrides_shared_config_but_cannot_change_trigger_key() {
    let with = |local| host(SHARED).file("/etc/v/local/api.yml", local);
    let config =
        with("interface: bond0\nvip-elector: {priority: 7, peer-listen: '10.2.0.1:9'}").good();
    let group = &config.groups[0];
    assert_eq!((&*group.vips[0].interface, group.priority), ("bond0", 7));
    assert_eq!(config.peers.unwrap().listen.to_string(), "10.2.0.1:9");
    with("# nothing yet\r\n").good();
    assert!(
        with("trigger-key: other")
            .refusal()
            .contains("conflicts with")
    );
}

#[test]
fn cluster_wide_config_must_not_contradict_per_machine_config() {
    for shared in [
        format!("trigger-value: lb2\n{SHARED}"),
        format!("{SHARED}  witness: true\n"),
        SHARED.replace("8549", "10.1.2.4:8549"),
    ] {
        let output = host(&shared).refusal();
        assert!(
            output.contains("conflicts with /etc/v/etcd/machine.yml"),
            "{output}"
        );
    }
}

#[test]
fn witness_ignores_checks_and_hooks_and_needs_no_interface() {
    let config = host(&SHARED.replace("10.1.9.9", "10.8.9.9"))
        .file("/etc/v/etcd/machine.yml", MACHINE.replace("false", "true"))
        .good();
    assert!(config.address_options.is_witness && config.groups[0].probe.is_none());
    assert!(
        !config.describe().contains("on-leader"),
        "{}",
        config.describe()
    );
}

#[test]
fn two_daemons_cannot_share_a_leader_key_or_port_or_vip() {
    let parts = [("vip/api", "vip/web"), ("8549", "8550"), ("9.9/", "9.8/")];
    let beside = |same: &str| {
        let others = parts.iter().filter(|(old, _)| *old != same);
        let text = others.fold(SHARED.to_owned(), |text, (old, new)| text.replace(old, new));
        host(SHARED)
            .file("/etc/v/web.yml", text)
            .file("/etc/v/api.yml~", SHARED)
    };
    beside("").good();
    for (same, _) in parts {
        for trace in [
            "/etc/systemd/system/multi-user.target.wants/vip-elector@web.service",
            "/run/systemd/units/invocation:vip-elector@web.service",
        ] {
            let output = beside(same).file(trace, "").refusal();
            assert!(
                output.contains("api.yml line") && output.contains("web.yml too"),
                "{output}"
            );
            assert_eq!(output.lines().count(), 1, "{output}");
        }
        let output = beside(same).good().describe();
        let mut warnings = output.lines().filter(|line| line.starts_with("warning: "));
        assert!(
            warnings.any(|line| line.contains("web.yml too")),
            "{output}"
        );
    }
}

#[test]
fn override_file_that_matches_no_config_file_causes_a_warning() {
    for (name, is_named) in [
        ("api.yml", false),
        ("api.yml~", false),
        ("api.yaml", true),
        ("web.yml", true),
    ] {
        let path = format!("/etc/v/local/{name}");
        let output = host(SHARED).file(&path, "").good().describe();
        assert_eq!(
            output.contains(&format!("{path} is ignored")),
            is_named,
            "{output}"
        );
    }
}
