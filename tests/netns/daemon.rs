//! Tests of the daemon as a process: its start, restart and shutdown, its privileges and its hooks.

pub(crate) mod adoption;
pub(crate) mod before_hooks;
pub(crate) mod hooks;
pub(crate) mod privileges;
pub(crate) mod session_record;
pub(crate) mod shutdown;
pub(crate) mod simultaneous_stops;
pub(crate) mod single_leader;
