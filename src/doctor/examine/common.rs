//! Applier: the `doctor` checks that election mode and Patroni mode share.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use crate::config::{Config, Problems};
use crate::doctor::report::Findings;
use crate::doctor::{fence, gather, health, host, open_store, service};
use crate::operate;
use crate::status::GroupReport;
use crate::status::verdict::{Kind, Verdict};

/// The input for one daemon's `doctor` checks: its configuration, and what `doctor` has found out
/// about this host before it contacts the store.
pub(crate) struct Examination {
    /// The configuration to check. This is the one that the daemon has loaded, if its files have
    /// errors or it has refused to reload them.
    pub(in crate::doctor) config: Config,
    /// The errors in the config files on disk.
    pub(in crate::doctor) mistakes: Option<Problems>,
    /// The configuration on disk, if the daemon has refused to reload it.
    pub(in crate::doctor) rejected: Option<Config>,
    /// The user and the group that the health command runs as.
    pub(in crate::doctor) user: Option<(u32, u32)>,
    /// Describes each line in the health command's scripts that would stop keepalived.
    pub(in crate::doctor) stops: Vec<String>,
    pub(in crate::doctor) host: host::HostFacts,
    pub(in crate::doctor) service: service::ServiceFacts,
}

/// The data that `doctor` collects after querying the store, in both election mode and Patroni
/// mode.
pub(super) struct CommonFacts {
    /// The socket addresses at which the store accepts writes without credentials.
    open_at: Vec<String>,
    fence: fence::FenceFacts,
}

impl Examination {
    /// Gathers the common facts. A store that `has_timed_out` is not queried again.
    pub(super) async fn common_facts(&self, has_timed_out: bool) -> CommonFacts {
        CommonFacts {
            open_at: match has_timed_out {
                true => Vec::new(),
                false => gather::open_store::gather(&self.config).await,
            },
            fence: gather::fence::gather(&self.config).await,
        }
    }

    /// Removes the daemon's warning about this host's invalid config files from `verdict`, if
    /// `doctor` has found errors in those files itself. `doctor` reports them in more detail, so
    /// the warning would only be a duplicate.
    pub(super) fn omit_known_mistakes(&self, daemon: Option<&GroupReport>, verdict: &mut Verdict) {
        if let Some(daemon) = daemon.filter(|_| self.mistakes.is_some()) {
            let own = format!("{}: ", daemon.value);
            verdict
                .reasons
                .retain(|reason| !(reason.is(Kind::BrokenFile) && reason.what.starts_with(&own)));
        }
    }

    /// Checks this host's health, leftover nftables fence entries, unauthenticated store access and
    /// the systemd unit. `reports` are the running daemon's status reports.
    ///
    /// Call this last, because running the health check may drop this thread's capabilities.
    pub(super) fn evaluate_local(
        &self,
        common: &CommonFacts,
        reports: &[&GroupReport],
        findings: &mut Findings,
    ) -> io::Result<()> {
        let (config, host) = (&self.config, &self.host);
        host::evaluate_listen(gather::host::unserved_listen(config, host), findings);
        let units = gather::health::units(config);
        // Skip the health findings in Patroni mode if no health check is configured. The assessment
        // of whether a failover would work already reports this host's health in that case.
        if config.follow.is_none() || !config.checks().is_empty() {
            if gather::health::is_unresponsive(host, reports) {
                health::report_unresponsive(findings);
            }
            let is_harmless = self.stops.is_empty();
            for facts in gather::health::gather(config, host, reports, self.user, is_harmless)? {
                health::evaluate(&facts, findings);
            }
            health::evaluate_keepalived_stops(&self.stops, findings);
        }
        for (name, unit) in units {
            health::evaluate_unit(name, &unit, findings);
        }
        fence::evaluate(&common.fence, findings);
        open_store::evaluate(config.store, &common.open_at, findings);
        service::evaluate(&self.service, findings);
        Ok(())
    }

    /// Returns each group's failover verdict, as `vip-elector status` computes it, by trigger key.
    /// `timeout` replaces the usual time for which `status --check` waits for the store.
    pub(super) fn verdicts(&self, timeout: Option<Duration>) -> BTreeMap<String, Verdict> {
        let verdicts = operate::verdicts(&self.config, timeout);
        verdicts.into_iter().flatten().collect()
    }
}
