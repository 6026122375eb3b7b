//! Tests of how the store calls of several groups are combined, and how the responses are
//! distributed.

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

/// A test harness that holds a `Sharing`, a clock, and the responses delivered so far.
#[derive(Debug, Default)]
pub(super) struct Bench {
    pub(super) sharing: Sharing,
    now: Timestamp,
    answered: BTreeMap<Ticket, Outcome>,
}

impl Bench {
    /// Creates a harness with these groups in one session class, and no session from a previous
    /// process.
    pub(super) fn of(groups: &[LocalGroupId]) -> Self {
        let mut bench = Self::default();
        for group in groups {
            bench.enter(*group, ONE, &PreviousSession::Nothing);
        }
        bench
    }

    /// Creates a harness in which these groups share one newly created session.
    pub(super) fn sharing(groups: &[LocalGroupId], session: &str) -> Self {
        let mut bench = Self::of(groups);
        let tickets: Vec<Ticket> = groups
            .iter()
            .map(|group| bench.submit(*group, create()))
            .collect();
        let batch = bench.only();
        bench.done(&batch, vec![created(session)]);
        for ticket in tickets {
            assert_eq!(bench.answer(ticket), Some(created(session)));
        }
        bench
    }

    /// Adds a group, using its numeric id as its trigger key.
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

    pub(super) fn submit(&mut self, group: LocalGroupId, call: Call) -> Ticket {
        self.sharing.enqueue(self.now, group, call, 2 * SECOND)
    }

    /// Returns all requests that are due now.
    pub(super) fn sent(&mut self) -> Vec<Batch> {
        std::iter::from_fn(|| self.sharing.next_batch()).collect()
    }

    /// Asserts that exactly one request is due, and returns it.
    #[track_caller]
    pub(super) fn only(&mut self) -> Batch {
        let mut sent = self.sent();
        assert_eq!(sent.len(), 1, "{sent:?}");
        sent.remove(0)
    }

    /// Asserts that exactly one request is due, with a single change. Returns the request and the
    /// change.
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

    /// Returns the response to a call, if it has been delivered.
    pub(super) fn answer(&mut self, ticket: Ticket) -> Option<Outcome> {
        self.answered.extend(self.sharing.answers());
        self.answered.get(&ticket).cloned()
    }

    /// Makes a call, asserts that it completes without a request to the store, and returns its
    /// result.
    #[track_caller]
    pub(super) fn at_once(&mut self, group: LocalGroupId, call: Call) -> Outcome {
        let ticket = self.submit(group, call);
        let answer = self.answer(ticket);
        let Some(answer) = answer else {
            panic!("not answered: {:?}", self.sent())
        };
        assert_eq!(self.sent(), []);
        answer
    }

    /// Makes a call, asserts that it causes exactly one request, and completes that request with
    /// `result`.
    #[track_caller]
    pub(super) fn by_request(&mut self, group: LocalGroupId, call: Call, result: Outcome) {
        let ticket = self.submit(group, call.clone());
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

    /// Makes the group give up a shared session, and plays the store's part in the detach: a read
    /// that shows `seen`, and then a transaction.
    #[track_caller]
    pub(super) fn leaves(&mut self, group: LocalGroupId, session: &str, seen: LockState) {
        let ticket = self.submit(group, destroy(session));
        self.detaches(group, session, seen);
        assert_eq!(self.answer(ticket), Some(Ok(Answer::Done)));
    }

    /// Plays the store's part in a detach that has already begun: responds to the read with `seen`,
    /// and lets the following transaction succeed.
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

/// Returns a lock with this index that is held by `session`, or abandoned if `session` is `None`.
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
