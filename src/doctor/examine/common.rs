//! Applier: the `doctor` checks that election mode and Patroni mode share.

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
    /// The errors in config files that were skipped when `config` was loaded.
    pub(in crate::doctor) mistakes: Option<&'a Problems>,
    /// The configuration on disk, if the daemon has refused to reload it. `config` is then the one
    /// that the daemon still uses.
    pub(in crate::doctor) rejected: Option<&'a Config>,
    /// The user and the group that the health command runs as.
    pub(in crate::doctor) user: Option<(u32, u32)>,
    /// Describes each line in the health command's scripts that would stop keepalived.
    pub(in crate::doctor) stops: Vec<String>,
    /// The socket addresses at which the store accepts writes without credentials.
    pub(in crate::doctor) open_at: Vec<String>,
    pub(in crate::doctor) fence: fence::Facts,
}

impl Examination<'_> {
    /// Checks this host's health, leftover nftables fence entries, unauthenticated store access and
    /// the systemd unit. `reports` are the running daemon's status reports.
    ///
    /// Call this last, because running the health check may drop this process's capabilities.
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
        // In Patroni mode without a health check, the group's failover verdict already reports the
        // host's health.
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

    /// Returns each group's failover verdict, as `vip-elector status` computes it, by trigger key.
    pub(super) fn verdicts(&self) -> BTreeMap<String, Verdict> {
        let verdicts = operate::verdicts(self.config);
        verdicts.into_iter().flatten().collect()
    }
}
