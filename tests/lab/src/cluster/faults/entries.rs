//! Applier: faults of a single group's health check, and edits of the shared file, in a cluster
//! with [entries](crate::cluster::Setup::entries).

use crate::cluster::{Cluster, Error, Group, SharedFile};

impl Cluster {
    /// Makes the [health URL](Group::health_url) of one group answer 503 on `host`.
    pub fn fail_group_check(&self, host: &str, group: &Group) -> Result<(), Error> {
        self.host(host)
            .map(|host| host.set_group_healthy(group, false))
    }

    /// Makes the group's health URL answer 200 again on `host`.
    pub fn heal_group_check(&self, host: &str, group: &Group) -> Result<(), Error> {
        self.host(host)
            .map(|host| host.set_group_healthy(group, true))
    }

    /// Returns the shared file that the hosts started with, if the cluster has entries.
    pub fn shared_file(&self) -> Option<&SharedFile> {
        self.shared_file.as_ref()
    }

    /// Replaces the shared file on `host`. The daemon reads it at its next reload or start.
    pub fn write_shared_file(&self, host: &str, file: &SharedFile) -> Result<(), Error> {
        self.host(host)?.place().write_shared_file(file)
    }

    /// Returns the group that [`list_spare_entry`](Self::list_spare_entry) adds, if the cluster has
    /// entries. It has no client, but its VIP is watched for a split brain.
    pub fn spare_entry(&self) -> Option<Group> {
        self.shared_file()
            .map(|_| Group::entry(self.spare_number()))
    }

    /// Adds one more entry to the shared file on `host`, or removes that entry, and makes the daemon
    /// reload.
    ///
    /// # Errors
    /// Returns [`Error::Impossible`] if the cluster has no entries.
    pub fn list_spare_entry(&mut self, host: &str, is_listed: bool) -> Result<(), Error> {
        let file = self.shared_file().cloned();
        let mut file =
            file.ok_or_else(|| Error::Impossible("the groups are not in one file".to_owned()))?;
        if is_listed {
            file = file.with(self.spare_number());
        }
        self.write_shared_file(host, &file)?;
        self.reload_daemon(host)
    }

    fn spare_number(&self) -> u16 {
        u16::try_from(self.groups.len() + 1).unwrap_or(u16::MAX)
    }
}
