//! What a follower knows of Patroni's cluster. The next process may start while the store cannot tell it.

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
    /// When it was written, since the boot.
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

/// A copy of this host has another boot, and must not speak for it.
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

    /// Without the file, the next process needs the store before it can keep the address.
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
