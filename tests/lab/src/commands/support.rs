//! The code that several subcommands share, and that no test suite uses.

pub(crate) mod compile;
pub(crate) mod init_cluster;
pub(crate) mod leaks;
pub(crate) mod logs;
pub(crate) mod screen;
pub(crate) mod svg;
pub(crate) mod table;
