//! A file that records a VIP added by the daemon, so that the next daemon process recognises the
//! VIP as its own.
//!
//! It is needed only if the kernel cannot tag addresses with a protocol ID (`IFA_PROTO`, added in
//! Linux 5.18).

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::RuntimeDirectory;

/// The file in the runtime directory that records one of a group's VIPs.
#[derive(Clone, Debug)]
pub struct AddressFile {
    directory: RuntimeDirectory,
    path: PathBuf,
}

/// The record of a VIP that the daemon has added, or is about to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressRecord {
    boot_id: String,
    interface: String,
    address: IpAddr,
    /// The kernel's creation timestamp of the VIP. `None` until the VIP has been added, and in
    /// files written by early releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) created: Option<u32>,
}

impl AddressRecord {
    /// Creates the record of a VIP that this process is about to add.
    ///
    /// # Errors
    ///
    /// Fails if the boot ID cannot be read.
    pub fn now(interface: &str, address: IpAddr) -> io::Result<Self> {
        Ok(Self {
            boot_id: super::boot_id()?,
            interface: interface.to_owned(),
            address,
            created: None,
        })
    }
}

impl AddressFile {
    /// Returns the record file for one of a group's VIPs.
    pub fn of(directory: &RuntimeDirectory, group: &str, address: IpAddr) -> Self {
        Self {
            directory: directory.clone(),
            path: directory.file(group, &format!("{address}.address")),
        }
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the record. Returns `None` if it is missing, unreadable or invalid.
    pub fn read(&self) -> Option<AddressRecord> {
        super::read(&self.path)
    }

    /// Returns when the record was written.
    pub(crate) fn written_at(&self) -> Option<SystemTime> {
        self.path.metadata().ok()?.modified().ok()
    }

    /// Deletes the file, ignoring errors.
    pub(crate) fn remove(&self) {
        let _ = std::fs::remove_file(&self.path);
    }

    /// Writes `record`, the note that the daemon has added this VIP, to the file. Any previous
    /// content is replaced.
    ///
    /// # Errors
    ///
    /// When the directory cannot be created or written.
    pub fn write(&self, record: &AddressRecord) -> io::Result<()> {
        self.directory.create(|| super::write(&self.path, record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vip_record_round_trips_in_its_own_file() {
        let directory = tempfile::tempdir().unwrap();
        let made = directory.path().join("made");
        let directory = RuntimeDirectory::of(made.to_str());
        let addresses = ["192.0.2.1", "2001:db8::1"].map(|text| text.parse().unwrap());
        let files = addresses.map(|address| AddressFile::of(&directory, "key", address));
        assert_eq!(files[0].read(), None);
        let record = AddressRecord::now("eth0", addresses[0]).unwrap();
        files[0].write(&record).unwrap();
        assert_eq!(files[0].read(), Some(record));
        assert_eq!(files[1].read(), None, "each has its own");
    }
}
