//! Reads the samples of either store, and compares them with what is written there now.

use std::time::{Duration, SystemTime};

use serde_json::Value;
use tokio::sync::watch;
use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::consul::{BindingSettings, ConsulGroup, kv};
use vip_store::entries::{self, Entry};
use vip_store::etcd::changes::{Transaction, Writer};
use vip_store::etcd::lock::{self, LockKeys, LockNames};
use vip_store::etcd::txn::{KeyValue, NO_LEASE, Op};

use super::consul::Consul;
use super::release::{Release, V0_3};
use super::{KEY, LIMIT, assert_has};

/// The keys of a store at one moment.
pub(super) enum Keys {
    Consul(Vec<Value>),
    Etcd(Vec<KeyValue>),
}

impl Keys {
    /// Returns `consul.json` and `etcd.json` of each release.
    pub(super) fn all() -> impl Iterator<Item = (Release, Self)> {
        V0_3.onwards().flat_map(|release| {
            let consul = release.json("consul.json");
            let lists = ["key", "below", "host_drains"]
                .map(|list| consul[list].as_array().unwrap().clone());
            [
                Self::Consul(lists.concat()),
                Self::of_etcd(&release.json("etcd.json")),
            ]
            .map(|keys| (release, keys))
        })
    }

    /// Returns a moment in `later.json` of each release and store.
    pub(super) fn later(moment: &str) -> impl Iterator<Item = Self> {
        V0_3.onwards().flat_map(move |release| {
            let later = release.json("later.json");
            [
                Self::Consul(later["consul"][moment].as_array().unwrap().clone()),
                Self::of_etcd(&later["etcd"][moment]),
            ]
        })
    }

    pub(super) fn of_consul(keys: &Value) -> Self {
        Self::Consul(keys.as_array().unwrap().clone())
    }

    pub(super) fn of_etcd(keys: &Value) -> Self {
        let keys = keys.as_array().unwrap().iter().map(|key| KeyValue {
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

    /// Reads the keys below the trigger key, none of which may be refused.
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

    /// Checks that a change writes the keys of the sample that have one of these suffixes after the trigger key.
    pub(super) async fn assert_written(
        &self,
        writer: Writer<'_>,
        change: Change,
        suffixes: &[&str],
    ) {
        let is_meant = |name: &str| {
            name.strip_prefix(KEY)
                .is_some_and(|suffix| suffixes.contains(&suffix))
        };
        assert!(self.entries().iter().any(|(name, _)| is_meant(name)));
        match self {
            Self::Consul(keys) => {
                let consul = Consul::start("{}");
                // The answer does not matter here.
                let _ = binding(&consul, writer)
                    .call(Call::Change(change), LIMIT)
                    .await;
                for then in keys {
                    let (name, entry) = consul_entry(then);
                    if is_meant(&name) {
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
                for then in keys.iter().filter(|then| is_meant(&then.key)) {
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

fn assert_content(now: &[u8], then: &[u8]) {
    let Ok(mut fields) = serde_json::from_slice::<Value>(then) else {
        return assert_eq!(now, then);
    };
    let now: Value = serde_json::from_slice(now).unwrap();
    // These fields are only for people.
    for name in ["since", "version"] {
        if let Some(text) = fields.get_mut(name) {
            *text = now[name].as_str().unwrap().into();
        }
    }
    assert_has(&now, &fields);
}

fn binding(consul: &Consul, writer: Writer<'_>) -> ConsulGroup {
    let settings = BindingSettings {
        key: writer.key.to_owned(),
        value: writer.value.to_owned(),
        ttl: Duration::from_secs(10),
        lock_delay: writer.lock_delay,
        session_lock_delay: writer.lock_delay,
        check_id: None,
        priority: writer.priority,
        contact: watch::channel(writer.contact).1,
        liveness_ttl: None,
        machine: writer.machine,
        witness: writer.witness,
    };
    ConsulGroup::new(consul.client.clone(), settings)
        .with_addresses(writer.addresses)
        .with_vips(writer.vips.into())
        .with_since_source(SystemTime::now)
}
