//! Applier: writes a tombstone to etcd for each VIP that a group has given up. A tombstone is a key
//! that keeps all hosts from adding the VIP. This module also resets the lock of a removed group
//! whose name is reused.
//!
//! Machines may join with files of any age. An old file may say that a VIP was removed, although a
//! later one has added it again. Each write therefore has a sequence number derived from the site's
//! list of changes, and the counters below [`STEPS`] track how far the writes have got. No write is
//! repeated, or undone by an older one. Daemons read only the tombstones, not these numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use vip_core::election::lock::VACANT;
use vip_core::election::machine::new_addresses::HELD;
use vip_core::election::machine::removed::REMOVED;
use vip_store::entries::{held_key, prefix, removed_key, voters_key};
use vip_store::etcd::lock::LockNames;

use super::change::Change;
use super::etcd::Etcd;
use super::group::trigger_key;
use super::retry::retry_briefly;
use super::site::JoinFile;
use super::steps::{STEPS, delete, encode, execute, once, prefix_range, put};
use super::{files, system};
use crate::status::verdict::{HostReport, Kind, Reason};

/// Finds the most recent change that removed the whole group `name`, and returns its index in
/// `join.site.changes`.
pub(super) fn last_removal(join: &JoinFile, name: &str) -> Option<usize> {
    let mut changes = join.site.changes.iter();
    changes.rposition(|change| change.group == name && change.removed_group().is_some())
}

/// Brings etcd up to date with the VIP changes listed in the `.join` file. A removed VIP gets a
/// marker (tombstone) that keeps all hosts from adding it. A VIP that was added again loses its
/// marker.
///
/// Call this after applying the changes to this host's config files. The changes before index
/// `first` had been applied earlier. A VIP that one of those removed gets no marker if it is in use
/// again, since the operator may have added it back manually.
pub(super) async fn write(join: &JoinFile, etcd: &Etcd<'_>, first: usize) -> anyhow::Result<()> {
    let mut steps = Vec::new();
    for group in join.machine.all_groups() {
        let renewal = |position: usize| {
            let operation = forget_leader(&group.name, &join.site.changes[position].hosts);
            once(&group.name, "name", position, &operation)
        };
        steps.extend(last_removal(join, &group.name).map(renewal));
    }
    let mut removed_vips = BTreeMap::new();
    for (position, change) in join.site.changes.iter().enumerate() {
        for address in change.removed_vips() {
            removed_vips.insert((change.group.as_str(), address), position);
        }
    }
    for ((name, address), position) in removed_vips {
        let key = removed_key(&trigger_key(name), address);
        let (number, operation) = match is_readded(join, name, address) {
            false if position < first && is_in_use(join, etcd, name, address).await? => continue,
            false => (2 * position, put(&key, "")),
            true => (2 * position + 1, clear_tombstone(name, address)),
        };
        steps.push(once(name, &address.to_string(), number, &operation));
    }
    execute(etcd, &steps).await
}

/// Returns whether a removed VIP is in use again, according to the local config file or the group's
/// leader. The operator may have re-added it manually.
async fn is_in_use(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    name: &str,
    address: IpAddr,
) -> anyhow::Result<bool> {
    if is_installed(name, address, |_| true) {
        return Ok(true);
    }
    let keys = retry_briefly(async || GroupKeys::read(etcd, name).await).await?;
    Ok(match keys.leader() {
        // If another host leads, the VIP counts as in use unless that host has published a list of
        // VIPs without it.
        //
        // If this host leads, as when an interrupted `join` is repeated, the VIP counts as unused.
        // The local daemon is about to reload a config file that no longer lists it.
        Some(host) => host != join.machine.name && Leader::of(&keys).may_have(address),
        // No host holds the lock. The VIP is still in use if the last leader listed it, since that
        // host may keep it after losing its session, or if a host that may lead next lists it.
        None => keys.named_addresses(true).contains(&address),
    })
}

/// Undoes the effects of `changes` in etcd. This is needed when the only machine that had applied
/// these VIP changes has been replaced.
///
/// It deletes the markers (tombstones) that keep hosts from adding the removed VIPs. It also
/// deletes the affected groups' counters below `STEPS`, which would make later writes look like
/// repetitions.
pub(super) async fn revert_changes(etcd: &Etcd<'_>, changes: &[Change]) -> anyhow::Result<()> {
    let mut operations = Vec::new();
    for change in changes {
        let clear_tombstone = |address| clear_tombstone(&change.group, address);
        operations.extend(change.removed_vips().into_iter().map(clear_tombstone));
        let steps = prefix_range(&format!("{STEPS}/{}", change.group));
        operations.push(json!({"request_delete_range": steps}));
    }
    execute(etcd, &operations).await
}

/// Returns a transaction that lets a group use a removed VIP again, by deleting the removal marker
/// (tombstone).
///
/// Another server may have been given the VIP meanwhile. So the transaction also clears the record
/// that the group has held it, which makes the daemons check first that it is free.
fn clear_tombstone(name: &str, address: IpAddr) -> Value {
    let [tombstone, held] = [removed_key, held_key].map(|key| key(&trigger_key(name), address));
    json!({"request_txn": {
        "compare": [{"key": encode(&held), "target": "VERSION", "result": "GREATER", "version": "0"}],
        "success": [put(&held, ""), delete(&tombstone)],
        "failure": [delete(&tombstone)],
    }})
}

/// Returns whether a VIP that was removed from the group `name` has since been added to it again.
///
/// The evidence is either the `.join` file, or a manual edit of the config file on this host. A
/// config file that is identical on all hosts is not evidence, because this host's copy may be
/// outdated.
fn is_readded(join: &JoinFile, name: &str, address: IpAddr) -> bool {
    let mut listed = join.machine.all_groups().filter(|group| group.name == name);
    listed.any(|group| group.addresses().any(|vip| vip == address))
        || is_installed(name, address, |text| !files::is_shared(text))
}

/// Returns whether the group `name` has the VIP `address` in an installed file for which `applies`
/// holds. The group may be an entry of any file.
fn is_installed(name: &str, address: IpAddr, applies: fn(&str) -> bool) -> bool {
    let mut files = system::installed_groups().into_iter();
    files.any(|(file, text)| {
        let mut groups = system::load_groups(&file, &text).into_iter().flatten();
        applies(&text)
            && groups.any(|group| {
                let is_top_level = file == name && group.entry.is_none();
                (is_top_level || group.trigger_key == trigger_key(name))
                    && group.addresses().contains(&address)
            })
    })
}

/// Returns a transaction that resets a group's lock to vacant. The next leader then first waits
/// until no machine answers for the VIP, as in a new group.
///
/// The transaction applies in two cases:
///
/// - The last leader released the lock.
/// - The last leader was one of `hosts`, and lost its session while no peers were extending its
///   lease. A vacant lock makes the next leader wait just as long as that state does.
///
/// Any other lock is left unchanged, because its leader may still be active.
fn forget_leader(name: &str, hosts: &[String]) -> Value {
    let key = trigger_key(name);
    let LockNames { holder, lock, .. } = LockNames::of(&key);
    let record = |value: &str| json!({"value": value}).to_string();
    let if_left_by = |host: &str, otherwise: &[Value]| {
        json!({"request_txn": {
            "compare": [
                {"key": encode(&holder), "target": "VALUE", "result": "EQUAL", "value": encode(&record(host))},
                {"key": encode(&lock), "target": "VERSION", "result": "EQUAL", "version": "0"},
            ],
            "success": [put(&holder, &record(VACANT)), delete(&voters_key(&key))],
            "failure": otherwise,
        }})
    };
    let if_released = if_left_by("", &[]);
    hosts.iter().fold(if_released, |otherwise, host| {
        if_left_by(host, &[otherwise])
    })
}

/// The keys under a group's trigger key, by relative name. Each value is the parsed JSON, `true`
/// for other content, or null if the key is empty.
pub(super) struct GroupKeys(BTreeMap<String, Value>);

impl GroupKeys {
    #[cfg(test)]
    pub(super) fn of(entries: impl IntoIterator<Item = (String, Value)>) -> Self {
        Self(entries.into_iter().collect())
    }

    pub(super) async fn read(etcd: &Etcd<'_>, name: &str) -> anyhow::Result<Self> {
        let key = trigger_key(name);
        let response = etcd.post("kv/range", prefix_range(&key)).await?;
        let decode = |field: &Value| BASE64_STANDARD.decode(field.as_str()?).ok();
        let read = |entry: &Value| {
            let name = String::from_utf8(decode(&entry["key"])?).ok()?;
            // etcd omits the `value` field if the value is empty.
            let content = decode(&entry["value"]).filter(|bytes| !bytes.is_empty());
            let content =
                content.map(|bytes| serde_json::from_slice(&bytes).unwrap_or(Value::Bool(true)));
            Some((
                name.strip_prefix(&prefix(&key))?.to_owned(),
                content.unwrap_or_default(),
            ))
        };
        let entries = response["kvs"].as_array().into_iter().flatten();
        Ok(Self(entries.filter_map(read).collect()))
    }

    pub(super) fn is_removed(&self, address: IpAddr) -> bool {
        self.0.contains_key(&format!("{REMOVED}{address}"))
    }

    /// Returns whether the group has any key below `held/`. These keys record which VIPs the group
    /// has served.
    pub(super) fn has_records(&self) -> bool {
        self.0.keys().any(|name| name.starts_with(HELD))
    }

    /// Returns whether `address` is new to the group: etcd records under `held/` which VIPs the
    /// group has served, and this one is not among them. A host with a shared config file probes
    /// such a VIP for conflicts before adding it. Returns `false` if the group has no such records
    /// at all.
    pub(super) fn is_new(&self, address: IpAddr) -> bool {
        let record = self.0.get(&format!("{HELD}{address}"));
        self.has_records() && record.is_none_or(Value::is_null)
    }

    pub(super) fn leader(&self) -> Option<&str> {
        self.0.get("lock").and(self.0.get("holder"))?["value"].as_str()
    }

    /// Returns whether `host` is registered as a candidate for leader, and is configured with the
    /// VIP `address`.
    ///
    /// A host with very many VIPs does not publish them in etcd. Such a host is assumed to have
    /// `address`.
    pub(super) fn is_candidate_with(&self, host: &str, address: IpAddr) -> bool {
        let entry = self.0.get(&format!("candidates/{host}"));
        entry.is_some_and(|content| vips(content).is_none_or(|all| all.contains(&address)))
    }

    /// Returns the problem of the given `kind` from the status report that `host` has published in
    /// etcd, if the report has one.
    pub(super) fn reason(&self, host: &str, kind: Kind) -> Option<Reason> {
        let report = self.0.get(&format!("reports/{host}"))?;
        let report: HostReport = serde_json::from_value(report.clone()).ok()?;
        report.reasons.into_iter().find(|reason| reason.is(kind))
    }

    /// Returns, sorted, the VIPs that the group's candidates have published in etcd. With
    /// `with_leader`, the VIPs that the last leader published in its `voters` key are included too.
    pub(super) fn named_addresses(&self, with_leader: bool) -> Vec<IpAddr> {
        let keys = self
            .0
            .iter()
            .filter(|(name, _)| with_leader || *name != "voters");
        let all = BTreeSet::from_iter(keys.filter_map(|(_, content)| vips(content)).flatten());
        all.into_iter().collect()
    }
}

fn vips(content: &Value) -> Option<Vec<IpAddr>> {
    serde_json::from_value(content.get("vips")?.clone()).ok()
}

/// The state of a group's leader according to etcd, used to decide whether the group itself may be
/// holding a VIP.
pub(super) enum Leader {
    /// The group has never had a leader, or its last leader has released the lock after removing
    /// its VIPs.
    Vacant,
    /// The group has a leader. Contains the leader's VIPs, or `None` if it has not published them
    /// in etcd.
    With(Option<Vec<IpAddr>>),
    /// The last leader's session ended without a release. That host may be dead, so a reply from
    /// the VIP may come from another machine.
    Lost,
}

impl Leader {
    pub(super) async fn read(etcd: &Etcd<'_>, name: &str) -> anyhow::Result<Self> {
        Ok(Self::of(&GroupKeys::read(etcd, name).await?))
    }

    fn of(keys: &GroupKeys) -> Self {
        let holder = keys.0.get("holder").cloned().unwrap_or_default();
        let host = holder["value"].as_str().unwrap_or_default();
        let vips = |name: &str| vips(keys.0.get(name)?);
        if keys.0.contains_key("lock") {
            Self::With(vips(&format!("candidates/{host}")).or_else(|| vips("voters")))
        } else if ["", VACANT].contains(&host) {
            Self::Vacant
        } else {
            Self::Lost
        }
    }

    pub(super) fn may_have(&self, address: IpAddr) -> bool {
        matches!(self, Self::With(named) if named.as_ref().is_none_or(|all| all.contains(&address)))
    }
}
