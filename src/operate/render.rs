//! Pure: turns the views of groups into tables and lines.

mod check_output;
mod forecast;
pub(super) mod layout;
pub(super) mod list;
pub(super) mod reasons;
pub(super) mod report;
pub(super) mod summary;
pub(super) mod table;
