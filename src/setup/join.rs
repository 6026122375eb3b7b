//! Driver: the `join` command. Every step is idempotent, so the command can be interrupted and run
//! again.
//!
//! Exit status 0 means only that this machine is set up. `status --check` tells whether the whole
//! site is ready.

use std::path::Path;

use anyhow::{Context, anyhow, ensure};

use super::etcd::Etcd;
use super::group::{Group, assign_ports};
use super::membership::{self, PeerResponse};
use super::retry::retry_briefly;
use super::services::{self, Services};
use super::site::JoinFile;
use super::system::{self, put, put_private, systemctl};
use super::verdict::verdict;
use super::vip_changes::Pending;
use super::{
    certificates, checks, compare, files, member, member_preflight, new_address, permissions,
    print_line, progress, refuse, removed_hosts, renumber, takeover, tombstones, with_rerun_advice,
};
use crate::cli::setup::Join;

pub(super) async fn run(file: &Path, flags: &Join) -> anyhow::Result<()> {
    let mut join = read(file)?;
    certificates::check(&join)?;

    join.has_cluster |= services::has_started_any();
    if let Some(root) = &flags.output {
        let (all, problems) = prepare(&join, flags, |_| true).await?;
        refuse(&problems)?;
        warn_of(&join, &all);
        return write_below(root, &join, &all);
    }
    permissions::ensure_files_are_readable("join")?;
    let etcd = Etcd::new(&join)?;
    let pending = Pending::find(&join)?;
    let mut services = Services::find(&join, &etcd, &pending).await;
    let installed = pending.installed_afterwards();
    let is_new = |group: &Group| match installed.get(&group.name) {
        None => services.installs(&group.name),
        Some(text) => {
            services.is_first_start(&group.name)
                && files::has_same_settings(text, &files::shared_text(&join.site, group))
        }
    };
    let (new, mut problems) = prepare(&join, flags, is_new).await?;
    let mut written = Vec::from_iter(new.iter().flat_map(|group| files::of_group(&join, group)));
    let is_copied = |path: &String| {
        installed
            .keys()
            .any(|name| files::configuration(name) == *path)
    };
    written.retain(|(path, _)| !is_copied(path) && !is_existing_local_file(path, &new));
    for (name, text) in installed.iter().filter(|(_, text)| files::is_shared(text)) {
        if services.is_first_start(name) && !new.iter().any(|group| group.name == *name) {
            written.extend(missing_companion_files(&join, flags, name, text));
            let loaded = system::load_for(&join, name, text, &written, true);
            problems.extend(loaded.err().iter().flat_map(lines));
        }
    }
    if join.is_member() {
        problems.extend(member_preflight::version(&join, &etcd, false).await);
    }
    problems.extend(checks::installation(&join, &new));
    let (of_changes, of_others) = tokio::join!(
        pending.problems(&etcd, &new),
        renumber::contradiction(&join, &etcd)
    );
    problems.extend(of_changes.into_iter().chain(of_others));
    let groups = join.machine.groups.iter();
    let wanted = groups.filter(|group| !services.is_skipped(&group.name));
    let wanted = wanted.flat_map(Group::with_entries);
    let of_keepalived = checks::keepalived(&join, wanted, &mut problems).await?;
    refuse(&problems)?;
    let _lock = system::lock()?;
    member::wait_for_first_start().await;
    let needs_quorum = if !join.is_member() {
        retry_briefly(async || etcd.check_quorum().await).await.map_err(|why| {
            anyhow!("nothing was changed: this host cannot use the site's etcd ({why}); open TCP port {} for this host, and run `sudo vip-elector status` on the other machines", join.site.etcd_port)
        })?;
        true
    } else {
        !system::has_data()
            && member::check_cluster(&join, &etcd, flags.first_time)
                .await
                .context("nothing was changed")?
    };
    if system::is_new_machine(&installed) && !system::has_data() {
        progress::reset_for_new_machine(&join, &etcd, needs_quorum)
            .await
            .context("nothing was changed")?;
    }

    new_address::wait_for_standby(&join, &etcd, &pending).await?;
    let concerns_all =
        system::certificate_subject().is_ok() || renumber::is_known_elsewhere(&join, &etcd).await;
    let is_first_time = flags.first_time && !system::has_data();
    if let Some(old) = renumber::old_address(&join) {
        renumber::leave_address(&join, &etcd, old).await?;
    }
    warn_of(&join, &new);
    services.report_skipped();
    services.record_started().map_err(with_rerun_advice)?;
    pending.apply().await.map_err(with_rerun_advice)?;
    install(&join, &written).map_err(with_rerun_advice)?;
    if join.is_member() && system::has_data() {
        member::resume(&join, &etcd).await?;
    } else if join.is_member() {
        member::start_without_data(&join, &etcd, is_first_time)
            .await
            .map_err(with_rerun_advice)?;
    }
    write_tombstones(&join, &etcd, &services, &pending, is_first_time)
        .await
        .map_err(with_rerun_advice)?;
    removed_hosts::update_drains(&join, &etcd).await;
    services.start(&join).map_err(with_rerun_advice)?;
    progress::publish(&join, &etcd, |group| services.is_skipped(group)).await;
    services.check_started()?;
    report(&join, &etcd, &services, &new, &of_keepalived).await?;
    if concerns_all {
        compare::join_files(&join, &etcd).await;
    }
    Ok(())
}

/// Writes a marker (tombstone) to etcd for each VIP that the operator has removed, so that a host
/// with an outdated config file does not add the VIP again.
///
/// A failed write normally causes only a warning, because etcd may lack a quorum until the next
/// machine joins.
///
/// It is an error if `join` is about to start a new group that reuses the name of a removed group.
/// The same write resets the old group's lock in etcd, which the new group would otherwise inherit.
async fn write_tombstones(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    services: &Services,
    pending: &Pending<'_>,
    is_first_time: bool,
) -> anyhow::Result<()> {
    // A witness must not record the VIP changes in etcd. It never holds a VIP, so `join` has not
    // validated the new VIPs here, and might yet reject them on the other hosts.
    if join.machine.is_witness {
        return Ok(());
    }
    let Err(why) = tombstones::write(join, etcd, pending.first()).await else {
        return Ok(());
    };
    for file in &join.machine.groups {
        let starts =
            !services.is_skipped(&file.name) && !system::is_active(&files::unit(&file.name));
        for Group { name, .. } in file.with_entries() {
            ensure!(
                !starts || is_first_time || tombstones::last_removal(join, name).is_none(),
                "cannot record in etcd that the group name {name} is in use again ({why}); run `sudo vip-elector status` to diagnose etcd"
            );
        }
    }
    print_line(format!(
        "warning: cannot record the removed VIPs in etcd ({why}); rerun this command when etcd \
         works. Until then, do not give a removed VIP to another server; a VIP that you have \
         added back stays down"
    ));
    Ok(())
}

fn read(file: &Path) -> anyhow::Result<JoinFile> {
    let mut join: JoinFile = system::read_json(file)?;
    refuse(&join.problems())?;
    assign_ports(&mut join.machine.groups, &[]);
    Ok(join)
}

/// Returns the groups to install, with their interfaces selected, and the problems found by the
/// preflight checks.
async fn prepare(
    join: &JoinFile,
    flags: &Join,
    is_new: impl Fn(&Group) -> bool,
) -> anyhow::Result<(Vec<Group>, Vec<String>)> {
    let mut new = join.machine.groups.clone();
    new.retain(is_new);
    if let Some(interface) = &flags.interface {
        new.iter_mut()
            .for_each(|group| group.set_interface(interface));
    }
    let mut problems = checks::network(join, &mut new).await?;
    problems.extend(
        new.iter()
            .flat_map(Group::with_entries)
            .flat_map(checks::scripts),
    );
    Ok((new, problems))
}

/// Returns whether `path` is an existing local override file of one of `groups`. It belongs to the
/// operator, and must not be overwritten.
fn is_existing_local_file(path: &str, groups: &[Group]) -> bool {
    groups.iter().any(|group| files::local(&group.name) == path) && Path::new(path).exists()
}

/// Returns the host-specific files that still need to be installed for the group `name`, after the
/// operator has copied its shared config file, with the content `text`, to this machine.
///
/// These can be a systemd drop-in, and a config file with this host's own settings, such as the
/// priority imported from keepalived.
fn missing_companion_files(
    join: &JoinFile,
    flags: &Join,
    name: &str,
    text: &str,
) -> Vec<files::File> {
    let Some(mut group) = join
        .machine
        .groups
        .iter()
        .find(|group| group.name == name)
        .cloned()
    else {
        return Vec::new();
    };
    // Leave out the overrides of entries that the operator has since removed from the file.
    if let Some(config) = files::load_shared(join, name, text) {
        let kept = Vec::from_iter(
            config
                .groups
                .iter()
                .filter_map(|group| group.entry.as_ref()),
        );
        group.entries.retain(|entry| kept.contains(&&entry.name));
    }
    if let Some(interface) = &flags.interface {
        group.set_interface(interface);
    }
    let mut all = files::of_group(join, &group);
    all.retain(|(path, _)| !Path::new(path).exists());
    all
}

fn lines(error: &anyhow::Error) -> Vec<String> {
    format!("{error:#}").lines().map(str::to_owned).collect()
}

fn warn_of(join: &JoinFile, groups: &[Group]) {
    if let Some(warning) = checks::kernel(join, groups) {
        print_line(warning);
    }
    for group in groups {
        for warning in &group.warnings {
            print_line(format!("warning: {}", vip_store::text::printable(warning)));
        }
        if group.runs_as_root {
            print_line(format!(
                "warning: [root] {} runs as root and without a sandbox, because its config has commands; if you remove them all, delete {}",
                files::unit(&group.name),
                files::scripts_drop_in(&group.name)
            ));
        }
    }
}

fn write_below(root: &Path, join: &JoinFile, groups: &[Group]) -> anyhow::Result<()> {
    let first_start =
        (!join.has_cluster).then(|| (files::FIRST_START.to_owned(), membership::new_cluster(join)));
    let changes = &join.site.changes;
    let all = [files::user()]
        .into_iter()
        .chain(join.is_member().then(|| files::settings(join)))
        .chain(first_start)
        .chain((!changes.is_empty()).then(|| files::changes(changes)))
        .chain([files::machine(join)])
        .chain(files::access(join));
    for (path, text) in all.chain(groups.iter().flat_map(|group| files::of_group(join, group))) {
        let mode = if path == files::KEY { 0o600 } else { 0o644 };
        let path = root.join(path.trim_start_matches('/'));
        system::write(&path, &text, mode, None)?;
        print_line(format!("wrote {}", path.display()));
    }
    Ok(())
}

fn install(join: &JoinFile, of_groups: &[files::File]) -> anyhow::Result<()> {
    put(&files::user())?;
    system::run("systemd-sysusers", &[files::USER])?;
    if join.is_member() && !Path::new(files::SETTINGS).exists() {
        put(&files::settings(join))?;
    }
    put(&files::machine(join))?;
    let put_new = |file: &files::File| match file.0 == files::KEY || file.0.ends_with(".yml") {
        true => put_private(file),
        false => put(file),
    };
    files::access(join).iter().try_for_each(put_new)?;
    let installed = system::installed_groups().into_iter();
    for (name, text) in installed.filter(|(_, text)| !files::is_shared(text)) {
        let path = files::configuration(&name);
        match files::with_endpoints(join, &text) {
            Some(text) => put(&(path, text))?,
            None => print_line(format!(
                "warning: dcs-endpoints in {path} was edited manually, so join no longer updates it"
            )),
        }
    }
    of_groups.iter().try_for_each(put_new)?;
    permissions::protect_config_files()?;
    systemctl(&["daemon-reload"])
}

/// Prints the remaining steps or, once all machines have joined, the failover verdict. A verdict
/// for a half-installed site would only be a false alarm.
async fn report(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    services: &Services,
    new: &[Group],
    of_keepalived: &[&Group],
) -> anyhow::Result<()> {
    let absent = join
        .others()
        .zip(etcd.query_member_lists().await)
        .filter_map(|(machine, response)| match response {
            PeerResponse::Members(_) => None,
            PeerResponse::Closed => Some(machine.name.clone()),
            PeerResponse::Unknown(why) => Some(why),
        });
    let absent = Vec::from_iter(absent);
    let is_complete = absent.is_empty();
    let is_ahead = is_complete && compare::is_ahead(join, etcd, new).await;
    if is_complete && !is_ahead && takeover::prepare(join, etcd, of_keepalived).await? {
        return Ok(());
    }
    if is_complete {
        let mut differences = compare::addresses(join, etcd, services).await;
        let (risks, notes) = compare::settings(services).await;
        differences.extend(risks);
        if !differences.is_empty() {
            differences.iter().for_each(print_line);
        } else if is_ahead {
            print_line(
                "This machine is set up for the new VIP, and waits for the others to join with their new files.",
            );
        } else if services.can_be_ready() {
            print_line(
                "this machine is set up, and etcd runs on the others; checking that failover is ready",
            );
            print_line(verdict(join).await);
        } else {
            print_line(
                "all machines have joined; a group was not started on this machine (see the note above)",
            );
        }
        compare::groups(join, etcd, services).await;
        notes.iter().for_each(print_line);
    } else {
        print_line(format!(
            "This machine is set up, and waits for {} to join.",
            absent.join(" and ")
        ));
    }
    if !of_keepalived.is_empty() {
        takeover::print_wait_instructions();
    }
    Ok(())
}

#[cfg(test)]
mod tests;
