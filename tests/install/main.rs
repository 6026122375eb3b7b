//! Installs, upgrades, removes and purges the deb and rpm packages in a temporary root, and checks
//! them with lintian, mandoc and rpm. The tests need Linux namespaces and a Debian host, with
//! network access on the first run to download those tools.
#![expect(
    clippy::unwrap_used,
    reason = "all of this is test code, though not below `#[test]`"
)]

mod build;
mod deb;
mod old_daemon;
mod renewal;
mod root;
mod rpm;
mod site;
mod tools;
mod upgrade;

use std::process::ExitCode;

use libtest_mimic::{Failed, Trial};
use vip_lab::parts::Part;

use crate::build::Builder;
use crate::root::Root;

/// A test function, which gets its own temporary root file system.
type Test = fn(&Root, &Builder) -> Result<(), String>;

const TESTS: [(&str, Test); 7] = [
    (
        "deb_is_reproducible_and_passes_package_checks",
        deb::has_no_fault,
    ),
    (
        "deb_is_installed_and_purged_without_a_trace",
        deb::comes_and_goes,
    ),
    (
        "rpm_is_installed_and_removed_without_a_trace",
        rpm::comes_and_goes,
    ),
    (
        "upgrade_skips_restart_if_daemon_would_fail_to_start_again",
        upgrade::checks_first,
    ),
    ("upgrade_keeps_vip_with_custom_unit", upgrade::custom_unit),
    (
        "upgrade_leaves_daemons_before_0_9_running",
        old_daemon::relabelled,
    ),
    (
        "renewed_credentials_are_applied_without_moving_vips",
        renewal::keeps_the_addresses,
    ),
];

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1).peekable();
    if arguments.peek().is_some_and(|first| first == build::PACK) {
        return vip_pack::command::main(arguments);
    }
    // Fetch the tools before entering the sandbox, which has no network.
    let ready = match std::env::args().any(|argument| argument == "--list") {
        true => Err("not asked to run".to_owned()),
        false => tools::fetch().and_then(|tools| Ok((tools, build::daemon()?))),
    };
    let trial = |(name, test): (&str, Test)| {
        let ready = ready.clone();
        Trial::test(name, move || {
            let (tools, daemon) = ready.map_err(Failed::from)?;
            let root = Root::new(&tools)?;
            Ok(test(&root, &Builder { daemon })?)
        })
    };
    let with_package = |variable: &str, name, test| {
        trial((name, test))
            .with_kind(format!("needs ${variable}"))
            .with_ignored_flag(std::env::var_os(variable).is_none())
    };
    let trials = TESTS.map(trial).into_iter().chain([
        with_package(
            upgrade::RELEASED,
            "upgrade_from_released_package_keeps_vip",
            upgrade::from_released as Test,
        ),
        with_package(
            old_daemon::OLD_DEB,
            "upgrade_leaves_daemons_of_old_release_running",
            old_daemon::old_release,
        ),
    ]);
    vip_lab::runner::main(
        &[Part::Nspawn, Part::Consul, Part::Etcd, Part::Etcdctl],
        trials.collect(),
    )
}
