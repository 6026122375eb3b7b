//! What the other crates of vip-elector need. It is not offered to other programs, and may change in any version.

pub use crate::election::machine::setback::{FIRST_REST, LONGEST_REST};
pub use crate::election::machine::slow_store::{FenceNotes, longest_fenced_answer};
pub use crate::follow::machine::BypassNotes;
pub use crate::vip::reconcile::put_back::{OwnAddress, OwnAddressLooks};
