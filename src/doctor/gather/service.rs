//! Applier: finds the systemd unit that uses this configuration, and tests whether the unit's user
//! can open the configured files.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};

use nix::unistd::{Group, Uid, User, getgrouplist};

use crate::cli::FOLLOWER_FILES;
use crate::config::{Config, ProbeTarget, local_file};
use crate::doctor::host;
use crate::doctor::service::{Obstacle, ServiceFacts, StoreDependency};
use crate::process::privileges::FileRights;
use crate::system::unit::{DAEMONS, Unit, has_systemd, show};

/// The user and group ID used to simulate `DynamicUser=yes`. It is the last ID in systemd's dynamic
/// range, and should own no files.
const DYNAMIC_ID: u32 = 65_519;

/// Collects the facts about the systemd unit. Call this while no other thread is working.
pub(in crate::doctor) fn gather(config: &Config, host: &host::HostFacts) -> ServiceFacts {
    let daemon = host.daemon();
    let unit = find_unit(config, daemon);
    let known = unit.as_ref().ok().and_then(Option::as_ref);
    let mut files = config.named_files();
    let of_groups = config.groups.iter().map(|group| &group.file);
    files.extend(of_groups.map(|file| ("config", file.clone())));
    let rights = match daemon {
        Some(pid) => FileRights::of(pid).ok(),
        None => known.and_then(Unit::rights),
    };
    let try_all = || {
        let closed = files.iter().filter_map(|(option, file)| {
            let obstacle = match fs::File::open(file) {
                Err(error) if error.kind() == ErrorKind::PermissionDenied => Obstacle::Permissions,
                _ if known.is_some_and(|unit| unit.hides(file)) => Obstacle::Sandbox,
                _ => return None,
            };
            Some((*option, file.display().to_string(), obstacle))
        });
        closed.collect()
    };
    let own = Uid::effective();
    let closed_files = match rights {
        _ if files.is_empty() || daemon.is_none() && known.is_none() => Some(Vec::new()),
        // Try to open the files as the service's user, but only if we are root or already that
        // user. Otherwise a systemd sandbox could kill this process for trying to switch users.
        Some(rights) if own.is_root() || rights.user().0 == own.as_raw() => {
            rights.during(try_all).ok()
        }
        Some(_) | None => None,
    };
    let companion = known
        .filter(|_| !config.manage_vip)
        .and_then(|_| Unit::named("vip-manager.service"));
    let units = known.into_iter().chain(&companion);
    ServiceFacts {
        is_private: config.wording().is_private,
        exposed_files: exposed_files(config),
        never_restarts: known.is_some_and(|unit| unit.get("Restart") == "no"),
        kills_hooks: config.has_hooks()
            && known.is_some_and(|unit| unit.get("KillMode") == "control-group"),
        ties: units.flat_map(Unit::ties).collect(),
        unit: unit.map(|unit| unit.map(|found| (found.get("Id").to_owned(), found.is_enabled()))),
        unreadable_files: closed_files,
    }
}

/// Returns the world-readable config files of a site of `init`, if they may contain a password.
fn exposed_files(config: &Config) -> Vec<String> {
    let may_have_secret = config.has_hooks() || config.checks().into_iter().any(may_contain_secret);
    if !config.wording().is_private || !may_have_secret {
        return Vec::new();
    }
    let groups = config.groups.iter();
    let files = groups.flat_map(|group| [group.file.clone(), local_file(&group.file)]);
    BTreeSet::from_iter(files)
        .into_iter()
        .filter(|file| file.metadata().is_ok_and(|about| about.mode() & 0o004 != 0))
        .map(|file| file.display().to_string())
        .collect()
}

fn may_contain_secret(check: &ProbeTarget) -> bool {
    match check {
        ProbeTarget::Command(_) => true,
        ProbeTarget::Url(url) => url.query().is_some(),
        ProbeTarget::All(checks) => checks.iter().any(may_contain_secret),
        ProbeTarget::Unit(_)
        | ProbeTarget::Port(_)
        | ProbeTarget::Interface(_)
        | ProbeTarget::LocalPort(_) => false,
    }
}

/// Returns the unit of the running daemon, or else the one that would read this configuration.
fn find_unit(config: &Config, daemon: Option<u32>) -> Result<Option<Unit>, String> {
    if !has_systemd() {
        return Ok(None);
    }
    if let Some(pid) = daemon {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        let Some(name) = groups
            .split(['/', '\n'])
            .rfind(|part| part.ends_with(".service"))
        else {
            return Ok(None);
        };
        // Compare the main PID, because a manually started daemon may be in the cgroup of a
        // terminal's unit.
        return Ok(show(&[name])?
            .pop()
            .filter(|unit| unit.get("MainPID") == pid.to_string()));
    }
    let named = config
        .directory
        .as_ref()
        .or(config.groups.first().map(|group| &group.file));
    let Some(path) = named.and_then(|path| path::absolute(path).ok()) else {
        return Ok(None);
    };
    let kind = if path.starts_with(FOLLOWER_FILES) {
        "-follow"
    } else {
        ""
    };
    let instance = format!(
        "vip-elector{kind}@{}.service",
        path.file_stem().unwrap_or(path.as_os_str()).display()
    );
    let units = show(&[&DAEMONS[..], &[&instance]].concat())?;
    let units = units.into_iter().filter(|unit| unit.reads(&path));
    Ok(units.max_by_key(|unit| (unit.get("ActiveState") != "inactive", unit.is_enabled())))
}

impl Unit {
    /// Returns the dependencies, such as `Requires=`, that make systemd stop this unit when the
    /// Consul or etcd unit stops.
    fn ties(&self) -> Vec<StoreDependency> {
        let ties = ["Requires", "BindsTo", "PartOf"]
            .into_iter()
            .flat_map(|option| {
                let stores = self.get(option).split(' ').filter(|name| is_store(name));
                stores.map(move |store| StoreDependency {
                    unit: self.get("Id").to_owned(),
                    option,
                    store: store.to_owned(),
                })
            });
        ties.collect()
    }

    fn reads(&self, path: &Path) -> bool {
        self.get("ExecStart")
            .split([' ', '='])
            .any(|word| Path::new(word) == path)
    }

    fn hides(&self, file: &Path) -> bool {
        let file = fs::canonicalize(file).unwrap_or_else(|_| PathBuf::from(file));
        let is_in = |directories: &[&str]| {
            directories
                .iter()
                .any(|directory| file.starts_with(directory))
        };
        self.get("ProtectHome") == "yes" && is_in(&["/home", "/root", "/run/user"])
            || self.get("PrivateTmp") == "yes" && is_in(&["/tmp", "/var/tmp"])
    }

    /// Returns the file access rights that the unit's process would start with, or `None` if its
    /// user does not exist.
    fn rights(&self) -> Option<FileRights> {
        let name = self.get("User");
        let account = name.parse().map_or_else(
            |_| User::from_name(name),
            |id| User::from_uid(Uid::from_raw(id)),
        );
        let (user, group, others) = match account.ok().flatten() {
            Some(user) => {
                let others = getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()?;
                (user.uid.as_raw(), user.gid.as_raw(), others)
            }
            None if self.get("DynamicUser") == "yes" => (DYNAMIC_ID, DYNAMIC_ID, Vec::new()),
            None if name.is_empty() => (0, 0, Vec::new()),
            None => return None,
        };
        let id = |name: &str| {
            name.parse()
                .ok()
                .or_else(|| Some(Group::from_name(name).ok()??.gid.as_raw()))
        };
        let named = self
            .get("SupplementaryGroups")
            .split_whitespace()
            .filter_map(id);
        Some(FileRights {
            user,
            group: id(self.get("Group")).unwrap_or(group),
            groups: named.chain(others.iter().map(|gid| gid.as_raw())).collect(),
            reads_all: self.get("AmbientCapabilities").contains("cap_dac_"),
        })
    }
}

/// Guesses from its name whether a systemd unit runs Consul or etcd. Related tools such as
/// consul-template and etcd-backup do not match.
fn is_store(unit: &str) -> bool {
    const STORES: [&str; 2] = ["consul", "etcd"];
    const ROLES: [&str; 5] = ["agent", "client", "daemon", "member", "server"];
    let stem = unit.strip_suffix(".service").unwrap_or_default();
    let template = stem.split('@').next().unwrap_or_default();
    let mut words = template.rsplit(['-', '_', '.']);
    let last = words.find(|word| !ROLES.contains(word));
    last.is_some_and(|word| STORES.contains(&word))
}

#[cfg(test)]
mod tests {
    use super::is_store;

    #[test]
    fn consul_and_etcd_server_units_are_recognised_but_their_tools_are_not() {
        for unit in [
            "consul",
            "consul-agent@dc1",
            "vip-elector-etcd",
            "snap.etcd.etcd",
        ] {
            assert!(is_store(&format!("{unit}.service")), "{unit}");
        }
        for unit in [
            "consul-template.service",
            "etcd-backup.service",
            "etcd.mount",
        ] {
            assert!(!is_store(unit), "{unit}");
        }
    }
}
