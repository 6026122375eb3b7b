//! Leak detection for long runs: samples resource usage, and checks that it does not grow.

pub(crate) mod judge;
pub(crate) mod sample;
pub(crate) mod table;
