//! Selects the requests that a test expects or answers.

use std::fmt::Debug;

use crate::election::call::{Call, Change};

/// Either a [`Kind`], or a [`Call`] that must match in all its fields.
pub(super) trait Selector: Clone + Debug {
    fn selects(&self, call: &Call) -> bool;
}

impl Selector for Call {
    fn selects(&self, call: &Call) -> bool {
        self == call
    }
}

macro_rules! kinds {
    (calls: $($call:ident),*; changes: $($change:ident),*) => {
        /// A variant of [`Call`] or [`Change`], regardless of its fields.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Kind {
            AnyWatch,
            $($call,)*
            $($change,)*
        }

        impl Selector for Kind {
            fn selects(&self, call: &Call) -> bool {
                match self {
                    Self::AnyWatch => call.is_watch(),
                    $(Self::$call => matches!(call, Call::$call { .. }),)*
                    $(Self::$change => matches!(call, Call::Change(Change::$change { .. })),)*
                }
            }
        }
    };
}

kinds! {
    calls: CreateSession, FindSession, RenewSession, DestroySession, Depose, SessionLockDelay, Read,
    Watch, WatchThroughLeader, WatchGroup, RegisterLivenessCheck, PassLivenessCheck,
    DeregisterLivenessCheck;
    changes: MarkAbandoned, Acquire, TakeOver, SetVoters, Free, Restore, Vacate, Release, HandOver,
    RegisterCandidate, RegisterDemoted, UnregisterCandidate, RegisterMember, UnregisterMember,
    DropSwitchover, RecordPausedLeader
}
