//! Builders for the store's responses in tests.

use std::sync::Arc;

use crate::election::call::{Failure, FailureKind};
use crate::election::lock::{LockRead, LockState, NotALock};
use crate::election::session::SessionId;

pub(crate) fn failure(kind: FailureKind) -> Failure {
    Failure::new(kind, format!("{kind:?}"))
}

fn read(index: u64, state: LockState) -> LockRead {
    LockRead {
        index,
        created: 1,
        state,
    }
}

pub(super) fn missing(index: u64) -> LockRead {
    let state = LockState::Missing;
    read(index, state)
}

pub(crate) fn released(index: u64) -> LockRead {
    let state = LockState::Released { index };
    read(index, state)
}

pub(crate) fn abandoned(index: u64) -> LockRead {
    let value = "web2".to_owned();
    let state = LockState::Abandoned {
        index,
        value,
        list: None,
    };
    read(index, state)
}

pub(crate) fn held(index: u64, by: &str) -> LockRead {
    let value = if by == "ours" { "web1" } else { "web2" }.to_owned();
    let state = LockState::Held {
        by: SessionId::new(by),
        value,
        index,
        is_marked: true,
        is_leaving: false,
        list: None,
    };
    read(index, state)
}

/// Returns a lock that our session still holds, but whose key another program has overwritten.
pub(super) fn overwritten(index: u64) -> LockRead {
    let state = LockState::Held {
        by: SessionId::new("ours"),
        value: "vandal".to_owned(),
        index,
        is_marked: false,
        is_leaving: false,
        list: None,
    };
    read(index, state)
}

pub(super) fn not_a_lock(index: u64) -> LockRead {
    let found = Arc::new(NotALock::default());
    let state = LockState::NotALock { index, found };
    read(index, state)
}
