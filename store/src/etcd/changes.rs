//! Pure: builds the etcd transaction for each `Change` of the election, and interprets its
//! response.
//!
//! The simulation tests run these same transactions against their model of etcd.

use std::time::SystemTime;

use vip_core::election::call::{Answer, Change, Failure, FailureKind, VotersChange};
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;

use super::lock::{LockNames, is_held_at, lease_of, revision_of};
use super::txn::{Compare, LeaseId, NO_LEASE, Op, Txn};
use crate::explanation::failure;
use crate::writer::Texts;
pub use crate::writer::Writer;

/// The etcd transaction for one write by one group's election, such as acquiring the lock. It may
/// be sent in the same request as other groups' transactions.
pub struct Transaction<'a> {
    change: &'a Change,
    /// A description of the change for error messages, which show it as "cannot {activity}".
    pub(super) activity: String,
    pub txn: Txn,
}

impl<'a> Transaction<'a> {
    /// Builds the transaction for `change`. If the change registers this host as a candidate, `now`
    /// is recorded as the registration time.
    ///
    /// # Errors
    /// If a session ID does not encode an etcd lease. Also if the change is `RegisterMember`, which
    /// publishes the host's heartbeat address, and the host has none.
    pub fn new(writer: Writer<'_>, change: &'a Change, now: SystemTime) -> Result<Self, Failure> {
        let texts = Texts::new(&writer, change, now)?;
        let Some(txn) = txn(&writer, &texts, change) else {
            let why = "the session ID is not an etcd lease";
            return Err(failure(FailureKind::SessionGone, &texts.activity, why));
        };
        let activity = texts.activity;
        Ok(Self {
            change,
            activity,
            txn,
        })
    }

    /// Returns the result of the change. `succeeded` is whether the transaction's conditions held.
    ///
    /// # Errors
    /// If the conditions did not hold, or the request failed.
    pub fn outcome(&self, succeeded: Result<bool, Failure>) -> Result<Answer, Failure> {
        let (kind, why) = match (self.change, succeeded?) {
            (_, true) => return Ok(Answer::Done),
            (Change::Acquire { index, .. }, false) if is_held_at(*index) => {
                (FailureKind::Held, "another session holds the lock")
            }
            (Change::RegisterCandidate(_) | Change::RegisterDemoted(..), false) => {
                (FailureKind::Held, "another session holds the entry")
            }
            (_, false) => (FailureKind::Changed, "a key changed after it was read"),
        };
        Err(failure(kind, &self.activity, why))
    }
}

/// Builds the etcd transaction for `change`; `None` if a session ID does not encode an etcd lease.
fn txn(writer: &Writer<'_>, texts: &Texts, change: &Change) -> Option<Txn> {
    let lock = LockNames::of(writer.key);
    let ours = writer.value;
    let holds = |key: &str, lease: LeaseId| Compare::Lease(key.to_owned(), lease);
    let is_at = |key: &str, index: u64| Compare::ChangedAt(key.to_owned(), revision_of(index));
    let delete = |key: &str, wanted: bool| wanted.then(|| Op::Delete(key.to_owned()));
    let (entry, list, other) = (&texts.entry_key, &texts.voters_key, &texts.other_key);
    let content = || texts.content.clone();
    let vouches = writer.machine.is_some();
    let (mut compares, mut operations, mut or) = (Vec::new(), Vec::new(), Vec::new());
    // Adds to the transaction what a `VotersChange` requires of the group's `voters` key: a check
    // that it is missing, a check that it is unchanged, or its deletion.
    //
    // Returns the voter list's ID if the list stays, because the lock must then refer to it.
    let mut change_voters = |voters: &VotersChange| -> Option<ListNumber> {
        match *voters {
            VotersChange::Ignored => {}
            VotersChange::Missing => compares.push(Compare::missing(list)),
            VotersChange::Deleted => operations.push(Op::Delete(list.clone())),
            VotersChange::Kept { number, index } => {
                compares.extend(index.map(|index| is_at(list, index)));
                return Some(number);
            }
        }
        None
    };
    match change {
        Change::MarkAbandoned { index, voters } => {
            let guard = change_voters(voters);
            if index.is_some() {
                // Add a second set of conditions under which the transaction also succeeds: the
                // `holder` and `lock` keys are unchanged, and the trigger key has no etcd lease.
                // This lets it delete a trigger key that was overwritten manually, but not one that
                // another program holds with a lease.
                or.extend(compares.iter().cloned());
                or.extend(lock.unchanged_below(*index));
                or.push(holds(&lock.trigger, NO_LEASE));
            }
            // `lock.free` also deletes the key that shows the leader's name (`lock.trigger`).
            // Normally that key has expired with the last leader's etcd lease. But it still exists
            // if the lock became free because someone manually deleted `lock.lock`.
            compares.extend(lock.unchanged(*index));
            operations.extend(lock.free(VACANT, guard));
        }
        Change::Acquire {
            session,
            index,
            voters,
        } => {
            let guard = change_voters(voters);
            compares.extend(free_at(&lock, Some(*index)));
            operations.extend(lock.hold(ours, guard, lease_of(session)?));
        }
        Change::TakeOver {
            holder,
            entry: theirs,
            index,
            session,
        } => {
            compares.extend(lock.unchanged(Some(*index)));
            compares.push(lock.held_by(lease_of(holder)?));
            match session {
                Some(session) => {
                    compares.push(holds(entry, lease_of(session)?));
                    operations.extend(lock.hold(ours, None, lease_of(session)?));
                }
                None => operations.extend(lock.free("", None)),
            }
            operations.extend(delete(list, true));
            operations.extend(delete(other, theirs.is_some()));
        }
        Change::SetVoters {
            session,
            index,
            voters,
        } => {
            let lease = lease_of(session)?;
            compares.extend(lock.unchanged(Some(*index)));
            // Require that this session still holds the lock, by checking that its etcd lease is
            // attached to `<trigger key>/lock`. If all keys below the trigger key were deleted
            // manually, only the trigger key's lease still identifies the holder, so check that
            // lease instead.
            compares.push(match is_held_at(*index) {
                true => lock.held_by(lease),
                false => holds(&lock.trigger, lease),
            });
            operations.extend(lock.hold(ours, voters.as_ref().map(|list| list.number), lease));
            operations.push(match voters {
                Some(_) => Op::put(list, content(), NO_LEASE),
                None => Op::Delete(list.clone()),
            });
        }
        Change::Free { index } => {
            compares.extend(free_at(&lock, Some(*index)));
            operations.extend(lock.free("", None));
            operations.extend(delete(list, true));
        }
        Change::Restore(session) => {
            compares.push(lock.held_by(lease_of(session)?));
            operations.extend(lock.hold(ours, None, lease_of(session)?));
        }
        Change::Vacate(session) => {
            let leaving = String::from_utf8_lossy(&texts.content);
            compares.push(lock.held_by(lease_of(session)?));
            operations.extend(lock.hold(&leaving, None, lease_of(session)?));
        }
        Change::Release {
            session,
            registered,
        } => {
            compares.push(lock.held_by(lease_of(session)?));
            operations.extend(lock.free("", None));
            operations.extend(delete(entry, *registered));
            operations.extend(delete(list, *registered && vouches));
        }
        Change::HandOver {
            session,
            registered,
            successor,
            requested,
        } => {
            let theirs = lease_of(&successor.session)?;
            compares.extend([lock.held_by(lease_of(session)?), holds(other, theirs)]);
            operations.extend(lock.hold(&successor.value, None, theirs));
            operations.extend(delete(entry, *registered));
            operations.extend(delete(list, vouches));
            operations.extend(delete(&texts.request_key, *requested));
        }
        Change::RegisterCandidate(session) | Change::RegisterDemoted(session, _) => {
            compares.push(holds(entry, NO_LEASE));
            or.push(holds(entry, lease_of(session)?));
            operations.push(Op::put(entry, content(), lease_of(session)?));
        }
        Change::UnregisterCandidate(session) => {
            compares.push(holds(entry, lease_of(session)?));
            operations.extend(delete(entry, true));
        }
        Change::RegisterMember => operations.push(Op::put(other, content(), NO_LEASE)),
        Change::UnregisterMember { index, .. } => {
            compares.push(is_at(other, *index));
            operations.extend(delete(other, true));
        }
        Change::DropSwitchover { index } => {
            compares.push(is_at(&texts.request_key, *index));
            operations.extend(delete(&texts.request_key, true));
        }
        Change::RecordPausedLeader { pause, session, .. } => {
            compares.push(is_at(other, pause.index));
            if let Some(session) = session {
                compares.push(lock.held_by(lease_of(session)?));
            }
            operations.push(Op::put(other, content(), NO_LEASE));
        }
        Change::DetachSession {
            session,
            seen,
            bumps_index,
            registered,
        } => {
            (compares, operations) = detach(&lock, session, seen, *bumps_index)?;
            operations.extend(delete(entry, *registered));
        }
    }
    Some(Txn {
        compares,
        operations,
        or,
    })
}

/// Returns the conditions that check that the lock is free, and unchanged since `index`.
pub(super) fn free_at(lock: &LockNames, index: Option<u64>) -> Vec<Compare> {
    let mut compares = lock.unchanged(index);
    if index.is_some_and(is_held_at) {
        compares.push(lock.held_by(NO_LEASE));
    }
    compares
}

fn detach(
    lock: &LockNames,
    session: &SessionId,
    seen: &LockState,
    bumps_index: bool,
) -> Option<(Vec<Compare>, Vec<Op>)> {
    let unchanged = lock.unchanged(seen.index());
    Some(match seen {
        LockState::Held { by, index, .. } if by == session => {
            let holds = match is_held_at(*index) {
                true => lock.held_by(lease_of(session)?),
                false => Compare::Lease(lock.trigger.clone(), lease_of(session)?),
            };
            (vec![holds], lock.free(VACANT, None))
        }
        LockState::Released { .. } if bumps_index => (unchanged, lock.free("", None)),
        LockState::Abandoned { value, list, .. } if bumps_index => {
            (unchanged, lock.free(value, *list))
        }
        LockState::Missing
        | LockState::Held { .. }
        | LockState::Released { .. }
        | LockState::Abandoned { .. }
        | LockState::NotALock { .. } => (lock.unchanged_below(seen.index()), Vec::new()),
    })
}
