//! Applier: implements the `leave` command, which undoes `join` on this machine.
//!
//! If this machine runs an etcd member, it afterwards looks like a dead machine to the others. If
//! it runs no etcd member, it is also removed from its groups' lists of hosts, as by
//! `vip-elector retire`.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use vip_store::admin::Admin;
use vip_store::text::shell_word;

use super::certificates::Subject;
use super::files::{self, ETCD};
use super::retry::retry_briefly;
use super::system::{self, systemctl};
use super::{permissions, print_line};
use crate::daemon::store;
use crate::system::unit::{DAEMONS, Unit, show};
use crate::vip::fence::leftovers;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(is_forced: bool) -> anyhow::Result<()> {
    permissions::ensure_files_are_readable("leave")?;
    let groups = Vec::from_iter(system::installed_groups().into_keys());
    let added_host = system::certificate_subject()
        .ok()
        .filter(|_| !Path::new(files::SETTINGS).exists() && !system::has_data());
    // Stop the daemons before etcd, so that they can still hand over.
    let units = Vec::from_iter(
        groups
            .iter()
            .map(|group| files::unit(group))
            .chain(added_host.is_none().then(|| ETCD.to_owned())),
    );
    let of_groups = groups.iter().flat_map(|group| {
        [
            files::scripts_drop_in(group),
            files::local(group),
            files::configuration(group),
        ]
    });
    let of_etcd = [
        files::FIRST_START,
        files::DATA,
        files::DIRECTORY,
        files::DROP_IN,
        files::USER,
    ];
    let paths = Vec::from_iter(
        of_groups
            .chain(of_etcd.map(String::from))
            .filter(|path| Path::new(path).exists()),
    );
    if paths.is_empty() {
        print_line("this machine has not joined a site");
        return Ok(());
    }
    let consequence = match added_host {
        Some(_) => "The other machines continue without this host.",
        None => "Once half of the machines have left or are down, the VIP goes down.",
    };
    ensure!(
        is_forced && nix::unistd::geteuid().is_root(),
        "this would stop {}, and delete\n  {}\n\n{consequence} To proceed, run: sudo vip-elector leave --force",
        units.join(", "),
        paths.join("\n  ")
    );
    let _lock = system::lock()?;
    for unit in &units {
        systemctl(&["disable", "--now", unit])?;
    }
    if let Some(Subject { name, .. }) = &added_host
        && let Err(why) = retire(&groups).await
    {
        print_line(format!(
            "warning: cannot notify the other machines that this host is leaving: {why:#}\nif \
             they report this host as missing, run on one of them: sudo vip-elector retire {}",
            shell_word(name)
        ));
    }
    system::unmute(|_| true).await?;
    if let Err(why) = delete_fence() {
        print_line(format!(
            "warning: cannot delete vip-elector's nftables tables, so they remain until the next reboot: {why:#}"
        ));
    }
    permissions::release_config_files();
    if nix::unistd::User::from_name(ETCD)?.is_some()
        && let Err(why) = system::run("userdel", &[ETCD])
    {
        print_line(format!("warning: cannot delete the user {ETCD}: {why:#}"));
    }
    // Whether `userdel` also deletes the user's group depends on `login.defs`.
    if nix::unistd::Group::from_name(ETCD)?.is_some()
        && let Err(why) = system::run("groupdel", &[ETCD])
    {
        print_line(format!("warning: cannot delete the group {ETCD}: {why:#}"));
    }
    paths.iter().try_for_each(|path| system::remove(path))?;
    systemctl(&["daemon-reload"])?;
    system::clear_runtime_files()
}

/// Deletes the fence's nftables tables, unless another vip-elector service, not set up by `join`,
/// is still running.
fn delete_fence() -> anyhow::Result<()> {
    let units = show(&DAEMONS).map_err(|why| anyhow!(why))?;
    let is_stopped = |unit: &Unit| matches!(unit.get("ActiveState"), "inactive" | "failed");
    if units.iter().all(is_stopped) {
        ensure!(
            leftovers::delete_tables()?,
            "the tables still contain a VIP"
        );
    }
    Ok(())
}

/// Retires this host from its groups, and clears any drain. Must run before the host's TLS key is
/// deleted. Idempotent.
async fn retire(groups: &[String]) -> anyhow::Result<()> {
    for name in groups {
        let config = system::load_installed(name)?;
        let store = store::client(&config)?;
        for group in &config.groups {
            let (key, host) = (group.name(), &group.trigger_value);
            let forget = async || {
                store.resume_each(&[key], host, REQUEST_TIMEOUT).await?;
                store.retire(&[key], host, REQUEST_TIMEOUT).await
            };
            retry_briefly(async || forget().await.map_err(|failure| anyhow!(failure.message)))
                .await?;
            print_line(format!("{key}: {host} is retired"));
        }
    }
    Ok(())
}
