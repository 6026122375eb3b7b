//! Former modules at the top of this crate.

pub use vip_base::{calendar, clock, runtime_thread};

pub use crate::cli::{output, style};
pub use crate::doctor::acl;
pub use crate::process::{crash, orphans};

pub mod consul {
    pub use vip_store::access;
    pub use vip_store::consul::{
        BindingSettings as Terms, ConsulGroup as Binding, Transport as Way, *,
    };

    pub type Hub = vip_store::hub::Hub<ConsulBackend>;
    pub type GroupLine = vip_store::hub::GroupClient<ConsulBackend>;

    pub mod service {
        pub use vip_store::consul::service::*;
        pub use vip_store::reason::NotLeadingReason as Word;
    }

    pub mod sharing {
        pub use vip_core::sharing::{
            Batch as Errand, BatchId as ErrandId, BatchKind as What, LocalGroupId as Seat,
            OPERATIONS, SessionClass as Bond, Sharing, Ticket,
        };
    }

    pub mod token {
        pub use vip_store::consul::token::*;
        pub use vip_store::secret::{TokenFileError, parse};
    }

    pub mod txn {
        pub use vip_store::consul::txn::{KeyLookup as Shown, *};
    }
}

pub mod election {
    pub use vip_core::election::*;

    pub mod call {
        pub use vip_core::election::call::*;
        pub use vip_core::election::session::SessionId;
        pub use vip_store::consul::kv::{Entry, KeyRead};
        pub use vip_store::consul::lock::LOCK_FLAG;
    }

    pub mod key {
        pub use vip_core::election::lock::LockState as KeyState;
    }

    pub mod lease {
        pub use vip_core::election::lease::{LeaseTerms as Terms, *};
    }

    pub mod note {
        pub use vip_core::election::note::{PreviousSession as Before, SessionRecord as Note, *};
    }

    pub mod status {
        pub use vip_core::election::status::{
            LongLeaseReason as Caution, NoVotersReason as Unbacked, StoreOperation as Doing,
            StoreProblem as Trouble, VoterSupport as Backing, *,
        };
    }
}

pub mod privileges {
    pub use crate::process::privileges::{drop_capabilities as renounce, *};
}

pub mod store {
    pub use vip_core::sharing;
    pub use vip_store::{Backend, Group, Outcome, Store, hub};
}
