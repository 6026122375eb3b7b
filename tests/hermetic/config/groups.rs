//! Tests of many groups: a directory of files, the options that each group may have, and several
//! addresses in one group.

use std::time::Duration;

use vip_core::vip::announce::Announcing;

use super::{Host, warnings};

const D: &str = "/etc/vip-elector/groups";

/// Returns a host with a directory of files.
fn with_directory(files: &[(&str, &str)]) -> Host {
    let host = Host::new().argument(format!("--config-dir={D}"));
    files.iter().fold(host, |host, (name, text)| {
        host.file(&format!("{D}/{name}"), format!("dcs-type: consul\n{text}"))
    })
}

#[test]
fn config_dir_yields_one_group_per_file_in_name_order() {
    let host = with_directory(&[
        ("20-b.yml", "trigger-key: b\n"),
        ("10-a.yaml", "trigger-key: a\n"),
        ("100.yml", "trigger-key: c\n"),
        (".hidden.yml", "trigger-key: hidden\n"),
        ("30.yml.dpkg-old", "trigger-key: old\n"),
        ("notes.txt", "no settings at all"),
        ("yml", "neither"),
    ]);
    let config = host.good();
    let keys: Vec<_> = config.groups.iter().map(|group| group.name()).collect();
    assert_eq!(keys, ["a", "c", "b"]);
    assert_eq!(config.directory.as_deref(), Some(D.as_ref()));

    let both = host
        .file("/etc/z.yml", "dcs-type: consul\ntrigger-key: z\n")
        .argument("--vip-manager-config=/etc/z.yml");
    assert_eq!(both.good().groups[0].name(), "z");
}

#[test]
fn config_dir_without_groups_is_accepted() {
    let config = with_directory(&[("README", "put groups here")]).good();
    assert_eq!(config.groups, []);
    assert_eq!(warnings(&config), "");
}

#[test]
fn file_options_apply_per_group_and_flags_apply_to_all() {
    let host = with_directory(&[
        (
            "a.yml",
            "trigger-key: a\nvip-elector: {ttl: 20s, lock-delay: 5s, check-id: web, liveness-ttl: 5s, priority: 7, \
             preempt: true, preempt-delay: 1s}\n",
        ),
        (
            "b.yml",
            "trigger-key: b\nvip-elector: {check-id: db, log-level: debug}\n",
        ),
    ]);
    let config = host.good();
    let [a, b] = config.groups.as_slice() else {
        panic!("two")
    };
    assert_eq!(a.session.ttl, Duration::from_secs(20));
    assert_eq!(b.session.ttl, Duration::from_secs(10));
    assert_eq!((a.priority, b.priority), (7, 0));
    assert_eq!(a.preempt_after, Some(Duration::from_secs(1)));
    assert_eq!(b.preempt_after, None);
    assert_eq!(b.session.check_id.as_deref(), Some("db"));
    assert_eq!(config.check_ids().len(), 2);
    insta::assert_snapshot!(config.describe());

    let config = host.argument("--ttl=30s").argument("--check-id=all").good();
    for group in &config.groups {
        assert_eq!(group.session.ttl, Duration::from_secs(30));
    }
    assert_eq!(config.check_ids(), ["all"].into());
}

#[test]
fn config_dump_explains_that_default_lock_delay_was_raised_for_many_vips() {
    let host = (1..=251).fold(with_directory(&[]), |host, number| {
        let text = format!("{{dcs-type: consul, trigger-key: v/{number}, ip: 192.168.7.{number}, netmask: 32, interface: bond0}}");
        host.file(&format!("{D}/{number}.yml"), text)
    });
    let shown = host.argument("--manage-vip").good().describe();
    let origin = |value| {
        shown
            .lines()
            .find(|line| line.contains(value))?
            .split("# ")
            .nth(1)
    };
    assert_eq!(
        origin(" lock-delay: 5s"),
        Some("default, raised for this many VIPs")
    );
    assert_eq!(origin(" ttl: 10s"), Some("default"));
}

#[test]
fn group_accepts_several_ipv4_and_ipv6_vips() {
    let text = "trigger-key: a\nip: 192.168.0.9\nnetmask: 24\ninterface: bond0\nvip-elector:\n  label: bond0:web\n  \
                addresses:\n  - 2001:db8::9\n  - {ip: 192.168.1.9, netmask: 24, interface: lo, label: lo}\n  - ip: \
                2001:db8:1::9\n    netmask: 64\n";
    let config = with_directory(&[("a.yml", text)])
        .argument("--manage-vip")
        .good();
    let vips = config.groups[0].vips.iter().map(ToString::to_string);
    assert_eq!(
        vips.collect::<Vec<_>>(),
        [
            "192.168.0.9/24 on bond0 as bond0:web",
            "2001:db8::9/128 on bond0",
            "192.168.1.9/24 on lo as lo",
            "2001:db8:1::9/64 on bond0",
        ]
    );
    insta::assert_snapshot!(config.describe());

    let unmanaged = with_directory(&[("a.yml", text)]).good();
    assert_eq!(unmanaged.groups[0].vips, []);
    assert_eq!(
        warnings(&unmanaged),
        "addresses (/etc/vip-elector/groups/a.yml line 9, key `vip-elector.addresses`) has no effect without manage-vip; \
         add that, or remove this setting\n"
    );
}

#[test]
fn announcement_settings_can_be_overridden_per_vip() {
    let text = "trigger-key: a\nip: 192.168.0.9\ninterface: bond0\nvip-elector:\n  announce-count: 2\n  \
                announce-refresh: 0s\n  addresses:\n  - 2001:db8::9\n  - {ip: 192.168.1.9, announce-count: 1, \
                announce-interval: 200ms, announce-refresh: 30s}\n";
    let config = with_directory(&[("a.yml", text)])
        .argument("--manage-vip")
        .good();
    let announcing = |count, interval, refresh: u64| Announcing {
        count,
        interval: Duration::from_millis(interval),
        refresh: Some(Duration::from_secs(refresh)).filter(|refresh| !refresh.is_zero()),
    };
    let vips = config.groups[0].vips.iter().map(|vip| vip.announcing);
    assert_eq!(
        vips.collect::<Vec<_>>(),
        [
            announcing(2, 1100, 0),
            announcing(2, 1100, 0),
            announcing(1, 200, 30)
        ]
    );
    insta::assert_snapshot!(config.describe());

    let unmanaged = with_directory(&[("a.yml", text)]).good();
    insta::assert_snapshot!(warnings(&unmanaged));
}

#[test]
fn missing_interface_in_one_of_several_groups_only_warns() {
    let host = with_directory(&[
        (
            "a.yml",
            "trigger-key: a\nip: 192.168.0.9\ninterface: bond0\n",
        ),
        (
            "b.yml",
            "trigger-key: b\nip: 192.168.0.10\ninterface: vlan7\n",
        ),
    ]);
    let config = host.argument("--manage-vip").good();
    insta::assert_snapshot!(warnings(&config));
}

/// Returns the warnings about a directory with a group for each of these keys.
fn warnings_of(keys: &[String]) -> String {
    warnings(&with_keys(keys).good())
}

/// Returns a host whose directory has a group for each of these keys.
fn with_keys(keys: &[String]) -> Host {
    let files: Vec<_> = keys
        .iter()
        .enumerate()
        .map(|(number, key)| (format!("{number}.yml"), format!("trigger-key: {key}\n")))
        .collect();
    let files: Vec<_> = files
        .iter()
        .map(|(name, text)| (name.as_str(), text.as_str()))
        .collect();
    with_directory(&files)
}

#[test]
fn too_many_groups_are_rejected_except_by_operator_commands() {
    let keys: Vec<_> = (0..10_001).map(|number| format!("vips/{number}")).collect();
    assert_eq!(with_keys(&keys[1..]).good().groups.len(), 10_000);
    let host = with_keys(&keys);
    let refusal = host.load().err().unwrap().to_string();
    assert!(
        refusal.starts_with("config-dir has 10001 groups, but the limit is 10000;"),
        "{refusal}"
    );
    let (config, problems) = host.usable().unwrap();
    assert_eq!(config.groups.len(), 10_001);
    assert_eq!(problems.unwrap().to_string(), refusal);
}

#[test]
fn more_than_2000_groups_cause_warning() {
    let keys: Vec<_> = (0..2_001).map(|number| format!("vips/{number}")).collect();
    assert_eq!(warnings_of(&keys[1..]), "");
    assert_eq!(
        warnings_of(&keys),
        "trigger-key is set for 2001 groups; with more than 2000, leaders lose their VIPs while Consul is unreachable, \
         and the default lock-delay is 10s\n"
    );
}

#[test]
fn more_than_500_ipv6_vips_cause_warning() {
    let group = |number: usize| {
        let text = format!(
            "trigger-key: v/{number}\nip: fd00::{number:x}\nnetmask: 128\ninterface: bond0\n"
        );
        (format!("{number}.yml"), text)
    };
    let files: Vec<_> = (1..=501).map(group).collect();
    let files = files
        .iter()
        .map(|(name, text)| (name.as_str(), text.as_str()));
    let files: Vec<_> = files.collect();
    let output = |files| warnings(&with_directory(files).argument("--manage-vip").good());
    assert_eq!(output(&files[1..]), "");
    assert_eq!(
        output(&files),
        "ip is set to 501 IPv6 VIPs; Linux is slow to refresh more than 500, so the default \
         lock-delay is 10s (tested with up to 2000 on one host)\n"
    );
}

#[test]
fn trigger_keys_under_many_prefixes_cause_warning() {
    let together: Vec<_> = (0..20)
        .map(|number| format!("service/vips/{number}"))
        .collect();
    assert_eq!(warnings_of(&together), "");
    let apart: Vec<_> = (0..9)
        .map(|number| format!("service/{number}/leader"))
        .collect();
    assert_eq!(warnings_of(&apart[..8]), "");
    insta::assert_snapshot!(warnings_of(&apart));
}

#[test]
fn operator_commands_skip_invalid_file_and_load_other_groups() {
    let good = ("a.yml", "trigger-key: a\n");
    let host = with_directory(&[good, ("b.yml", "trigger-key: b\ninterval: soon\n")]);
    let (config, left_out) = host.usable().unwrap();
    assert_eq!(config.groups.len(), 1);
    let left_out = left_out.unwrap().to_string();
    assert!(
        left_out.contains("b.yml") && left_out.lines().count() == 1,
        "{left_out}"
    );

    let (config, left_out) = with_directory(&[good]).usable().unwrap();
    assert_eq!((config.groups.len(), left_out.is_none()), (1, true));
    assert!(
        with_directory(&[("b.yml", "trigger-key: []\n")])
            .usable()
            .is_err()
    );
}

/// A dangling or inaccessible symlink must still be listed, or its group would appear to have been
/// removed.
#[test]
fn dangling_symlink_is_listed_as_config_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let at = |name: &str| directory.path().join(name);
    std::os::unix::fs::symlink("nowhere", at("a.yml")).expect("a link");
    std::fs::create_dir(at("b.yml")).expect("a directory");
    let listed = vip_elector::config::list_directory(directory.path());
    assert_eq!(listed.expect("a list"), [at("a.yml")]);
}
