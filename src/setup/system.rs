//! Applier: the setup commands' access to the local machine. It reads and writes files, and runs
//! programs such as `systemctl`.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use nix::sys::stat::{Mode, umask};
use serde::de::DeserializeOwned;

use super::certificates::Subject;
use super::files::{self, File};
use super::group::trigger_key;
use super::permissions::{PRIVATE, daemon_group};
use super::print_line;
use super::site::JoinFile;
use crate::config::{self, Config, DirectoryWarning, Flags, Sources, list_directory};
use crate::operate;
use crate::private_etcd::has_log;
use crate::system::PATH;
use crate::vip::fence::leftovers;

const LOCK: &str = "/run/vip-elector-setup.lock";

/// Runs a program and returns its standard output. Fails if the exit status is not 0.
pub(super) fn run(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let line = format!("{program} {}", arguments.join(" "));
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("PATH", PATH)
        .stdin(Stdio::null());
    let output = command
        .output()
        .with_context(|| format!("running `{line}`"))?;
    ensure!(
        output.status.success(),
        "`{line}` failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) fn systemctl(arguments: &[&str]) -> anyhow::Result<()> {
    run("systemctl", arguments).map(drop)
}

pub(super) fn is_active(unit: &str) -> bool {
    systemctl(&["is-active", unit]).is_ok()
}

pub(super) fn is_enabled(unit: &str) -> bool {
    systemctl(&["is-enabled", unit]).is_ok()
}

/// Removes the VIPs selected by `is_selected` from the nftables fence, if their daemons no longer run.
/// Only a daemon that was killed leaves VIPs there.
pub(super) async fn unmute(is_selected: impl Fn(IpAddr) -> bool) -> anyhow::Result<()> {
    // Ignore errors: if nftables cannot be queried, there is no fence to clean up.
    for leftover in leftovers::find().await.unwrap_or_default() {
        if is_selected(leftover.address) {
            leftovers::remove(leftover.address)?;
        }
    }
    Ok(())
}

pub(super) fn has_data() -> bool {
    has_log().unwrap_or_default()
}

/// Atomically renames etcd's `member` directory, so that etcd no longer finds its data. Returns the
/// new path, or `None` if there was no data.
pub(super) fn set_data_aside() -> anyhow::Result<Option<String>> {
    let data = Path::new(files::DATA).join("member");
    if !data.exists() {
        return Ok(None);
    }
    let mut paths = (1..u32::MAX).map(|number| format!("{}{number}", files::SET_ASIDE));
    let path = paths
        .find(|path| !Path::new(path).exists())
        .context("no unused directory name is left for the old etcd data")?;
    fs::rename(data, &path)
        .and_then(|()| fs::File::open(files::DATA)?.sync_all())
        .with_context(|| format!("moving etcd's data to {path}"))?;
    Ok(Some(path))
}

/// Takes the lock that prevents concurrent setup commands on this machine. It is held until the
/// returned file is closed or the process exits.
pub(super) fn lock() -> anyhow::Result<fs::File> {
    let opened = fs::File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(LOCK);
    let file = opened.with_context(|| format!("opening {LOCK}"))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => bail!(
            "nothing was changed: another join or leave is running on this machine; wait for it to finish"
        ),
        Err(fs::TryLockError::Error(error)) => Err(error).context(format!("locking {LOCK}")),
    }
}

/// Removes systemd's dangling symlinks to the runtime directories of stopped services. Then deletes
/// the lock file that [`lock`] uses.
pub(super) fn clear_runtime_files() -> anyhow::Result<()> {
    let paths = fs::read_dir("/run")
        .context("listing /run")?
        .flatten()
        .map(|entry| entry.path());
    let dead_links = paths.filter(|path| {
        path.to_string_lossy().starts_with("/run/vip-elector@")
            && path.is_symlink()
            && !path.exists()
    });
    dead_links.chain([LOCK.into()]).try_for_each(|path| {
        fs::remove_file(&path).with_context(|| format!("removing {}", path.display()))
    })
}

/// Returns the name, site and IP address under which this machine joined, from its installed
/// certificate.
pub(super) fn certificate_subject() -> anyhow::Result<Subject> {
    Subject::of(&read(files::CERTIFICATE.as_ref())?)
}

/// Returns the text of each installed config file that uses the private etcd, by the name of the
/// file and its service. A file may have several groups.
pub(super) fn installed_groups() -> BTreeMap<String, String> {
    let paths = list_directory(Path::new("/etc/vip-elector")).unwrap_or_default();
    let groups = paths.iter().filter_map(|path| {
        let name = path.file_name()?.to_str()?.strip_suffix(".yml")?;
        let text = vip_base::file::read_text(path).ok()?;
        files::is_for_site(&text).then(|| (name.to_owned(), text))
    });
    groups.collect()
}

/// Returns whether `join` has not yet installed any daemon configuration here. Shared config files
/// that the operator copied in advance are disregarded.
pub(super) fn is_new_machine(installed: &BTreeMap<String, String>) -> bool {
    let has_joined = Path::new(files::MACHINE).exists();
    installed
        .values()
        .all(|text| files::is_shared(text) && !has_joined)
}

/// Returns whether `group` has a config file, for any store. The example file shipped in the
/// package is disregarded.
pub(super) fn has_configuration(group: &str) -> bool {
    operate::installed_files().contains(&files::configuration(group).into())
}

/// Returns the groups that run from `text`, the content of the config file `name`.
pub(super) fn load_groups(name: &str, text: &str) -> anyhow::Result<Vec<Arc<config::Group>>> {
    Ok(load(name, text)?.groups)
}

/// Returns whether a group that runs from `text`, the content of the config file `name`, has the
/// VIP `address`.
pub(super) fn has_vip(name: &str, text: &str, address: IpAddr) -> bool {
    let mut groups = load_groups(name, text).into_iter().flatten();
    groups.any(|group| group.addresses().contains(&address))
}

/// Returns the trigger keys of the groups that run on this machine, each with the name of its
/// config file. An invalid file is assumed to have the key that `init` would give it.
pub(super) fn installed_keys() -> BTreeMap<String, String> {
    let mut keys = BTreeMap::new();
    for (name, text) in installed_groups() {
        let of_file = match load_groups(&name, &text) {
            Ok(groups) => Vec::from_iter(groups.iter().map(|group| group.trigger_key.clone())),
            Err(_) => vec![trigger_key(&name)],
        };
        keys.extend(of_file.into_iter().map(|key| (key, name.clone())));
    }
    keys
}

pub(super) fn load_installed(name: &str) -> anyhow::Result<Config> {
    load(name, &read(files::configuration(name).as_ref())?)
}

fn load(name: &str, text: &str) -> anyhow::Result<Config> {
    load_with(
        name,
        &[(files::configuration(name), text.to_owned())],
        false,
    )
}

/// Loads a group's configuration as its daemon would see it after this `join`. `more` are
/// additional files that the `join` will write.
pub(super) fn load_for(
    join: &JoinFile,
    name: &str,
    text: &str,
    more: &[File],
    is_strict: bool,
) -> anyhow::Result<Config> {
    let own = [
        (files::configuration(name), text.to_owned()),
        files::machine(join),
    ];
    load_with(
        name,
        &[&own, &files::access(join)[..], more].concat(),
        is_strict,
    )
}

/// Loads a group's configuration as if the `written` files were on disk. Ignores environment
/// variables, because the daemon will run in a different environment.
///
/// With `is_strict`, also checks for missing interfaces and for conflicts with other groups' files.
fn load_with(name: &str, written: &[File], is_strict: bool) -> anyhow::Result<Config> {
    let host_name = nix::unistd::gethostname()?;
    let sources = Sources {
        environment: &|_| None,
        read: &|path| match written.iter().find(|(name, _)| *path == **name) {
            Some((_, text)) => Ok(text.clone().into()),
            None => vip_base::file::read(path),
        },
        list: &|directory| match is_strict {
            true => list_directory(directory),
            false => Ok(Vec::new()),
        },
        interface_exists: &|name| !is_strict || nix::net::if_::if_nametoindex(name).is_ok(),
        networks: &config::networks(),
        host_name: &host_name.to_string_lossy(),
    };
    let config = config::load(&Flags::for_file(files::configuration(name)), &sources)?;
    // Reject two conflicting config files even if one has no service yet, because `join` may be
    // about to enable a service for each.
    if let Some(DirectoryWarning::Duplicate(what)) = config.directory_warnings.first() {
        anyhow::bail!("{what}");
    }
    Ok(config)
}

pub(super) fn read(path: &Path) -> anyhow::Result<String> {
    let bytes =
        vip_base::file::read(path).with_context(|| format!("reading {}", path.display()))?;
    Ok(vip_base::encoding::decode(&bytes)
        .unwrap_or_else(|| String::from_utf8_lossy(&bytes))
        .into_owned())
}

pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    // Report only the line number, because the parser's message could quote the private key.
    serde_json::from_str(&read(path)?).map_err(|error| {
        anyhow!(
            "{} is damaged or was not written by `vip-elector init` (line {}); copy the file again",
            path.display(),
            error.line()
        )
    })
}

/// Writes a file, unless it already has this content. A new file is world-readable.
pub(super) fn put(file: &File) -> anyhow::Result<()> {
    match fs::metadata(&file.0) {
        // Preserve the mode and group, since access to the file may be restricted.
        Ok(old) => put_with(file, old.mode(), Some(old.gid())),
        Err(_) => put_with(file, 0o644, None),
    }
}

/// Writes a file that only root and the daemon may read, unless it already has this content.
pub(super) fn put_private(file: &File) -> anyhow::Result<()> {
    put_with(file, PRIVATE, Some(daemon_group()?))
}

fn put_with((path, text): &File, mode: u32, group: Option<u32>) -> anyhow::Result<()> {
    if !read(path.as_ref()).is_ok_and(|written| written == *text) {
        write(path.as_ref(), text, mode, group)?;
        print_line(format!("wrote {path}"));
    }
    Ok(())
}

/// Removes a file or directory that `join` installed, if it exists.
pub(super) fn remove(path: &str) -> anyhow::Result<()> {
    let target = Path::new(path);
    if !target.exists() {
        return Ok(());
    }
    let removed = match target.is_dir() {
        true => fs::remove_dir_all(target),
        false => fs::remove_file(target),
    };
    removed.with_context(|| format!("removing {path}"))?;
    print_line(format!("removed {path}"));
    if let Some(directory) = target
        .parent()
        .filter(|directory| directory.starts_with("/etc/systemd") || directory.ends_with("local"))
    {
        // Also remove the parent directory if it is now empty; otherwise this fails harmlessly.
        let _ = fs::remove_dir(directory);
    }
    if path == files::configuration("vip") {
        write(target, include_str!("../../packaging/vip.yml"), 0o644, None)?;
        print_line("restored the package's example vip.yml");
    }
    Ok(())
}

/// Replaces a file atomically, so that an interruption or power loss leaves either the old or the
/// new content.
pub(super) fn write(path: &Path, text: &str, mode: u32, group: Option<u32>) -> anyhow::Result<()> {
    let (directory, new) = (
        path.parent().unwrap_or(path),
        path.with_extension("partial"),
    );
    // Set the umask to 022, so that the services' users can traverse new directories even if root's
    // umask is stricter.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let _ = fs::remove_file(&new);
    let written = fs::create_dir_all(directory).and_then(|()| {
        let file = create_private(&new, text)?;
        fchown(&file, None, group)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        fs::rename(&new, path)?;
        fs::File::open(directory)?.sync_all()
    });
    written.with_context(|| format!("writing {}", path.display()))
}

/// Creates a file with mode 0600. Fails if the file already exists.
pub(super) fn create_private(path: &Path, text: &str) -> std::io::Result<fs::File> {
    let mut file = fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all());
    written
        .map(|()| file)
        .inspect_err(|_| drop(fs::remove_file(path)))
}
