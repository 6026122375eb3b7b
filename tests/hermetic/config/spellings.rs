//! Tests that a value in another case or with spaces means the same as its canonical spelling.

use super::{Host, MINIMAL};
use crate::import::{directory_with, run_in};

const MANAGED: &str = "ip: 192.168.0.9\ninterface: bond0\n";

fn with_own(line: &str) -> Host {
    Host::minimal(&format!("{MANAGED}vip-elector:\n  {line}\n"))
        .argument("--manage-vip")
        .argument("--health-port=80")
}

#[test]
fn equivalent_value_spellings_in_file_or_flag_give_same_settings() {
    for (name, typed, canonical) in [
        ("log-level", "DEBUG", "debug"),
        ("health-mode", "Prefer", "prefer"),
        ("reset-clients", "OFF", "off"),
        ("reset-clients", "no", "off"),
        ("ipv6-dad", "True", "on"),
        ("vouch", "False", "off"),
        ("preempt", "yes", "true"),
        ("preempt", "Off", "false"),
        ("ssl-verify", "NO", "false"),
        ("listen", "Off", "off"),
        ("reclaim-after", "Never", "never"),
        ("probe-before-takeover", "AUTO", "auto"),
        ("lock-delay", "2 s", "2s"),
        ("ttl", "1M 30S", "1m30s"),
    ] {
        let in_file = |value| with_own(&format!("{name}: {value}")).good().describe();
        assert_eq!(in_file(typed), in_file(canonical));
        let by_flag = |value| with_own("").argument(format!("--{name}={value}"));
        let [typed, canonical] = [typed, canonical].map(|value| by_flag(value).good().describe());
        assert_eq!(typed, canonical);
    }
}

#[test]
fn equivalent_value_spellings_in_environment_give_same_settings() {
    for (variable, typed, canonical) in [
        ("VIP_DCS_TYPE", "ETCD", "etcd"),
        ("VIP_MANAGER_TYPE", "Basic", "basic"),
        ("CONSUL_HTTP_SSL", "Yes", "true"),
        ("VIP_ELECTOR_KEEP_PRIVILEGES", "on", "true"),
    ] {
        let described = |value| with_own("").variable(variable, value).good().describe();
        assert_eq!(described(typed), described(canonical));
    }
}

#[test]
fn ambiguous_value_is_refused() {
    for line in ["vouch: yes", "listen: on", "lock-delay: 1 0s", "preempt: 2"] {
        with_own(line).refusal();
    }
    // vip-manager would treat this capitalised value as `basic`, so it is rejected.
    Host::minimal("manager-type: Hetzner\n").refusal();
}

#[test]
fn two_files_may_spell_one_value_differently() {
    let host = |second| {
        let file =
            |key, time| format!("trigger-key: {key}\nvip-elector: {{peer-interval: {time}}}");
        Host::with_two_files(&file("a", "1s"), &file("b", second))
    };
    host("1000ms").good();
    assert!(host("999ms").refusal().contains("differs from"));
}

#[test]
fn error_names_flag_that_was_typed() {
    let directory = directory_with(format!("{MINIMAL}a: ["));
    for flag in ["config", "vip-manager-config"] {
        for file in ["k", "missing"] {
            let arguments = ["check-config", &format!("--{flag}={file}")];
            let refusal = run_in(directory.path(), &arguments).unwrap_err();
            let start = format!("vip-elector: {flag} ");
            assert!(refusal.starts_with(&start), "{refusal}");
            assert_eq!(refusal.contains("vip-manager"), flag != "config");
        }
    }
}
