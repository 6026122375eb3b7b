//! Random faults in a real cluster, and what the observers measured of each.

mod deck;
mod action;
mod impact;
mod kind;
mod record;
mod round;
mod script;
mod stores;
mod tally;

pub use deck::{Deck, Fault, Target};
pub use action::{FaultAction, LockChange};
pub use kind::Kind;
pub use record::{Done, Record, Series};
pub use round::{Outcome, RETURN_LIMIT, Verdicts, run};
pub use tally::{Cost, Row, tally};
