use std::collections::BTreeMap;

use super::*;
use crate::config::{Config, Flags, Sources, load};

/// Sample values. Every option that a reload cannot change must accept at least two of them, or of
/// its own keywords.
const VALUES: [&str; 15] = [
    "true",
    "false",
    "1s",
    "2s",
    "4s",
    "20s",
    "30s",
    "5",
    "6",
    "eth0:a",
    "eth0:b",
    "192.0.2.11:9000",
    "192.0.2.12:9000",
    "192.0.2.11",
    "192.0.2.12",
];

/// Loads a test configuration in which the option `name` is set to `value`; `None` if that is
/// invalid.
fn with(name: &str, value: &str) -> Option<Config> {
    let mut own = BTreeMap::from([
        (MANAGE_VIP.name, "true"),
        (PREEMPT.name, "true"),
        (CHECK_ID.name, "web"),
    ]);
    // A group that the shared file turns off ceases to exist, so set that option in the local file.
    match name == ENABLED.name {
        true => own.insert(MACHINE_FILE.name, "/machine.yml"),
        false => own.insert(name, value),
    };
    let file = format!(
        "{{dcs-type: consul, trigger-key: k, ip: 192.0.2.10, netmask: 24, interface: eth0, vip-elector: {own:?}}}"
    );
    let mut flags = Flags::default();
    flags.vip_manager_config.push("/a.yml".into());
    let sources = Sources {
        environment: &|_| None,
        read: &|path| match path.to_str() {
            Some("/a.yml") => Ok(file.clone().into_bytes()),
            Some("/local/a.yml") => Ok(format!("vip-elector: {{{name}: {value}}}").into_bytes()),
            Some("/machine.yml") => Ok(b"trigger-value: web1".to_vec()),
            _ => Err(std::io::ErrorKind::NotFound.into()),
        },
        list: &|_| Ok(Vec::new()),
        interface_exists: &|_| true,
        networks: &[],
        host_name: "web1",
    };
    load(&flags, &sources).ok()
}

/// Guards against a table row that reads the wrong `Group` field, and against an option missing
/// from the hand-written comparisons in `change.rs`.
#[test]
fn reload_behaviour_of_each_option_matches_option_table() {
    for row in ROWS {
        let (name, reload) = (row.name, row.reload);
        let flag = flags().find(|flag| flag.name == name);
        let words = flag.map_or(&[][..], |flag| flag.words);
        let values = words.iter().chain(&VALUES);
        let mut valid = values.filter_map(|value| with(name, value));
        let (Some(before), Some(after)) = (valid.next(), valid.next()) else {
            assert_eq!(reload, Reload::Applies, "{name} needs two of VALUES");
            continue;
        };
        let of_process = before.restart_for(&after);
        let of_group = before.groups[0].changes_needing_restart(&after.groups[0]);
        let found = (!of_process.is_empty(), !of_group.is_empty());
        match reload {
            Applies => assert_eq!(found, (false, false), "{name}"),
            RestartsGroup(_) => assert_eq!(found, (false, true), "{name}"),
            NeedsRestart(_) => assert!(found.0, "{name}"),
        }
    }
}

#[test]
fn enum_names_match_keywords_in_option_table() {
    fn same<T: Copy>(option: &OwnOption<T>, name: fn(T) -> &'static str) {
        for word in option.syntax.words {
            assert_eq!((option.syntax.parse)(word).ok().map(name), Some(*word));
        }
    }
    same(&CHECK_MODE, CheckMode::name);
    same(&KERNEL_LEASE, KernelLease::name);
}

#[test]
fn every_default_shown_in_help_is_valid_input() {
    let defaults = flags().filter_map(|flag| Some((flag.name, (flag.default)()?)));
    let defaults = Vec::from_iter(defaults);
    assert!(defaults.len() > 25, "{defaults:?}");
    for (name, default) in defaults {
        assert!(with(name, &default).is_some(), "{name}: {default}");
    }
}
