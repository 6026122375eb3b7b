//! Tests that no health check is changed or dropped without a message.

use vip_elector::config::ProbeTarget;

use super::{Host, warnings};

const CHECKS: [(&str, &str, &str); 6] = [
    ("check-id", "a", "b"),
    ("health-command", "a", "b"),
    ("health-interface", "a", "b"),
    ("health-port", "1", "2"),
    ("health-unit", "a", "b"),
    ("health-url", "http://a/", "http://b/"),
];

fn own(line: &str) -> Host {
    Host::minimal(&format!("vip-elector:\n  {line}\n"))
}

#[track_caller]
fn assert_warns(host: &Host, name: &str, text: &str) {
    let output = warnings(&host.good());
    let is_it = |line: &str| line.starts_with(name) && line.contains(text);
    assert!(output.lines().any(is_it), "{name}, {text}: {output}");
}

#[test]
fn error_for_unquoted_exclamation_mark_shows_how_to_quote_the_command() {
    for command in ["! test -e /m", "! grep -q 'a b' /m", "! false"] {
        let refusal = own(&format!("health-command: {command}")).refusal();
        let spelling = refusal.rsplit('`').nth(1).unwrap();
        let program = command.trim_start_matches("! ").replace('\'', "''");
        let config = own(&spelling.replace("COMMAND", &program)).good();
        assert_eq!(warnings(&config), "");
        assert_eq!(
            config.groups[0].probe.as_ref().unwrap().what,
            ProbeTarget::Command(command.to_owned())
        );
    }
}

#[test]
fn unquoted_leading_exclamation_mark_is_rejected_in_checks_and_hooks() {
    for host in [
        own("health-command: ! 'test -e /m'"),
        own("health-command:\n    ! test -e /m"),
        own("health-command: ! [ -e /m ]"),
        own("health-command: !"),
        own("health-unit: [a, ! b]"),
        own("health-port: ! 80"),
        own("check-id: ! a"),
        own("on-leader: ! test -e /m && a"),
        own("<<: {health-command: ! a}"),
        Host::minimal("x: &x ! a\nvip-elector: {health-command: *x}"),
    ] {
        let refusal = host.refusal();
        assert!(refusal.contains("`!`"), "{refusal}");
    }
}

#[test]
fn yaml_tag_causes_a_warning_that_does_not_leak_secrets() {
    for value in ["!test -e /m", "!/bin/check a", "!!str a", "!vault |\n    a"] {
        assert_warns(
            &own(&format!("health-command: {value}")),
            "health-command",
            "tag",
        );
    }
    // YAML parses the whole value as a tag, which leaves the command empty.
    let refusal = own("health-command: !/bin/check").refusal();
    assert!(refusal.contains("has an empty value"), "{refusal}");
    assert_warns(&own("health-unit: [a, !x b]"), "health-unit", "tag");
    // Some programs that write YAML put a `!` before quotes.
    assert_warns(
        &Host::minimal("trigger-value: ! 'a'"),
        "trigger-value",
        "tag",
    );
    let secret = Host::minimal("consul-token: !s3cret");
    assert_warns(&secret, "consul-token", "tag");
    assert!(!warnings(&secret.good()).contains("s3cret"));
    assert_eq!(
        warnings(&own("health-command: test ! -e /m # !x").good()),
        ""
    );
}

#[test]
fn empty_health_value_in_file_is_refused() {
    let tuning = [
        "ca-file",
        "fall",
        "interval",
        "mode",
        "rise",
        "ssl-verify",
        "timeout",
    ];
    let checks = ["command", "interface", "port", "unit", "url"];
    let mut cases = Vec::from_iter(["[]", "','", "[a, '']", "a,,b"].map(|value| ("unit", value)));
    for name in checks.into_iter().chain(tuning) {
        cases.extend(["", "''", "' '", "~", "null", "# a"].map(|value| (name, value)));
    }
    for (name, value) in cases {
        let refusal = own(&format!("health-{name}: {value}")).refusal();
        let expected = format!("line 4, key `vip-elector.health-{name}`) has an empty value");
        assert!(refusal.contains(&expected), "{name}: {value}: {refusal}");
    }
    assert_eq!(warnings(&own("health-command: cut -f2 /m -d,").good()), "");
}

#[test]
fn empty_health_flag_or_check_id_causes_warning_rather_than_error() {
    for (name, ..) in CHECKS {
        assert_warns(&own("").argument(format!("--{name}=")), name, "empty");
    }
    for value in ["", "''", "~"] {
        assert_warns(&own(&format!("check-id: {value}")), "check-id", "empty");
    }
}

#[test]
fn repeated_health_flag_is_rejected_if_it_would_drop_a_check() {
    let others = [
        ("health-ca-file", "/a", "/b"),
        ("health-fall", "1", "2"),
        ("health-interval", "1s", "2s"),
        ("health-mode", "prefer", "require"),
        ("health-rise", "1", "2"),
        ("health-ssl-verify", "true", "false"),
        ("health-timeout", "1s", "2s"),
        ("health-unit", "a,b", "b"),
        ("health-url", "http://a/", ""),
    ];
    for (name, first, last) in CHECKS[1..].iter().chain(&others) {
        let host = own("").argument(format!("-{name}={first}"));
        let refusal = host.argument(format!("--{name}={last}")).refusal();
        let expected = format!("{name} (flag --{name}) is given more than once");
        assert!(refusal.contains(&expected), "{refusal}");
    }
}

#[test]
fn repeating_a_health_check_flag_causes_a_warning_only_if_an_earlier_value_is_lost() {
    for arguments in [
        &["--health-port=1", "--health-port", "1"][..],
        &["--health-port=", "--health-port=1"],
        &["--health-port=1", "--health-port=2,1"],
        &["--ttl=20s", "--ttl=30s"],
    ] {
        let host = arguments
            .iter()
            .fold(own(""), |host, argument| host.argument(*argument));
        assert_eq!(warnings(&host.good()), "", "{arguments:?}");
    }
    let twice = own("").argument("-check-id").argument("a");
    assert_warns(&twice.argument("--check-id=b"), "check-id", "only the last");
}

#[test]
fn overridden_health_check_causes_warning() {
    for (name, a, b) in CHECKS {
        let flag = |value| format!("--{name}={value}");
        let file = || own(&format!("{name}: {a}"));
        assert_warns(&file().argument(flag(b)), name, "is overridden by");
        let mappings = own(&format!("{name}: {a}\nVIP-Elector:\n  {name}: {b}"));
        assert_warns(&mappings, name, "is overridden by");
        let same = file().argument(flag(a)).argument(flag(a));
        assert_eq!(warnings(&same.good()), "");
        own(&format!("{name}: {a}\n  {name}: {b}")).refusal();
        own(&format!("{name}: {a}\nvip-elector: {{ttl: 10s}}")).refusal();
        Host::minimal(&format!("---\nvip-elector:\n  {name}: {a}")).refusal();
    }
}

#[test]
fn unsupported_health_environment_variable_causes_warning() {
    for variable in ["VIP_HEALTH_UNIT", "VIP_ELECTOR_HEALTH_UNIT"] {
        let host = own("").variable(variable, "a");
        assert_warns(&host, "health-unit", "is not read");
        assert_eq!(warnings(&host.argument("--health-unit=a").good()), "");
    }
}

#[test]
fn ignored_health_check_messages_match_snapshot() {
    let refusal = own("health-command: ! test -e /m\n  health-unit: ! a\n  health-url:")
        .argument("--health-port=1")
        .argument("--health-port=2")
        .refusal();
    let host = own("health-command: !test -e /m\n  check-id:\n  health-unit: a")
        .argument("--health-unit=c")
        .variable("VIP_HEALTH_PORT", "80");
    insta::assert_snapshot!("messages", format!("{refusal}\n{}", warnings(&host.good())));
}
