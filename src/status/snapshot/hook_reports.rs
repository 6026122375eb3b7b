//! Pure: builds this host's [`HookReport`], and follows the one that the leader publishes.

use vip_base::lock::lock;
use vip_core::election::candidate::GroupRead;
use vip_core::election::hook::Hook;
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;

use super::Snapshot;
use crate::status::checks::Checks;
use crate::status::hook_report::HookReport;
use crate::status::verdict::HostReport;

/// The hooks of another host, according to its report.
#[derive(Clone, Debug)]
pub(super) struct PeerHooks {
    /// The session that has written the report.
    session: String,
    report: HookReport,
    /// When this host first read the report.
    read_at: Timestamp,
}

impl Snapshot {
    /// Returns whether `leader` reports that it keeps the VIP down for a hook.
    ///
    /// The report counts for at most the hook's timeout, because the leader may have become unable
    /// to update it.
    pub(crate) fn awaits_hook_of(&self, leader: &SessionId) -> bool {
        self.hooks_of(leader).is_some_and(|hooks| {
            let timeout = hooks.report.running_timeout();
            timeout.is_some_and(|timeout| self.loop_ran_at < hooks.read_at + timeout)
        })
    }

    /// Returns whether another host leads, and has a `before-standby` that may cancel a move.
    pub(crate) fn has_leader_with_before_standby(&self) -> bool {
        let holder = self.status.holder.as_ref();
        let hooks = holder.and_then(|holder| self.hooks_of(&holder.session));
        hooks.is_some_and(|hooks| hooks.report.timeout(Hook::BeforeStandby).is_some())
    }

    pub(super) fn hook_report(&self, checks: &Checks) -> Option<HookReport> {
        let timeouts = checks.hook_timeouts.get(&self.about.group);
        if timeouts.is_none() && self.status.hook.is_none() {
            return None;
        }
        let failures = lock(&self.about.hooks.last_failures).clone();
        let failures = failures.into_iter();
        Some(HookReport {
            timeouts_ms: timeouts.cloned().unwrap_or_default(),
            running: self.status.hook.map(|hook| hook.name().to_owned()),
            serving_term: self
                .term
                .filter(|_| self.held && self.status.hook.is_none()),
            cannot_take_over: self.is_before_leader_broken(checks),
            failures: failures
                .map(|(hook, failure)| (hook.to_owned(), failure))
                .collect(),
        })
    }

    /// Returns the hooks that the other hosts report in `entries`.
    pub(super) fn parse_peer_hooks(&self, entries: &GroupRead) -> Vec<PeerHooks> {
        let others = entries.reports.iter();
        let others = others.filter(|(host, _)| *host != self.about.value);
        let hooks = others.filter_map(|(host, _)| {
            let HostReport { session, hooks, .. } = HostReport::stored(entries, host)?;
            let report = hooks?;
            let mut known = self.peer_hooks.iter();
            let known = known.find(|known| known.session == session && known.report == report);
            Some(PeerHooks {
                read_at: known.map_or(self.loop_ran_at, |known| known.read_at),
                session,
                report,
            })
        });
        hooks.collect()
    }

    fn hooks_of(&self, session: &SessionId) -> Option<&PeerHooks> {
        let mut all = self.peer_hooks.iter();
        all.find(|hooks| hooks.session == session.as_str())
    }
}
