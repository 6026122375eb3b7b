//! Applier: finds out whether a new member could start on this machine, before an old one is removed for it.

use std::path::Path;

use nix::sys::statvfs::{FsFlags, statvfs};

use super::etcd::{Etcd, Versions};
use super::files::{DATA, SET_ASIDE};
use super::system;

/// etcd reserves two logs of 64 MB at its start. The rest is for its database.
const NEEDED_MB: u128 = 140;

/// Says why the disk cannot take a new member's data.
pub(super) fn disk() -> Option<String> {
    let disk = Path::new(DATA)
        .ancestors()
        .find_map(|folder| statvfs(folder).ok())?;
    if disk.flags().contains(FsFlags::ST_RDONLY) {
        return Some(format!(
            "the disk of {DATA} is read-only; check it, and mount it for writing"
        ));
    }
    let free = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()) / 1_000_000;
    (free < NEEDED_MB).then(|| {
        let mut entries = std::fs::read_dir(DATA).into_iter().flatten().flatten();
        let how = match entries.any(|entry| entry.path().to_string_lossy().starts_with(SET_ASIDE)) {
            true => format!(", or delete what earlier repairs have kept: sudo sh -c 'rm -r {SET_ASIDE}*'"),
            false => String::new(),
        };
        format!("the disk of {DATA} is too full: {free} MB are free, and etcd needs {NEEDED_MB}; make room{how}")
    })
}

/// Says why the others would not accept this machine's etcd. `is_added` is false for a member that stays on their list.
pub(super) async fn version(etcd: &Etcd<'_>, is_added: bool) -> Option<String> {
    let printed = system::run("etcd", &["--version"]).ok()?;
    let own = printed
        .lines()
        .find_map(|line| line.strip_prefix("etcd Version: "))?;
    let (major, minor) = oldest_accepted(&etcd.versions().await, is_added)?;
    (series(own)? < (major, minor)).then(|| {
        format!("this machine has etcd {own}, a version that the others would not accept; install etcd {major}.{minor} here")
    })
}

/// A cluster moves up to the version of its oldest member, and never back. So it may do that as soon as this one is removed.
fn oldest_accepted(others: &[Versions], is_added: bool) -> Option<(u32, u32)> {
    let now = others.iter().filter_map(|other| series(&other.cluster));
    let then = others.iter().filter_map(|other| series(&other.server));
    now.chain(then.min().filter(|_| is_added)).max()
}

fn series(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map_while(|number| number.parse().ok());
    numbers.next().zip(numbers.next())
}
