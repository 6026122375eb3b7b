//! Pure: reports running, failed or unusable hooks in the verdict. A hook may be what starts the
//! service, so a failover depends on it.

use vip_base::lock::lock;
use vip_core::election::hook::Hook;

use super::Snapshot;
use crate::status::Role;
use crate::status::checks::Checks;
use crate::status::counters::Unfinished::{Failed, Running};
use crate::status::verdict::State::{AtRisk, Down, Ready, Unknown};
use crate::status::verdict::{Kind, Reason};

/// The remedy for a failed hook. Restarting the daemon reruns the hook for its role, without moving
/// the VIP.
const FIX_HOOK: &str = "check `journalctl -u 'vip-elector*'` on that host, fix the hook, and run \
    `vip-elector-renew` (restarts the daemon without dropping the VIP)";

impl Snapshot {
    /// Returns whether `before-leader` cannot be run, or has failed and has not been edited since.
    pub(super) fn is_before_leader_broken(&self, checks: &Checks) -> bool {
        let hook = Hook::BeforeLeader.name();
        let mut programs = checks.hooks.get(&self.about.group).into_iter().flatten();
        programs.any(|(name, program)| {
            let has_failed = || {
                matches!(lock(&self.about.hooks.unfinished).get(hook),
                    Some(Failed { command, at }) if !program.has_changed_since(command, *at))
            };
            *name == hook && (program.obstacle.is_some() || has_failed())
        })
    }

    pub(super) fn evaluate_hooks(
        &self,
        checks: &Checks,
        reasons: &mut Vec<Reason>,
        notes: &mut Vec<Reason>,
        unchecked: &mut Vec<String>,
    ) {
        reasons.extend(self.status.hook.map(|hook| {
            let what = format!("the hook {hook} is running, and the VIP is down meanwhile");
            let remedy = "wait for the hook to finish; the daemon kills it after hook-timeout";
            Down.because(Kind::Hook, what, remedy)
        }));
        let leads = self.role == Role::Leader;
        if !leads && !self.status.candidate {
            return;
        }
        for (hook, program) in checks.hooks.get(&self.about.group).into_iter().flatten() {
            let mut last_run = lock(&self.about.hooks.unfinished).get(hook).cloned();
            let is_before_standby = *hook == Hook::BeforeStandby.name();
            // Stop reporting a failed hook once its command or program file has changed, since the
            // operator may have fixed it. But a leader keeps reporting a hook that should have
            // started its service, because editing the hook does not rerun it.
            if let Some(Failed { command, at }) = &last_run
                && (!leads || is_before_standby)
                && program.has_changed_since(command, *at)
            {
                last_run = None;
            }
            // A failover ignores the result of `before-standby`, so its problems are only notes.
            if is_before_standby {
                let what = match (&program.obstacle, last_run) {
                    (Some(why), _) => format!("cannot be run: {why}"),
                    (None, Some(Failed { .. })) if leads => "failed at its last run".to_owned(),
                    (None, _) => continue,
                };
                let remedy = "fix the hook, or it cancels each switchover or drain from that host";
                notes.push(Ready.because(Kind::Hook, format!("the hook {hook} {what}"), remedy));
                continue;
            }
            // A leader either runs `before-leader` now, or has run it successfully.
            if leads && *hook == Hook::BeforeLeader.name() {
                continue;
            }
            let (state, what, remedy) = match (leads, last_run, &program.obstacle) {
                (true, None, _) => continue,
                (true, Some(Running), _) => (
                    Unknown,
                    "is still running".to_owned(),
                    "wait for the hook to finish",
                ),
                (true, Some(Failed { .. }), _) => (
                    Unknown,
                    "has failed, so the service may not work".to_owned(),
                    FIX_HOOK,
                ),
                (false, _, Some(why)) => (
                    AtRisk,
                    format!("cannot be run: {why}"),
                    "fix the hook on that host",
                ),
                (false, Some(Failed { .. }), None) => (
                    AtRisk,
                    "failed when this host was last the leader".to_owned(),
                    FIX_HOOK,
                ),
                (false, Some(Running) | None, None) => {
                    unchecked.push(format!(
                        "whether {hook} would succeed, and how long it would take"
                    ));
                    continue;
                }
            };
            reasons.push(state.because(Kind::Hook, format!("the hook {hook} {what}"), remedy));
        }
    }
}
