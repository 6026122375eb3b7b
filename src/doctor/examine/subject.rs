//! Applier: what is examined, and what is known of it whatever its role.

use std::collections::BTreeMap;
use std::io;

use crate::cli::style::Style;
use crate::config::{Config, Problems};
use crate::doctor::{fence, gather, health, host};
use crate::operate::{self, CommandContext, Consent};
use crate::status::verdict::Verdict;

pub(in crate::doctor) struct Examination<'a> {
    pub(in crate::doctor) config: &'a Config,
    /// The problems of the files that the configuration leaves out.
    pub(in crate::doctor) mistakes: Option<&'a Problems>,
    /// The user and the group that the health command runs as.
    pub(in crate::doctor) user: Option<(u32, u32)>,
    /// Where a health check would stop keepalived.
    pub(in crate::doctor) stops: Vec<String>,
    /// Where the store takes anybody's writes.
    pub(in crate::doctor) open_at: Vec<String>,
    pub(in crate::doctor) fence: fence::Facts,
}

impl Examination<'_> {
    /// Tries the health checks. That gives up capabilities, so whatever needs them comes first.
    pub(super) fn try_health(&self, host: &host::Facts) -> io::Result<health::Facts> {
        gather::health::look(self.config, host, self.user, self.stops.is_empty())
    }

    /// Returns the verdicts as `status` gives them.
    pub(super) fn verdicts(&self) -> BTreeMap<String, Verdict> {
        let place = CommandContext {
            terminal: false,
            style: Style::of_output(),
            consent: Consent::Refused,
            who: "",
            has_daemon: false,
        };
        operate::verdicts(self.config, None, &[], &place)
            .into_iter()
            .flatten()
            .collect()
    }
}
