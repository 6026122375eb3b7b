//! Applier: the checks that electors and followers have in common.

use std::collections::BTreeMap;
use std::io;

use crate::config::{Config, Problems};
use crate::doctor::report::Findings;
use crate::doctor::{fence, gather, health, host, open_store, service};
use crate::operate;
use crate::status::GroupReport;
use crate::status::verdict::Verdict;

/// A configuration to examine, with the facts that are gathered first.
pub(in crate::doctor) struct Examination<'a> {
    pub(in crate::doctor) config: &'a Config,
    /// The problems of the files that the configuration leaves out.
    pub(in crate::doctor) mistakes: Option<&'a Problems>,
    /// What the files say, if the daemon has refused to reload them and `config` is the active one.
    pub(in crate::doctor) rejected: Option<&'a Config>,
    /// The user and the group that the health command runs as.
    pub(in crate::doctor) user: Option<(u32, u32)>,
    /// The lines of the health command's scripts that would stop keepalived.
    pub(in crate::doctor) stops: Vec<String>,
    /// The addresses at which the store accepts writes without credentials.
    pub(in crate::doctor) open_at: Vec<String>,
    pub(in crate::doctor) fence: fence::Facts,
}

impl Examination<'_> {
    /// Checks this host's health, the fence, access to the store and the service. `reports` are
    /// those of the running daemon.
    ///
    /// Call this last: running the health check may cost this process its capabilities.
    pub(super) fn judge_local(
        &self,
        host: &host::Facts,
        reports: &[&GroupReport],
        findings: &mut Findings,
    ) -> io::Result<()> {
        let config = self.config;
        let service = gather::service::look(config, host);
        host::judge_listen(gather::host::unserved_listen(config, host), findings);
        for (name, unit) in gather::health::units(config) {
            health::judge_unit(name, &unit, findings);
        }
        // The verdict covers a follower without a health check.
        if config.follow.is_none() || config.probe.is_some() {
            let is_harmless = self.stops.is_empty();
            let facts = gather::health::look(config, host, reports, self.user, is_harmless)?;
            health::judge(&facts, findings);
            health::judge_stops(&self.stops, findings);
        }
        fence::judge(&self.fence, findings);
        open_store::judge(config.store, &self.open_at, findings);
        service::judge(&service, findings);
        Ok(())
    }

    /// Returns the verdicts as `status` gives them, by trigger key.
    pub(super) fn verdicts(&self) -> BTreeMap<String, Verdict> {
        let verdicts = operate::verdicts(self.config);
        verdicts.into_iter().flatten().collect()
    }
}
