//! Tests the configuration of Patroni mode, which accepts vip-manager's files, flags and
//! environment variables in all their formats.

use super::{Host, PEM_CA, PEM_CERTIFICATE, PEM_KEY, warnings};

const ADDRESS: &str = "ip: 10.9.0.5\nnetmask: 24\ninterface: bond0\n";

fn follower(name: &str, text: &str) -> Host {
    let host = Host::new().named("pg-a.example.org").argument("follow");
    host.file(name, text).argument(format!("--config={name}"))
}

fn with_keys(keys: &str) -> Host {
    follower("/etc/pg.yml", &format!("{ADDRESS}{keys}"))
}

/// Returns the effective settings as `check-config` prints them, without the comments that name
/// their sources.
fn settings(host: &Host) -> Vec<String> {
    let described = host.good().describe();
    let value = |line: &str| line.split("  #").next().unwrap().trim().to_owned();
    described.lines().map(value).collect()
}

#[track_caller]
fn assert_has(host: &Host, expected: &[&str]) {
    let settings = settings(host);
    for line in expected {
        assert!(
            settings.contains(&(*line).to_owned()),
            "{line} in {settings:#?}"
        );
    }
}

#[test]
fn all_config_formats_give_same_settings() {
    let pairs = [
        ("ip", "10.9.0.5"),
        ("netmask", "24"),
        ("interface", "bond0"),
        ("dcs-type", "consul"),
        ("dcs-endpoints", "http://10.9.0.1:8500"),
        ("trigger-key", "/db/main/leader"),
        ("trigger-value", "007"),
        ("retry-num", "2"),
    ];
    let variable = |key: &str| format!("VIP_{}", key.to_uppercase().replace('-', "_"));
    let lines =
        |line: &dyn Fn(&str, &str) -> String| pairs.map(|(key, value)| line(key, value)).concat();
    let json = lines(&|key, value| format!(",\"{key}\": \"{value}\""));
    let bare = || Host::new().argument("follow");
    let forms = [
        follower(
            "/pg.yaml",
            &lines(&|key, value| format!("{}: '{value}'\r\n", key.to_uppercase())),
        ),
        follower("/pg.json", &format!("{{{}}}", &json[1..])),
        follower(
            "/pg.toml",
            &lines(&|key, value| format!("{key} = \"{value}\"\n")),
        ),
        // The systemd unit always reads `NAME.yml`, which may be a symlink to a file in another
        // format.
        follower(
            "/pg.yml",
            &lines(&|key, value| format!("{key} = \"{value}\"\n")),
        ),
        follower(
            "/pg.yml",
            &lines(&|key, value| format!("# a comment\n{}=\"{value}\"\n", variable(key))),
        ),
        pairs.iter().fold(bare(), |host, (key, value)| {
            host.variable(&variable(key), value)
        }),
        pairs.iter().fold(bare(), |host, (key, value)| {
            host.argument(format!("--{key}={value}"))
        }),
    ];
    let yaml = follower("/pg.yml", &lines(&|key, value| format!("{key}: {value}\n")));
    assert_has(
        &yaml,
        &[
            "trigger-key: db/main/leader",
            "trigger-value: 007",
            "lock-delay: 4s",
        ],
    );
    for (number, form) in forms.iter().enumerate() {
        assert_eq!(settings(form), settings(&yaml), "form {number}");
        assert_eq!(warnings(&form.good()), "", "form {number}");
    }
}

#[test]
fn patroni_mode_defaults_match_vip_manager() {
    let etcd = [
        "dcs-type: etcd",
        "etcd-endpoints: http://127.0.0.1:2379",
        "trigger-value: pg-a.example.org",
    ];
    assert_has(&with_keys("trigger-key: /db/main/leader\n"), &etcd);
    let patroni = [
        "dcs-endpoints: http://127.0.0.1:8008",
        "trigger-key: /leader",
        "trigger-value: 200",
    ];
    assert_has(&with_keys("dcs-type: patroni\n"), &patroni);
}

#[test]
fn flag_overrides_variable_which_overrides_file() {
    let host = with_keys("trigger-key: /db/main/leader\ntrigger-value: file\n");
    let host = host.variable("VIP_TRIGGER_VALUE", "");
    assert_has(&host, &["trigger-value: file"]);
    let host = host.variable("VIP_TRIGGER_VALUE", "variable");
    assert_has(&host, &["trigger-value: variable"]);
    assert_has(
        &host.argument("--trigger-value=flag"),
        &["trigger-value: flag"],
    );
}

#[test]
fn legacy_names_work_and_warnings_give_current_names() {
    let text = "ip: 172.20.0.5\nmask: 0\niface: bond1\ntype: consul\nkey: /db/main/leader\nhost: old\ntrigger-value: new\n";
    let host = follower("/etc/pg.yml", text);
    assert_has(
        &host,
        &[
            "netmask: 16",
            "interface: bond1",
            "dcs-type: consul",
            "trigger-value: new",
        ],
    );
    let output = warnings(&host.good());
    for words in [
        "rename it to netmask",
        "rename it to interface",
        "rename it to dcs-type",
        "rename it to trigger-key",
        "the address class",
    ] {
        assert!(output.contains(words), "{words} in {output}");
    }
}

#[test]
fn etcd_certificate_settings_also_apply_in_patroni_mode() {
    let keys = "etcd-ca-file: /ca\netcd-cert-file: /cert\netcd-key-file: /key\netcd-user: reader\netcd-password: 00420042\n";
    for source in ["trigger-key: /db/main/leader\n", "dcs-type: patroni\n"] {
        let host = with_keys(&format!(
            "{source}dcs-endpoints: https://10.9.0.1:9000\n{keys}"
        ));
        assert!(host.refusal().contains("etcd-ca-file \"/ca\""), "{source}");
        let host = host
            .file("/ca", PEM_CA)
            .file("/cert", PEM_CERTIFICATE)
            .file("/key", PEM_KEY);
        let shown = settings(&host).join("\n");
        assert!(
            shown.contains("/cert") && !shown.contains("0042"),
            "{shown}"
        );
    }
}

#[test]
fn all_patroni_mode_config_errors_are_reported_together() {
    let text = "ip: 10.9.0.5\nnetmask: 255.255.0.0\ninterface: bond0\ndcs-type: patroni\ntrigger-value: pg-a\ninterval: soon\n\
                vip-elector:\n  preempt: true\n  lock-delay: 1s\n  peer-secret-file: /secret\n";
    insta::assert_snapshot!(
        follower("/etc/pg.yml", text)
            .file("/secret", "short")
            .refusal()
    );
}

#[test]
fn config_errors_suggest_the_correct_way_to_use_patroni() {
    let output = with_keys("dcs-type: zookeeper\ntrigger-key: /db/main/leader\n").refusal();
    assert!(output.contains("dcs-type: patroni"), "{output}");
    let output = Host::minimal("vip-elector:\n  patroni-url: http://127.0.0.1:8008\n").refusal();
    assert!(output.contains("follow"), "{output}");
}
