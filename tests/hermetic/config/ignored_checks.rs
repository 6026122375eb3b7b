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
    let said = warnings(&host.good());
    let is_it = |line: &str| line.starts_with(name) && line.contains(text);
    assert!(said.lines().any(is_it), "{name}, {text}: {said}");
}

#[test]
fn a_negation_is_refused_with_the_spelling_that_works() {
    for command in ["! test -e /m", "! grep -q 'a b' /m", "! false"] {
        let refusal = own(&format!("health-command: {command}")).refusal();
        let spelling = refusal.rsplit('`').nth(1).unwrap();
        let program = command.trim_start_matches("! ").replace('\'', "''");
        let config = own(&spelling.replace("COMMAND", &program)).good();
        assert_eq!(warnings(&config), "");
        assert_eq!(
            config.probe.unwrap().what,
            ProbeTarget::Command(command.to_owned())
        );
    }
}

#[test]
fn a_negation_is_refused_however_it_gets_into_a_check_or_a_hook() {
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
fn other_tags_warn_and_are_not_quoted() {
    for value in ["!test -e /m", "!/bin/check", "!!str a", "!vault |\n    a"] {
        assert_warns(
            &own(&format!("health-command: {value}")),
            "health-command",
            "tag",
        );
    }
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
fn an_empty_check_warns() {
    for (name, ..) in CHECKS {
        for value in ["", "''", "~", "null", "# a"] {
            assert_warns(&own(&format!("{name}: {value}")), name, "empty");
        }
        assert_warns(&own("").argument(format!("--{name}=")), name, "empty");
    }
    for value in ["[]", "','", "[a, '']", "a,,b"] {
        assert_warns(
            &own(&format!("health-unit: {value}")),
            "health-unit",
            "empty",
        );
    }
    assert_warns(&own("health-fall:"), "health-fall", "empty");
    let blank = own("health-command: ' '");
    assert_warns(&blank, "health-command", "empty");
    assert_eq!(blank.good().probe, None);
    assert_eq!(warnings(&own("health-command: cut -f2 /m -d,").good()), "");
}

#[test]
fn a_check_that_another_one_replaces_warns() {
    for (name, a, b) in CHECKS {
        let flag = |value| format!("--{name}={value}");
        let file = || own(&format!("{name}: {a}"));
        assert_warns(&file().argument(flag(b)), name, "is ignored");
        let twice = own("").argument(format!("-{name}")).argument(a);
        assert_warns(&twice.argument(flag(b)), name, "only the last");
        let mappings = own(&format!("{name}: {a}\nVIP-Elector:\n  {name}: {b}"));
        assert_warns(&mappings, name, "is ignored");
        let same = file().argument(flag(a)).argument(flag(a));
        assert_eq!(warnings(&same.good()), "");
        own(&format!("{name}: {a}\n  {name}: {b}")).refusal();
        own(&format!("{name}: {a}\nvip-elector: {{ttl: 10s}}")).refusal();
        Host::minimal(&format!("---\nvip-elector:\n  {name}: {a}")).refusal();
    }
}

#[test]
fn a_check_in_a_variable_warns_unless_a_flag_passes_it_on() {
    for variable in ["VIP_HEALTH_UNIT", "VIP_ELECTOR_HEALTH_UNIT"] {
        let host = own("").variable(variable, "a");
        assert_warns(&host, "health-unit", "is not read");
        assert_eq!(warnings(&host.argument("--health-unit=a").good()), "");
    }
}

#[test]
fn the_messages_say_what_to_write() {
    let refusal = own("health-command: ! test -e /m\n  health-unit: ! a").refusal();
    let host = own("health-command: !test -e /m\n  health-url:\n  health-unit: a")
        .argument("--health-unit=b")
        .argument("--health-unit=c")
        .variable("VIP_HEALTH_PORT", "80");
    insta::assert_snapshot!("messages", format!("{refusal}\n{}", warnings(&host.good())));
}
