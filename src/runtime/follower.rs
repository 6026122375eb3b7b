//! A file that caches what the daemon in Patroni mode knows about the Patroni cluster, because the
//! next process may start while the store is unreachable.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RuntimeDirectory;

#[derive(Clone, Debug)]
pub(crate) struct FollowerFile {
    directory: RuntimeDirectory,
    path: PathBuf,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) members: Vec<Member>,
    pub(crate) promise: Duration,
    pub(crate) failover: Duration,
    pub(crate) is_paused: bool,
    pub(crate) was_holder: bool,
    /// The time at which the record was written, measured since boot.
    pub(crate) at: Duration,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) is_listed: bool,
    pub(crate) api: Option<String>,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) database: Vec<IpAddr>,
}

/// The file's content. The boot ID and network namespace keep a clone of this host from using the
/// record as its own.
#[derive(Deserialize, Serialize)]
struct Content {
    boot_id: String,
    network: u64,
    record: Record,
}

impl FollowerFile {
    pub(crate) fn of(directory: &RuntimeDirectory, group: &str) -> Self {
        Self {
            directory: directory.clone(),
            path: directory.file(group, "cluster"),
        }
    }

    pub(crate) fn read(&self) -> Option<Record> {
        let Content {
            boot_id,
            network,
            record,
        } = super::read(&self.path)?;
        (boot_id == super::boot_id().ok()? && network == super::network().ok()?).then_some(record)
    }

    /// Writes the record, ignoring errors. Without the file, the next process can keep the VIP only
    /// after it has reached the store.
    pub(crate) fn write(&self, record: Record) {
        if let (Ok(boot_id), Ok(network), Ok(())) =
            (super::boot_id(), super::network(), self.directory.make())
        {
            let _ = super::write(
                &self.path,
                &Content {
                    boot_id,
                    network,
                    record,
                },
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::Value;

    use super::*;
    use crate::runtime::{boot_id, network};

    #[test]
    fn patroni_state_file_from_an_earlier_release_round_trips() {
        for sample in [
            include_str!("../../tests/released/3cdee8f6/service_2fpg_2fleader.cluster"),
            include_str!("../../tests/released/0.10.0/service_2fpg_2fleader.cluster"),
        ] {
            // Patch the sample so that it appears to have been written on this machine during the
            // current boot.
            let mut sample: Value = sample.parse().unwrap();
            *sample.get_mut("boot_id").unwrap() = boot_id().unwrap().into();
            *sample.get_mut("network").unwrap() = network().unwrap().into();
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("service_2fpg_2fleader.cluster");
            fs::write(&path, sample.to_string()).unwrap();

            let file = FollowerFile::of(
                &RuntimeDirectory::of(directory.path().to_str()),
                "service/pg/leader",
            );
            let record = file.read().unwrap();
            assert!(record.name == "db1" && record.was_holder && !record.is_paused);
            assert_eq!(record.members[1].addresses, [IpAddr::from([10, 77, 0, 12])]);
            fs::remove_file(&path).unwrap();
            file.write(record);
            let written: Value = fs::read_to_string(path).unwrap().parse().unwrap();
            assert_eq!(written, sample);
        }
    }
}
