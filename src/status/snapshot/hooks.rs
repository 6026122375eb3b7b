//! Pure: reports failed or unusable hooks in the verdict. A hook may be what starts the service, so
//! a failover depends on it.

use vip_base::lock::lock;

use super::Snapshot;
use crate::status::Role;
use crate::status::checks::Checks;
use crate::status::counters::Unfinished::{Failed, Running};
use crate::status::verdict::State::{AtRisk, Unknown};
use crate::status::verdict::{Kind, Reason};

/// The remedy for a failed hook. Restarting the daemon reruns the hook for its role, without moving
/// the VIP.
const FIX_HOOK: &str = "check `journalctl -u 'vip-elector*'` on that host, fix the hook, and run \
    `vip-elector-renew` (restarts the daemon without dropping the VIP)";

impl Snapshot {
    pub(super) fn evaluate_hooks(
        &self,
        checks: &Checks,
        reasons: &mut Vec<Reason>,
        unchecked: &mut Vec<String>,
    ) {
        let leads = self.role == Role::Leader;
        if !leads && !self.status.candidate {
            return;
        }
        for (hook, program) in checks.hooks.get(&self.about.group).into_iter().flatten() {
            let mut last_run = lock(&self.about.hooks.unfinished).get(hook).cloned();
            // On a standby, stop reporting a failed hook once its command or program file has
            // changed, since the operator may have fixed it. A leader keeps reporting the failure,
            // because editing the hook does not rerun it.
            if let Some(Failed { command, at }) = &last_run
                && !leads
                && (*command != program.command || program.changed_at > Some(*at))
            {
                last_run = None;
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
