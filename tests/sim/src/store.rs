//! Pure: models the state of one Consul server, as far as an election can observe it.
//!
//! All servers apply the same [`Command`]s in the same order, but at different times. Whatever
//! follows from the commands alone is therefore the same on all of them. Lock-delays differ: each
//! server counts one from the instant at which *it* saw the session end.
//!
//! A command is checked twice. First, the raft leader [admits](Store::admit) it to the log or
//! rejects it, based on the state that it has applied so far. Once the command is committed,
//! [`Store::apply`] decides the rest. Only the first check considers the lock-delay: an admitted
//! acquire succeeds even if the holder's session ends in between.

mod catalog;
mod keys;
mod timers;
mod txn;

use std::collections::BTreeMap;
use std::time::Duration;

use catalog::Catalog;
pub use catalog::Health;
use keys::Keys;
pub use timers::Timers;
pub use txn::{Op, Write};
use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_store::consul::kv::{Entry, KeyRead, PrefixRead};

/// The longest lock-delay. Consul shortens a longer one that a session asks for.
pub const MAX_LOCK_DELAY: Duration = Duration::from_secs(60);

/// The shortest session TTL that Consul accepts by default.
const MIN_TTL: Duration = Duration::from_secs(10);
const MAX_TTL: Duration = Duration::from_secs(86_400);

/// The state of one Consul server. Cloning it gives a server that has applied the same log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    index: u64,
    keys: Keys,
    sessions: BTreeMap<SessionId, Session>,
    catalog: Catalog,
    /// When the lock-delay of each key ends, on this server's clock. Until then, the key cannot be
    /// locked.
    delays: BTreeMap<String, Duration>,
}

/// A live session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The name that the client gave the session.
    pub name: String,
    /// The session's node. The session ends when the node is deregistered.
    pub node: String,
    /// The minimum time for which the session lives without a renewal.
    pub ttl: Duration,
    /// How long the session's keys cannot be locked after the session has ended.
    pub lock_delay: Duration,
    /// The node's checks that the session is bound to. The session ends when one of them becomes
    /// critical or is removed. `serfHealth` applies only if it is listed.
    pub checks: Vec<String>,
    /// Whether the session's keys are unlocked when it ends (behavior `release`), instead of
    /// deleted.
    pub keeps_keys: bool,
}

/// A change that goes through the raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Creates a session. Refused while its node or one of its checks is missing, or one of its
    /// checks is critical.
    CreateSession {
        /// The session's id, which is never reused. In Consul, the raft leader generates it.
        id: SessionId,
        /// The session to create.
        session: Session,
    },
    /// Ends a session, if it still lives. The raft leader sends the same command when a TTL is
    /// over.
    DestroySession(SessionId),
    /// Registers a node, unless it is already registered.
    RegisterNode(String),
    /// Removes a node with its checks, and ends its sessions.
    DeregisterNode(String),
    /// Sets the state of a check. Registers the check and its node if they are missing. If the
    /// check is critical, the sessions that are bound to it end.
    SetCheck {
        /// The check's node.
        node: String,
        /// The check's id.
        check: String,
        /// The check's new state.
        health: Health,
    },
    /// Removes a check, and ends the sessions that are bound to it.
    DeregisterCheck {
        /// The check's node.
        node: String,
        /// The check's id.
        check: String,
    },
    /// Writes a key, whether it is locked or not. Its holder does not change.
    Put(Write),
    /// Deletes a key, whether it is locked or not. Succeeds if there is no such key.
    Delete(String),
    /// Carries out all of these operations or none.
    Txn(Vec<Op>),
    /// Restores the state of a snapshot, except that the index keeps rising.
    Restore(Box<Store>),
    /// Deletes all data and resets the index to zero, as if all servers had been reinstalled.
    LoseData,
}

/// The result of a command: the keys that a transaction leaves, without their values, or the reason
/// why nothing was done.
pub type Reply = Result<Vec<Entry>, FailureKind>;

impl Store {
    /// Returns the state of a server in a new cluster: no nodes, no sessions, no keys.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an empty server whose index is already high, as in a long-used cluster. After a data
    /// loss, the index then takes long to reach its old value.
    pub fn in_use() -> Self {
        Self {
            index: 10_000,
            ..Self::new()
        }
    }

    /// Returns the state of a server that was restored from a snapshot of this one. It has no
    /// lock-delays.
    pub fn restored(&self) -> Self {
        Self {
            delays: BTreeMap::new(),
            ..self.clone()
        }
    }

    /// Checks whether this server, as raft leader, admits a command to the log.
    ///
    /// # Errors
    /// `LockDelayed` for a transaction that locks a key during its lock-delay; `Refused` for a TTL
    /// that Consul does not accept.
    pub fn admit(&self, now: Duration, command: &Command) -> Result<(), FailureKind> {
        match command {
            Command::CreateSession { session, .. } => {
                if (MIN_TTL..=MAX_TTL).contains(&session.ttl) {
                    Ok(())
                } else {
                    Err(FailureKind::Refused)
                }
            }
            Command::Txn(operations) => {
                let delayed = |operation: &Op| match operation {
                    Op::Lock(write, _) => self
                        .delays
                        .get(&write.key)
                        .is_some_and(|until| now < *until),
                    Op::CheckIndex(..)
                    | Op::CheckNotExists(_)
                    | Op::CheckSession(..)
                    | Op::Set(_)
                    | Op::Unlock(..)
                    | Op::Delete(_) => false,
                };
                if operations.iter().any(delayed) {
                    Err(FailureKind::LockDelayed)
                } else {
                    Ok(())
                }
            }
            Command::DestroySession(_)
            | Command::RegisterNode(_)
            | Command::DeregisterNode(_)
            | Command::SetCheck { .. }
            | Command::DeregisterCheck { .. }
            | Command::Put(_)
            | Command::Delete(_)
            | Command::Restore(_)
            | Command::LoseData => Ok(()),
        }
    }

    /// Applies a command that has come through the log, at `now` on this server's clock.
    ///
    /// # Errors
    /// The reason why nothing was done; it is the same on every server.
    pub fn apply(&mut self, now: Duration, command: &Command) -> Reply {
        self.index += 1;
        match command {
            Command::CreateSession { id, session } => {
                self.catalog.admits(&session.node, &session.checks)?;
                self.sessions.insert(id.clone(), session.clone());
            }
            Command::DestroySession(id) => self.end(now, id),
            Command::RegisterNode(node) => self.catalog.register(node),
            Command::DeregisterNode(node) => {
                self.catalog.deregister(node);
                self.end_all(now, |session| session.node == *node);
            }
            Command::SetCheck {
                node,
                check,
                health,
            } => {
                self.catalog.set(node, check, *health);
                match health {
                    Health::Passing => {}
                    Health::Critical => self.end_bound(now, node, check),
                }
            }
            Command::DeregisterCheck { node, check } => {
                self.catalog.remove(node, check);
                self.end_bound(now, node, check);
            }
            Command::Put(write) => self.keys.set(self.index, write),
            Command::Delete(key) => self.keys.delete(self.index, key),
            Command::Txn(operations) => return self.transact(operations),
            Command::Restore(snapshot) => {
                let index = self.index;
                *self = snapshot.restored();
                // A snapshot that is older than a loss of all data may have the higher index.
                self.index = index.max(self.index + 1);
            }
            Command::LoseData => *self = Self::new(),
        }
        Ok(Vec::new())
    }

    /// Reads a key as this server knows it.
    pub fn read(&self, key: &str) -> KeyRead {
        self.keys.read(key)
    }

    /// Returns only the index of [`read`](Self::read).
    pub fn index_at(&self, key: &str) -> u64 {
        self.keys.index_at(key)
    }

    /// Reads all keys below a prefix as this server knows them.
    pub fn list(&self, prefix: &str) -> PrefixRead {
        self.keys.list(prefix)
    }

    /// Returns only the index of [`list`](Self::list).
    pub fn index_below(&self, prefix: &str) -> u64 {
        self.keys.index_below(prefix)
    }

    /// Returns the state of a node's check, if the check exists.
    pub fn check(&self, node: &str, check: &str) -> Option<Health> {
        self.catalog.check(node, check)
    }

    /// Returns a session, if it lives.
    pub fn session(&self, id: &SessionId) -> Option<&Session> {
        self.sessions.get(id)
    }

    /// Returns all live sessions.
    pub fn sessions(&self) -> impl Iterator<Item = (&SessionId, &Session)> {
        self.sessions.iter()
    }

    /// Returns the keys that a session holds.
    pub fn held_by(&self, id: &SessionId) -> Vec<String> {
        self.keys.held_by(id)
    }

    /// Returns the number of commands applied.
    pub fn index(&self) -> u64 {
        self.index
    }

    fn transact(&mut self, operations: &[Op]) -> Reply {
        let mut keys = self.keys.clone();
        let alive = |id: &SessionId| self.sessions.contains_key(id);
        let entries = txn::run(&mut keys, self.index, &alive, operations)?;
        self.keys = keys;
        Ok(entries)
    }

    fn end_bound(&mut self, now: Duration, node: &str, check: &str) {
        self.end_all(now, |session| {
            session.node == node && session.checks.iter().any(|bound| bound == check)
        });
    }

    fn end_all(&mut self, now: Duration, dies: impl Fn(&Session) -> bool) {
        let ids: Vec<SessionId> = self
            .sessions
            .iter()
            .filter(|(_, session)| dies(session))
            .map(|(id, _)| id.clone())
            .collect();
        for id in ids {
            self.end(now, &id);
        }
    }

    /// Ends a session. Its keys are deleted or unlocked, and cannot be locked during its
    /// lock-delay.
    fn end(&mut self, now: Duration, id: &SessionId) {
        let Some(session) = self.sessions.remove(id) else {
            return;
        };
        let until = now + session.lock_delay.min(MAX_LOCK_DELAY);
        for key in self.keys.held_by(id) {
            if session.keeps_keys {
                self.keys.free(self.index, &key);
            } else {
                self.keys.delete(self.index, &key);
            }
            if until > now {
                self.delay(now, key, until);
            }
        }
    }

    /// Starts the lock-delay of a key. If one is already running, both end when the first of them
    /// does, because Consul then forgets the lock-delay of the key.
    fn delay(&mut self, now: Duration, key: String, until: Duration) {
        let running = self.delays.get(&key).filter(|running| **running > now);
        let first = running.map_or(until, |running| until.min(*running));
        self.delays.insert(key, first);
    }
}

#[cfg(test)]
mod tests;
