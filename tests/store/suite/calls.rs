//! The calls that a daemon makes, with their answers unwrapped.

use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind, VotersChange};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::{LockRead, LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_store::Store;

/// The timeout of each call, with room for a busy machine.
pub(super) const LIMIT: Duration = Duration::from_secs(30);

pub(super) const SESSION_NAME: &str = "suite";

pub(crate) async fn send_call(group: &impl Store, call: Call) -> Answer {
    let asked = call.clone();
    group
        .call(call, LIMIT)
        .await
        .unwrap_or_else(|failure| panic!("{asked:?}: {}", failure.message))
}

pub(crate) async fn refusal(group: &impl Store, call: Call) -> FailureKind {
    group.call(call, LIMIT).await.unwrap_err().kind
}

pub(crate) async fn session(group: &impl Store) -> SessionId {
    let call = Call::CreateSession {
        name: SESSION_NAME.to_owned(),
        liveness: false,
    };
    let answer = send_call(group, call).await;
    let Answer::Created(session) = answer else {
        panic!("{answer:?}")
    };
    session
}

pub(crate) async fn read(group: &impl Store) -> LockRead {
    let answer = send_call(group, Call::Read).await;
    let Answer::Lock(read) = answer else {
        panic!("{answer:?}")
    };
    read
}

pub(crate) async fn lock(group: &impl Store) -> LockState {
    read(group).await.state
}

pub(crate) async fn lead(group: &impl Store, session: &SessionId) {
    if lock(group).await == LockState::Missing {
        send_call(
            group,
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
        )
        .await;
    }
    send_call(
        group,
        Call::Change(Change::RegisterCandidate(session.clone())),
    )
    .await;
    let index = lock(group).await.index().unwrap();
    let session = session.clone();
    send_call(
        group,
        Call::Change(Change::Acquire {
            session,
            index,
            voters: VotersChange::Ignored,
        }),
    )
    .await;
}

pub(crate) async fn holder(group: &impl Store) -> Option<SessionId> {
    lock(group).await.holder().cloned()
}

pub(crate) async fn is_vacant(group: &impl Store) -> bool {
    matches!(lock(group).await, LockState::Abandoned { value, .. } if value == VACANT)
}

pub(crate) async fn candidates(group: &impl Store) -> GroupRead {
    let answer = send_call(group, Call::WatchGroup { index: 0 }).await;
    let Answer::Group(read) = answer else {
        panic!("{answer:?}")
    };
    read
}
