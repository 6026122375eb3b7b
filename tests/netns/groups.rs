//! Tests of several VIP groups in one daemon.

pub(crate) mod entries;
pub(crate) mod independence;
pub(crate) mod many;
