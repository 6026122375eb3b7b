//! Compares the product's verdict on a site with what clients see when a machine is then lost.

mod judge;
mod reading;
mod site;
mod states;
mod trial;

pub use judge::{Cost, Expected, promise};
pub use reading::{Reading, Reason, Verdict, daemon_status, parse, read, wait_for};
pub use states::{STATES, State};
pub use trial::Outcome;
