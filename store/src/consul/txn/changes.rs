//! Pure: builds the Consul transaction for each `Change` of the election, and interprets its
//! response.
//!
//! The simulation tests run these same transactions against their model of Consul.

use std::time::SystemTime;

use vip_core::election::call::{Answer, Change, Failure, FailureKind, VotersChange};
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;

use super::{Keys, Op, Part, Write};
use crate::consul::kv::Entry;
use crate::consul::lock::{LOCK_FLAG, guard_flags};
use crate::consul::request::Operation;
use crate::explanation::unavailable;
use crate::writer::Texts;
pub use crate::writer::Writer;

/// The Consul operations for one write by one group's election, such as acquiring the lock. They
/// may be sent in the same request as other groups' operations.
pub struct Transaction<'a> {
    writer: Writer<'a>,
    change: &'a Change,
    texts: Texts,
}

impl<'a> Transaction<'a> {
    /// Builds the transaction for `change`. If the change registers this host as a candidate, `now`
    /// is recorded as the registration time.
    ///
    /// # Errors
    /// If the change is `RegisterMember`, which publishes the host's heartbeat address, and the
    /// host has none.
    pub fn new(writer: Writer<'a>, change: &'a Change, now: SystemTime) -> Result<Self, Failure> {
        let texts = Texts::new(&writer, change, now)?;
        Ok(Self {
            writer,
            change,
            texts,
        })
    }

    pub(in crate::consul) fn part(&self) -> Part<'_> {
        let in_group = match self.change {
            Change::MarkAbandoned { voters, .. } | Change::Acquire { voters, .. } => {
                *voters != VotersChange::Ignored
            }
            Change::Release { registered, .. } | Change::DetachSession { registered, .. } => {
                *registered
            }
            Change::Restore(_) | Change::Vacate(_) => false,
            Change::SetVoters { .. }
            | Change::TakeOver { .. }
            | Change::Free { .. }
            | Change::HandOver { .. }
            | Change::RegisterCandidate(_)
            | Change::RegisterDemoted(..)
            | Change::UnregisterCandidate(_)
            | Change::RegisterMember
            | Change::UnregisterMember { .. }
            | Change::RecordPausedLeader { .. }
            | Change::DropSwitchover { .. } => true,
        };
        Part {
            operation: if in_group {
                Operation::TransactGroup
            } else {
                Operation::Transact
            },
            key: self.writer.key,
            activity: &self.texts.activity,
            operations: self.operations(),
        }
    }

    /// Returns the operations, in their order.
    pub fn operations(&self) -> Vec<Op<'_>> {
        let (key, entry) = (self.writer.key, self.texts.entry_key.as_str());
        let request = self.texts.request_key.as_str();
        let trigger = |value| Write {
            key,
            value,
            flags: LOCK_FLAG,
        };
        let list = self.texts.voters_key.as_str();
        // Translates a `VotersChange`, which says what must happen to the group's `voters` key.
        // Returns two values:
        //
        // - The new `Flags` for the lock's key. If the voter list stays, they contain its ID.
        // - The operation that checks or deletes the `voters` key, if one is needed.
        let voter_operations = |voters: &VotersChange| match voters {
            VotersChange::Ignored => (LOCK_FLAG, None),
            VotersChange::Missing => (LOCK_FLAG, Some(Op::CheckNotExists(list))),
            VotersChange::Deleted => (LOCK_FLAG, Some(Op::Delete(list))),
            VotersChange::Kept { number, index } => {
                let unchanged = index.map(|index| Op::CheckIndex(list, index));
                (guard_flags(*number), unchanged)
            }
        };
        let no_list = self.writer.machine.map(|_| Op::Delete(list));
        let ours = self.writer.value.as_bytes();
        match self.change {
            Change::MarkAbandoned { index, voters } => {
                let (flags, list) = voter_operations(voters);
                let unchanged = match index {
                    Some(index) => Op::CheckIndex(key, *index),
                    None => Op::CheckNotExists(key),
                };
                let marked = Write {
                    flags,
                    ..trigger(VACANT.as_bytes())
                };
                let checks = [unchanged].into_iter().chain(list);
                checks.chain([Op::Set(marked)]).collect()
            }
            Change::Acquire {
                session,
                index,
                voters,
            } => {
                let (flags, list) = voter_operations(voters);
                let ours = Write {
                    flags,
                    ..trigger(ours)
                };
                let checks = [Op::CheckIndex(key, *index)].into_iter().chain(list);
                checks.chain([Op::Lock(ours, session)]).collect()
            }
            Change::TakeOver {
                holder,
                entry: theirs,
                index,
                session,
            } => {
                let session = session.as_ref();
                let mut operations = vec![Op::CheckIndex(key, *index)];
                operations.extend(session.map(|session| Op::CheckSession(entry, session)));
                operations.push(Op::Unlock(trigger(b""), holder));
                operations.extend(session.map(|session| Op::Lock(trigger(ours), session)));
                operations.push(Op::Delete(list));
                operations.extend(theirs.as_ref().map(|_| Op::Delete(&self.texts.other_key)));
                operations
            }
            Change::SetVoters {
                session,
                index,
                voters,
            } => {
                let flags = voters.as_ref().map(|voters| guard_flags(voters.number));
                let ours = Write {
                    flags: flags.unwrap_or(LOCK_FLAG),
                    ..trigger(ours)
                };
                let written = Write::plain(list, &self.texts.content);
                vec![
                    Op::CheckIndex(key, *index),
                    Op::CheckSession(key, session),
                    Op::Lock(ours, session),
                    match flags {
                        Some(_) => Op::Set(written),
                        None => Op::Delete(list),
                    },
                ]
            }
            Change::Free { index } => vec![
                Op::CheckIndex(key, *index),
                Op::Set(trigger(b"")),
                Op::Delete(list),
            ],
            Change::Restore(session) => vec![
                Op::CheckSession(key, session),
                Op::Lock(trigger(ours), session),
            ],
            Change::Vacate(session) => vec![
                Op::CheckSession(key, session),
                Op::Lock(trigger(&self.texts.content), session),
            ],
            Change::Release {
                session,
                registered,
            } => {
                let mut operations = vec![
                    Op::CheckSession(key, session),
                    Op::Unlock(trigger(b""), session),
                ];
                operations.extend(registered.then_some(Op::Delete(entry)));
                operations.extend(no_list.filter(|_| *registered));
                operations
            }
            Change::HandOver {
                session,
                registered,
                successor,
                requested,
            } => {
                let mut operations = vec![
                    Op::CheckSession(&self.texts.other_key, &successor.session),
                    Op::Unlock(trigger(b""), session),
                    Op::Lock(trigger(successor.value.as_bytes()), &successor.session),
                ];
                operations.extend(registered.then_some(Op::Delete(entry)));
                operations.extend(no_list);
                operations.extend(requested.then_some(Op::Delete(request)));
                operations
            }
            Change::RegisterCandidate(session) | Change::RegisterDemoted(session, _) => {
                let write = Write {
                    key: entry,
                    value: &self.texts.content,
                    flags: LOCK_FLAG,
                };
                vec![Op::Lock(write, session)]
            }
            Change::UnregisterCandidate(session) => {
                vec![Op::CheckSession(entry, session), Op::Delete(entry)]
            }
            Change::RegisterMember => vec![Op::Set(Write::plain(
                &self.texts.other_key,
                &self.texts.content,
            ))],
            Change::UnregisterMember { index, .. } => vec![
                Op::CheckIndex(&self.texts.other_key, *index),
                Op::Delete(&self.texts.other_key),
            ],
            Change::DropSwitchover { index } => {
                vec![Op::CheckIndex(request, *index), Op::Delete(request)]
            }
            Change::RecordPausedLeader { pause, session, .. } => {
                let name = self.texts.other_key.as_str();
                let mut operations = vec![Op::CheckIndex(name, pause.index)];
                operations.extend(session.iter().map(|session| Op::CheckSession(key, session)));
                operations.push(Op::Set(Write::plain(name, &self.texts.content)));
                operations
            }
            Change::DetachSession {
                session,
                seen,
                bumps_index,
                registered,
            } => {
                // Returns the operations that raise a free lock's index without changing its
                // content, so that a delayed acquire with the old index fails. Consul keeps the
                // index if the same value is written again, so the key is deleted and recreated.
                let again = |index: &u64, list: Option<ListNumber>, value| {
                    let same = Write {
                        flags: list.map_or(LOCK_FLAG, guard_flags),
                        ..trigger(value)
                    };
                    vec![Op::CheckIndex(key, *index), Op::Delete(key), Op::Set(same)]
                };
                let mut operations = match seen {
                    LockState::Missing => vec![Op::CheckNotExists(key)],
                    LockState::Held { by, .. } if by == session => vec![
                        Op::CheckSession(key, session),
                        Op::Unlock(trigger(VACANT.as_bytes()), session),
                    ],
                    // An earlier request by this host to acquire the lock may still be in flight.
                    // In these two states, no write is needed to stop it. If another session holds
                    // the lock, the key's index has changed, so the request's compare-and-swap
                    // fails. If the key is not a lock at all, no host sends such a request.
                    LockState::Held { index, .. } | LockState::NotALock { index, .. } => {
                        vec![Op::CheckIndex(key, *index)]
                    }
                    LockState::Released { index } | LockState::Abandoned { index, .. }
                        if !bumps_index =>
                    {
                        vec![Op::CheckIndex(key, *index)]
                    }
                    LockState::Released { index } => again(index, None, b""),
                    LockState::Abandoned { index, value, list } => {
                        again(index, *list, value.as_bytes())
                    }
                };
                operations.extend(registered.then_some(Op::Delete(entry)));
                operations
            }
        }
    }

    /// Returns the result of the change, given the keys in Consul's response.
    ///
    /// # Errors
    /// If Consul has refused the change, or if the response does not show this session as the
    /// holder of a lock that it was to acquire.
    pub fn outcome(&self, answer: Result<Keys, Failure>) -> Result<Answer, Failure> {
        let shows = |keys: &[(String, Entry)], key: &str, session: &SessionId| {
            let last = keys.iter().rev().find(|(name, _)| name == key);
            let holder = last.and_then(|(_, entry)| entry.session.as_ref());
            if holder == Some(session) {
                Ok(())
            } else {
                let why = "Consul's response does not show this host as the lock holder";
                Err(unavailable(&self.texts.activity, why))
            }
        };
        match (self.change, answer) {
            // The leader's lease starts from this response, so status 200 is not enough: the
            // response must show this session as the lock's holder.
            (
                Change::Acquire { session, .. }
                | Change::TakeOver {
                    session: Some(session),
                    ..
                }
                | Change::SetVoters { session, .. }
                | Change::Restore(session),
                Ok(keys),
            ) => {
                shows(&keys, self.writer.key, session)?;
            }
            (
                Change::RegisterCandidate(session) | Change::RegisterDemoted(session, _),
                Ok(keys),
            ) => {
                shows(&keys, &self.texts.entry_key, session)?;
            }
            (_, Ok(_)) => {}
            // In a handover, "invalid session" always refers to the successor's session, because
            // Consul's unlock does not check that our own session is alive. Report it as `Changed`,
            // so that the election does not conclude that our session has ended.
            (Change::HandOver { .. }, Err(failure)) if failure.kind == FailureKind::SessionGone => {
                return Err(Failure {
                    kind: FailureKind::Changed,
                    ..failure
                });
            }
            (_, Err(failure)) => return Err(failure),
        }
        Ok(Answer::Done)
    }
}
