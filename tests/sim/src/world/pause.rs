//! Pure: models an operator's pause, and checks that it keeps the VIP on the paused leader.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::{FORCED, LockState, VACANT};
use vip_core::election::status::{Phase, StepDownReason};
use vip_store::entries;
use vip_store::entries::pause::PauseNote;

use super::World;
use crate::group::Seat;
use crate::invariants::Violation;
use crate::replica::Command;

/// What the checks remember about the pauses of one group.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// The indexes that the pause's key had while a drain or a switchover request existed. A host
    /// that has read the key at such an index may rightly think that it can take the lock.
    open_at: BTreeSet<u64>,
    /// Whether an operator has asked for a move since the VIP last moved.
    is_move_requested: bool,
}

impl World<'_> {
    pub(super) fn pause(&mut self, group: usize) {
        let key = entries::pause_key(self.key_in_use(group));
        if !self.cluster.newest().has_key(&key) {
            let note = PauseNote {
                since: format!("{:?}", self.now),
                ..PauseNote::default()
            };
            let content = String::from_utf8_lossy(&note.to_bytes(None)).into_owned();
            self.submit_manually(Command::Put(key, content));
        }
    }

    pub(super) fn unpause(&mut self, group: usize) {
        let key = entries::pause_key(self.key_in_use(group));
        if self.cluster.newest().has_key(&key) {
            self.submit_manually(Command::Delete(key));
        }
    }

    /// Returns how much longer than other requests `call` takes. A restarted leader can confirm its
    /// lock before it knows of the pause only if its first read of the group's keys is slow.
    pub(super) fn delay_of_first_read(&mut self, call: &Call) -> Duration {
        match self.schedule.surroundings.is_maintenance && *call == (Call::WatchGroup { index: 0 })
        {
            true => self.millis(0, 100),
            false => Duration::ZERO,
        }
    }

    /// Records whether an operator's request currently lets the VIP leave the paused leader.
    pub(super) fn record_requested_moves(&mut self, group: usize) {
        let (store, key) = (self.cluster.newest(), self.key_in_use(group));
        let is_drained = |seat| store.has_key(&self.drain_key(seat));
        let is_requested =
            store.has_key(&entries::request_key(key)) || self.seats_of(group).any(is_drained);
        if is_requested
            && let Some(pause) = self.paused_group(group).and_then(|read| read.pause.current)
        {
            let pauses = &mut self.groups[group].pauses;
            pauses.open_at.insert(pause.index);
            pauses.is_move_requested = true;
        }
    }

    /// Checks that a host which knows of the pause sends no request that would take the lock from
    /// the paused leader, unless an operator has asked for a move.
    pub(super) fn check_paused_call(&mut self, seat: Seat, call: &Call) {
        let is_relevant = matches!(
            call,
            Call::Depose(_)
                | Call::Change(
                    Change::Acquire { .. } | Change::TakeOver { .. } | Change::HandOver { .. }
                )
        );
        let Some(read) = is_relevant.then(|| self.paused_group(seat.group)).flatten() else {
            return;
        };
        let election = self.hosts[seat].election.as_ref();
        let known = election.and_then(|election| election.machine.status().pause);
        let Some(pause) = read.pause.current.as_ref().filter(|pause| {
            known.is_some_and(|known| known.index == pause.index)
                && !self.groups[seat.group]
                    .pauses
                    .open_at
                    .contains(&pause.index)
        }) else {
            return;
        };
        let lock = self.cluster.newest().lock(self.key(seat)).state;
        let own = self.identity(seat.host).value();
        let is_foreign = paused_leader(&read, &lock).is_some_and(|leader| leader != own);
        let is_drained = pause
            .leader
            .as_ref()
            .is_some_and(|leader| leader.is_drained);
        let is_current = matches!(
            call,
            Call::Change(Change::Acquire { index, .. } | Change::TakeOver { index, .. })
                if lock.index() == Some(*index)
        ) || matches!(call, Call::Depose(session) if lock.holder() == Some(session));
        // After a restore, etcd can give the index that this host has seen to another state of the
        // lock. The host then does not know whom the lock names.
        let shown = election.and_then(|election| election.shown.as_ref());
        let is_index_reused = !self.groups[seat.group].data_losses.is_empty()
            && shown.is_some_and(|(shown, _)| shown.index() == lock.index() && *shown != lock);
        let takes = is_foreign && is_current && !is_index_reused
            || matches!(
                call,
                Call::Change(Change::HandOver {
                    requested: false,
                    ..
                })
            );
        if takes && !is_drained {
            self.violate(seat.group, Violation::PauseIgnored(seat.host));
        } else if matches!(call, Call::Change(Change::Acquire { .. })) {
            self.tally.saw("acquires by a paused leader");
            if self.hosts[seat].unfit > 0 {
                self.tally.saw("acquires by an unfit paused leader");
            }
        }
    }

    /// Checks that a leader which has just stepped down did not do so for an automatic reason,
    /// although it knew of a pause.
    pub(super) fn check_paused_step_down(&mut self, seat: Seat) {
        let election = self.hosts[seat].election.as_ref();
        let Some(election) = election.filter(|_| self.schedule.surroundings.has_pauses) else {
            return;
        };
        let status = election.machine.status();
        let is_automatic = matches!(
            status.step_down_reason,
            Some(
                StepDownReason::Unhealthy(_)
                    | StepDownReason::Preempted(_)
                    | StepDownReason::Unanswered(_)
            )
        );
        let knows = status.pause.is_some()
            || self.schedule.surroundings.is_maintenance && self.paused_group(seat.group).is_some();
        // Consul itself refuses a session to a host whose check is critical.
        // With hooks, the step-down may have begun before the pause.
        if is_automatic && knows && status.phase != Phase::Joining && !self.has_hooks() {
            self.violate(seat.group, Violation::PausedLeaderLeft(seat.host));
        }
    }

    /// Checks that the VIP, which `seat` has just taken from another host, has not moved during a
    /// pause that all hosts know of, unless an operator asked for the move.
    pub(super) fn check_paused_move(&mut self, seat: Seat) {
        if self.paused_group(seat.group).is_none() {
            return;
        }
        let pauses = &mut self.groups[seat.group].pauses;
        if std::mem::take(&mut pauses.is_move_requested) {
            self.tally.saw("requested moves in a pause");
        } else if self.schedule.surroundings.is_maintenance {
            self.violate(seat.group, Violation::MovedInPause(seat.host));
        } else {
            self.tally.saw("moves that raced with a pause");
        }
    }

    /// Returns whether a pause reserves the lock for this host (`true`) or for another one
    /// (`false`). Returns `None` if any host may lead.
    pub(super) fn is_paused_leader(&self, seat: Seat) -> Option<bool> {
        let read = self.paused_group(seat.group)?;
        let lock = self.cluster.newest().lock(self.key(seat)).state;
        Some(paused_leader(&read, &lock)? == self.identity(seat.host).value())
    }

    /// Returns the group's keys if the group is paused.
    fn paused_group(&self, group: usize) -> Option<GroupRead> {
        let (store, key) = (self.cluster.newest(), self.key_in_use(group));
        let is_paused =
            self.schedule.surroundings.has_pauses && store.has_key(&entries::pause_key(key));
        is_paused.then(|| store.group(key))
    }
}

/// Returns the host for which the store reserves the lock of a paused group.
fn paused_leader<'a>(read: &'a GroupRead, lock: &'a LockState) -> Option<&'a str> {
    let host = match lock {
        LockState::Held {
            value,
            is_marked: true,
            ..
        }
        | LockState::Abandoned { value, .. }
            if value != VACANT && value != FORCED =>
        {
            value
        }
        LockState::Held { .. }
        | LockState::Abandoned { .. }
        | LockState::Released { .. }
        | LockState::Missing
        | LockState::NotALock { .. } => &read.pause.current.as_ref()?.leader.as_ref()?.value,
    };
    (!read.drained.contains(host)).then_some(host)
}
