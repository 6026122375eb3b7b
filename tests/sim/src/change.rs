//! Pure: converts the production code's transactions into commands for the simulated Consul and
//! etcd, and converts the replies back.

use std::time::{Duration, SystemTime};

use vip_core::election::call::{Change, FailureKind};
use vip_core::election::candidate::Contact;
use vip_core::election::voters::MachineId;
use vip_store::Outcome;
use vip_store::access::StoreKind;
use vip_store::consul::txn::{self, Transaction, Writer};
use vip_store::etcd::changes;
use vip_store::etcd::lock::LockNames;
use vip_store::etcd::txn::{Compare, Txn};

use crate::etcd;
use crate::replica::Command;
use crate::request::failure;
use crate::store::{self, Op, Reply, Write};

/// The settings of a simulated daemon that its transactions depend on.
#[derive(Clone, Debug)]
pub struct Sender {
    /// The daemon's trigger value, which is its host's name in the group.
    pub value: String,
    /// The number from which the daemon's simulated secret is derived.
    pub secret: u64,
    /// The daemon's priority as a candidate; higher is better.
    pub priority: i32,
    /// The lock-delay that the daemon publishes in its candidate entry.
    pub lock_delay: Duration,
    /// The address and secret for sending heartbeats to the daemon; `None` if it receives none.
    pub contact: Option<Contact>,
    /// The daemon's machine id; `None` if the daemon does not act as a voter for leaders.
    pub machine: Option<MachineId>,
    /// Whether the daemon is a witness, which acts as a voter but never leads.
    pub witness: bool,
    /// The VIPs that the daemon lists in its candidate entry.
    pub vips: Vec<std::net::IpAddr>,
}

impl Sender {
    /// Returns the store command that applies `change` to the group with the trigger key `key`.
    pub fn command(&self, store: StoreKind, key: &str, change: &Change) -> Command {
        match store {
            StoreKind::Consul => Command::Consul(store::Command::Txn(self.operations(key, change))),
            StoreKind::Etcd => Command::Etcd(etcd::Command::Txn(self.txn(key, change))),
        }
    }

    /// Converts the store's reply to `command` into the outcome of `change`, as the real client
    /// does. The command may contain other changes too.
    pub fn outcome(&self, key: &str, change: &Change, command: &Command, reply: &Reply) -> Outcome {
        let Command::Consul(store::Command::Txn(operations)) = command else {
            return self.for_etcd(key, change).outcome(match reply {
                Ok(_) => Ok(true),
                Err(FailureKind::Changed) => Ok(false),
                Err(kind) => Err(failure(*kind)),
            });
        };
        let keys = reply.clone().map_err(failure).map(|entries| {
            let names = operations.iter().filter_map(Op::shown_key);
            names.map(str::to_owned).zip(entries).collect()
        });
        self.for_consul(key, change).outcome(keys)
    }

    fn operations(&self, key: &str, change: &Change) -> Vec<Op> {
        let transaction = self.for_consul(key, change);
        let operations = transaction.operations().into_iter();
        operations
            .filter(|operation| !is_unchecked(change) || *operation != txn::Op::CheckIndex(key, 0))
            .map(owned)
            .collect()
    }

    fn txn(&self, key: &str, change: &Change) -> Txn {
        let mut txn = self.for_etcd(key, change).txn;
        if is_unchecked(change) {
            let LockNames { holder, lock, .. } = LockNames::of(key);
            let revisions = [holder, lock].map(|name| Compare::ChangedAt(name, 0));
            txn.compares.retain(|compare| !revisions.contains(compare));
        }
        txn
    }

    fn for_consul<'a>(&'a self, key: &'a str, change: &'a Change) -> Transaction<'a> {
        Transaction::new(self.writer(key), change, self.now())
            .expect("a simulated member never loses its contact")
    }

    fn for_etcd<'a>(&self, key: &str, change: &'a Change) -> changes::Transaction<'a> {
        changes::Transaction::new(self.writer(key), change, self.now())
            .expect("a simulated member never loses its contact, and its sessions are leases")
    }

    fn writer<'a>(&'a self, key: &'a str) -> Writer<'a> {
        Writer {
            key,
            value: &self.value,
            priority: self.priority,
            lock_delay: self.lock_delay,
            contact: self.contact,
            machine: self.machine,
            witness: self.witness,
            addresses: None,
            vips: &self.vips,
            leads_since: None,
        }
    }

    /// Returns the timestamp to write into the daemon's entries, which no election reads. It is
    /// derived from the secret, so that Consul treats the entry of a process with another secret as
    /// a change, and wakes the watches.
    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(self.secret)
    }
}

/// Returns whether `change` must be sent without its index check. An acquire or takeover has the
/// index 0 only if the simulation has deliberately disabled that check.
const fn is_unchecked(change: &Change) -> bool {
    matches!(
        change,
        Change::Acquire { index: 0, .. } | Change::TakeOver { index: 0, .. }
    )
}

fn owned(operation: txn::Op<'_>) -> Op {
    let write = |write: txn::Write<'_>| Write {
        key: write.key.to_owned(),
        value: write.value.to_vec(),
        flags: write.flags,
    };
    match operation {
        txn::Op::CheckIndex(key, index) => Op::CheckIndex(key.to_owned(), index),
        txn::Op::CheckNotExists(key) => Op::CheckNotExists(key.to_owned()),
        txn::Op::CheckSession(key, session) => Op::CheckSession(key.to_owned(), session.clone()),
        txn::Op::Set(new) => Op::Set(write(new)),
        txn::Op::Lock(new, session) => Op::Lock(write(new), session.clone()),
        txn::Op::Unlock(new, session) => Op::Unlock(write(new), session.clone()),
        txn::Op::Delete(key) => Op::Delete(key.to_owned()),
        txn::Op::Get(_) | txn::Op::GetTree(_) | txn::Op::Cas(..) | txn::Op::DeleteCas(..) => {
            unreachable!("the model of Consul does not know {operation:?}")
        }
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::call::{Answer, VotersChange};
    use vip_core::election::session::SessionId;
    use vip_store::entries;

    use super::*;
    use crate::group;
    use crate::replica::Replica;
    use crate::schedule::TTL;
    use crate::store::Session;

    const KEY: &str = "key";

    fn sender(value: &str) -> Sender {
        Sender {
            value: value.to_owned(),
            secret: 42,
            priority: 3,
            lock_delay: Duration::from_millis(2500),
            contact: Some(group::contact(1, 42)),
            machine: Some(group::machine(1)),
            witness: false,
            vips: Vec::new(),
        }
    }

    /// Returns a server with one live session.
    fn server(kind: StoreKind) -> (Replica, SessionId) {
        let mut store = Replica::new(kind);
        let session = Session {
            name: "p".to_owned(),
            node: "node".to_owned(),
            ttl: TTL,
            lock_delay: Duration::ZERO,
            checks: Vec::new(),
            keeps_keys: true,
        };
        if let Replica::Consul(store) = &mut store {
            let register = store::Command::RegisterNode("node".to_owned());
            store.apply(Duration::ZERO, &register).unwrap();
        }
        let create = Command::create(kind, session, 1);
        store.apply(Duration::ZERO, &create).unwrap();
        (store, create.created().unwrap())
    }

    fn make(store: &mut Replica, change: &Change) -> Result<Answer, FailureKind> {
        let command = sender("a").command(store.kind(), KEY, change);
        let reply = store.apply(Duration::ZERO, &command);
        let outcome = sender("a").outcome(KEY, change, &command, &reply);
        outcome.map_err(|failure| failure.kind)
    }

    #[test]
    fn listing_candidates_skips_malformed_keys_and_keys_without_a_session() {
        let (mut replica, session) = server(StoreKind::Consul);
        make(&mut replica, &Change::RegisterCandidate(session.clone())).unwrap();
        let Replica::Consul(store) = &mut replica else {
            unreachable!()
        };
        let written = store.read(&entries::candidate_key(KEY, "a")).entry;
        let write = |key, value: &[u8]| Write {
            key,
            value: value.to_vec(),
            flags: 0,
        };
        let entry = written.unwrap().value.unwrap();
        let others = store::Command::Txn(vec![
            Op::Set(write(entries::candidate_key(KEY, "b"), &entry)),
            Op::Lock(write(entries::candidate_key(KEY, "c"), b"garbage"), session),
            Op::Set(write(entries::request_key(KEY), b"a")),
        ]);
        store.apply(Duration::ZERO, &others).unwrap();

        let read = replica.group(KEY);
        let [candidate] = read.candidates.as_slice() else {
            panic!("{:?}", read.candidates)
        };
        assert_eq!((candidate.value.as_str(), candidate.priority), ("a", 3));
        assert_eq!(candidate.lock_delay, Duration::from_millis(2500));
        assert_eq!(group::addressee(&candidate.contact.unwrap()), (1, 42));
        let wish = read.request.unwrap();
        assert_eq!(
            (wish.index, wish.to.as_deref()),
            (replica.count(), Some("a"))
        );
    }

    #[test]
    fn conditional_write_to_etcd_lock_fails_after_a_concurrent_write() {
        for is_written_since in [false, true] {
            let (mut store, session) = server(StoreKind::Etcd);
            let voters = VotersChange::Missing;
            let index = |store: &Replica| store.lock(KEY).state.index();
            let mark = |index| Change::MarkAbandoned { index, voters };
            make(&mut store, &mark(None)).unwrap();
            let acquire = Change::Acquire {
                session,
                index: index(&store).unwrap(),
                voters,
            };
            make(&mut store, &acquire).unwrap();
            let delete = Command::Delete(LockNames::of(KEY).lock);
            store.apply(Duration::ZERO, &delete).unwrap();
            let seen = index(&store);
            if let (true, Replica::Etcd(store)) = (is_written_since, &mut store) {
                let (key, value, lease) = (KEY.to_owned(), b"b".to_vec(), 2);
                let theirs = Txn {
                    operations: vec![vip_store::etcd::txn::Op::Put { key, value, lease }],
                    ..Txn::default()
                };
                store.grant(lease, TTL).unwrap();
                store.transact(&theirs).unwrap();
            }
            assert_eq!(make(&mut store, &mark(seen)).is_err(), is_written_since);
        }
    }

    /// Few schedules depend on the index check of an acquire, so the simulation sweeps might not
    /// notice if the check were missing.
    #[test]
    fn acquire_fails_if_key_changed_since_last_read() {
        for kind in [StoreKind::Consul, StoreKind::Etcd] {
            let (mut store, session) = server(kind);
            let voters = VotersChange::Missing;
            let mark = Change::MarkAbandoned {
                index: None,
                voters,
            };
            make(&mut store, &mark).unwrap();
            let index = |store: &Replica| store.lock(KEY).state.index().unwrap();
            let seen = index(&store);
            make(&mut store, &Change::Free { index: seen }).unwrap();
            let acquire = |index| Change::Acquire {
                session: session.clone(),
                index,
                voters: VotersChange::Missing,
            };
            assert_eq!(make(&mut store, &acquire(seen)), Err(FailureKind::Changed));
            let current = acquire(index(&store));
            assert_eq!(make(&mut store, &current), Ok(Answer::Done));
        }
    }
}
