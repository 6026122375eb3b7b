//! Tests of how the calls of several groups are combined and answered.

mod choosing;
mod detaching;
mod joining;
mod travelling;

use std::collections::BTreeMap;
use std::time::Duration;

use super::*;
use crate::election::call::{Change, FailureKind, VotersChange};
use crate::election::lock::{LockRead, LockState};
use crate::election::session::SessionId;

pub(super) const A: LocalGroupId = LocalGroupId(1);
pub(super) const B: LocalGroupId = LocalGroupId(2);
pub(super) const C: LocalGroupId = LocalGroupId(3);
pub(super) const ONE: SessionClass = SessionClass(1);
pub(super) const TWO: SessionClass = SessionClass(2);

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) type Outcome = Result<Answer, Failure>;

/// The groups of a process, and the answers to their calls.
#[derive(Debug, Default)]
pub(super) struct Bench {
    pub(super) sharing: Sharing,
    now: Timestamp,
    answered: BTreeMap<Ticket, Outcome>,
}

impl Bench {
    /// Creates these groups in one session class, without a previous process.
    pub(super) fn of(groups: &[LocalGroupId]) -> Self {
        let mut bench = Self::default();
        for group in groups {
            bench.enter(*group, ONE, &PreviousSession::Nothing);
        }
        bench
    }

    /// Creates these groups with one session, which was created for the first and is shared by the
    /// others.
    pub(super) fn sharing(groups: &[LocalGroupId], session: &str) -> Self {
        let mut bench = Self::of(groups);
        let tickets: Vec<Ticket> = groups
            .iter()
            .map(|group| bench.ask(*group, create()))
            .collect();
        let batch = bench.only();
        bench.done(&batch, vec![created(session)]);
        for ticket in tickets {
            assert_eq!(bench.answer(ticket), Some(created(session)));
        }
        bench
    }

    /// Adds a group whose trigger key is its number.
    pub(super) fn enter(
        &mut self,
        group: LocalGroupId,
        class: SessionClass,
        before: &PreviousSession,
    ) {
        self.sharing
            .enter(group, &group.0.to_string(), class, before);
    }

    pub(super) fn breaking(mut self, rule: Rule) -> Self {
        self.sharing = self.sharing.breaking(rule);
        self
    }

    pub(super) fn passes(&mut self, time: Duration) {
        self.now = self.now + time;
    }

    pub(super) fn ask(&mut self, group: LocalGroupId, call: Call) -> Ticket {
        self.sharing.ask(self.now, group, call, 2 * SECOND)
    }

    /// Returns all requests that are due now.
    pub(super) fn sent(&mut self) -> Vec<Batch> {
        std::iter::from_fn(|| self.sharing.next_batch()).collect()
    }

    /// Returns the only request that is due now.
    #[track_caller]
    pub(super) fn only(&mut self) -> Batch {
        let mut sent = self.sent();
        assert_eq!(sent.len(), 1, "{sent:?}");
        sent.remove(0)
    }

    /// Returns the only request that is due now, which is a change of one group.
    #[track_caller]
    pub(super) fn only_change(&mut self) -> (Batch, Change) {
        let batch = self.only();
        match &batch.kind {
            BatchKind::Change(changes) if changes.len() == 1 => {
                let change = changes[0].1.clone();
                (batch, change)
            }
            BatchKind::Change(_) | BatchKind::Read(_) | BatchKind::One(..) => panic!("{batch:?}"),
        }
    }

    pub(super) fn done(&mut self, batch: &Batch, results: Vec<Outcome>) {
        self.sharing.done(self.now, batch.id, results);
    }

    /// Returns the answer to a call, if there is one.
    pub(super) fn answer(&mut self, ticket: Ticket) -> Option<Outcome> {
        self.answered.extend(self.sharing.answers());
        self.answered.get(&ticket).cloned()
    }

    /// Makes a call that is answered without a request.
    #[track_caller]
    pub(super) fn at_once(&mut self, group: LocalGroupId, call: Call) -> Outcome {
        let ticket = self.ask(group, call);
        let answer = self.answer(ticket);
        let Some(answer) = answer else {
            panic!("not answered: {:?}", self.sent())
        };
        assert_eq!(self.sent(), []);
        answer
    }

    /// Makes a call that takes one request, and answers the request with `result`.
    #[track_caller]
    pub(super) fn by_request(&mut self, group: LocalGroupId, call: Call, result: Outcome) {
        let ticket = self.ask(group, call.clone());
        let batch = self.only();
        match &batch.kind {
            BatchKind::One(_, sent) => assert_eq!(*sent, call),
            BatchKind::Change(changes) => {
                let (of, change) = changes[0].clone();
                assert_eq!((changes.len(), of, Call::Change(change)), (1, group, call));
            }
            BatchKind::Read(groups) => assert_eq!((call, &**groups), (Call::Read, &[group][..])),
        }
        self.done(&batch, vec![result.clone()]);
        assert_eq!(self.answer(ticket), Some(result));
    }

    /// Makes the group detach from a session, by a read that shows `seen` and a transaction.
    #[track_caller]
    pub(super) fn leaves(&mut self, group: LocalGroupId, session: &str, seen: LockState) {
        let ticket = self.ask(group, destroy(session));
        self.detaches(group, session, seen);
        assert_eq!(self.answer(ticket), Some(Ok(Answer::Done)));
    }

    /// Expects a read, answers it with `seen`, and then expects the transaction, which succeeds.
    #[track_caller]
    pub(super) fn detaches(&mut self, group: LocalGroupId, session: &str, seen: LockState) {
        let batch = self.only();
        assert_eq!(batch.kind, BatchKind::Read(vec![group]));
        self.done(&batch, vec![shown(seen.clone())]);
        let (batch, call) = self.only_change();
        assert_eq!(call, detach(session, seen));
        self.done(&batch, vec![Ok(Answer::Done)]);
    }
}

pub(super) fn id(session: &str) -> SessionId {
    SessionId::new(session)
}

pub(super) fn create() -> Call {
    Call::CreateSession {
        name: "p-0".to_owned(),
        liveness: false,
    }
}

pub(super) fn find(session: &str) -> Call {
    Call::FindSession {
        name: "p-0".to_owned(),
        id: Some(id(session)),
    }
}

pub(super) fn renew(session: &str) -> Call {
    Call::RenewSession(id(session))
}

pub(super) fn destroy(session: &str) -> Call {
    Call::DestroySession(id(session))
}

pub(super) fn release(session: &str) -> Call {
    Call::Change(Change::Release {
        session: id(session),
        registered: true,
    })
}

pub(super) fn detach(session: &str, seen: LockState) -> Change {
    Change::DetachSession {
        session: id(session),
        seen,
        bumps_index: false,
        registered: true,
    }
}

pub(super) fn created(session: &str) -> Outcome {
    Ok(Answer::Created(id(session)))
}

pub(super) fn found(session: &str) -> Outcome {
    Ok(Answer::Found(Some(id(session))))
}

/// Returns the lock as it was written at this index: held by a session, or abandoned if there is
/// none.
pub(super) fn lock(session: Option<&str>, index: u64) -> LockState {
    let value = "host".to_owned();
    match session {
        Some(by) => LockState::Held {
            by: id(by),
            value,
            index,
            is_marked: true,
            is_leaving: false,
            list: None,
        },
        None => LockState::Abandoned {
            index,
            value,
            list: None,
        },
    }
}

pub(super) const MISSING: LockState = LockState::Missing;

pub(super) fn shown(state: LockState) -> Outcome {
    Ok(Answer::Lock(LockRead {
        index: 9,
        created: 1,
        state,
    }))
}

pub(super) fn failed(kind: FailureKind) -> Outcome {
    Err(Failure::new(kind, "no"))
}
