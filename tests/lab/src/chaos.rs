//! Random faults in a real cluster, and what the observers measured of each.

mod act;
mod action;
mod deck;
mod entries;
mod impact;
mod kind;
mod record;
mod round;
mod script;
mod stores;
mod tally;

pub use action::{FaultAction, GroupOnHost, LockChange};
pub use deck::{Deck, Fault, Target};
pub use kind::Kind;
pub use record::{Done, Record, Series};
pub use round::{Outcome, RETURN_LIMIT, Verdicts, run};
pub use tally::{Cost, Row, tally};
