//! Applier: writes into the keys of each group which addresses it has given up, and makes a name that is used again new.
//!
//! A file does not show that a later one has added an address again, and machines may join with files of any age. So each write
//! has a number that follows from the site's changes, and [`STEPS`] has the highest one so far: no write is repeated, or undone
//! by an older one. Daemons read only the marks.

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
use super::{files, system};
use crate::status::verdict::{HostReport, Kind, Reason};

/// It has a folder for each group, with a key for each address that was ever given up, and one for the group's name.
const STEPS: &str = "vip-elector-steps";

/// etcd takes 128 operations at once, nested ones included.
const AT_ONCE: usize = 16;

/// Returns the position of the last change that has removed a whole group of this name.
pub(super) fn last_removal(join: &JoinFile, name: &str) -> Option<usize> {
    let mut changes = join.site.changes.iter();
    changes.rposition(|it| it.group == name && it.removed_group().is_some())
}

/// Brings the marks up to this file, once this host has made its changes. Those before the position `first` are not this run's.
pub(super) async fn write(join: &JoinFile, etcd: &Etcd<'_>, first: usize) -> anyhow::Result<()> {
    let mut steps = Vec::new();
    for group in &join.machine.groups {
        let renewal = |position: usize| {
            let operation = forget_leader(&group.name, &join.site.changes[position].hosts);
            once(&group.name, "name", position, &operation)
        };
        steps.extend(last_removal(join, &group.name).map(renewal));
    }
    let mut given_up = BTreeMap::new();
    for (position, change) in join.site.changes.iter().enumerate() {
        for address in change.given_up() {
            given_up.insert((change.group.as_str(), address), position);
        }
    }
    for ((name, address), position) in given_up {
        let key = removed_key(&trigger_key(name), address);
        let (number, operation) = match is_back(join, name, address) {
            false if position < first && is_in_use(join, etcd, name, address).await? => continue,
            false => (2 * position, put(&key, "")),
            true => (2 * position + 1, lift(name, address)),
        };
        steps.push(once(name, &address.to_string(), number, &operation));
    }
    carry_out(etcd, &steps).await
}

/// Returns whether the group's file here or its leader has an address. The owner may have brought it back by an edit.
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
        // This host's daemon is about to get that file, as when an interrupted run is repeated.
        Some(host) => host != join.machine.name && Leader::of(&keys).may_have(address),
        // The last leader may go on without a session, and the next one is among the candidates.
        None => keys.named_addresses(true).contains(&address),
    })
}

/// Lifts the marks of changes that only a replaced machine had made.
pub(super) async fn take_back(etcd: &Etcd<'_>, changes: &[Change]) -> anyhow::Result<()> {
    let mut operations = Vec::new();
    for change in changes {
        let lift = |address| lift(&change.group, address);
        operations.extend(change.given_up().into_iter().map(lift));
        let steps = folder(&format!("{STEPS}/{}", change.group));
        operations.push(json!({"request_delete_range": steps}));
    }
    carry_out(etcd, &operations).await
}

/// The address may have gone to another server while it was marked, so the record that the group has held it goes, too.
fn lift(name: &str, address: IpAddr) -> Value {
    let [mark, held] = [removed_key, held_key].map(|key| key(&trigger_key(name), address));
    json!({"request_txn": {
        "compare": [{"key": encode(&held), "target": "VERSION", "result": "GREATER", "version": "0"}],
        "success": [put(&held, ""), delete(&mark)],
        "failure": [delete(&mark)],
    }})
}

/// The owner may also have written the address into the installed file again. A shared file may be an old copy, so it does not count.
fn is_back(join: &JoinFile, name: &str, address: IpAddr) -> bool {
    let mut listed = join.machine.groups.iter().filter(|it| it.name == name);
    listed.any(|group| group.addresses().any(|it| it == address))
        || is_installed(name, address, |text| !files::is_shared(text))
}

fn is_installed(name: &str, address: IpAddr, counts: fn(&str) -> bool) -> bool {
    system::installed_groups()
        .get(name)
        .filter(|text| counts(text))
        .and_then(|text| system::load_group(name, text).ok())
        .is_some_and(|group| group.addresses().contains(&address))
}

/// Leaves a lock as if nobody had led, so that the next host waits as a first leader does. The lock must be released, or
/// abandoned by one of `hosts` without voters: a vacant lock is waited out in the same way. Any other lock stays as it is,
/// because its leader may go on.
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

/// Wraps an operation so that it is left out if its subject has had one with this number, or with a higher one.
fn once(group: &str, subject: &str, number: usize, operation: &Value) -> Value {
    let key = format!("{STEPS}/{group}/{subject}");
    // etcd compares bytes, and no comparison holds for a missing key.
    let [this, next] = [number, number + 1].map(|number| format!("{number:08}"));
    json!({"request_txn": {
        "compare": [{"key": encode(&key), "target": "VALUE", "result": "GREATER", "value": encode(&this)}],
        "failure": [put(&key, &next), operation],
    }})
}

async fn carry_out(etcd: &Etcd<'_>, operations: &[Value]) -> anyhow::Result<()> {
    for some in operations.chunks(AT_ONCE) {
        retry_briefly(async || etcd.post("kv/txn", json!({"success": some})).await).await?;
    }
    Ok(())
}

/// The keys below a trigger key, each with its content if that is JSON, and else with whether it has any.
pub(super) struct GroupKeys(BTreeMap<String, Value>);

impl GroupKeys {
    pub(super) async fn read(etcd: &Etcd<'_>, name: &str) -> anyhow::Result<Self> {
        let key = trigger_key(name);
        let answer = etcd.post("kv/range", folder(&key)).await?;
        let decode = |field: &Value| BASE64_STANDARD.decode(field.as_str()?).ok();
        let read = |entry: &Value| {
            let name = String::from_utf8(decode(&entry["key"])?).ok()?;
            // etcd leaves an empty value out.
            let content = decode(&entry["value"]).filter(|it| !it.is_empty());
            let content =
                content.map(|it| serde_json::from_slice(&it).unwrap_or(Value::Bool(true)));
            Some((
                name.strip_prefix(&prefix(&key))?.to_owned(),
                content.unwrap_or_default(),
            ))
        };
        let entries = answer["kvs"].as_array().into_iter().flatten();
        Ok(Self(entries.filter_map(read).collect()))
    }

    pub(super) fn is_removed(&self, address: IpAddr) -> bool {
        self.0.contains_key(&format!("{REMOVED}{address}"))
    }

    /// Returns whether a leader has had a shared file.
    pub(super) fn has_records(&self) -> bool {
        self.0.keys().any(|name| name.starts_with(HELD))
    }

    /// Returns whether hosts with a shared file would wait for an address.
    pub(super) fn is_new(&self, address: IpAddr) -> bool {
        let record = self.0.get(&format!("{HELD}{address}"));
        self.has_records() && record.is_none_or(Value::is_null)
    }

    pub(super) fn leader(&self) -> Option<&str> {
        self.0.get("lock").and(self.0.get("holder"))?["value"].as_str()
    }

    /// Returns whether a host could lead with this address. One with very many names none.
    pub(super) fn stands_with(&self, host: &str, address: IpAddr) -> bool {
        let entry = self.0.get(&format!("candidates/{host}"));
        entry.is_some_and(|it| vips(it).is_none_or(|all| all.contains(&address)))
    }

    /// Returns the reason of this kind in a host's report.
    pub(super) fn reason(&self, host: &str, kind: Kind) -> Option<Reason> {
        let report = self.0.get(&format!("reports/{host}"))?;
        let report: HostReport = serde_json::from_value(report.clone()).ok()?;
        report.reasons.into_iter().find(|it| it.is(kind))
    }

    /// Returns the addresses of the hosts that could lead, in their order, and if wanted those of the last leader.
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

/// What the keys of a group say about who has its addresses.
pub(super) enum Leader {
    /// Nobody has led, or the last leader has said that its addresses are off.
    Nobody,
    /// A host holds the lock. Contains its addresses, if it has named them.
    With(Option<Vec<IpAddr>>),
    /// The last leader's session has ended. It may be dead, so an answer need not be its own.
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
            Self::Nobody
        } else {
            Self::Lost
        }
    }

    pub(super) fn may_have(&self, address: IpAddr) -> bool {
        matches!(self, Self::With(named) if named.as_ref().is_none_or(|all| all.contains(&address)))
    }
}

fn put(key: &str, value: &str) -> Value {
    json!({"request_put": {"key": encode(key), "value": encode(value)}})
}

fn delete(key: &str) -> Value {
    json!({"request_delete_range": {"key": encode(key)}})
}

fn folder(name: &str) -> Value {
    let [key, end] = ['/', '0'].map(|last| encode(&format!("{name}{last}")));
    json!({"key": key, "range_end": end})
}

fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}
