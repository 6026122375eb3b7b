//! Pure: a common interface to the models of a Consul server and an etcd member. Only this file and
//! [`change`](crate::change) know how each store represents a lock.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::call::FailureKind;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::{FORCED, LockRead};
use vip_core::election::session::SessionId;
use vip_core::election::voters::Voters;
use vip_store::access::StoreKind;
use vip_store::consul::kv::PrefixRead;
use vip_store::consul::lock::LOCK_FLAG;
use vip_store::entries;
use vip_store::etcd::lock::{self, LockKeys, LockNames, lease_of, session_of};
use vip_store::etcd::txn::{Compare, NO_LEASE, Op, Txn};

use crate::etcd::{self, Refusal};
use crate::store::{self, Reply, Session, Timers, Write};

/// The initial revision of an etcd that other programs have long been using.
const IN_USE: u64 = 10_000;

/// How often etcd's raft leader checks for expired leases.
const LEASE_INTERVAL: Duration = Duration::from_millis(500);

/// The time that a new etcd raft leader adds to every lease, which is its election timeout.
const NEW_LEADERS_GRACE: Duration = Duration::from_secs(1);

/// The state of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replica {
    /// A server of Consul.
    Consul(store::Store),
    /// A member of etcd.
    Etcd(etcd::Store),
}

/// A change that goes through the raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A command specific to Consul.
    Consul(store::Command),
    /// A command specific to etcd.
    Etcd(etcd::Command),
    /// Ends a session, if it still lives.
    EndSession(SessionId),
    /// Writes a key as an operator would. On Consul, the key keeps its holder and loses its flags.
    /// On etcd, it is detached from its lease.
    Put(String, String),
    /// Deletes a key, if it is there.
    Delete(String),
    /// Restores a snapshot. Consul's index keeps rising, whereas etcd's revision goes back, so that
    /// revisions are reused.
    Restore(Box<Replica>),
    /// Deletes all data, and resets the index or revision.
    LoseData,
}

impl Command {
    /// Returns the command that creates a session. `number` must be unique, since it becomes the
    /// session's id.
    pub fn create(kind: StoreKind, session: Session, number: u64) -> Self {
        match kind {
            StoreKind::Consul => {
                let id = SessionId::new(format!("s{number}"));
                Self::Consul(store::Command::CreateSession { id, session })
            }
            StoreKind::Etcd => {
                let ttl = Duration::from_secs_f64(session.ttl.as_secs_f64().ceil());
                Self::Etcd(etcd::Command::Grant(number.cast_signed(), ttl))
            }
        }
    }

    /// Returns the id of the session that this command creates, if any.
    pub fn created(&self) -> Option<SessionId> {
        if let Self::Consul(store::Command::CreateSession { id, .. }) = self {
            Some(id.clone())
        } else if let Self::Etcd(etcd::Command::Grant(lease, _)) = self {
            Some(session_of(*lease))
        } else {
            None
        }
    }

    /// Returns whether this is a transaction, which changes nothing but keys.
    pub const fn is_transaction(&self) -> bool {
        matches!(
            self,
            Self::Consul(store::Command::Txn(_)) | Self::Etcd(etcd::Command::Txn(_))
        )
    }

    /// Returns whether etcd rejects this command when its storage quota is exhausted.
    pub fn needs_space(&self) -> bool {
        match self {
            Self::Etcd(command) => command.needs_space(),
            Self::Put(..) => true,
            Self::Consul(_)
            | Self::EndSession(_)
            | Self::Delete(_)
            | Self::Restore(_)
            | Self::LoseData => false,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Consul(store::Command::CreateSession { id, session }) => {
                write!(f, "create session {id} {:?}", session.name)
            }
            Self::Consul(store::Command::SetCheck {
                node,
                check,
                health,
            }) => write!(f, "{check} of {node} is {health:?}"),
            Self::Consul(command) => write!(f, "{command:?}"),
            Self::Etcd(etcd::Command::Grant(lease, ttl)) => {
                write!(f, "grant {lease:x} for {ttl:?}")
            }
            Self::Etcd(etcd::Command::Txn(txn)) => {
                write!(f, "if {:?}", txn.compares)?;
                txn.operations
                    .iter()
                    .try_for_each(|operation| match operation {
                        Op::Put { key, value, lease } => {
                            let value = String::from_utf8_lossy(value);
                            write!(f, ", put {key} '{value}' {lease:x}")
                        }
                        Op::Delete(key) => write!(f, ", delete {key}"),
                    })
            }
            Self::Etcd(command) => write!(f, "{command:?}"),
            Self::EndSession(id) => write!(f, "destroy session {id}"),
            Self::Restore(snapshot) => write!(f, "restore what was at {}", snapshot.count()),
            Self::Put(..) | Self::Delete(_) | Self::LoseData => write!(f, "{self:?}"),
        }
    }
}

impl Replica {
    /// Returns a server of a new cluster.
    pub fn new(kind: StoreKind) -> Self {
        match kind {
            StoreKind::Consul => Self::Consul(store::Store::new()),
            StoreKind::Etcd => Self::Etcd(etcd::Store::at(1)),
        }
    }

    /// Returns a server whose index is already high, as in a long-used cluster. After a data loss,
    /// the index then takes long to reach its old value.
    pub fn in_use(kind: StoreKind) -> Self {
        match kind {
            StoreKind::Consul => Self::Consul(store::Store::in_use()),
            StoreKind::Etcd => Self::Etcd(etcd::Store::at(IN_USE)),
        }
    }

    /// Returns which store this is.
    pub const fn kind(&self) -> StoreKind {
        match self {
            Self::Consul(_) => StoreKind::Consul,
            Self::Etcd(_) => StoreKind::Etcd,
        }
    }

    /// Returns Consul's index, or etcd's revision.
    pub fn count(&self) -> u64 {
        match self {
            Self::Consul(store) => store.index(),
            Self::Etcd(store) => store.revision(),
        }
    }

    /// Checks whether this server, as raft leader, admits a command to the log.
    ///
    /// # Errors
    /// See [`store::Store::admit`].
    pub fn admit(&self, now: Duration, command: &Command) -> Result<(), FailureKind> {
        match (self, command) {
            (Self::Consul(store), Command::Consul(command)) => store.admit(now, command),
            (_, _) => Ok(()),
        }
    }

    /// Applies a command that has come through the log, at `now` on this server's clock.
    ///
    /// # Errors
    /// The reason why nothing was done. It is `Changed` if the conditions of a transaction of etcd
    /// do not hold.
    pub fn apply(&mut self, now: Duration, command: &Command) -> Reply {
        match self {
            Self::Consul(store) => apply_to_consul(store, now, command),
            Self::Etcd(store) => match apply_to_etcd(store, command) {
                Ok(true) => Ok(Vec::new()),
                Ok(false) => Err(FailureKind::Changed),
                Err(Refusal::NoLease) => Err(FailureKind::SessionGone),
                Err(Refusal::KeyTwice | Refusal::LeaseExists) => {
                    unreachable!("etcd never takes {command}")
                }
            },
        }
    }

    /// Returns the result of reading the lock with the trigger key `key`.
    pub fn lock(&self, key: &str) -> LockRead {
        match self {
            Self::Consul(store) => store.read(key).lock(key),
            Self::Etcd(store) => {
                let names = LockNames::of(key);
                let keys = LockKeys {
                    trigger: store.get(&names.trigger),
                    holder: store.get(&names.holder),
                    lock: store.get(&names.lock),
                };
                keys.read(index_of_lock(store, &names))
            }
        }
    }

    /// Returns the session that holds the lock with this trigger key, if one does.
    pub fn holder(&self, key: &str) -> Option<SessionId> {
        self.lock(key).state.holder().cloned()
    }

    /// Returns the result of reading all keys below the trigger key `key`.
    pub fn group(&self, key: &str) -> GroupRead {
        let prefix = entries::prefix(key);
        match self {
            Self::Consul(store) => store.list(&prefix).group(key).0,
            Self::Etcd(store) => {
                let below = store.range(&prefix).cloned().map(lock::entry);
                entries::read(key, index_of_group(store, key), below).0
            }
        }
    }

    /// Returns the voter list of the group with the trigger key `key`, if there is one.
    pub fn voters(&self, key: &str) -> Option<Voters> {
        let name = entries::voters_key(key);
        let (group, _) = match self {
            Self::Consul(store) => {
                let list = store.read(&name);
                let (index, entries) = (list.index, vec![(name, list.entry?)]);
                PrefixRead { index, entries }.group(key)
            }
            Self::Etcd(store) => entries::read(key, 0, [lock::entry(store.get(&name)?.clone())]),
        };
        Some(group.voters?.voters)
    }

    /// Returns only the index of [`lock`](Self::lock).
    pub fn index_of_lock(&self, key: &str) -> u64 {
        match self {
            Self::Consul(store) => store.index_at(key),
            Self::Etcd(store) => index_of_lock(store, &LockNames::of(key)),
        }
    }

    /// Returns only the index of [`group`](Self::group).
    pub fn index_of_group(&self, key: &str) -> u64 {
        match self {
            Self::Consul(store) => store.index_below(&entries::prefix(key)),
            Self::Etcd(store) => index_of_group(store, key),
        }
    }

    /// Returns whether there is such a key.
    pub fn has_key(&self, key: &str) -> bool {
        match self {
            Self::Consul(store) => store.read(key).entry.is_some(),
            Self::Etcd(store) => store.get(key).is_some(),
        }
    }

    /// Returns all live sessions.
    pub fn sessions(&self) -> Vec<SessionId> {
        match self {
            Self::Consul(store) => store.sessions().map(|(id, _)| id.clone()).collect(),
            Self::Etcd(store) => store.leases().map(session_of).collect(),
        }
    }

    /// Returns the TTL of a session, if it lives.
    pub fn ttl(&self, id: &SessionId) -> Option<Duration> {
        match self {
            Self::Consul(store) => store.session(id).map(|session| session.ttl),
            Self::Etcd(store) => store.ttl(lease_of(id)?),
        }
    }

    /// Returns whether a session lives.
    pub fn has_session(&self, id: &SessionId) -> bool {
        self.ttl(id).is_some()
    }

    /// Returns the live session with this `id` or, on Consul if `id` is `None`, with this `name`.
    /// An etcd lease has no name, and a session shared by several groups was named by the first of
    /// them.
    pub fn find(&self, name: &str, id: Option<&SessionId>) -> Option<SessionId> {
        match (self, id) {
            (Self::Consul(store), None) => {
                let found = store.sessions().find(|(_, session)| session.name == name);
                found.map(|(id, _)| id.clone())
            }
            (_, id) => id.filter(|id| self.has_session(id)).cloned(),
        }
    }

    /// Returns for how long the store refuses the lock after this session has ended.
    pub fn lock_delay(&self, id: &SessionId) -> Option<Duration> {
        match self {
            Self::Consul(store) => store.session(id).map(|session| session.lock_delay),
            Self::Etcd(_) => Some(Duration::ZERO),
        }
    }

    /// Returns the keys that a session holds.
    pub fn held_by(&self, id: &SessionId) -> Vec<String> {
        match self {
            Self::Consul(store) => store.held_by(id),
            Self::Etcd(store) => lease_of(id).map_or(Vec::new(), |lease| store.attached(lease)),
        }
    }

    /// Starts the TTL of a session at `now`, or starts it again. The raft leader checks neither
    /// whether it still leads, nor whether the end of the session is already on its way through the
    /// log.
    ///
    /// # Errors
    /// `SessionGone` if this server has no such session.
    pub fn renew(
        &self,
        timers: &mut Timers,
        now: Duration,
        id: &SessionId,
        draw: &mut Rng,
    ) -> Result<(), FailureKind> {
        match self {
            Self::Consul(store) => timers.renew(now, store, id, draw),
            Self::Etcd(_) => {
                let ttl = self.ttl(id).ok_or(FailureKind::SessionGone)?;
                timers.set(id, now + ttl + LEASE_INTERVAL.mul_f64(draw.f64()));
                Ok(())
            }
        }
    }

    /// Returns this server's session timers if it becomes the raft leader at `now`. Every TTL
    /// restarts.
    pub fn timers(&self, now: Duration, draw: &mut Rng) -> Timers {
        let from = match self {
            Self::Consul(_) => now,
            Self::Etcd(_) => now + NEW_LEADERS_GRACE,
        };
        let mut timers = Timers::default();
        for id in self.sessions() {
            // This cannot fail, because the session exists.
            let _ = self.renew(&mut timers, from, &id, draw);
        }
        timers
    }

    /// Returns the commands by which an operator replaces the trigger key with an abandoned lock
    /// that refers to no voter list.
    pub fn abandon_manually(&self, key: &str) -> [Command; 2] {
        let value = "by hand";
        let write = match self {
            Self::Consul(_) => Command::Consul(store::Command::Put(lock_with(key, value))),
            Self::Etcd(_) => Command::Etcd(abandon(key, value, Vec::new(), None)),
        };
        [Command::Delete(key.to_owned()), write]
    }

    /// Returns a transaction that copies the trigger key `from` and the keys below it to `to`,
    /// without their sessions. It fails if `to` is in use.
    pub fn copy(&self, from: &str, to: &str) -> Command {
        let renamed = |key: &str| key.replacen(from, to, 1);
        match self {
            Self::Consul(store) => {
                let keys = store.list(from).entries.into_iter();
                let writes = keys.map(|(key, entry)| {
                    store::Op::Set(Write {
                        key: renamed(&key),
                        value: entry.value.unwrap_or_default(),
                        flags: entry.flags,
                    })
                });
                let unused = store::Op::CheckNotExists(to.to_owned());
                Command::Consul(store::Command::Txn(
                    [unused].into_iter().chain(writes).collect(),
                ))
            }
            Self::Etcd(store) => {
                let puts = store.range(from).map(|entry| Op::Put {
                    key: renamed(&entry.key),
                    value: entry.value.clone(),
                    lease: NO_LEASE,
                });
                Command::Etcd(etcd::Command::Txn(Txn {
                    compares: vec![Compare::ChangedAt(LockNames::of(to).holder, 0)],
                    operations: puts.collect(),
                    or: Vec::new(),
                }))
            }
        }
    }

    /// Returns the transaction that `failover --force` sends.
    pub fn force(&self, key: &str) -> Command {
        let list = entries::voters_key(key);
        match self {
            Self::Consul(store) => Command::Consul(store::Command::Txn(vec![
                store::Op::CheckIndex(key.to_owned(), store.index_at(key)),
                store::Op::Delete(list),
                store::Op::Set(lock_with(key, FORCED)),
            ])),
            Self::Etcd(store) => {
                let holder = LockNames::of(key).holder;
                let changed = store.get(&holder).map_or(0, |entry| entry.changed);
                let unchanged = vec![Compare::ChangedAt(holder, changed)];
                Command::Etcd(abandon(key, FORCED, unchanged, Some(list)))
            }
        }
    }
}

fn apply_to_consul(store: &mut store::Store, now: Duration, command: &Command) -> Reply {
    let own = match command {
        Command::Consul(command) => return store.apply(now, command),
        Command::EndSession(id) => store::Command::DestroySession(id.clone()),
        Command::Put(key, value) => store::Command::Put(Write {
            flags: 0,
            ..lock_with(key, value)
        }),
        Command::Delete(key) => store::Command::Delete(key.clone()),
        Command::Restore(snapshot) => match &**snapshot {
            Replica::Consul(snapshot) => store::Command::Restore(Box::new(snapshot.clone())),
            Replica::Etcd(_) => unreachable!("a simulation has one store"),
        },
        Command::LoseData => store::Command::LoseData,
        Command::Etcd(_) => unreachable!("a simulation has one store"),
    };
    store.apply(now, &own)
}

fn apply_to_etcd(store: &mut etcd::Store, command: &Command) -> Result<bool, Refusal> {
    let only = |operation| Txn {
        operations: vec![operation],
        ..Txn::default()
    };
    match command {
        Command::Etcd(etcd::Command::Txn(txn)) => return store.transact(txn),
        Command::Put(key, value) => return store.transact(&only(unleased(key, value))),
        Command::Delete(key) => return store.transact(&only(Op::Delete(key.clone()))),
        Command::Etcd(etcd::Command::Grant(lease, ttl)) => {
            store.grant(*lease, *ttl)?;
        }
        Command::Etcd(etcd::Command::DeletePrefix(prefix)) => store.delete_prefix(prefix),
        Command::Etcd(etcd::Command::Elsewhere(revisions)) => store.skip(*revisions),
        Command::EndSession(id) => {
            // The client treats revoking a missing lease as success.
            let _ = lease_of(id).map(|lease| store.revoke(lease));
        }
        Command::Restore(snapshot) => match &**snapshot {
            Replica::Etcd(snapshot) => *store = snapshot.clone(),
            Replica::Consul(_) => unreachable!("a simulation has one store"),
        },
        Command::LoseData => *store = etcd::Store::at(1),
        Command::Consul(_) => unreachable!("a simulation has one store"),
    }
    Ok(true)
}

/// Returns the index from which a watch on the lock resumes. The real client uses the revision at
/// which it first saw the keys' current state, which may be later. Either way, the index changes
/// only when the lock's keys do.
fn index_of_lock(store: &etcd::Store, names: &LockNames) -> u64 {
    lock::last_index_at(store.last_event(&names.trigger, |key| is_among(names, key)))
}

/// Returns the index from which a watch on the group resumes. It covers the keys below the trigger
/// key, except those of the lock.
fn index_of_group(store: &etcd::Store, key: &str) -> u64 {
    let names = LockNames::of(key);
    lock::last_index_at(store.last_event(&entries::prefix(key), |key| !is_among(&names, key)))
}

fn is_among(names: &LockNames, key: &str) -> bool {
    key == names.trigger || key == names.holder || key == names.lock
}

fn lock_with(key: &str, value: &str) -> Write {
    Write {
        key: key.to_owned(),
        value: value.into(),
        flags: LOCK_FLAG,
    }
}

fn unleased(key: &str, value: &str) -> Op {
    Op::Put {
        key: key.to_owned(),
        value: value.into(),
        lease: NO_LEASE,
    }
}

/// Returns the transaction that marks a lock as abandoned, with no reference to a voter list, and
/// also deletes the key `more`.
fn abandon(key: &str, value: &str, compares: Vec<Compare>, more: Option<String>) -> etcd::Command {
    let names = LockNames::of(key);
    let record = unleased(&names.holder, &format!(r#"{{"value":"{value}"}}"#));
    let deleted = [names.trigger, names.lock].into_iter().chain(more);
    etcd::Command::Txn(Txn {
        compares,
        operations: deleted.map(Op::Delete).chain([record]).collect(),
        or: Vec::new(),
    })
}
