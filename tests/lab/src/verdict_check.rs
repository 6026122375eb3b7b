//! Tests the daemon's failover readiness verdict, by comparing it with the outage that clients see
//! when a machine then fails.

mod judge;
mod reading;
mod site;
mod states;
mod tokens;
mod trial;

pub use judge::{Cost, Expected, predicted_time};
pub use reading::{Reading, Reason, Verdict, daemon_status, parse, read, wait_for};
pub use states::{STATES, State};
pub use trial::Outcome;
