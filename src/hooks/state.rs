//! Pure: this host's state in a group, as hooks see it.

use vip_core::election::health::Health;
use vip_core::election::status::{Outcome, Phase, Status, StoreOperation};

use crate::config::HookKind;
use crate::status::snapshot::Snapshot;
use crate::status::why::is_excused;
use crate::wording;

pub(super) const HOLDS_LOCK: &str = "this host holds the lock";
const NO_LONGER_LEADER: &str = "this host is no longer the leader";

/// This host's state in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookState {
    /// The hook that is called for this state.
    pub role: HookKind,
    /// The reason, as a sentence.
    pub reason: String,
    /// The trigger key's modify index from the last time that this host acquired the lock. It never
    /// decreases. `None` if this host has not led yet.
    pub term: Option<u64>,
    /// The name of the host that leads the group (its `trigger-value`), if there is a leader.
    pub leader: Option<String>,
}

/// Returns the state for which the next hook must run, or `None` if no hook is due. `reported` is
/// the state for which a hook last ran, and `newest` is the current state.
///
/// Every `on-leader` hook is followed by exactly one `on-standby`. For example, if this host has
/// lost the lock and won it back since `on-leader` ran, this still returns a standby state first.
pub(crate) fn next(reported: Option<&HookState>, newest: HookState) -> Option<HookState> {
    let Some(reported) = reported else {
        return Some(newest);
    };
    let known = match (reported.role, newest.role) {
        (HookKind::Leader, HookKind::Leader) => reported.term == newest.term,
        (HookKind::Standby, HookKind::Standby) => reported.leader == newest.leader,
        (HookKind::Fault, HookKind::Fault) => true,
        (HookKind::Leader | HookKind::Standby | HookKind::Fault, _) => false,
    };
    if known {
        return None;
    }
    match (reported.role, newest.role) {
        (HookKind::Leader, HookKind::Fault) => Some(HookState {
            role: HookKind::Standby,
            ..newest
        }),
        (HookKind::Leader, HookKind::Leader) => Some(HookState {
            role: HookKind::Standby,
            reason: "this host lost the leadership, and has become the leader again".to_owned(),
            term: reported.term,
            leader: None,
        }),
        (_, _) => Some(newest),
    }
}

/// Returns the standby state to report after the leader state `led`.
pub(super) fn after_leading(led: &HookState) -> HookState {
    HookState {
        role: HookKind::Standby,
        reason: NO_LONGER_LEADER.to_owned(),
        term: led.term,
        leader: None,
    }
}

/// Tracks one group's status, and works out whether this host is leader, standby or faulty for the
/// purpose of running hooks. Despite its name, this type is not specific to Patroni mode.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    state: Option<HookState>,
    /// The lock's index in the store when this host last became leader. It is kept outside `state`,
    /// so that it survives when `state` is reset to `None`.
    term: Option<u64>,
    /// Whether another program has had the VIP on this host, and it is not yet decided which host
    /// gets it next.
    may_inherit: bool,
}

impl Follower {
    /// Updates and returns the state that determines which hook runs (leader, standby or fault).
    /// Returns `None` if it is unknown.
    ///
    /// Also returns `None` while another program, such as keepalived, has the VIP on this host.
    /// Clients are then using the service here, and `on-standby` or `on-fault` might stop it.
    pub(crate) fn follow(&mut self, group: &Snapshot) -> Option<HookState> {
        let held = (!group.about.vips.is_empty()).then_some(group.held);
        if held.is_some() && group.has_foreign_address && !self.is(HookKind::Leader) {
            (self.state, self.may_inherit) = (None, true);
            return None;
        }
        if let Some(why) = group.failed() {
            self.state = Some(HookState {
                role: HookKind::Fault,
                reason: why.to_owned(),
                term: self.term,
                leader: None,
            });
            return self.state.clone();
        }
        self.take(&group.about.value, &group.status, group.term, held)
    }

    fn is(&self, role: HookKind) -> bool {
        self.state.as_ref().is_some_and(|state| state.role == role)
    }

    /// Updates and returns the hook state of the host named `own`. `held` is whether this host has
    /// the VIP, or `None` if this daemon manages no VIP.
    fn take(
        &mut self,
        own: &str,
        status: &Status,
        term: Option<u64>,
        held: Option<bool>,
    ) -> Option<HookState> {
        if self.may_inherit {
            // This daemon may be about to take the VIP over from another program on this host, so
            // the service may still be in use. Clear the previous state, because a change from
            // `Fault` would run `on-standby`, which might stop the service.
            self.state = None;
        }
        if let Some((role, reason, leader)) = self.role(own, status, term, held) {
            self.may_inherit &= role == HookKind::Fault;
            self.term = term.or(self.term);
            self.state = Some(HookState {
                role,
                reason,
                term: self.term,
                leader,
            });
        }
        self.state.clone()
    }

    /// Returns the new role, its reason and the leader, or `None` if the last state still holds.
    fn role(
        &self,
        own: &str,
        status: &Status,
        term: Option<u64>,
        held: Option<bool>,
    ) -> Option<(HookKind, String, Option<String>)> {
        let before = self.state.as_ref();
        let led = before.filter(|state| state.role == HookKind::Leader);
        let leader = status.holder.as_ref().map(|holder| holder.value.clone());
        if let Phase::Leading(_) = status.phase {
            // A leader stays leader if its VIP goes missing, because the daemon adds it again at
            // once.
            let led = led.is_some_and(|state| state.term == term);
            // An unhealthy host that has restarted leads only until it has read that the group is
            // not paused.
            let is_leaving = matches!(status.health, Health::Bad(_))
                && !status.drained
                && status.pause.is_none();
            let new = !led && term.is_some() && held != Some(false) && !is_leaving;
            let reason = HOLDS_LOCK.to_owned();
            return new.then(|| (HookKind::Leader, reason, Some(own.to_owned())));
        }
        if led.is_some() {
            let reason = status.step_down_reason.as_ref().map(wording::of_core);
            let reason = reason.unwrap_or_else(|| NO_LONGER_LEADER.to_owned());
            return Some((HookKind::Standby, reason, leader));
        }
        if let Some(reason) = fault(status) {
            return Some((HookKind::Fault, reason, leader));
        }
        match (leader, before.map(|state| state.role)) {
            (Some(leader), _) => Some((
                HookKind::Standby,
                format!("{leader} is the leader"),
                Some(leader),
            )),
            (None, Some(HookKind::Fault)) => {
                Some((HookKind::Standby, "the fault has cleared".to_owned(), None))
            }
            (None, _) if self.may_inherit => {
                let other = status.occupant.or(status.old_holder)?;
                Some((HookKind::Standby, other.to_string(), None))
            }
            // Keep the last state while there is no leader, or the leader is not known yet.
            (None, _) => None,
        }
    }
}

/// Returns why this host could not lead, if there is a reason.
fn fault(status: &Status) -> Option<String> {
    if let Phase::Stopped(Outcome::NotALock(_)) = status.phase {
        return Some("the trigger key is not a lock".to_owned());
    }
    if status.not_a_lock.is_some() {
        return Some("the trigger key is no longer a lock".to_owned());
    }
    if let Some(blocker) = &status.blocker {
        let blocker = wording::of_core(blocker);
        return Some(format!("this host cannot hold the VIP: {blocker}"));
    }
    if let Health::Bad(reason) = &status.health
        && !is_excused(status)
    {
        return Some(format!("this host is not healthy: {reason}"));
    }
    let problem = status.problem.as_ref()?;
    match problem.operation {
        StoreOperation::Reading
        | StoreOperation::Joining
        | StoreOperation::Renewing
        | StoreOperation::Locking => Some(problem.message.clone()),
        // Failures of these store operations do not keep the host from leading.
        StoreOperation::Watching
        | StoreOperation::Leaving
        | StoreOperation::Living
        | StoreOperation::Standing
        | StoreOperation::Deposing => None,
    }
}

#[cfg(test)]
mod tests;
