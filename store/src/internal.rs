//! What the other crates of vip-elector need. It is not offered to other programs, and may change in any version.

pub use crate::any::marks::Marks;
pub use crate::consul::agent::internal::script_checks;
pub use crate::consul::own_agent::internal::is_script;
pub use crate::consul::refused_check::RefusedCheck;
pub use crate::entries::internal::{held_key, removed_key};
pub use crate::servers::internal::peer_port;
pub use crate::tls::authority::has_unfit_ca;
