//! Driver: changes the trigger key and the keys below it. The changes of several groups go into one
//! transaction. The change of each group is carried out completely or not at all.

use std::time::{Duration, SystemTime};

use vip_core::election::call::{Answer, Change, Failure, FailureKind, VotersChange};
use vip_core::election::candidate::Candidate;
use vip_core::election::lock::{LEAVING, LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;

use super::Binding;
use crate::consul::client::Client;
use crate::consul::error;
use crate::consul::kv::Entry;
use crate::consul::lock::{LOCK_FLAG, guard_flags};
use crate::consul::request::Operation;
use crate::consul::txn::{Keys, Op, Part, Write};
use crate::entries;

/// Carries out the changes of several groups, and returns one result for each. A change that Consul
/// refuses does not affect the others.
///
/// # Errors
/// Each result has its own [`Failure`].
pub(in crate::consul) async fn carry_out(
    client: &Client,
    changes: &[(&Binding, &Change)],
    timeout: Duration,
) -> Vec<Result<Answer, Failure>> {
    let changes: Vec<Result<Transaction<'_>, Failure>> = changes
        .iter()
        .map(|(binding, change)| Transaction::new(binding, change))
        .collect();
    let parts: Vec<Part<'_>> = changes.iter().flatten().map(Transaction::part).collect();
    let mut answers = client.transact_together(&parts, timeout).await.into_iter();
    let mut results = Vec::new();
    for change in &changes {
        results.push(match change {
            Ok(change) => {
                let lost = || {
                    Err(error::unavailable(
                        &change.doing,
                        "consul did not answer to it",
                    ))
                };
                change.outcome(answers.next().unwrap_or_else(lost))
            }
            Err(failure) => Err(failure.clone()),
        });
    }
    results
}

/// The change of one group, as a part of a transaction.
struct Transaction<'a> {
    binding: &'a Binding,
    change: &'a Change,
    /// What the change does, as it follows "cannot" in messages.
    doing: String,
    /// The key of the entry that a handover checks, or of a member's entry. Otherwise empty.
    other_key: String,
    /// The content of the entry, the list or the value that is written. Otherwise empty.
    content: Vec<u8>,
}

impl<'a> Transaction<'a> {
    fn new(binding: &'a Binding, change: &'a Change) -> Result<Self, Failure> {
        let key = &binding.settings.key;
        let locking = |what: &str, session: &SessionId| {
            format!("{what} of key '{key}' with session {session}")
        };
        let (mut other_key, mut content) = (String::new(), Vec::new());
        let doing = match change {
            Change::MarkAbandoned { .. } => format!("mark key '{key}' as vacant"),
            Change::Acquire { session, .. } => locking("acquire the lock", session),
            Change::SetVoters {
                session, voters, ..
            } => {
                let doing = locking("change the voters beside the lock", session);
                if let Some(voters) = voters {
                    let since = binding.since_source.as_ref().map(|since| since());
                    content =
                        entries::describe_voters(voters, &binding.vips, since).map_err(|why| {
                            error::unavailable(
                                &doing,
                                &format!("the list cannot be written: {why}"),
                            )
                        })?;
                }
                doing
            }
            Change::Free { .. } => format!("free the lock of key '{key}'"),
            Change::Restore(session) => locking("restore the value", session),
            Change::Vacate(session) => {
                content = format!("{}{LEAVING}", binding.settings.value).into_bytes();
                locking("change the value", session)
            }
            Change::Release { session, .. } => {
                format!("release the lock of key '{key}' with session {session}")
            }
            Change::HandOver {
                session, successor, ..
            } => {
                other_key = entries::candidate_key(key, &successor.value);
                format!(
                    "hand the lock of key '{key}' from session {session} to {} with session {}",
                    successor.value, successor.session
                )
            }
            Change::RegisterCandidate(session) => {
                let doing = format!("register as candidate with session {session}");
                let settings = &binding.settings;
                let candidate = Candidate {
                    value: settings.value.clone(),
                    session: session.clone(),
                    priority: settings.priority,
                    lock_delay: settings.lock_delay,
                    contact: *settings.contact.borrow(),
                    machine: settings.machine,
                    addresses: binding.addresses,
                };
                content = entries::describe(&candidate, &binding.vips, SystemTime::now()).map_err(
                    // Cannot happen: strings and numbers can always be serialized.
                    |why| {
                        error::unavailable(&doing, &format!("the entry cannot be written: {why}"))
                    },
                )?;
                doing
            }
            Change::UnregisterCandidate(session) => {
                format!("leave the candidates with session {session}")
            }
            Change::RegisterMember => {
                let (doing, settings) = ("register as a member", &binding.settings);
                let contact = *settings.contact.borrow();
                other_key = entries::member_key(key, &settings.value);
                content = contact
                    .and_then(|contact| entries::describe_member(contact, settings.machine).ok())
                    .ok_or_else(|| error::unavailable(doing, "this host has lost its address"))?;
                doing.to_owned()
            }
            Change::UnregisterMember { value, .. } => {
                other_key = entries::member_key(key, value);
                format!("delete the entry of member {value}")
            }
            Change::DropSwitchover { .. } => "delete the switchover request".to_owned(),
            Change::DetachSession { session, .. } => {
                format!("leave session {session} without key '{key}'")
            }
        };
        Ok(Self {
            binding,
            change,
            doing,
            other_key,
            content,
        })
    }

    fn part(&self) -> Part<'_> {
        let in_group = match self.change {
            Change::MarkAbandoned { voters, .. } | Change::Acquire { voters, .. } => {
                *voters != VotersChange::Ignored
            }
            Change::Release { registered, .. } | Change::DetachSession { registered, .. } => {
                *registered
            }
            Change::Restore(_) | Change::Vacate(_) => false,
            Change::SetVoters { .. }
            | Change::Free { .. }
            | Change::HandOver { .. }
            | Change::RegisterCandidate(_)
            | Change::UnregisterCandidate(_)
            | Change::RegisterMember
            | Change::UnregisterMember { .. }
            | Change::DropSwitchover { .. } => true,
        };
        Part {
            operation: if in_group {
                Operation::TransactGroup
            } else {
                Operation::Transact
            },
            key: &self.binding.settings.key,
            doing: &self.doing,
            operations: self.operations(),
        }
    }

    fn operations(&self) -> Vec<Op<'_>> {
        let binding = self.binding;
        let (key, entry) = (
            binding.settings.key.as_str(),
            binding.candidate_key.as_str(),
        );
        let request = binding.request_key.as_str();
        let trigger = |value| Write {
            key,
            value,
            flags: LOCK_FLAG,
        };
        let list = binding.voters_key.as_str();
        // What becomes of the list of voters, and the flags of the lock beside it.
        let beside = |voters: &VotersChange| match voters {
            VotersChange::Ignored => (LOCK_FLAG, None),
            VotersChange::Missing => (LOCK_FLAG, Some(Op::CheckNotExists(list))),
            VotersChange::Deleted => (LOCK_FLAG, Some(Op::Delete(list))),
            VotersChange::Kept { number, index } => {
                let unchanged = index.map(|index| Op::CheckIndex(list, index));
                (guard_flags(*number), unchanged)
            }
        };
        let no_list = binding.settings.machine.map(|_| Op::Delete(list));
        let ours = binding.settings.value.as_bytes();
        match self.change {
            Change::MarkAbandoned { index, voters } => {
                let (flags, list) = beside(voters);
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
                let (flags, list) = beside(voters);
                let ours = Write {
                    flags,
                    ..trigger(ours)
                };
                let checks = [Op::CheckIndex(key, *index)].into_iter().chain(list);
                checks.chain([Op::Lock(ours, session)]).collect()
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
                let written = Write {
                    key: list,
                    value: &self.content,
                    flags: 0,
                };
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
                Op::Lock(trigger(&self.content), session),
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
                    Op::CheckSession(&self.other_key, &successor.session),
                    Op::Unlock(trigger(b""), session),
                    Op::Lock(trigger(successor.value.as_bytes()), &successor.session),
                ];
                operations.extend(registered.then_some(Op::Delete(entry)));
                operations.extend(no_list);
                operations.extend(requested.then_some(Op::Delete(request)));
                operations
            }
            Change::RegisterCandidate(session) => {
                let write = Write {
                    key: entry,
                    value: &self.content,
                    flags: LOCK_FLAG,
                };
                vec![Op::Lock(write, session)]
            }
            Change::UnregisterCandidate(session) => {
                vec![Op::CheckSession(entry, session), Op::Delete(entry)]
            }
            Change::RegisterMember => vec![Op::Set(Write {
                key: &self.other_key,
                value: &self.content,
                flags: 0,
            })],
            Change::UnregisterMember { index, .. } => vec![
                Op::CheckIndex(&self.other_key, *index),
                Op::Delete(&self.other_key),
            ],
            Change::DropSwitchover { index } => {
                vec![Op::CheckIndex(request, *index), Op::Delete(request)]
            }
            Change::DetachSession {
                session,
                seen,
                bumps_index,
                registered,
            } => {
                // Writing the same value over a free lock would not be a change, and the lock would
                // keep its index. So the key is deleted and written again.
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
                    // If another session holds the lock, the index has already changed, so an
                    // acquire of ours that is still under way fails. If the key is not a lock,
                    // nobody tries to acquire it.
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

    /// Returns the result of the change.
    fn outcome(&self, answer: Result<Keys, Failure>) -> Result<Answer, Failure> {
        let shows = |keys: &[(String, Entry)], key: &str, session: &SessionId| {
            let last = keys.iter().rev().find(|(name, _)| name == key);
            let holder = last.and_then(|(_, entry)| entry.session.as_ref());
            if holder == Some(session) {
                Ok(())
            } else {
                let why = "consul's answer does not show the lock as ours";
                Err(error::unavailable(&self.doing, why))
            }
        };
        let binding = self.binding;
        match (self.change, answer) {
            // A lease begins with this answer. So status 200 is not enough: the answer must show
            // that the lock is ours.
            (
                Change::Acquire { session, .. }
                | Change::SetVoters { session, .. }
                | Change::Restore(session),
                Ok(keys),
            ) => {
                shows(&keys, &binding.settings.key, session)?;
            }
            (Change::RegisterCandidate(session), Ok(keys)) => {
                shows(&keys, &binding.candidate_key, session)?;
            }
            (_, Ok(_)) => {}
            // This can only mean the successor's session: to unlock, Consul compares our session
            // with the holder, and does not check whether it is alive.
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
