//! Parses samples of keys from either store, and compares them with what this version writes.

use std::time::{Duration, SystemTime};

use serde_json::Value;
use tokio::sync::watch;
use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::connection::{BindingSettings, Published};
use vip_store::consul::{ConsulGroup, kv};
use vip_store::entries::{self, Entry};
use vip_store::etcd::changes::{Transaction, Writer};
use vip_store::etcd::lock::{self, LockKeys, LockNames};
use vip_store::etcd::txn::{KeyValue, NO_LEASE, Op};
use vip_store::reason::NotLeadingReason;

use super::consul::Consul;
use super::release::{Release, V0_1, V0_2};
use super::{KEY, TIMEOUT, assert_has};

/// The keys of a store at one moment.
pub(super) enum Keys {
    Consul(Vec<Value>),
    Etcd(Vec<KeyValue>),
}

impl Keys {
    /// Loads a sample of store keys. The trigger keys of the samples' other groups, except
    /// `vip/web`, are replaced with [`KEY`].
    pub(super) fn load(release: Release, file: &str) -> Self {
        let text = release.text(file);
        let others = ["vip/vip", "vip/api", "service/web/leader"];
        let text = others.iter().fold(text, |text, key| text.replace(key, KEY));
        Self::parse(file, &text.parse().unwrap())
    }

    /// Returns a release's sample of a fully populated group, once for each store that has one.
    pub(super) fn of_release(release: Release) -> Vec<Self> {
        let files = match release {
            V0_1 | V0_2 => &["consul.json"][..],
            _ => &["consul.json", "etcd.json"],
        };
        Vec::from_iter(files.iter().map(|file| Self::load(release, file)))
    }

    /// Returns the Consul and etcd keys that a release's `later.json` has recorded for the scenario
    /// `moment`.
    pub(super) fn later(release: Release, moment: &str) -> [Self; 2] {
        let later = release.json("later.json");
        ["consul", "etcd"].map(|store| Self::parse(store, &later[store][moment]))
    }

    /// Parses a sample whose `name` begins with the name of its store.
    fn parse(name: &str, sample: &Value) -> Self {
        let keys = sample.as_array().cloned().unwrap_or_else(|| {
            let lists = ["key", "below", "host_drains"].map(|list| sample[list].as_array());
            lists.into_iter().flatten().flatten().cloned().collect()
        });
        assert!(!keys.is_empty(), "{name}");
        if name.starts_with("consul") {
            return Self::Consul(keys);
        }
        let keys = keys.iter().map(|key| KeyValue {
            key: key["key"].as_str().unwrap().into(),
            value: key["value"].as_str().unwrap().into(),
            created: key["create_revision"].as_u64().unwrap(),
            changed: key["mod_revision"].as_u64().unwrap(),
            lease: key["lease"].as_i64().unwrap_or(NO_LEASE),
        });
        Self::Etcd(keys.collect())
    }

    pub(super) fn lock(&self) -> LockState {
        match self {
            Self::Consul(keys) => {
                let (
                    _,
                    Entry {
                        value,
                        session,
                        index,
                    },
                ) = consul_entry(&keys[0]);
                let entry = Some(kv::Entry {
                    value: (!value.is_empty()).then_some(value),
                    flags: keys[0]["Flags"].as_u64().unwrap(),
                    session,
                    create_index: keys[0]["CreateIndex"].as_u64().unwrap(),
                    modify_index: index,
                });
                kv::KeyRead { index, entry }.lock(KEY).state
            }
            Self::Etcd(keys) => LockKeys::among(&LockNames::of(KEY), keys).read(1).state,
        }
    }

    /// Parses the keys below the trigger key. Panics if one is rejected.
    pub(super) fn group(&self) -> GroupRead {
        let (group, refused) = entries::read(KEY, 1, self.entries());
        assert_eq!(refused, [""; 0]);
        group
    }

    pub(super) fn text(&self, key: &str) -> String {
        let (_, entry) = self
            .entries()
            .into_iter()
            .find(|(name, _)| name == key)
            .unwrap();
        String::from_utf8(entry.value).unwrap()
    }

    fn entries(&self) -> Vec<(String, Entry)> {
        match self {
            Self::Consul(keys) => keys.iter().map(consul_entry).collect(),
            Self::Etcd(keys) => keys.iter().cloned().map(lock::entry).collect(),
        }
    }

    /// Asserts that `change` writes the sample's keys whose names are the trigger key followed by
    /// one of `suffixes`.
    pub(super) async fn assert_written(
        &self,
        writer: Writer<'_>,
        change: Change,
        suffixes: &[&str],
    ) {
        let is_selected = |name: &str| {
            name.strip_prefix(KEY)
                .is_some_and(|suffix| suffixes.contains(&suffix))
        };
        assert!(self.entries().iter().any(|(name, _)| is_selected(name)));
        match self {
            Self::Consul(keys) => {
                let consul = Consul::start("{}");
                // Only the request matters, not the response.
                let _ = binding(&consul, writer, None)
                    .call(Call::Change(change), TIMEOUT)
                    .await;
                for then in keys {
                    let (name, entry) = consul_entry(then);
                    if is_selected(&name) {
                        let now = consul.operation(&name);
                        assert_eq!(now["Flags"].as_u64().unwrap_or(0), then["Flags"], "{name}");
                        assert_eq!(now["Verb"] == "lock", entry.session.is_some(), "{name}");
                        assert_content(consul.written(&name).as_bytes(), &entry.value);
                    }
                }
            }
            Self::Etcd(keys) => {
                let txn = Transaction::new(writer, &change, SystemTime::now())
                    .unwrap()
                    .txn;
                for then in keys.iter().filter(|then| is_selected(&then.key)) {
                    let put = txn.operations.iter().find_map(|operation| match operation {
                        Op::Put { key, value, lease } => {
                            (*key == then.key).then_some((value, *lease))
                        }
                        Op::Delete(_) => None,
                    });
                    let (value, lease) =
                        put.unwrap_or_else(|| panic!("{} is not written", then.key));
                    assert_eq!(lease, then.lease, "{}", then.key);
                    assert_content(value, &then.value);
                }
            }
        }
    }
}

fn consul_entry(key: &Value) -> (String, Entry) {
    let entry = Entry {
        value: key["Value"].as_str().unwrap().into(),
        session: key["Session"].as_str().map(SessionId::new),
        index: key["ModifyIndex"].as_u64().unwrap(),
    };
    (key["Key"].as_str().unwrap().into(), entry)
}

/// Asserts that the value `now` equals the sample `then` or, for JSON, has all of its fields.
pub(super) fn assert_content(now: &[u8], then: &[u8]) {
    let Ok(mut fields) = serde_json::from_slice::<Value>(then) else {
        return assert_eq!(now, then);
    };
    let now: Value = serde_json::from_slice(now).unwrap();
    // The time and the version differ from those of the recording.
    for name in ["since", "version"] {
        if let Some(text) = fields.get_mut(name) {
            *text = now[name].as_str().unwrap().into();
        }
    }
    assert_has(&now, &fields);
}

pub(super) fn binding(
    consul: &Consul,
    writer: Writer<'_>,
    reason: Option<NotLeadingReason>,
) -> ConsulGroup {
    let settings = BindingSettings {
        key: writer.key.to_owned(),
        value: writer.value.to_owned(),
        ttl: Duration::from_secs(10),
        lock_delay: writer.lock_delay,
        session_lock_delay: writer.lock_delay,
        check_id: None,
        priority: writer.priority,
        contact: watch::channel(writer.contact).1,
        liveness_ttl: Some(Duration::from_secs(3)),
        machine: writer.machine,
        witness: writer.witness,
        shares_heartbeats: true,
    };
    let published = Published {
        addresses: writer.addresses,
        vips: writer.vips.into(),
        reason: std::sync::Arc::new(move || reason.clone()),
        ..Published::default()
    };
    ConsulGroup::new(consul.client.clone(), settings, published)
}
