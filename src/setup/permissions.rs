//! Applier: lets only root and the daemon read the VIPs' config files, because a health check or
//! hook may contain a password.
//!
//! The files get the group of the private etcd's key. Every daemon of a site already has that
//! group, so a running daemon can still reload its file. Their directories get that group and the
//! setgid bit, because `cp` keeps a file's mode but not its group.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::files::{self, ETCD};
use super::print_line;
use crate::config::{list_directory, local_file};

/// The mode of the VIPs' config files and of the machine's key.
pub(super) const PRIVATE: u32 = 0o640;

const CONFIG: &str = "/etc/vip-elector";
const LOCAL: &str = "/etc/vip-elector/local";
const ROOT_GROUP: u32 = 0;
const SETGID: u32 = 0o2000;
const GROUP_WRITE: u32 = 0o020;

/// Returns the ID of the Unix group through which the daemon reads its private files.
pub(super) fn daemon_group() -> anyhow::Result<u32> {
    let group = nix::unistd::Group::from_name(ETCD)?;
    let group = group.with_context(|| format!("there is no group {ETCD}"))?;
    Ok(group.gid.into())
}

/// Fails if this machine has joined and the user is not root. Such a user cannot read the VIPs'
/// files, so `command` would wrongly conclude that none are installed.
pub(super) fn ensure_files_are_readable(command: &str) -> anyhow::Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root() || !Path::new(files::CERTIFICATE).exists(),
        "{command} needs root on a machine that has joined; run it with sudo"
    );
    Ok(())
}

/// Protects the installed files, including those that the operator has copied here. A failure, as
/// with a link to a read-only file system, only causes a warning.
pub(super) fn protect_config_files() -> anyhow::Result<()> {
    let group = daemon_group()?;
    for path in [CONFIG, LOCAL].map(Path::new) {
        if path.exists()
            && let Err(why) = pass_group_to_new_files(path, group)
        {
            print_line(format!(
                "warning: cannot give {path:?} the group {ETCD} and the setgid bit ({why}); give \
                 that group to each config file that you create there"
            ));
        }
    }
    for path in config_files(CONFIG.as_ref()) {
        if let Err(why) = protect(&path, group) {
            print_line(format!(
                "warning: cannot give {path:?} the group {ETCD} and the mode 0640 ({why}); other \
                 users may be able to read its commands"
            ));
        }
    }
    Ok(())
}

/// Gives the group root to everything in the config directory that has the daemon's group. Call
/// this before deleting that group, or the next group to get its ID could read the backups.
pub(super) fn release_config_files() {
    let Ok(group) = daemon_group() else {
        return;
    };
    // `local` is listed separately, because it may be a link.
    let mut paths = vec![PathBuf::from(CONFIG), PathBuf::from(LOCAL)];
    while let Some(path) = paths.pop() {
        if let Err(why) = release(&path, group) {
            print_line(format!(
                "warning: cannot give {path:?} the group root ({why}); do that manually, or a \
                 group that is created later may be able to read it"
            ));
        }
        if !path.is_symlink() || path == *CONFIG || path == *LOCAL {
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            paths.extend(entries.map(|entry| entry.path()));
        }
    }
}

/// Returns the site's config files in `directory` and their local files, along with backups such as
/// `vip.yml~`. Files for another store are left out, because their daemons may lack the group.
fn config_files(directory: &Path) -> Vec<PathBuf> {
    let list = |directory: &Path| list_directory(directory).unwrap_or_default();
    let mut shared = list(directory);
    shared.retain(|path| {
        path.is_file()
            && vip_base::file::read_text(path).is_ok_and(|text| files::is_for_site(&text))
    });
    let mut local = list(&directory.join("local"));
    local.retain(|path| {
        let mut names = shared.iter().map(|shared| local_file(shared));
        names.any(|name| path.to_string_lossy().starts_with(&*name.to_string_lossy()))
    });
    [shared, local].concat()
}

fn protect(path: &Path, group: u32) -> io::Result<()> {
    let now = fs::metadata(path)?;
    // Change the group first, so that a running daemon can read the file at every moment.
    if now.gid() != group {
        chown(path, None, Some(group))?;
    }
    if now.mode() & 0o7777 != PRIVATE {
        fs::set_permissions(path, Permissions::from_mode(PRIVATE))?;
    }
    Ok(())
}

/// Makes new files in `directory` inherit `group`, unless the operator has given the directory a
/// group of their own.
fn pass_group_to_new_files(directory: &Path, group: u32) -> io::Result<()> {
    let now = fs::metadata(directory)?;
    let is_done = now.gid() == group && now.mode() & SETGID != 0;
    if is_done || ![ROOT_GROUP, group].contains(&now.gid()) {
        return Ok(());
    }
    // The daemon and etcd must not be able to replace the files.
    let mode = now.mode() & !GROUP_WRITE | SETGID;
    fs::set_permissions(directory, Permissions::from_mode(mode))?;
    chown(directory, None, Some(group))
}

fn release(path: &Path, group: u32) -> io::Result<()> {
    let Some(now) = fs::metadata(path).ok().filter(|now| now.gid() == group) else {
        return Ok(());
    };
    fs::set_permissions(path, Permissions::from_mode(now.mode() & !SETGID))?;
    chown(path, None, Some(ROOT_GROUP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_the_site_and_their_backups_are_protected_but_other_files_are_not() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("local")).unwrap();
        let shared = "vip-elector:\n  machine-file: /etc/vip-elector/etcd/machine.yml\n";
        let per_machine = "vip-elector:\n  etcd-ca-file: /etc/vip-elector/etcd/ca.pem\n";
        let cases = [
            ("vip.yml", shared, true),
            ("vip.yml~", shared, true),
            ("api.removed", per_machine, true),
            ("local/vip.yml", "interface: eth1\n", true),
            ("local/vip.yml.~1~", "interface: eth2\n", true),
            ("consul.yml", "dcs-type: consul\n", false),
            ("local/consul.yml", "interface: eth1\n", false),
            ("consul-token", "token\n", false),
        ];
        for (name, text, _) in cases {
            fs::write(root.path().join(name), text).unwrap();
        }
        let found = config_files(root.path());
        for (name, _, is_protected) in cases {
            let path = root.path().join(name);
            assert_eq!(found.contains(&path), is_protected, "{name}");
        }
    }
}
