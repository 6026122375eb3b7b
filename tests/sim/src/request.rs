//! Pure: a request that a daemon sends to Consul, and how Consul understands it.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, VotersChange};
use vip_core::election::lock::{LockRead, LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;
use vip_store::consul::kv::{Entry, KeyRead};
use vip_store::consul::lock::{LOCK_FLAG, guard_flags};

use crate::group::{self, Standing};
use crate::schedule::HostPlan;
use crate::store::{Command, Op, Session, Write};

/// The trigger key.
pub const KEY: &str = "service/pg/leader";

/// The check of each host that its sessions are bound to, besides `serfHealth`.
pub const CHECK: &str = "pg";

/// The liveness check: the check of each host's own service, which its daemon passes as long as it
/// lives.
pub const LIVE: &str = "service:vip-elector";

/// Consul's own check of every node.
pub const SERF: &str = "serfHealth";

/// A request that a daemon has sent.
#[derive(Debug)]
pub struct Request {
    /// The host that sent it.
    pub host: usize,
    /// The process of that host that sent it.
    pub process: u64,
    /// The number of its secret.
    pub secret: u64,
    /// The configuration of that process.
    pub plan: HostPlan,
    /// The id of the request within the process.
    pub op: OpId,
    /// The call.
    pub call: Call,
    /// When it was sent, in true time.
    pub sent: Duration,
    /// When the daemon stops waiting for the answer, in true time.
    pub times_out: Duration,
    /// For a request that ends the session of a silent leader: when the newest heartbeat that has
    /// arrived from this leader was sent.
    pub last_heartbeat_sent: Option<Duration>,
    /// Whether its timeout is scheduled, so that the daemon does not wait for ever.
    pub timeout_scheduled: Cell<bool>,
    /// Whether it has been through the log. If it is carried out once more, it does what nobody
    /// asked for.
    pub carried_out: Cell<bool>,
}

/// Returns the name of a host's node in Consul's catalog.
pub fn node(host: usize) -> String {
    format!("node{host}")
}

/// Returns the trigger value of a host.
pub fn value(host: usize) -> String {
    format!("host{host}")
}

/// Returns the command for a request, if it goes through the log. `id` makes the name of a session
/// that it creates.
pub fn command(request: &Request, ttl: Duration, id: u64) -> Option<Command> {
    let plan = &request.plan;
    if let Call::CreateSession { name, liveness } = &request.call {
        return Some(Command::CreateSession {
            id: SessionId::new(format!("s{id}")),
            session: Session {
                name: name.clone(),
                node: node(request.host),
                ttl,
                lock_delay: plan.terms().session_lock_delay(),
                checks: bound_to(*liveness),
                keeps_keys: plan.vouches(),
            },
        });
    }
    if let Call::DestroySession(session) | Call::Depose(session) = &request.call {
        return Some(Command::DestroySession(session.clone()));
    }
    let standing = Standing {
        priority: plan.priority,
        lock_delay: plan.lock_delay,
        listens: plan.peer_interval.is_some(),
        host: request.host,
        identity: plan.identity,
        secret: request.secret,
        vouches: plan.vouches(),
        witness: plan.witness,
    };
    let Call::Change(change) = &request.call else {
        return None;
    };
    let change = &if plan.old {
        without_list(change)
    } else {
        change.clone()
    };
    Some(Command::Txn(transaction(change, KEY, standing)))
}

/// Returns the change as an earlier version makes it, which knows no list of voters.
fn without_list(change: &Change) -> Change {
    let mut change = change.clone();
    if let Change::MarkAbandoned { voters, .. } | Change::Acquire { voters, .. } = &mut change {
        *voters = VotersChange::Ignored;
    }
    change
}

/// Returns the state of the lock as a host sees it. An earlier version takes a guarded lock for
/// something else.
pub fn seen_by(plan: &HostPlan, read: &KeyRead) -> LockRead {
    let mut read = read.lock(KEY);
    if plan.old {
        match &mut read.state {
            LockState::Held {
                is_marked, list, ..
            } => *is_marked &= list.take().is_none(),
            LockState::Abandoned {
                index,
                list: Some(_),
                ..
            } => {
                read.state = LockState::NotALock {
                    index: *index,
                    found: Arc::default(),
                };
            }
            LockState::Missing
            | LockState::Released { .. }
            | LockState::Abandoned { list: None, .. }
            | LockState::NotALock { .. } => {}
        }
    }
    read
}

/// Returns the transaction that makes a change to the group with this trigger key.
pub fn transaction(change: &Change, key: &str, standing: Standing) -> Vec<Op> {
    let write = |value: &[u8]| Write {
        key: key.to_owned(),
        value: value.to_vec(),
        flags: LOCK_FLAG,
    };
    let key = || key.to_owned();
    let ours = standing.identity.value();
    let list = || group::voters_key(&key());
    // What becomes of the list of voters, and the flags of the lock beside it.
    let beside = |voters: &VotersChange| match voters {
        VotersChange::Ignored => (LOCK_FLAG, None),
        VotersChange::Missing => (LOCK_FLAG, Some(Op::CheckNotExists(list()))),
        VotersChange::Deleted => (LOCK_FLAG, Some(Op::Delete(list()))),
        VotersChange::Kept { number, index } => {
            let unchanged = index.map(|index| Op::CheckIndex(list(), index));
            (guard_flags(*number), unchanged)
        }
    };
    let no_list = || standing.vouches.then(|| Op::Delete(list()));
    let entry = || match standing.witness {
        true => group::witness_entry(&key(), &ours),
        false => group::entry(&key(), &ours),
    };
    match change {
        Change::MarkAbandoned { index, voters } => {
            let (flags, list) = beside(voters);
            let unchanged = match index {
                Some(index) => Op::CheckIndex(key(), *index),
                None => Op::CheckNotExists(key()),
            };
            let mut marked = write(VACANT.as_bytes());
            marked.flags = flags;
            let checks = [unchanged].into_iter().chain(list);
            checks.chain([Op::Set(marked)]).collect()
        }
        Change::Acquire {
            session,
            index,
            voters,
        } => {
            let (flags, list) = beside(voters);
            let mut ours = write(ours.as_bytes());
            ours.flags = flags;
            // The index is 0 only if the rule is broken that an acquire checks it.
            let unchanged = (*index != 0).then(|| Op::CheckIndex(key(), *index));
            let checks = unchanged.into_iter().chain(list);
            checks.chain([Op::Lock(ours, session.clone())]).collect()
        }
        Change::SetVoters {
            session,
            index,
            voters,
        } => {
            let mut ours = write(ours.as_bytes());
            if let Some(voters) = voters {
                ours.flags = guard_flags(voters.number);
            }
            vec![
                Op::CheckIndex(key(), *index),
                Op::CheckSession(key(), session.clone()),
                Op::Lock(ours, session.clone()),
                match voters {
                    Some(voters) => Op::Set(Write {
                        key: list(),
                        value: group::written_voters(voters),
                        flags: 0,
                    }),
                    None => Op::Delete(list()),
                },
            ]
        }
        Change::Free { index } => vec![
            Op::CheckIndex(key(), *index),
            Op::Set(write(b"")),
            Op::Delete(list()),
        ],
        Change::Vacate(_) => unreachable!("vip-manager is not simulated"),
        Change::Restore(session) => vec![
            Op::CheckSession(key(), session.clone()),
            Op::Lock(write(ours.as_bytes()), session.clone()),
        ],
        Change::Release {
            session,
            registered,
        } => {
            let mut operations = vec![
                Op::CheckSession(key(), session.clone()),
                Op::Unlock(write(b""), session.clone()),
            ];
            operations.extend(registered.then(|| Op::Delete(entry())));
            operations.extend(no_list().filter(|_| *registered));
            operations
        }
        Change::HandOver {
            session,
            registered,
            successor,
            requested,
        } => {
            let theirs = group::entry(&key(), &successor.value);
            let mut operations = vec![
                Op::CheckSession(theirs, successor.session.clone()),
                Op::Unlock(write(b""), session.clone()),
                Op::Lock(write(successor.value.as_bytes()), successor.session.clone()),
            ];
            operations.extend(registered.then(|| Op::Delete(entry())));
            operations.extend(no_list());
            operations.extend(requested.then(|| Op::Delete(group::switchover(&key()))));
            operations
        }
        Change::RegisterCandidate(session) => {
            let write = Write {
                key: entry(),
                value: standing.written(),
                flags: LOCK_FLAG,
            };
            vec![Op::Lock(write, session.clone())]
        }
        Change::UnregisterCandidate(session) => vec![
            Op::CheckSession(entry(), session.clone()),
            Op::Delete(entry()),
        ],
        Change::RegisterMember => vec![Op::Set(Write {
            key: group::member_entry(&key(), &ours),
            value: standing.written(),
            flags: 0,
        })],
        Change::UnregisterMember { value, index } => {
            let entry = group::member_entry(&key(), value);
            vec![Op::CheckIndex(entry.clone(), *index), Op::Delete(entry)]
        }
        Change::DropSwitchover { index } => {
            let wish = group::switchover(&key());
            vec![Op::CheckIndex(wish.clone(), *index), Op::Delete(wish)]
        }
        Change::DetachSession {
            session,
            seen,
            bumps_index,
            registered,
        } => {
            let mut operations = detach(session, seen, *bumps_index, &write);
            operations.extend(registered.then(|| Op::Delete(entry())));
            operations
        }
    }
}

/// Returns the operations with which a group detaches from a session that other groups go on using.
fn detach(
    session: &SessionId,
    seen: &LockState,
    bumps_index: bool,
    write: &impl Fn(&[u8]) -> Write,
) -> Vec<Op> {
    let key = || write(b"").key;
    let again = |index: u64, list: Option<ListNumber>, value: &[u8]| {
        let mut same = write(value);
        same.flags = list.map_or(LOCK_FLAG, guard_flags);
        vec![
            Op::CheckIndex(key(), index),
            Op::Delete(key()),
            Op::Set(same),
        ]
    };
    match seen {
        LockState::Missing => vec![Op::CheckNotExists(key())],
        LockState::Held { by, .. } if by == session => vec![
            Op::CheckSession(key(), session.clone()),
            Op::Unlock(write(VACANT.as_bytes()), session.clone()),
        ],
        LockState::Held { index, .. } | LockState::NotALock { index, .. } => {
            vec![Op::CheckIndex(key(), *index)]
        }
        LockState::Released { index } | LockState::Abandoned { index, .. } if !bumps_index => {
            vec![Op::CheckIndex(key(), *index)]
        }
        LockState::Released { index } => again(*index, None, b""),
        LockState::Abandoned { index, value, list } => again(*index, *list, value.as_bytes()),
    }
}

fn bound_to(liveness: bool) -> Vec<String> {
    let checks = [SERF, CHECK].into_iter().chain(liveness.then_some(LIVE));
    checks.map(str::to_owned).collect()
}

/// Returns what the client makes of the result of a command.
pub fn answer(
    command: &Command,
    reply: Result<Vec<Entry>, FailureKind>,
) -> Result<Answer, Failure> {
    match (reply, command) {
        (Err(kind), _) => Err(failure(kind)),
        (Ok(_), Command::CreateSession { id, .. }) => Ok(Answer::Created(id.clone())),
        (Ok(_), _) => Ok(Answer::Done),
    }
}

/// Returns a failure without Consul's error message.
pub const fn failure(kind: FailureKind) -> Failure {
    Failure {
        kind,
        message: String::new(),
    }
}
