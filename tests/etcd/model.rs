//! Tests that the simulation's model of etcd answers as a real one does: both get the same random transactions and lease
//! calls, and must show the same keys after each.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use vip_core::election::call::FailureKind;
use vip_sim::etcd::{Refusal, Store};
use vip_store::admin::{Admin, Freshness};
use vip_store::etcd::Client;
use vip_store::etcd::lock::{LockKeys, LockNames};
use vip_store::etcd::txn::{Compare, KeyValue, LeaseId, NO_LEASE, Op, Txn};

const SEEDS: u64 = 6;
const STEPS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(10);

/// A lease TTL that is long enough for no lease to expire during the test.
const TTL: Duration = Duration::from_secs(600);

/// The values that the test writes: two that are malformed for the `holder` key, and three valid
/// ones.
const VALUES: [&str; 5] = [
    "",
    "web1",
    r#"{"value":""}"#,
    r#"{"value":"web1"}"#,
    r#"{"value":"web2","list":7}"#,
];

/// Uses keys and leases that are unique to this run, so other tests may share the same etcd.
pub(crate) async fn simulation_model_matches_real_etcd(client: &Client) {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut outcomes = Vec::new();
    for seed in 0..SEEDS {
        let mut pair = Pair::new(client, seed, since);
        for _ in 0..STEPS {
            outcomes.push(pair.step().await);
            pair.compare_keys().await;
        }
        for lease in pair.leases {
            assert_eq!(client.revoke(lease, TIMEOUT).await, Ok(()));
        }
    }
    let refusals = [Refusal::NoLease, Refusal::LeaseExists, Refusal::KeyTwice];
    for outcome in [Ok(true), Ok(false)].into_iter().chain(refusals.map(Err)) {
        let count = outcomes.iter().filter(|seen| **seen == outcome).count();
        assert!(count >= 5, "{outcome:?} only {count} times");
    }
}

/// The model and the real etcd.
struct Pair<'a> {
    client: &'a Client,
    model: Store,
    draw: Rng,
    names: LockNames,
    leases: [LeaseId; 3],
    /// Maps each model revision at which a key was written to the real etcd's revision. The two
    /// differ because of other clients' writes.
    revisions: BTreeMap<u64, u64>,
    /// A log of the requests so far, for assertion messages.
    history: String,
}

impl<'a> Pair<'a> {
    fn new(client: &'a Client, seed: u64, since: Duration) -> Self {
        let run = (since.as_micros() as u64 * SEEDS + seed) * 4;
        Self {
            client,
            model: Store::at(1),
            draw: Rng::with_seed(seed),
            names: LockNames::of(&format!("model/{run}")),
            leases: [1, 2, 3].map(|number| (run + number).cast_signed()),
            revisions: BTreeMap::from([(0, 0)]),
            history: format!("seed {seed}"),
        }
    }

    /// Sends one random request to the model and to the real etcd, compares the responses, and
    /// returns the model's.
    async fn step(&mut self) -> Result<bool, Refusal> {
        let lease = self.leases[self.draw.usize(..self.leases.len())];
        match self.draw.u8(..10) {
            0 | 1 => {
                self.history += &format!("\ngrant {lease}");
                let expected = self.model.grant(lease, TTL);
                let real = self.client.grant(lease, TTL, TIMEOUT).await;
                let exists =
                    real.map_err(|failure| failure.message.contains("lease already exists"));
                assert_eq!(exists, expected.map_err(|_| true), "{}", self.history);
                expected.map(|()| true)
            }
            2 => {
                self.history += &format!("\nrevoke {lease}");
                // The client reports success even if the lease does not exist.
                let real = self.client.revoke(lease, TIMEOUT).await;
                assert_eq!(real, Ok(()), "{}", self.history);
                self.model.revoke(lease).map(|()| true)
            }
            _ => self.transact().await,
        }
    }

    async fn transact(&mut self) -> Result<bool, Refusal> {
        let mut txn = Txn {
            compares: self.some(0, Self::compare),
            operations: self.some(1, Self::operation),
            or: Vec::new(),
        };
        if self.draw.u8(..4) == 0 {
            txn.or = self.some(1, Self::compare);
        }
        self.history += &format!("\n{txn:?}");
        let expected = self.model.transact(&txn);
        let real = self.client.transact(&self.real(txn), TIMEOUT).await;
        let answer = match &real {
            Ok(revision) => Ok(revision.is_some()),
            Err(failure) if failure.kind == FailureKind::SessionGone => Err(Refusal::NoLease),
            Err(failure) if failure.message.contains("duplicate key") => Err(Refusal::KeyTwice),
            Err(failure) => panic!("{}\n{}", self.history, failure.message),
        };
        assert_eq!(answer, expected, "{}", self.history);
        if let Ok(Some(revision)) = real {
            let own = self.model.revision();
            if self.model.range("").any(|key| key.changed == own) {
                self.revisions.entry(own).or_insert(revision);
            }
        }
        expected
    }

    /// Asserts that the model and the real etcd agree on each key's revision and lease, and on the
    /// resulting lock state.
    async fn compare_keys(&self) {
        let real = |key: &KeyValue| KeyValue {
            changed: self.revisions[&key.changed],
            created: self.revisions[&key.created],
            ..key.clone()
        };
        let keys: Vec<KeyValue> = self.model.range("").map(real).collect();
        let is_so = |name: String| {
            let key = keys.iter().find(|entry| entry.key == name);
            let (changed, lease) = key.map_or((0, NO_LEASE), |entry| (entry.changed, entry.lease));
            [
                Compare::ChangedAt(name.clone(), changed),
                Compare::Lease(name, lease),
            ]
        };
        let request = Txn {
            compares: self.keys().into_iter().flat_map(is_so).collect(),
            ..Txn::default()
        };
        let answer = self.client.transact(&request, TIMEOUT).await;
        let is_same = answer.map(|revision| revision.is_some());
        assert_eq!(is_same, Ok(true), "{}\n{keys:?}", self.history);

        let trigger = &self.names.trigger;
        let read = self
            .client
            .read_lock(trigger, Freshness::Confirmed, TIMEOUT);
        let expected = LockKeys::among(&self.names, &keys).read(1).state;
        let shown = read.await.map(|keys| keys.lock);
        assert_eq!(shown, Ok(expected), "{}", self.history);
    }

    /// Translates the model's revisions in a transaction into those of the real etcd.
    fn real(&self, mut txn: Txn) -> Txn {
        for compare in txn.compares.iter_mut().chain(&mut txn.or) {
            if let Compare::ChangedAt(_, revision) | Compare::UnchangedSince(_, revision) = compare
            {
                *revision = self.revisions[revision];
            }
        }
        txn
    }

    fn keys(&self) -> [String; 4] {
        let LockNames {
            trigger,
            holder,
            lock,
        } = self.names.clone();
        [format!("{trigger}/voters"), trigger, holder, lock]
    }

    fn some<T>(&mut self, least: usize, one: fn(&mut Self) -> T) -> Vec<T> {
        let count = self.draw.usize(least..=least + 2);
        (0..count).map(|_| one(self)).collect()
    }

    fn key(&mut self) -> String {
        let keys = self.keys();
        keys[self.draw.usize(..keys.len())].clone()
    }

    fn lease(&mut self) -> LeaseId {
        let place = self.draw.usize(..=self.leases.len());
        self.leases.get(place).copied().unwrap_or(NO_LEASE)
    }

    /// Generates a random condition. Half of the conditions use the key's current revision or
    /// lease.
    fn compare(&mut self) -> Compare {
        let key = self.key();
        let (revision, lease) = if self.draw.bool() {
            let now = self.model.get(&key);
            now.map_or((0, NO_LEASE), |entry| (entry.changed, entry.lease))
        } else {
            let recent: Vec<u64> = self.revisions.keys().rev().take(4).copied().collect();
            (recent[self.draw.usize(..recent.len())], self.lease())
        };
        match self.draw.u8(..4) {
            0 => Compare::ChangedAt(key, revision),
            1 => Compare::UnchangedSince(key, revision),
            2 => Compare::Lease(key, lease),
            _ => Compare::Leased(key),
        }
    }

    fn operation(&mut self) -> Op {
        let key = self.key();
        match VALUES.get(self.draw.usize(..VALUES.len() + 2)) {
            Some(&value) => Op::Put {
                key,
                value: value.into(),
                lease: self.lease(),
            },
            None => Op::Delete(key),
        }
    }
}
