//! What the other crates of vip-elector need. It is not offered to other programs, and may change in any version.

pub use crate::election::machine::new_addresses::{
    HELD, NewAddressProbes, NewAddresses, is_new, was_held,
};
pub use crate::election::machine::old_holder::LifetimeNotes;
pub use crate::election::machine::removed::{REMOVED, is_removed, removed_addresses};
pub use crate::election::machine::slow_store::{FenceNotes, longest_fenced_answer};
pub use crate::election::machine::times::WATCH_DELAY_AFTER_NEWS;
pub use crate::election::moves::{Balancer, Reclaim, Standing};
pub use crate::follow::machine::{BypassNotes, is_look};
pub use crate::follow::terms::read_timeout;
pub use crate::vip::conflict::internal::has_rival_gone;
pub use crate::vip::leader_watch::{Answerer, Asked, LeaderReport, LeaderWatch};
pub use crate::vip::others::{HolderQuestion, OtherMachines, leads};
pub use crate::vip::proxy::{Answered, far_from};
pub use crate::vip::reconcile::put_back::{OwnAddress, OwnAddressLooks};
pub use crate::vip::survey::{MOST_ADDRESSES, MOST_MACHINES, Survey, SurveyQuestion, Way};
