//! What the other crates of vip-elector need. It is not offered to other programs, and may change in any version.

pub use crate::connections::internal::{list_connections_at, retransmissions};
pub use crate::fence::ruleset::{delete_empty_fence, fenced_addresses};
pub use crate::listen::internal::{HeardClaim, await_claims, take_claims};
pub use crate::memory::lock_in_memory;
