//! Applier: finds the process that holds a lock file, from `/proc/locks` (see proc(5)).
//!
//! Testing a lock by acquiring it could make a daemon that starts at the same moment fail.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::sys::stat::makedev;

/// The device and inode numbers of a file. An inode number alone is not unique across file systems.
type FileId = (u64, u64);

/// A snapshot of the flock(2) locks on this host.
#[derive(Default)]
pub(super) struct Locks {
    /// Each locked file, with the ID of the process that holds the lock.
    held: Vec<(FileId, u32)>,
    /// The open files of the processes that have been inspected so far, by process ID. A daemon has
    /// one lock file open for each group, so listing them again for each group would be quadratic.
    open_files: RefCell<BTreeMap<u32, BTreeSet<FileId>>>,
}

impl Locks {
    pub(super) fn read() -> io::Result<Self> {
        let table = fs::read_to_string("/proc/locks")?;
        Ok(Self::new(table.lines().filter_map(flock).collect()))
    }

    fn new(held: Vec<(FileId, u32)>) -> Self {
        Self {
            held,
            ..Self::default()
        }
    }

    /// Returns the ID of the process that holds the lock file `lock`, or `None` if the file is
    /// missing or not locked.
    pub(super) fn holder(&self, lock: &Path) -> io::Result<Option<u32>> {
        let file = match file_id(lock) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        // On Btrfs, `/proc/locks` and stat(2) report different device numbers. So a lock with the
        // same inode number also matches if its process has the file open.
        let holder = self
            .held
            .iter()
            .find(|(other, pid)| *other == file || other.1 == file.1 && self.has_open(*pid, file));
        Ok(holder.map(|(_, pid)| *pid))
    }

    fn has_open(&self, pid: u32, file: FileId) -> bool {
        let list = || {
            let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter();
            let descriptors = descriptors.flatten().flatten();
            BTreeSet::from_iter(descriptors.filter_map(|entry| file_id(&entry.path()).ok()))
        };
        let mut open_files = self.open_files.borrow_mut();
        open_files.entry(pid).or_insert_with(list).contains(&file)
    }
}

fn file_id(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|data| (data.dev(), data.ino()))
}

/// Parses a line such as `1: FLOCK  ADVISORY  WRITE 1234 08:01:5678 0 EOF`.
fn flock(line: &str) -> Option<(FileId, u32)> {
    let mut words = line.split_whitespace().skip(1);
    if words.next() != Some("FLOCK") {
        return None;
    }
    let pid = words.nth(2)?.parse().ok()?;
    let mut numbers = words.next()?.split(':');
    let mut next = |radix| u64::from_str_radix(numbers.next()?, radix).ok();
    Some(((makedev(next(16)?, next(16)?), next(10)?), pid))
}

#[cfg(test)]
mod tests {
    use tempfile::NamedTempFile;

    use super::*;

    #[test]
    fn proc_locks_parser_accepts_only_held_flock_entries() {
        let line = "1: FLOCK  ADVISORY  WRITE 1234 fd:1a:5678 0 EOF";
        assert_eq!(flock(line), Some(((0xfd1a, 5678), 1234)));
        assert_eq!(
            flock("2: POSIX  ADVISORY  WRITE 1234 08:01:5678 0 EOF"),
            None
        );
        assert_eq!(flock("2: -> FLOCK  ADVISORY  WRITE 1 08:01:5 0 EOF"), None);
        assert_eq!(flock(""), None);
    }

    #[test]
    fn inaccessible_lock_file_is_error_rather_than_unlocked() {
        let directory = tempfile::tempdir().unwrap();
        let (lock, locks) = (directory.path().join("k.lock"), Locks::default());
        assert!(matches!(locks.holder(&lock), Ok(None)), "there is none");
        fs::write(&lock, "").unwrap();
        locks.holder(&lock.join("below")).unwrap_err();
    }

    #[test]
    fn lock_with_same_inode_on_other_device_is_ignored() {
        let lock = NamedTempFile::new().unwrap();
        let about = fs::metadata(&lock).unwrap();
        let [here, elsewhere] = [0, 1].map(|offset| (about.dev() + offset, about.ino()));
        let of = |held: &[_]| Locks::new(held.to_vec()).holder(lock.path()).unwrap();
        assert_eq!(of(&[(elsewhere, u32::MAX), (here, 7)]), Some(7));
        assert_eq!(of(&[(elsewhere, u32::MAX)]), None);
        let opener_pid = std::process::id();
        assert_eq!(of(&[(elsewhere, opener_pid)]), Some(opener_pid));
    }

    #[test]
    fn open_files_of_a_process_are_listed_only_once() {
        let [first, second] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        let pid = std::process::id();
        let as_on_btrfs = |lock: &NamedTempFile| {
            let (device, inode) = file_id(lock.path()).unwrap();
            ((device + 1, inode), pid)
        };
        let locks = Locks::new(vec![as_on_btrfs(&first), as_on_btrfs(&second)]);
        assert_eq!(locks.holder(first.path()).unwrap(), Some(pid));
        // A second listing would miss the file that has been closed since the first.
        let closed = second.into_temp_path();
        assert_eq!(locks.holder(&closed).unwrap(), Some(pid));
    }
}
