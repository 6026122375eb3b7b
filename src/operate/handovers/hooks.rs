//! Driver: follows `before-leader` and `before-standby` during a leader change, through the reports
//! that the hosts write to the store.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;
use vip_base::clock::since_epoch;
use vip_core::election::hook::Hook;
use vip_core::election::lock::LockState;
use vip_store::admin::GroupState;

use crate::operate::group::view::GroupView;
use crate::operate::text::one_line;
use crate::status::hook_report::{HookFailure, HookReport};
use crate::status::verdict::HostReport;

/// How long a host may take to report what its hook has done. After a failed `before-leader`, the
/// host first has to rejoin the election.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// The most hooks that one move runs. The old leader finishes `before-leader` and runs
/// `before-standby`. Its successor fails and runs both hooks, and a third host runs
/// `before-leader`.
const MAX_RUNS: u32 = 5;

/// The progress of the hooks in one group's leader change.
#[derive(Clone, Debug)]
pub(crate) struct HookWatch {
    /// The hosts' reports from before the leader change, by host name.
    before: BTreeMap<String, HookReport>,
    began: Instant,
    /// Until when the command waits on account of the last hook that it has seen running.
    awaited_until: Instant,
    /// When the command first saw a result that a failed hook might explain.
    surprised_at: Option<Instant>,
    failed: Option<FailedHook>,
    /// Whether `before-leader` has failed more than once, so that waiting longer is useless.
    fails_repeatedly: bool,
    /// Whether the lock's holder has yet to report that its `before-leader` has succeeded.
    is_promoting: bool,
}

/// A hook that has failed since the command began. Its `Display` text is a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedHook {
    hook: Hook,
    host: String,
    failure: HookFailure,
}

impl HookWatch {
    pub(super) fn new(view: &GroupView) -> Self {
        let now = Instant::now();
        Self {
            before: view.hooks.clone(),
            began: now,
            awaited_until: now,
            surprised_at: None,
            failed: None,
            fails_repeatedly: false,
            is_promoting: false,
        }
    }

    /// Reads the hosts' reports in `now`. `has_moved` is whether the old leader's session has given
    /// up the lock.
    pub(super) fn update(&mut self, now: &GroupState, has_moved: bool) {
        let reports = HostReport::hooks_of_hosts(&now.entries.read, since_epoch().as_secs());
        let failed = |hook, (host, report): (&String, &HookReport)| {
            let last = |report: &HookReport| report.failures.get(Hook::name(hook)).cloned();
            let known = self.before.get(host).and_then(last);
            let failure = last(report).filter(|last| Some(last) != known.as_ref())?;
            let host = host.clone();
            Some(FailedHook {
                hook,
                host,
                failure,
            })
        };
        let holder = match &now.lock {
            LockState::Held { value, .. } => reports.get_key_value(value),
            LockState::Missing
            | LockState::Released { .. }
            | LockState::Abandoned { .. }
            | LockState::NotALock { .. } => None,
        };
        let mut promotions = reports.iter();
        let failed = promotions
            .find_map(|host| failed(Hook::BeforeLeader, host))
            .or_else(|| failed(Hook::BeforeStandby, holder.filter(|_| !has_moved)?));
        if failed.is_some() {
            self.fails_repeatedly |= self.failed.is_some() && self.failed != failed;
            self.failed = failed;
        }
        if let Some(timeout) = holder.and_then(|(_, report)| report.running_timeout()) {
            let limit = self.began + timeout * MAX_RUNS + REPORT_DELAY;
            self.awaited_until = limit.min(Instant::now() + REPORT_DELAY);
        }
        self.is_promoting = holder.is_some_and(|(host, report)| {
            let known = self.before.get(host).and_then(|before| before.serving_term);
            report.timeout(Hook::BeforeLeader).is_some()
                && report.serving_term.is_none_or(|term| Some(term) == known)
        });
    }

    /// Returns whether the lock's holder has `before-leader`, and has not added the VIP yet.
    pub(super) const fn is_promoting(&self) -> bool {
        self.is_promoting
    }

    pub(super) fn has_before_leader(&self, host: &str) -> bool {
        let report = self.before.get(host);
        report.is_some_and(|report| report.timeout(Hook::BeforeLeader).is_some())
    }

    pub(super) const fn fails_repeatedly(&self) -> bool {
        self.fails_repeatedly
    }

    /// Returns whether a hook runs or has just ended, so that the command must not time out yet.
    pub(super) fn is_awaited(&self) -> bool {
        Instant::now() < self.awaited_until
    }

    /// Call this if the move has not ended as requested. Returns whether the report of a failed
    /// hook may still arrive to explain that.
    pub(super) fn may_explain(&mut self) -> bool {
        let surprised_at = *self.surprised_at.get_or_insert_with(Instant::now);
        !self.before.is_empty() && self.failed.is_none() && surprised_at.elapsed() < REPORT_DELAY
    }

    /// Returns the last hook that has failed since the command began, if any.
    pub(crate) const fn failed(&self) -> Option<&FailedHook> {
        self.failed.as_ref()
    }

    /// Returns the old leader's failed `before-standby`, if that has cancelled the move.
    pub(crate) fn cancelled_by(&self) -> Option<&FailedHook> {
        self.failed()
            .filter(|failed| failed.hook == Hook::BeforeStandby)
    }
}

impl fmt::Display for FailedHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (hook, host, why) = (self.hook, one_line(&self.host), one_line(&self.failure.why));
        let outcome = match hook {
            Hook::BeforeLeader => "did not add the VIP",
            Hook::BeforeStandby => "is still the leader",
        };
        write!(
            f,
            "{host} {outcome}, because its {hook} {why}; see the log on {host}"
        )
    }
}
