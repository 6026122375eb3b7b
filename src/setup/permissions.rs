//! Applier: lets only root and the daemon read the VIPs' config files, because a health check or
//! hook may contain a password.
//!
//! The files get the group of the private etcd's key. Every daemon of a site already has that
//! group, so a running daemon can still reload its file.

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
    for path in config_files(Path::new("/etc/vip-elector")) {
        if let Err(why) = protect(&path, group) {
            print_line(format!(
                "warning: cannot give {path:?} the group {ETCD} and the mode 0640 ({why}); other \
                 users may be able to read its commands"
            ));
        }
    }
    Ok(())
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
