//! Samples of what must not grow in a long run, and their judgement.

pub(crate) mod judge;
pub(crate) mod sample;
pub(crate) mod table;
