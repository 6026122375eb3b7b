//! The roles that a host goes through, as in the diagram of [the machine](super), and their
//! requests to the store.
//!
//! A role sends requests, handles their responses, and returns the role that follows. State that
//! must outlast a role is in the components of the context.

pub(crate) mod adopting;
pub(crate) mod candidacy;
pub(crate) mod group_watch;
pub(crate) mod handover_notification;
pub(crate) mod joining;
pub(crate) mod leading;
pub(crate) mod member;
pub(crate) mod member_entry;
pub(crate) mod pause_record;
pub(crate) mod planned_move;
pub(crate) mod preflight;
pub(crate) mod resigning;
pub(crate) mod session;
pub(crate) mod standby;
pub(crate) mod vacating;
pub(crate) mod watch;
