//! Applier: reads a file system's free space, and whether it is writable.

use std::path::Path;

use nix::sys::statvfs::{FsFlags, statvfs};

#[derive(Clone, Copy)]
pub(crate) struct Disk {
    /// The available space. Also zero if the file system has run out of inodes.
    pub(crate) free_bytes: u128,
    pub(crate) is_read_only: bool,
}

impl Disk {
    /// Reads the file system that contains `directory`, or on which `directory` would be created. May
    /// block.
    pub(crate) fn of(directory: impl AsRef<Path>) -> Option<Self> {
        let mut directories = directory.as_ref().ancestors();
        let disk = directories.find_map(|directory| statvfs(directory).ok())?;
        // A file system without a size limit reports a total of zero blocks.
        let free_bytes = match disk.blocks() {
            _ if disk.files() > 0 && disk.files_available() == 0 => 0,
            0 => u128::MAX,
            _ => u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()),
        };
        Some(Self {
            free_bytes,
            is_read_only: disk.flags().contains(FsFlags::ST_RDONLY),
        })
    }
}
