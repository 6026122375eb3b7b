//! Driver: the `init` command, which turns its flags into a `.join` file for each machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::Context;

use super::certificates::KeyPair;
use super::site::{ADDRESSES, FORMAT, JoinFile, Machine, Site};
use super::{
    files, init_changes, init_entries, init_groups, init_steps, print_line, refuse, system,
};
use crate::cli::setup::Init;

const CA_KEY: &str = "ca-key.pem";
const SITE: &str = "site.json";

pub(super) fn run(flags: &Init) -> anyhow::Result<()> {
    let (mut site, ca) = match &flags.update {
        Some(directory) => read_site(directory)
            .context("--update needs the ca directory written by the last init")?,
        None => new_site(flags.etcd_port)?,
    };
    let before = site.clone();
    let mut problems = add_machines(&mut site, flags);
    // Check the number of machines only if all of them parsed, so that a mistyped one is not also
    // reported as missing.
    let can_count = problems.is_empty();
    let (mut warnings, more) = init_groups::add(&mut site, flags, can_count);
    problems.extend(more);
    if can_count {
        problems.extend(site.shortage());
    }
    if !site.excess().is_empty() {
        return refuse(&[problems, site.excess()].concat());
    }
    // Validate before applying `--remove-ip` and `--change-ip`, which could hide that a new VIP
    // duplicates an old one.
    problems.extend(site.problems());
    // Set the current format version only after the validation above, which must see the version of
    // the `site.json` that `--update` loaded.
    site.set_format();
    site.assign_ports();
    record_host_changes(&mut site, flags);
    problems.extend(init_changes::make_all(&mut site, flags));

    let added = site
        .groups_since(&before)
        .filter(|_| flags.update.is_some());
    let added_groups = Vec::from_iter(added.map(|group| group.name.clone()));
    let mut written = vec![
        (flags.output.join("ca").join(CA_KEY), ca.to_pem()?.1),
        (
            flags.output.join("ca").join(SITE),
            serde_json::to_string_pretty(&site)? + "\n",
        ),
    ];
    for machine in site.all().filter(|machine| machine.problems().is_empty()) {
        let (certificate, key) = ca
            .issue(&machine.name, machine.address, flags.days)?
            .to_pem()?;
        let join = JoinFile {
            machine: machine.clone(),
            site: site.clone(),
            has_cluster: flags.update.is_some(),
            added_groups: added_groups.clone(),
            certificate,
            key,
        };
        problems.extend(configuration_problems(&join, &before, &mut warnings));
        problems.extend(init_entries::problems(&join, &before, flags));
        let path = flags.output.join(format!("{}.join", machine.name));
        written.push((path, serde_json::to_string_pretty(&join)? + "\n"));
    }
    if let Some((path, _)) = written
        .iter()
        .find(|(path, _)| path.symlink_metadata().is_ok())
    {
        problems.push(format!(
            "{} already exists, and init never overwrites files; choose a new directory with --output",
            path.display()
        ));
    }
    if written
        .iter()
        .any(|(_, text)| text.len() > vip_base::file::MAX_SIZE)
    {
        problems.push("the files would be too large for join; use fewer VIPs or hosts".to_owned());
    }
    refuse(&problems)?;
    let shared = shared_files(&site, &before, &flags.output, &mut warnings);
    create_all(&flags.output, &written, &shared)?;
    if !warnings.is_empty() {
        print_line(warnings.join("\n") + "\n");
    }
    print_line(init_steps::text(&before, &site, flags));
    Ok(())
}

fn new_site(etcd_port: u16) -> anyhow::Result<(Site, KeyPair)> {
    let mut random = [0; 8];
    openssl::rand::rand_bytes(&mut random)?;
    let token = format!("vip-elector-{:016x}", u64::from_be_bytes(random));
    let ca = KeyPair::new_ca(&token).context("creating the CA")?;
    let site = Site {
        format: FORMAT,
        token,
        etcd_port,
        machines: Vec::new(),
        further_hosts: Vec::new(),
        host_changes: BTreeMap::new(),
        changes: Vec::new(),
        shares_files: true,
        ca: ca.to_pem()?.0,
    };
    Ok((site, ca))
}

fn read_site(directory: &Path) -> anyhow::Result<(Site, KeyPair)> {
    let mut site: Site = system::read_json(&directory.join(SITE))?;
    let ca = KeyPair::from_pem(&site.ca, &system::read(&directory.join(CA_KEY))?)?.backdated()?;
    site.ca = ca.to_pem()?.0;
    Ok((site, ca))
}

/// Adds the machines named by flags to the site or, with `--update`, changes their IP addresses.
/// Returns the problems found.
fn add_machines(site: &mut Site, flags: &Init) -> Vec<String> {
    let mut problems = Vec::new();
    for name in &flags.remove_host {
        match site.further_hosts.iter().position(|host| host.name == *name) {
            Some(position) => drop(site.further_hosts.remove(position)),
            None => problems.push(format!("--remove-host {name}: no such host was added with --add-host; the machines of the first init run etcd, and can be replaced but not removed")),
        }
    }
    for (flag, all, is_witness) in [
        ("host", &flags.host, false),
        ("witness", &flags.witness, true),
    ] {
        for typed in all {
            let Some((name, address)) = name_and_address(flag, typed, &mut problems) else {
                continue;
            };
            if flags.update.is_none() {
                site.machines.push(Machine {
                    name: name.to_owned(),
                    address,
                    is_witness,
                    groups: Vec::new(),
                });
            } else if let Some(known) = site
                .all_mut()
                .find(|machine| machine.name == name && machine.is_witness == is_witness)
            {
                known.address = address;
            } else {
                problems.push(format!("the site has no {flag} {name}; to replace a machine, use the old machine's name, whatever the new hostname is; to add a host, use --add-host"));
            }
        }
    }
    for typed in &flags.add_host {
        if let Some((name, address)) = name_and_address("add-host", typed, &mut problems) {
            if site.all().any(|machine| machine.name == name) {
                problems.push(format!("--add-host {typed}: {name} is already in the site; choose another name, or change its IP address with --host"));
                continue;
            }
            let model = site.machines.iter().rfind(|machine| !machine.is_witness);
            site.further_hosts.extend(model.map(|model| Machine {
                name: name.to_owned(),
                address,
                ..model.clone()
            }));
        }
    }
    problems
}

fn record_host_changes(site: &mut Site, flags: &Init) {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let added = flags.add_host.iter();
    let added = added.filter_map(|typed| Some(typed.split_once('=')?.0));
    for name in flags.remove_host.iter().map(String::as_str).chain(added) {
        site.record_host_change(name, usize::try_from(now).unwrap_or_default());
    }
}

fn name_and_address<'a>(
    flag: &str,
    typed: &'a str,
    problems: &mut Vec<String>,
) -> Option<(&'a str, IpAddr)> {
    let parsed = typed
        .split_once('=')
        .and_then(|(name, address)| Some((name, address.parse().ok()?)));
    if parsed.is_none() {
        problems.push(format!(
            "--{flag} {typed}: expected NAME=ADDRESS, such as lb1=192.0.2.11"
        ));
    }
    parsed
}

/// Returns the path and text of a config file for each new group. `init` writes these into its
/// output directory, as the operator's master copies. The result is empty unless all machines use
/// identical config files.
///
/// A file that already exists is left out, with a warning if its content differs.
fn shared_files(
    site: &Site,
    before: &Site,
    output: &Path,
    warnings: &mut Vec<String>,
) -> Vec<(PathBuf, String)> {
    let mut shared = Vec::new();
    for group in site.groups_since(before).filter(|_| site.shares_files) {
        let path = output.join(format!("{ADDRESSES}/{}.yml", group.name));
        let text = files::shared_text(site, group);
        match path.symlink_metadata() {
            Err(_) => shared.push((path, text)),
            Ok(_) if system::read(&path).is_ok_and(|kept| kept == text) => {}
            Ok(_) => warnings.push(format!(
                "warning: {} already exists and was kept, but differs from the .join files; if \
                 it is correct, copy it to the machines; otherwise replace it with a machine's \
                 copy after join",
                path.display()
            )),
        }
    }
    shared
}

/// Validates a machine's groups, and checks that no VIP equals another VIP or a machine's IP
/// address.
///
/// `before` is the site before this `init --update`. Its machines' addresses count too, because a
/// machine that is given a new address may still have the old one.
fn configuration_problems(
    join: &JoinFile,
    before: &Site,
    warnings: &mut Vec<String>,
) -> Vec<String> {
    let mut taken = BTreeSet::from_iter(
        join.site
            .all()
            .chain(before.all())
            .map(|machine| machine.address),
    );
    let mut problems = Vec::new();
    for group in &join.machine.groups {
        match files::load(join, group) {
            Ok(config) => {
                // Only warn, because the hosts may have a permanent copy of the VIP.
                for found in config.vip_dependencies(|_, _| false) {
                    let warning = format!("warning: {found}");
                    if !warnings.contains(&warning) {
                        warnings.push(warning);
                    }
                }
                let addresses = config
                    .groups
                    .iter()
                    .flat_map(|group| &group.vips)
                    .map(|vip| vip.address);
                let twice = addresses.filter(|address| !taken.insert(*address));
                problems.extend(twice.map(|address| format!("{address} is already a machine's own IP address or another VIP; choose a free IP address")));
            }
            Err(more) => problems.extend(more),
        }
    }
    problems
}

/// Creates all files, or none if one fails. The `private` files get mode 0600. The `shared` ones
/// may contain a password too, but only their directory is private. They keep their mode when they
/// are copied to the machines, where the daemon could not read a file with mode 0600.
fn create_all(
    output: &Path,
    private: &[(PathBuf, String)],
    shared: &[(PathBuf, String)],
) -> anyhow::Result<()> {
    let for_shared = (!shared.is_empty()).then_some((ADDRESSES, 0o700));
    for (name, mode) in [("ca", 0o700)].into_iter().chain(for_shared) {
        let directory = output.join(name);
        let made = fs::DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(&directory);
        made.with_context(|| format!("creating {}", directory.display()))?;
    }
    let all = || private.iter().chain(shared);
    for (done, (path, text)) in all().enumerate() {
        let created =
            system::create_private(path, text).and_then(|file| match done < private.len() {
                true => Ok(()),
                false => file.set_permissions(fs::Permissions::from_mode(0o644)),
            });
        if let Err(error) = created {
            for (path, _) in all().take(done) {
                let _ = fs::remove_file(path);
            }
            return Err(error).with_context(|| format!("writing {}", path.display()));
        }
    }
    Ok(())
}
