//! Tests of values that are written as for a shell, ip(8) or keepalived. They run `check-config`.

use std::process::Command;

const HEAD: &str = "ip: 192.0.2.10/24\ninterface: lo\ntrigger-key: a\ndcs-type: consul\nvip-elector:\n  manage-vip: true\n";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    Taken,
    Warned,
    Refused,
}

fn check(file: &str, flags: &[&str]) -> (Verdict, String) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("vip.yml");
    std::fs::write(&path, file).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    command
        .env_clear()
        .args(["check-config", "--config"])
        .arg(path)
        .args(flags);
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    match (output.status.success(), printed.contains("warning: ")) {
        (true, false) => (Verdict::Taken, printed),
        (true, true) => (Verdict::Warned, printed),
        (false, _) => (Verdict::Refused, printed),
    }
}

/// Asserts that `check-config` gives the `expected` result for each case. A case is a config line
/// and a substring of the expected output.
fn all_are(expected: Verdict, cases: &[(&str, &str)]) {
    let wrong = cases.iter().filter_map(|(option, part)| {
        let (verdict, printed) = check(&format!("{HEAD}  {option}\n"), &[]);
        let is_right =
            verdict == expected && printed.contains(part) && !printed.contains("did you mean");
        (!is_right).then(|| format!("{option:?} is not {expected:?} with {part:?}:\n{printed}"))
    });
    let wrong = String::from_iter(wrong);
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn listen_and_health_options_accept_bare_port() {
    all_are(
        Verdict::Taken,
        &[
            ("peer-listen: 8549", "peer-listen: 0.0.0.0:8549"),
            ("listen: 8548", "listen: 127.0.0.1:8548"),
            ("listen: localhost:8548", "listen: 127.0.0.1:8548"),
            (
                "health-port: [80, LocalHost:5432]",
                "health-port: localhost:5432",
            ),
        ],
    );
    all_are(
        Verdict::Refused,
        &[
            ("peer-listen: 0", "is not a valid listen address"),
            (
                "peer-listen: localhost:8549",
                "is not a valid listen address",
            ),
            ("listen: 65536", "is not a valid listen address"),
            ("health-port: localhost:0", "is not a valid port"),
            ("health-port: db1:5432", "localhost:443 or 192.0.2.11:443"),
        ],
    );
}

#[test]
fn list_options_accept_multiline_yaml_block() {
    all_are(
        Verdict::Taken,
        &[
            (
                "routes: |\n    # out\n    default via 192.0.2.1\n\n    10.0.0.0/8 table main ! in",
                "route: 10.0.0.0/8 dev lo table 254",
            ),
            (
                "routes: |\n    default\n    via 192.0.2.1",
                "route: default via 192.0.2.1",
            ),
            (
                "addresses: |\n    192.0.2.11\n    192.0.2.12/24",
                "address: 192.0.2.12/24",
            ),
            (
                "health-interface: |\n    eth1\n    eth2",
                "health-interface: eth2 ",
            ),
            (
                "health-port: |\n    80\n    443",
                "health-port: 127.0.0.1:443",
            ),
        ],
    );
}

#[test]
fn invalid_route_is_rejected_with_reason() {
    all_are(
        Verdict::Refused,
        &[
            (
                "routes:\n    default via 192.0.2.1\n    10.0.0.0/8",
                "`routes: |`",
            ),
            ("routes: default via 192.0.2.1 scope link", "has a gateway"),
            (
                "routes: default table isp",
                "main, default, local or a number",
            ),
            ("routes: default mtu 65521", "range 68 to 65520"),
            ("routes: fd00::/8 mtu 1279", "range 1280"),
            ("routes: default mtu lock", "nothing after `mtu`"),
            ("routes: default proto 0", "range 1 to 255"),
        ],
    );
}

#[test]
fn route_without_prefix_length_warns_and_becomes_host_route() {
    all_are(
        Verdict::Warned,
        &[
            ("routes: 0.0.0.0 via 192.0.2.1", "use `default`"),
            ("routes: 0.0.0.0 via 192.0.2.1", "route: 0.0.0.0/32 via"),
            ("routes: ':: via fe80::1'", "use `default`"),
            ("routes: 10.2.0.0 via 192.0.2.1", "use a prefix length"),
        ],
    );
    all_are(
        Verdict::Taken,
        &[(
            "routes: [10.2.0.0/32, 10.2.0.1, 0.0.0.0/0]",
            "route: default",
        )],
    );
}

#[test]
fn config_warns_about_route_that_could_be_confused_with_an_os_route() {
    all_are(
        Verdict::Warned,
        &[(
            "routes: fd00::/8 proto static metric 1024",
            "could remove an identical route",
        )],
    );
    all_are(
        Verdict::Taken,
        &[(
            "routes: [fd00::/8 proto static, default proto static metric 5]",
            "proto 4",
        )],
    );
}

#[test]
fn keepalived_weight_in_health_check_is_ignored_with_warning() {
    all_are(
        Verdict::Warned,
        &[
            (
                "health-interface: eth1 weight -20",
                "keepalived syntax and is ignored",
            ),
            (
                "health-unit: haproxy weight 2",
                "keepalived syntax and is ignored",
            ),
            (
                "health-interface: eth1 weight 0 reverse",
                "can never be the leader",
            ),
        ],
    );
    let (_, printed) = check(
        HEAD,
        &["--health-interface=a weight -20,b weight 1 noreverse,weight"],
    );
    let names = printed
        .lines()
        .filter_map(|line| line.strip_prefix("health-interface: ")?.split(' ').next());
    assert_eq!(Vec::from_iter(names), ["a", "b", "weight"]);
}

#[test]
fn unquoted_brackets_are_rejected_with_quoting_hint() {
    let advice = "quote the whole command";
    all_are(
        Verdict::Refused,
        &[
            ("health-command: [ -f x ]", advice),
            ("health-command: [[ -f x ]]", advice),
            ("health-command: [ ! -f x ]", advice),
            ("health-command: [ \"$(a)\" = b ]", advice),
            ("on-leader: [ -f x ] && y", advice),
            ("peer-listen: [::]:8547", "quote the address"),
        ],
    );
}

#[test]
fn vip_written_in_iproute2_syntax_is_rejected_with_yaml_equivalent() {
    all_are(
        Verdict::Refused,
        &[
            (
                "addresses: [10.0.0.1/24 dev eth1]",
                "only `ip: 10.0.0.1/24`, and `interface: eth1`",
            ),
            (
                "addresses: 10.0.0.1 dev eth1 label eth1:1",
                "`label: eth1:1`",
            ),
            ("addresses: 10.0.0.1 255.0.0.0", "`netmask`"),
            ("addresses: 10.0.0.1, 10.0.0.2", "several addresses"),
        ],
    );
    let (_, printed) = check(&HEAD.replace("/24", "/24 dev eth1"), &[]);
    assert!(
        printed.contains("`interface: eth1`") && printed.lines().count() == 1,
        "{printed}"
    );
}

#[test]
fn keepalived_directive_in_config_gets_migration_hint() {
    let stays = "the VIP does not move back";
    all_are(
        Verdict::Refused,
        &[
            ("nopreempt: true", stays),
            ("no-preempt:", stays),
            ("nopreempt", stays),
            ("nopreempt\n  priority: 1", stays),
            ("track_interface: eth1", "use `health-interface`"),
            ("notify_master /bin/true", "use `on-leader`"),
            ("addresses: [{ip: 10.0.0.1, dev: lo}]", "use `interface`"),
            ("ttl: wrong\nnopreempt: true", stays),
        ],
    );
    all_are(Verdict::Warned, &[("\nnopreempt: true", stays)]);
    let (_, printed) = check(HEAD, &["--nopreempt"]);
    assert!(
        printed.contains(stays) && !printed.contains("--preempt"),
        "{printed}"
    );
}
