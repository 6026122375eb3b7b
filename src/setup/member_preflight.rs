//! Applier: inspects this machine's disk and etcd version before `join` starts an etcd member here.
//! The member must be able to run, and must not crash the other members.

use std::path::Path;

use super::etcd::Etcd;
use super::files::{DATA, SET_ASIDE};
use super::site::JoinFile;
use super::system;
use crate::private_etcd::{EtcdProblem, inaccessible_binary, minor_version};
use crate::system::disk::Disk;
use crate::system::etcd::installed_version;

/// The free disk space that a new member needs. etcd preallocates two 64 MB WAL files at startup,
/// and the rest is for its database.
const NEEDED_MB: u128 = 140;

/// Returns a problem if etcd's data directory is on a read-only or nearly full disk.
pub(super) fn disk() -> Option<String> {
    let disk = Disk::of(DATA)?;
    if disk.is_read_only {
        return Some(format!(
            "the disk of {DATA} is read-only; check the disk, and remount it read-write"
        ));
    }
    let free = disk.free_bytes / 1_000_000;
    (free < NEEDED_MB).then(|| {
        let mut entries = std::fs::read_dir(DATA).into_iter().flatten().flatten();
        let how = match entries.any(|entry| entry.path().to_string_lossy().starts_with(SET_ASIDE)) {
            true => format!(", or delete the data left by earlier repairs: sudo sh -c 'rm -r {SET_ASIDE}*'"),
            false => String::new(),
        };
        format!("the disk of {DATA} is too full: {free} MB are free, but etcd needs {NEEDED_MB} MB; free some space{how}")
    })
}

/// Returns a problem if the etcd version installed here is incompatible with the cluster.
/// `is_added` is true if this machine will be added as a new member, and false if it is already in
/// the member list.
pub(super) async fn version(join: &JoinFile, etcd: &Etcd<'_>, is_added: bool) -> Option<String> {
    let keeps_data = !is_added && system::has_data();
    // If the local member keeps its data, query it too: it may still be running an older binary
    // than the installed one.
    let queried = Vec::from_iter(join.others().chain(keeps_data.then_some(&join.machine)));
    let running = etcd.versions(&queried).await;
    let site = minor_version::Site {
        may_hide_older: keeps_data || running.len() < queried.len(),
        running,
        is_added,
    };
    let release = system::read(Path::new("/etc/os-release")).unwrap_or_default();
    let mismatch = minor_version::version_mismatch(installed_version(), &site, &release)?;
    Some(match inaccessible_binary() {
        Some(EtcdProblem { what, remedy, .. }) => {
            format!("{what}; {remedy}; without that executable, {mismatch}")
        }
        None => mismatch,
    })
}
