//! Applier: saves state to disk in Patroni mode, so that it survives a restart of the daemon. The
//! state is Patroni's member list, whether Patroni is paused, and whether this host had the VIP.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use vip_base::clock;
use vip_core::election::time::Timestamp;
use vip_core::follow::Machine;
use vip_core::follow::heartbeat::Times;

use super::cluster::{Cluster, Member, peer_id};
use crate::runtime::disk::Disk;
use crate::runtime::follower::{self, FollowerFile, Record};

pub(crate) struct Memory {
    file: FollowerFile,
    disk: Disk,
    written: Option<Record>,
    writing: Option<BoxFuture<'static, Option<()>>>,
}

impl Memory {
    pub(crate) const fn new(file: FollowerFile, disk: Disk) -> Self {
        Self {
            file,
            disk,
            written: None,
            writing: None,
        }
    }

    /// Loads the previous process's record into `cluster`, and returns whether this host was the
    /// last to have the VIP. A record older than Patroni's failover time is ignored, since anything
    /// may have changed.
    pub(crate) fn recall(&self, cluster: &mut Cluster) -> bool {
        let is_recent =
            |record: &Record| clock::now().since(Timestamp::from_boot(record.at)) < record.failover;
        let is_ours = |record: &Record| {
            cluster
                .name
                .as_ref()
                .is_none_or(|name| *name == record.name)
        };
        let Some(record) = self.file.read().filter(is_recent).filter(is_ours) else {
            return false;
        };
        for follower::Member {
            name,
            is_listed,
            api,
            addresses,
            database,
        } in record.members
        {
            let api = api.and_then(|url| url.parse().ok());
            let member = Member {
                api,
                addresses,
                database,
            };
            match is_listed {
                true => drop(cluster.members.insert(name, member)),
                false => cluster.former.push((name, member)),
            }
        }
        cluster.times = Times {
            promise: record.promise,
            failover: record.failover,
        };
        (cluster.name, cluster.settings.pause) = (Some(record.name), record.is_paused);
        // Give the restored member list the oldest possible timestamp. Taking a replica's VIP
        // requires a recent list, and one from disk must not count as such.
        cluster.listed_at = Some(Timestamp::ZERO);
        record.was_holder
    }

    /// Saves the Patroni cluster state to disk if it has changed. An unchanged state is saved again
    /// after half of Patroni's failover time, because the next process ignores an outdated file.
    pub(super) fn keep(&mut self, now: Timestamp, cluster: &Cluster, machine: &Machine) {
        self.writing.take_if(|write| write.now_or_never().is_some());
        let (Some(name), Some(_), None) = (&cluster.name, cluster.listed_at, &self.writing) else {
            return;
        };
        // Of the members that have left Patroni's cluster, save only those that may still be
        // entitled to the VIP. The next process waits for each saved member before it takes the
        // VIP.
        let former = cluster
            .former
            .iter()
            .map(|(name, member)| (name, member))
            .filter(|(name, _)| machine.may_have_lease(peer_id(name)));
        let members = cluster
            .members
            .iter()
            .chain(former)
            .map(|(name, member)| follower::Member {
                name: name.clone(),
                is_listed: cluster.members.contains_key(name),
                api: member.api.as_ref().map(ToString::to_string),
                addresses: member.addresses.clone(),
                database: member.database.clone(),
            });
        let Times { promise, failover } = cluster.times;
        let written_at = self.written.as_ref().map(|record| record.at);
        let record = Record {
            name: name.clone(),
            members: members.collect(),
            promise,
            failover,
            is_paused: cluster.settings.pause,
            was_holder: machine.was_holder(),
            at: written_at
                .filter(|at| now.since_boot() < *at + failover / 2)
                .unwrap_or(now.since_boot()),
        };
        if self.written.replace(record.clone()).as_ref() != Some(&record) {
            let file = self.file.clone();
            self.writing = Some(self.disk.run(move || file.write(record)).boxed());
        }
    }
}
