use std::collections::BTreeMap;
use std::path::Path;

use super::row::Reload;
use super::*;
use crate::cli;
use crate::config::{Config, Sources, load};

/// Texts of which each option that a reload cannot change takes at least two.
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

/// Returns the configuration in which an option has this value, if that is valid.
fn with(name: &str, value: &str) -> Option<Config> {
    let mut own = BTreeMap::from([
        (MANAGE_VIP.name, "true"),
        (PREEMPT.name, "true"),
        (CHECK_ID.name, "web"),
    ]);
    own.insert(name, value);
    let file = format!(
        "{{dcs-type: consul, trigger-key: k, ip: 192.0.2.10, netmask: 24, interface: eth0, vip-elector: {own:?}}}"
    );
    let arguments = ["vip-elector", VIP_MANAGER_CONFIG.flag, "/a.yml"];
    let sources = Sources {
        environment: &|_| None,
        read: &|path| match path == Path::new("/a.yml") {
            true => Ok(file.clone().into_bytes()),
            false => Err(std::io::ErrorKind::NotFound.into()),
        },
        list: &|_| Ok(Vec::new()),
        interface_exists: &|_| true,
        networks: &[],
        host_name: "web1",
    };
    load(&cli::parse(arguments.map(Into::into)).unwrap(), &sources).ok()
}

/// `change.rs` compares the fields by hand, and could leave one out.
#[test]
fn a_reload_does_with_each_option_what_its_row_says() {
    for row in ROWS {
        let (name, words, reload) = (row.name, row.words, row.reload);
        let values = words.iter().chain(&VALUES);
        let mut valid = values.filter_map(|value| with(name, value));
        let (Some(before), Some(after)) = (valid.next(), valid.next()) else {
            assert_eq!(reload, Reload::Applies, "{name} needs two of VALUES");
            continue;
        };
        let of_process = before.restart_for(&after);
        let of_group = before.groups[0].starts_over_for(&after.groups[0]);
        let found = (!of_process.is_empty(), !of_group.is_empty());
        match reload {
            Applies => assert_eq!(found, (false, false), "{name}"),
            RestartsGroup(_) => assert_eq!(found, (false, true), "{name}"),
            NeedsRestart(_) => assert!(found.0, "{name}"),
        }
    }
}

#[test]
fn a_value_is_named_by_the_word_of_its_row() {
    fn same<T: Copy>(option: &OwnOption<T>, name: fn(T) -> &'static str) {
        let names: Vec<_> = option.meanings.iter().copied().map(name).collect();
        assert_eq!(names, option.words);
    }
    same(&CHECK_MODE, CheckMode::name);
    same(&KERNEL_LEASE, KernelLease::name);
}
