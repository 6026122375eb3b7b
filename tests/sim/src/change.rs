//! Pure: the shipped transactions, as the model of Consul takes them and answers them.

use std::time::{Duration, SystemTime};

use vip_core::election::call::Change;
use vip_core::election::candidate::Contact;
use vip_core::election::voters::MachineId;
use vip_store::Outcome;
use vip_store::consul::txn::{self, Transaction, Writer};

use crate::request::failure;
use crate::store::{Op, Reply, Write};

/// The settings of a simulated daemon that its transactions depend on.
#[derive(Clone, Debug)]
pub struct Sender {
    /// Its trigger value.
    pub value: String,
    /// The number of its secret.
    pub secret: u64,
    /// Its priority; higher is better.
    pub priority: i32,
    /// The lock-delay that its entry says.
    pub lock_delay: Duration,
    /// Where it receives heartbeats, if it does.
    pub contact: Option<Contact>,
    /// Its machine, if it vouches for leaders.
    pub machine: Option<MachineId>,
    /// Whether it only does that, and is no candidate.
    pub witness: bool,
}

impl Sender {
    /// Returns the operations that make a change to the group with this trigger key.
    pub fn operations(&self, key: &str, change: &Change) -> Vec<Op> {
        let transaction = self.transaction(key, change);
        // These have the index 0 only if the rule is broken that they check the index.
        let is_unchecked = matches!(
            change,
            Change::Acquire { index: 0, .. } | Change::TakeOver { index: 0, .. }
        );
        let operations = transaction.operations().into_iter();
        operations
            .filter(|operation| !is_unchecked || *operation != txn::Op::CheckIndex(key, 0))
            .map(owned)
            .collect()
    }

    /// Returns what the client makes of the reply to `operations`, among which are those of `change`.
    pub fn outcome(&self, key: &str, change: &Change, operations: &[Op], reply: &Reply) -> Outcome {
        let keys = reply.clone().map_err(failure).map(|entries| {
            let names = operations.iter().filter_map(Op::shown_key);
            names.map(str::to_owned).zip(entries).collect()
        });
        self.transaction(key, change).outcome(keys)
    }

    fn transaction<'a>(&'a self, key: &'a str, change: &'a Change) -> Transaction<'a> {
        let writer = Writer {
            key,
            value: &self.value,
            priority: self.priority,
            lock_delay: self.lock_delay,
            contact: self.contact,
            machine: self.machine,
            witness: self.witness,
            addresses: None,
            vips: &[],
            leads_since: None,
        };
        // No election reads the time in an entry. But it differs from that of a process with another
        // secret, so Consul takes the entry for a change, and answers the watches.
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(self.secret);
        Transaction::new(writer, change, now).expect("a simulated member never loses its contact")
    }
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
    use vip_core::election::call::{Answer, FailureKind, VotersChange};
    use vip_core::election::session::SessionId;
    use vip_store::entries;

    use super::*;
    use crate::group;
    use crate::schedule::TTL;
    use crate::store::{Command, Session, Store};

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
        }
    }

    /// Returns a server with one live session.
    fn server() -> (Store, SessionId) {
        let (mut store, id) = (Store::new(), SessionId::new("s"));
        let session = Session {
            name: "p".to_owned(),
            node: "node".to_owned(),
            ttl: TTL,
            lock_delay: Duration::ZERO,
            checks: Vec::new(),
            keeps_keys: true,
        };
        let create = Command::CreateSession {
            id: id.clone(),
            session,
        };
        for command in [Command::RegisterNode("node".to_owned()), create] {
            store.apply(Duration::ZERO, &command).unwrap();
        }
        (store, id)
    }

    fn make(store: &mut Store, change: &Change) -> Result<Answer, FailureKind> {
        let operations = sender("a").operations(KEY, change);
        let reply = store.apply(Duration::ZERO, &Command::Txn(operations.clone()));
        let outcome = sender("a").outcome(KEY, change, &operations, &reply);
        outcome.map_err(|failure| failure.kind)
    }

    #[test]
    fn only_what_is_held_and_can_be_read_is_a_candidate() {
        let (mut store, session) = server();
        make(&mut store, &Change::RegisterCandidate(session.clone())).unwrap();
        let written = store.read(&entries::candidate_key(KEY, "a")).entry;
        let write = |key, value: &[u8]| Write {
            key,
            value: value.to_vec(),
            flags: 0,
        };
        let entry = written.unwrap().value.unwrap();
        let others = Command::Txn(vec![
            Op::Set(write(entries::candidate_key(KEY, "b"), &entry)),
            Op::Lock(write(entries::candidate_key(KEY, "c"), b"garbage"), session),
            Op::Set(write(entries::request_key(KEY), b"a")),
        ]);
        store.apply(Duration::ZERO, &others).unwrap();

        let read = group::read(KEY, &store);
        let [candidate] = read.candidates.as_slice() else {
            panic!("{:?}", read.candidates)
        };
        assert_eq!((candidate.value.as_str(), candidate.priority), ("a", 3));
        assert_eq!(candidate.lock_delay, Duration::from_millis(2500));
        assert_eq!(group::addressee(&candidate.contact.unwrap()), (1, 42));
        let wish = read.request.unwrap();
        assert_eq!((wish.index, wish.to.as_deref()), (store.index(), Some("a")));
    }

    /// Few schedules depend on this check, so the seeds that the tests run may all pass without it.
    #[test]
    fn an_acquire_fails_if_the_key_has_changed_since_it_was_seen() {
        let (mut store, session) = server();
        let voters = VotersChange::Missing;
        let mark = Change::MarkAbandoned {
            index: None,
            voters,
        };
        make(&mut store, &mark).unwrap();
        let seen = store.index_at(KEY);
        make(&mut store, &Change::Free { index: seen }).unwrap();
        let acquire = |index| Change::Acquire {
            session: session.clone(),
            index,
            voters: VotersChange::Missing,
        };
        assert_eq!(make(&mut store, &acquire(seen)), Err(FailureKind::Changed));
        let current = acquire(store.index_at(KEY));
        assert_eq!(make(&mut store, &current), Ok(Answer::Done));
    }
}
