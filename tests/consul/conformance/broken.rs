//! Deliberately flawed models of Consul, used to check that the conformance tests detect
//! differences.

use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_sim::store::{Command, Op, Reply, Session, Write};
use vip_store::consul::kv::KeyRead;

use super::behaviours::Behaviour;
use super::interface::{Consul, NODE};
use super::model::Model;

/// A way in which a broken model deviates from the real Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Invalidating a session starts no lock-delay.
    NoLockDelay,
    /// A lock-delay is half as long as the session asked for.
    ShortLockDelay,
    /// Releasing a lock starts a lock-delay, as if the session had been invalidated.
    DelayAfterRelease,
    /// Deleting a key starts a lock-delay, as if its holder's session had been invalidated.
    DelayAfterDelete,
    /// The keys of a destroyed session are released instead of deleted.
    KeysOutliveTheirSession,
    /// A session lives on when its check is critical.
    CriticalIsHarmless,
    /// Renewing an invalidated session succeeds.
    DeadIsRenewed,
    /// A session dies before its TTL is over.
    ShortTtl,
    /// A session never expires, even if it is not renewed.
    EndlessTtl,
    /// A transaction that fails in the middle keeps the changes that it made until then.
    TornTransaction,
    /// A transaction does not check who holds a key.
    BlindCheck,
    /// A session can release a lock that it does not hold.
    UnlockByAnybody,
    /// A plain write releases the lock.
    WriteUnlocks,
    /// The index of a missing key does not change.
    StillIndex,
}

impl Flaw {
    /// The flaws that only show after some time. Random operations do not find them, because no
    /// time passes there.
    pub(crate) const SLOW: [Self; 3] = [Self::ShortLockDelay, Self::ShortTtl, Self::EndlessTtl];

    /// Every flaw, paired with the behaviour test that must detect it.
    pub(crate) const ALL: [(Self, Behaviour); 14] = [
        (
            Self::NoLockDelay,
            Behaviour::every_session_end_deletes_key_and_starts_lock_delay,
        ),
        (
            Self::ShortLockDelay,
            Behaviour::lock_delay_lasts_for_configured_time,
        ),
        (
            Self::DelayAfterRelease,
            Behaviour::release_keeps_key_and_starts_no_lock_delay,
        ),
        (
            Self::DelayAfterDelete,
            Behaviour::deleted_key_can_be_locked_immediately,
        ),
        (
            Self::KeysOutliveTheirSession,
            Behaviour::every_session_end_deletes_key_and_starts_lock_delay,
        ),
        (
            Self::CriticalIsHarmless,
            Behaviour::every_session_end_deletes_key_and_starts_lock_delay,
        ),
        (
            Self::DeadIsRenewed,
            Behaviour::ended_session_cannot_be_renewed,
        ),
        (
            Self::ShortTtl,
            Behaviour::session_expires_between_one_and_two_ttls,
        ),
        (
            Self::EndlessTtl,
            Behaviour::session_expires_between_one_and_two_ttls,
        ),
        (Self::TornTransaction, Behaviour::all_or_nothing),
        (
            Self::BlindCheck,
            Behaviour::handover_requires_successor_to_be_candidate,
        ),
        (
            Self::UnlockByAnybody,
            Behaviour::ended_session_cannot_hand_over_lock,
        ),
        (Self::WriteUnlocks, Behaviour::plain_write_keeps_lock_holder),
        (
            Self::StillIndex,
            Behaviour::missing_key_reports_index_of_whole_kv_store,
        ),
    ];
}

/// The model of Consul with one flaw, which is implemented by altering the commands sent to the
/// correct model.
pub(crate) struct Broken {
    model: Model,
    flaw: Flaw,
}

impl Broken {
    pub(crate) fn new(flaw: Flaw) -> Self {
        Self {
            model: Model::new(),
            flaw,
        }
    }

    /// Starts a lock-delay on `key` by locking it with a temporary session and destroying that
    /// session. The key's content is restored, so only its index changes.
    async fn delay(&mut self, key: &str) {
        let before = self.model.read(key).await.entry;
        let ghost = Session {
            name: "ghost".to_owned(),
            node: NODE.to_owned(),
            ttl: Duration::from_secs(60),
            lock_delay: Duration::from_secs(60),
            checks: Vec::new(),
            keeps_keys: false,
        };
        let ghost = self.model.create(&ghost).await.unwrap();
        let mut write = Write {
            key: key.to_owned(),
            value: b"ghost".to_vec(),
            flags: 0,
        };
        let lock = Op::Lock(write.clone(), ghost.clone());
        if self.model.write(&Command::Txn(vec![lock])).await.is_err() {
            return;
        }
        let destroy = Command::DestroySession(ghost);
        self.model.write(&destroy).await.unwrap();
        if let Some(entry) = before {
            write.value = entry.value.unwrap_or_default();
            write.flags = entry.flags;
            self.model.write(&Command::Put(write)).await.unwrap();
        }
    }

    async fn restore(&mut self, id: &SessionId, command: &Command) -> Reply {
        let held = self.model.store().held_by(id);
        let reply = self.model.write(command).await;
        for key in held {
            let write = Write {
                key,
                value: b"locked".to_vec(),
                flags: 7,
            };
            self.model.write(&Command::Put(write)).await.unwrap();
        }
        reply
    }

    async fn tear(&mut self, operations: &[Op]) -> Reply {
        let (first, second) = operations.split_at(operations.len() / 2);
        let mut entries = self.model.write(&Command::Txn(first.to_vec())).await?;
        entries.extend(self.model.write(&Command::Txn(second.to_vec())).await?);
        Ok(entries)
    }
}

impl Consul for Broken {
    async fn create(&mut self, session: &Session) -> Result<SessionId, FailureKind> {
        let mut session = session.clone();
        match self.flaw {
            Flaw::NoLockDelay => session.lock_delay = Duration::ZERO,
            Flaw::ShortLockDelay => session.lock_delay /= 2,
            Flaw::CriticalIsHarmless => session.checks.clear(),
            Flaw::DelayAfterRelease
            | Flaw::DelayAfterDelete
            | Flaw::KeysOutliveTheirSession
            | Flaw::DeadIsRenewed
            | Flaw::ShortTtl
            | Flaw::EndlessTtl
            | Flaw::TornTransaction
            | Flaw::BlindCheck
            | Flaw::UnlockByAnybody
            | Flaw::WriteUnlocks
            | Flaw::StillIndex => {}
        }
        self.model.create(&session).await
    }

    async fn renew(&mut self, id: &SessionId) -> Result<(), FailureKind> {
        let renewed = self.model.renew(id).await;
        if self.flaw == Flaw::DeadIsRenewed {
            Ok(())
        } else {
            renewed
        }
    }

    async fn alive(&mut self, id: &SessionId) -> bool {
        self.model.alive(id).await
    }

    async fn write(&mut self, command: &Command) -> Reply {
        match (self.flaw, command) {
            (Flaw::DelayAfterRelease, Command::Txn(operations)) => {
                let reply = self.model.write(command).await?;
                for operation in operations {
                    if let Op::Unlock(write, _) = operation {
                        self.delay(&write.key).await;
                    }
                }
                Ok(reply)
            }
            (Flaw::DelayAfterDelete, Command::Delete(key)) => {
                let reply = self.model.write(command).await;
                self.delay(key).await;
                reply
            }
            (Flaw::KeysOutliveTheirSession, Command::DestroySession(id)) => {
                self.restore(id, command).await
            }
            (Flaw::TornTransaction, Command::Txn(operations)) if operations.len() > 1 => {
                self.tear(operations).await
            }
            (Flaw::BlindCheck, Command::Txn(operations)) => {
                let mut operations = operations.clone();
                operations.retain(|operation| !matches!(operation, Op::CheckSession(..)));
                self.model.write(&Command::Txn(operations)).await
            }
            (Flaw::UnlockByAnybody, Command::Txn(operations)) => {
                let mut operations = operations.clone();
                for operation in &mut operations {
                    let Op::Unlock(write, by) = operation else {
                        continue;
                    };
                    match self.model.read(&write.key).await.entry {
                        None => *operation = Op::Set(write.clone()),
                        Some(entry) => *by = entry.session.unwrap_or_else(|| by.clone()),
                    }
                }
                self.model.write(&Command::Txn(operations)).await
            }
            (Flaw::WriteUnlocks, Command::Put(write)) => {
                let entry = self.model.read(&write.key).await.entry;
                match entry.and_then(|entry| entry.session) {
                    Some(holder) => {
                        let unlock = Op::Unlock(write.clone(), holder);
                        self.model.write(&Command::Txn(vec![unlock])).await
                    }
                    None => self.model.write(command).await,
                }
            }
            (_, command) => self.model.write(command).await,
        }
    }

    async fn read(&mut self, key: &str) -> KeyRead {
        let mut read = self.model.read(key).await;
        if self.flaw == Flaw::StillIndex && read.entry.is_none() {
            read.index = 1;
        }
        read
    }

    fn now(&self) -> Duration {
        self.model.now()
    }

    async fn pass(&mut self, time: Duration) {
        let ids: Vec<SessionId> = self
            .model
            .store()
            .sessions()
            .map(|(id, _)| id.clone())
            .collect();
        for id in ids {
            if self.flaw == Flaw::EndlessTtl {
                self.model.renew(&id).await.unwrap();
            } else if self.flaw == Flaw::ShortTtl {
                let destroy = Command::DestroySession(id);
                self.model.write(&destroy).await.unwrap();
            }
        }
        self.model.pass(time).await;
    }
}
