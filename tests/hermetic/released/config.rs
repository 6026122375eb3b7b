//! Tests that the configuration files of every release, handwritten or installed by `join`, keep
//! their meaning.

use serde_json::Value;
use vip_elector::config::Config;

use super::release::{
    EARLY_V0_6, EARLY_V0_7, Release, V0_1, V0_2, V0_3, V0_4, V0_5, V0_7, V0_8, V0_9, V0_10,
};
use crate::config::Host;

#[test]
fn options_of_earlier_releases_keep_their_values() {
    for name in [
        "every-option",
        "older-names",
        "other-options",
        "etcd-options",
        "follower-options",
        "new-options",
    ] {
        for release in Release::all_with(&format!("{name}.yml")) {
            let [file, then] = ["yml", "txt"].map(|kind| release.text(&format!("{name}.{kind}")));
            let host = match name {
                "follower-options" => Host::new()
                    .argument("follow")
                    .argument("--config=/pg.yml")
                    .file("/pg.yml", file),
                _ => Host::with_file(file),
            };
            let now = with_credentials(host).good().describe();
            // The samples omit the comment that gives each value's origin.
            let now = Vec::from_iter(now.lines().map(without_origin));
            let missing = then
                .lines()
                // The default is `auto` since 0.10, and no sample's file sets `false`.
                .filter(|line| *line != "give-up-when-unreachable: false")
                .filter(|line| !now.contains(line) && !changed_defaults(release).contains(line));
            assert_eq!(
                Vec::from_iter(missing),
                [""; 0],
                "{release:?} {name}: {now:#?}"
            );
        }
    }
}

/// All groups have the same options, so this test also compares the order of the lines.
#[test]
fn entries_under_groups_keep_their_own_and_inherited_values() {
    for release in Release::all_with("groups.yml") {
        let config = Host::with_file(release.text("groups.yml")).good();
        assert_eq!(config.groups.len(), 3);
        let described = config.describe();
        let mut now = described.lines().map(without_origin);
        for line in release.text("groups.txt").lines() {
            assert!(now.any(|now| now == line), "{line} in {described}");
        }
    }
}

fn without_origin(line: &str) -> &str {
    line.split("  #").next().unwrap_or_default().trim_end()
}

/// Returns the lines of a release's `check-config` whose defaults were later changed on purpose.
fn changed_defaults(release: Release) -> &'static [&'static str] {
    match release {
        // vip-manager may need 1 s to notice a change, so that lock-delay allowed a split brain.
        // More frequent heartbeats detect a dead host earlier.
        V0_1 => &["  lock-delay: 1s", "peer-interval: 100ms"],
        // The default is `auto` since 0.4.
        V0_2 | V0_3 => &["probe-before-takeover: 0s"],
        _ => &[],
    }
}

/// Adds the certificates and secrets that the samples name.
fn with_credentials(mut host: Host) -> Host {
    for (name, text) in [
        ("ca.pem", include_str!("../../pki/ca.pem")),
        ("client.pem", include_str!("../../pki/client.pem")),
        ("key.pem", include_str!("../../pki/key.pem")),
        ("cas/ca.pem", include_str!("../../pki/ca.pem")),
        ("token", "secret\n"),
        ("peer-secret", "a-throw-away-sample-secret\n"),
        ("auth", "user:secret\n"),
    ] {
        host = host.file(&format!("/etc/vip-elector/{name}"), text);
    }
    host
}

/// Loads a group from the files that `join` installed below the sample directory `root`. `join`
/// names the machine's `.join` file, which supplies the certificates that a sample leaves out.
fn load_installed(release: Release, root: &str, join: &str, group: &str) -> Config {
    let join: Value = release.json(join);
    let mut host = Host::new().argument(format!("--config=/etc/vip-elector/{group}.yml"));
    for (name, fallback) in [
        (format!("{group}.yml"), None),
        (format!("local/{group}.yml"), None),
        ("etcd/machine.yml".to_owned(), None),
        ("etcd/ca.pem".to_owned(), join["site"]["ca"].as_str()),
        ("etcd/cert.pem".to_owned(), join["certificate"].as_str()),
        ("etcd/key.pem".to_owned(), join["key"].as_str()),
    ] {
        let path = format!("/etc/vip-elector/{name}");
        let sample = format!("{root}{path}");
        if release.path(&sample).exists() {
            // `Host` has no interface `eth0`.
            let mut text = release.text(&sample).replace(": eth0", ": bond0");
            if text.contains("machine-file:") && !text.contains("\ninterface:") {
                text += "interface: bond0\n";
            }
            host = host.file(&path, text);
        } else if let Some(pem) = fallback {
            host = host.file(&path, pem);
        }
    }
    host.good()
}

/// Each row lists a release, the machine's sample directory, its `.join` file, a group, that
/// group's number of VIPs, and settings that `check-config` must show.
#[test]
fn files_installed_by_join_keep_their_meaning() {
    let (witness, reclaims) = ("witness: true", "reclaim-after: 5s");
    #[rustfmt::skip]
    let samples: &[(_, _, _, _, _, &[&str])] = &[
        (V0_4, "setup/lb1", "setup/lb1.join", "vip", 2, &["witness: false"]),
        (V0_4, "setup/arb", "setup/arb.join", "vip", 2, &[witness]),
        (V0_4, "setup/arb", "setup/arb.join", "db", 1, &[witness]),
        (V0_5, "setup/lb1", "setup/lb1.join", "vip", 2, &[reclaims, "priority: 150"]),
        (V0_5, "setup/lb3", "setup/lb3.join", "vip", 2, &[reclaims]),
        (EARLY_V0_6, "lb1", "lb1.join", "vip", 1, &["ip: 10.77.0.102"]),
        (EARLY_V0_7, "a", "a.join", "vip", 1, &["peer-listen: 10.77.0.11:8547"]),
        (V0_7, "setup/b", "setup/b.join", "vip", 1, &["priority: 100", "health-unit: web.service"]),
        (V0_7, "setup/c", "setup/c.join", "vip", 1, &[witness, "peer-listen: 10.77.0.13:8547"]),
        (V0_8, "setup/lb1", "setup/lb1.join", "vip", 2, &[reclaims, "priority: 150"]),
        (V0_8, "setup/arb", "setup/arb.join", "vip", 2, &[witness]),
        (V0_8, "setup/lb3", "setup/later/lb3.join", "vip", 2, &["peer-listen: 10.77.0.14:8547"]),
        (V0_9, "setup/lb1", "setup/lb1.join", "vip", 2, &[reclaims, "priority: 150"]),
        (V0_9, "setup/arb", "setup/arb.join", "vip", 2, &[witness]),
        (V0_9, "setup/lb3", "setup/later/lb3.join", "vip", 2, &["peer-listen: 10.77.0.14:8547"]),
        (V0_10, "setup/lb1", "setup/lb1.join", "vip", 2, &[reclaims, "priority: 150"]),
        (V0_10, "setup/arb", "setup/arb.join", "vip", 2, &[witness]),
        (V0_10, "setup/lb3", "setup/later/lb3.join", "vip", 2, &["peer-listen: 10.77.0.14:8547"]),
    ];
    for &(release, root, join, name, vips, settings) in samples {
        let config = load_installed(release, root, join, name);
        let group = &config.groups[0];
        assert_eq!(group.name(), format!("vip/{name}"));
        assert_eq!(group.trigger_value, root.trim_start_matches("setup/"));
        assert_eq!(group.vips.len(), vips, "{release:?} {root}");

        let described = config.describe();
        let lines = Vec::from_iter(described.lines().map(|line| without_origin(line).trim()));
        for setting in settings {
            assert!(
                lines.contains(setting),
                "{release:?} {root}: {setting} in {lines:#?}"
            );
        }
        // A witness ignores the health checks in a config file that all machines share.
        let has_check = lines.iter().any(|line| line.starts_with("health-"));
        assert!(!(has_check && settings.contains(&witness)), "{lines:#?}");
    }
}

#[test]
fn entry_installed_by_join_keeps_its_key_vip_and_local_priority() {
    let config = load_installed(V0_10, "setup/groups/lb1", "setup/groups/lb1.join", "api");
    let described = config.describe();
    let lines = described.lines().map(|line| without_origin(line).trim());
    let names = ["trigger-key:", "ip:", "priority:"];
    let lines = lines.filter(|line| names.iter().any(|name| line.starts_with(name)));
    assert_eq!(
        Vec::from_iter(lines),
        [
            "trigger-key: vip/api",
            "ip: 10.77.0.100",
            "priority: 150",
            "trigger-key: vip/web",
            "ip: 10.77.0.101",
            "priority: 120",
        ]
    );
}

#[test]
fn shared_file_of_init_is_installed_unchanged() {
    for (release, machine) in [
        (V0_7, "b"),
        (V0_7, "c"),
        (V0_8, "lb1"),
        (V0_8, "arb"),
        (V0_9, "lb1"),
        (V0_9, "arb"),
        (V0_10, "lb1"),
        (V0_10, "arb"),
    ] {
        let installed = release.text(&format!("setup/{machine}/etc/vip-elector/vip.yml"));
        assert_eq!(installed, release.text("setup/addresses/vip.yml"));
    }
    let installed = V0_10.text("setup/groups/lb1/etc/vip-elector/api.yml");
    assert_eq!(installed, V0_10.text("setup/groups/addresses/api.yml"));
}
