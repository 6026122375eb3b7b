//! Applier: reads how much room a file system has, and whether it takes writes.

use std::path::Path;

use nix::sys::statvfs::{FsFlags, statvfs};

#[derive(Clone, Copy)]
pub(crate) struct Disk {
    /// Zero, too, if no further file can be created.
    pub(crate) free_bytes: u128,
    pub(crate) is_read_only: bool,
}

impl Disk {
    /// Reads the file system that has a folder, or on which it would be created. May block.
    pub(crate) fn of(folder: impl AsRef<Path>) -> Option<Self> {
        let mut folders = folder.as_ref().ancestors();
        let disk = folders.find_map(|folder| statvfs(folder).ok())?;
        // A file system without a limit reports zero in total.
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
