//! Pure: the transaction for each change that an election asks for, and what its answer means.
//!
//! The simulation runs these very transactions on its model of Consul.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use vip_core::election::call::{Answer, Change, Failure, FailureKind, VotersChange};
use vip_core::election::candidate::{AddressesId, Candidate, Contact};
use vip_core::election::lock::{LEAVING, LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::{ListNumber, MachineId};

use super::{Keys, Op, Part, Write};
use crate::consul::error;
use crate::consul::kv::Entry;
use crate::consul::lock::{LOCK_FLAG, guard_flags};
use crate::consul::request::Operation;
use crate::entries;

/// The host that makes a change to a group: what it writes about itself, and where.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// The trigger key, without a leading slash.
    pub key: &'a str,
    /// The trigger value.
    pub value: &'a str,
    /// The priority as a candidate; higher is better.
    pub priority: i32,
    /// The lock-delay that its entry says.
    pub lock_delay: Duration,
    /// Where it listens for heartbeats, if it does.
    pub contact: Option<Contact>,
    /// The machine that it runs on, if it vouches for leaders.
    pub machine: Option<MachineId>,
    /// Whether it only vouches, and is no candidate.
    pub witness: bool,
    /// The id of the virtual IPs that it would hold.
    pub addresses: Option<AddressesId>,
    /// The virtual IPs that its entry and its lists of voters name.
    pub vips: &'a [IpAddr],
    /// Since when it leads. Only a list of voters says that.
    pub leads_since: Option<SystemTime>,
}

/// The change of one group. It may share a request with the changes of other groups.
pub struct Transaction<'a> {
    writer: Writer<'a>,
    change: &'a Change,
    /// What the change does, as it follows "cannot" in messages.
    doing: String,
    /// The key of this host's entry as a candidate or a witness.
    entry_key: String,
    request_key: String,
    voters_key: String,
    /// The key of the entry that a handover checks or a takeover deletes, or of a member's entry. Otherwise empty.
    other_key: String,
    /// The content of the entry, the list or the value that is written. Otherwise empty.
    content: Vec<u8>,
}

impl<'a> Transaction<'a> {
    /// Returns the transaction with which this host makes a change. A candidate's entry says `now` as
    /// the time of its registration.
    ///
    /// # Errors
    /// If the host is to register as a member, and has no contact.
    pub fn new(writer: Writer<'a>, change: &'a Change, now: SystemTime) -> Result<Self, Failure> {
        let key = writer.key;
        let locking = |what: &str, session: &SessionId| {
            format!("{what} of key '{key}' with session {session}")
        };
        let (mut other_key, mut content) = (String::new(), Vec::new());
        let doing = match change {
            Change::MarkAbandoned { .. } => format!("mark key '{key}' as vacant"),
            Change::Acquire { session, .. } => locking("acquire the lock", session),
            Change::TakeOver { holder, entry, .. } => {
                if let Some(value) = entry {
                    other_key = entries::candidate_key(key, value);
                }
                format!("take the lock of key '{key}' from session {holder}")
            }
            Change::SetVoters {
                session, voters, ..
            } => {
                let doing = locking("change the voters beside the lock", session);
                if let Some(voters) = voters {
                    content = entries::describe_voters(voters, writer.vips, writer.leads_since)
                        .map_err(|why| {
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
                content = format!("{}{LEAVING}", writer.value).into_bytes();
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
                let candidate = Candidate {
                    value: writer.value.to_owned(),
                    session: session.clone(),
                    priority: writer.priority,
                    lock_delay: writer.lock_delay,
                    contact: writer.contact,
                    machine: writer.machine,
                    addresses: writer.addresses,
                };
                content = entries::describe(&candidate, writer.vips, now).map_err(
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
                let doing = "register as a member";
                other_key = entries::member_key(key, writer.value);
                content = writer
                    .contact
                    .and_then(|contact| entries::describe_member(contact, writer.machine).ok())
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
            writer,
            change,
            doing,
            entry_key: match writer.witness {
                true => entries::witness_key(key, writer.value),
                false => entries::candidate_key(key, writer.value),
            },
            request_key: entries::request_key(key),
            voters_key: entries::voters_key(key),
            other_key,
            content,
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
            key: self.writer.key,
            doing: &self.doing,
            operations: self.operations(),
        }
    }

    /// Returns the operations, in their order.
    pub fn operations(&self) -> Vec<Op<'_>> {
        let (key, entry) = (self.writer.key, self.entry_key.as_str());
        let request = self.request_key.as_str();
        let trigger = |value| Write {
            key,
            value,
            flags: LOCK_FLAG,
        };
        let list = self.voters_key.as_str();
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
        let no_list = self.writer.machine.map(|_| Op::Delete(list));
        let ours = self.writer.value.as_bytes();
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
                operations.extend(theirs.as_ref().map(|_| Op::Delete(&self.other_key)));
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

    /// Returns the result of the change, from the keys that Consul has answered with.
    ///
    /// # Errors
    /// If Consul has refused the change, or its answer does not show a lock that was to be taken.
    pub fn outcome(&self, answer: Result<Keys, Failure>) -> Result<Answer, Failure> {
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
        match (self.change, answer) {
            // A lease begins with this answer. So status 200 is not enough: the answer must show
            // that the lock is ours.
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
            (Change::RegisterCandidate(session), Ok(keys)) => {
                shows(&keys, &self.entry_key, session)?;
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
