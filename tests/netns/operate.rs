//! Tests of the operator's commands.

pub(crate) mod doctor;
pub(crate) mod drain_and_switchover;
pub(crate) mod history;
pub(crate) mod host_list;
pub(crate) mod pause;
