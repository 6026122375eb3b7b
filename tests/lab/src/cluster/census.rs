//! Driver: finds the leader of each group, and checks that the lock holder is the host with the
//! VIP.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use vip_core::election::lock::VACANT;

use super::{Cluster, Error, Host, Key};
use crate::time::{Timeout, until};

/// The delay per group before each poll of the hosts' addresses or of the store's keys. It leaves
/// the CPU to the daemons when there are many groups.
const BEFORE_ADDRESSES: Duration = Duration::from_micros(20);
const BEFORE_KEYS: Duration = Duration::from_micros(100);

/// Maps each group's trigger key to the host that has the group's VIP.
type Holders<'a> = BTreeMap<&'a str, Arc<str>>;

impl Cluster {
    /// Returns the number of groups whose voter list allows a fast takeover (`"direct":true`).
    pub fn direct_lists(&self) -> Result<usize, Error> {
        let store = self.hosts()[0].store_client();
        let mut quick = 0;
        for group in self.groups() {
            let list = store.key(&format!("{}/voters", group.key()))?;
            let list = list.and_then(|key| key.value).unwrap_or_default();
            quick += usize::from(list.contains(r#""direct":true"#));
        }
        Ok(quick)
    }

    /// Waits until the cluster is in a steady state, and returns the leader of [the selected
    /// group](Cluster::group).
    ///
    /// The store must be healthy, and every daemon must have a session. In each group, exactly one
    /// host must have the VIP, hold the lock, and reply to the group's client. Sessions and locks
    /// are not checked if the cluster's programs do not use them.
    pub fn settle(&self, limit: Duration) -> Result<String, Timeout> {
        let start = Instant::now();
        self.wait_for_store(limit)?;
        let left = limit.saturating_sub(start.elapsed());
        until("one host to lead and all others to stand by", left, || {
            self.settled()
        })
    }

    /// Marks a new lock as released once all hosts are candidates, so that the first leader need
    /// not wait before it adds the VIP.
    ///
    /// The write is a compare-and-set, so it never frees a lock that a host has acquired.
    pub fn skip_first_wait(&self, limit: Duration) -> Result<(), Timeout> {
        if !self.elects || self.groups.len() > 1 {
            return Ok(());
        }
        let store = self.hosts[0].store_client();
        until("all hosts to wait for the lock", limit, || {
            let lock = store
                .last_holder(self.key())
                .map_err(said)?
                .ok_or("no lock")?;
            if lock.value.as_deref() != Some(VACANT) {
                return Ok(());
            }
            self.ready()?;
            store.release(&lock).map_err(said)
        })
    }

    /// Checks that every host leads each group or is a candidate for it, and that the store would
    /// notice the daemon's death. The error says what is missing.
    pub fn ready(&self) -> Result<(), String> {
        let keys = by_name(self.keys().map_err(said)?);
        for host in &self.hosts {
            let name = host.name();
            let idle = self.groups.iter().find(|group| {
                let leads = keys.get(group.key());
                let entry = keys.get(&format!("{}/candidates/{name}", group.key()));
                leads.is_none_or(|key| key.value.as_deref() != Some(name))
                    && entry.is_none_or(|entry| entry.session.is_none())
            });
            if let Some(group) = idle {
                return Err(format!("{name} is no candidate for {}", group.key()));
            }
            if !host.store_client().watches_daemon().map_err(said)? {
                return Err(format!("{name}'s agent does not know the daemon"));
            }
        }
        Ok(())
    }

    fn settled(&self) -> Result<String, String> {
        // Check the addresses first, because that puts no load on the daemons or the store.
        let holders = self.holders()?;
        if self.locks {
            self.hold_locks(&holders)?;
        }
        for asked in &self.probes {
            let group = &self.groups[asked.group];
            let leader = &holders[group.key()];
            match asked.probe.now() {
                Some(by) if by == *leader => {}
                Some(by) => return Err(format!("{leader} leads {group}, and {by} answers")),
                None => return Err(format!("{leader} leads {group}, and nobody answers")),
            }
        }
        Ok(holders[self.key()].to_string())
    }

    fn holders(&self) -> Result<Holders<'_>, String> {
        self.wait_for_each(BEFORE_ADDRESSES);
        let present = self.addresses.present();
        self.groups
            .iter()
            .map(
                |group| match present.get(&group.address()).map(Vec::as_slice) {
                    Some([holder]) => Ok((group.key(), Arc::clone(holder))),
                    Some(holders) => Err(format!("{group} is on {holders:?}")),
                    None => Err(format!("{group} is on no host")),
                },
            )
            .collect()
    }

    /// Checks that every daemon has a session, and that each host with a VIP also holds that
    /// group's lock. The error describes what is wrong.
    fn hold_locks(&self, holders: &Holders<'_>) -> Result<(), String> {
        let keys = self.keys().map_err(said)?;
        let sessions = self.hosts[0].store_client().sessions(&keys).map_err(said)?;
        let idle = |host: &&Host| !sessions.iter().any(|s| s.node == host.name());
        if self.elects
            && let Some(idle) = self.hosts.iter().find(idle)
        {
            return Err(format!("{} has no session", idle.name()));
        }
        let nodes: BTreeMap<&str, &str> = sessions
            .iter()
            .map(|session| (session.id.as_str(), session.node.as_str()))
            .collect();
        let keys = by_name(keys);
        for group in &self.groups {
            let session = keys.get(group.key()).and_then(|key| key.session.as_deref());
            let session = session.ok_or_else(|| format!("nobody holds the lock of {group}"))?;
            let node = nodes.get(session).copied();
            let node = node.ok_or_else(|| format!("the session of {group} has ended"))?;
            let holder = holders[group.key()].as_ref();
            if node != holder {
                return Err(format!("{node} leads, and {group} is on {holder}"));
            }
        }
        Ok(())
    }

    /// Reads the trigger keys and all keys below them.
    fn keys(&self) -> Result<Vec<Key>, Error> {
        self.wait_for_each(BEFORE_KEYS);
        let folder = self.key().rsplit_once('/').map_or("", |(folder, _)| folder);
        self.hosts[0]
            .store_client()
            .keys_below(&format!("{folder}/"))
    }

    fn wait_for_each(&self, time: Duration) {
        let groups = u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
        std::thread::sleep(time * groups);
    }
}

fn by_name(keys: Vec<Key>) -> BTreeMap<String, Key> {
    keys.into_iter().map(|key| (key.key.clone(), key)).collect()
}

fn said(error: Error) -> String {
    crate::chain(&error)
}
