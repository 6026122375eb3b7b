//! Pure: the sessions of a process, and which groups use them.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use super::{LocalGroupId, SessionClass};
use crate::election::call::{Answer, Failure, FailureKind};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// After a session is renewed, further renewals of it within this time succeed without a request to
/// the store. That is safe because sessions are renewed long before their TTL ends. The time is
/// capped at half of the renewal's timeout. With several sessions, `renewed` may triple it.
const FRESH: Duration = Duration::from_secs(1);

/// The longest time for which a session's renewals are skipped because other sessions with the same
/// settings are being renewed successfully. The shortest session TTL is 10 s, so each session is
/// still renewed three times per TTL.
///
/// Groups request renewals more often than that, but only to check that the store responds, and
/// renewing any one session shows that. Each handover may leave the process with one more session,
/// so without this skipping, the number of requests would keep growing.
const FRESH_AMONG_OTHERS: Duration = Duration::from_secs(3);

/// How many destroyed sessions are remembered, so that they need not be destroyed again.
const ENDED: usize = 64;

/// The maximum size of a session's `barred` set, which lists the stopped groups that must never get
/// that session again. A session that reaches this size is assigned to no more groups, which bounds
/// the memory use.
const MAX_BARRED: usize = 10_000;

/// Decides when a shared session is full, so that further groups are preferably given another one.
/// With the value 4, a session is full once a quarter of the groups that could share it have used
/// it.
///
/// Groups that have stopped using the session still count. Otherwise, groups that come and go would
/// keep many small sessions alive.
const FILLED_BY_ONE_IN: usize = 4;

#[derive(Debug, Default)]
pub(super) struct SessionPool {
    /// The trigger key of each running group.
    keys: BTreeMap<LocalGroupId, Arc<str>>,
    sessions: BTreeMap<SessionId, SharedSession>,
    /// The pairs of a group and a session that it must never be given again, because it has left
    /// the session or sent a release with it.
    spent: BTreeSet<(LocalGroupId, SessionId)>,
    /// Records which groups have released or handed over their lock, and with which session. That
    /// session no longer holds any key of the group, so the group can stop using it without a
    /// cleanup request.
    cleanly_left: BTreeSet<(LocalGroupId, SessionId)>,
    made: u64,
    /// The most recent sessions whose destruction the store has confirmed. Only a restore of the
    /// store can bring one back.
    ended: VecDeque<SessionId>,
}

#[derive(Debug)]
struct SharedSession {
    class: SessionClass,
    /// Whether the session ends when the daemon's liveness check fails. `None` if this process does
    /// not know, because it inherited the session or looked it up instead of creating it.
    ///
    /// A session with `None` is never handed out to a group that asks for a new one. The previous
    /// process may have sent a release of that group's lock with this session, and the store could
    /// still apply it.
    liveness: Option<bool>,
    /// The groups that still use this session.
    users: BTreeSet<LocalGroupId>,
    /// How many groups have ever used this session.
    joined: usize,
    /// The stopped groups that used this session, and must never be given it again. They are
    /// identified by their lock's key (the trigger key), because a restarted group gets a new
    /// [`LocalGroupId`].
    barred: BTreeSet<Arc<str>>,
    /// A sequence number that is higher for newer sessions.
    number: u64,
    renewed_at: Option<Timestamp>,
    gone: bool,
}

impl SharedSession {
    fn add_users(&mut self, groups: impl IntoIterator<Item = LocalGroupId>) {
        for group in groups {
            self.joined += usize::from(self.users.insert(group));
        }
    }
}

impl SessionPool {
    pub(super) fn enter(&mut self, group: LocalGroupId, key: &str) {
        self.keys.insert(group, key.into());
    }

    /// Records that `groups` use `session`. If this process has just created the session,
    /// `liveness` says whether the session ends when the daemon's liveness check fails. Otherwise
    /// that is unknown, and `liveness` is `None`.
    pub(super) fn join(
        &mut self,
        session: &SessionId,
        class: SessionClass,
        liveness: Option<bool>,
        groups: impl IntoIterator<Item = LocalGroupId>,
    ) {
        self.made += 1;
        let new = SharedSession {
            class,
            liveness,
            users: BTreeSet::new(),
            joined: 0,
            barred: BTreeSet::new(),
            number: self.made,
            renewed_at: None,
            gone: false,
        };
        let shared = self.sessions.entry(session.clone()).or_insert(new);
        shared.add_users(groups);
    }

    /// Assigns an existing session to a group, and returns it. Returns `None` if no session is
    /// suitable. If `returns` is set, the group may get a session that it has left; only the
    /// simulation sets it, to break that safety rule.
    ///
    /// The choice keeps the number of sessions low:
    ///
    /// - Prefer the oldest session that few groups have used so far. A flapping group creates a new
    ///   session each time, so picking the newest would scatter the other groups over all of these.
    /// - If all sessions are well used, pick the newest, so that the older ones lose their groups
    ///   and end.
    pub(super) fn current(
        &mut self,
        group: LocalGroupId,
        class: SessionClass,
        liveness: bool,
        returns: bool,
    ) -> Option<SessionId> {
        let (spent, key) = (&self.spent, self.keys.get(&group)?);
        let of_class = self.sessions.values().filter(|one| one.class == class);
        let groups: usize = of_class.map(|one| one.users.len()).sum();
        let has_capacity = |one: &SharedSession| one.joined * FILLED_BY_ONE_IN < groups;
        let (id, shared) = self
            .sessions
            .iter_mut()
            .filter(|(_, shared)| shared.class == class && shared.liveness == Some(liveness))
            .filter(|(id, shared)| {
                let is_barred = shared.barred.contains(key) || shared.barred.len() >= MAX_BARRED;
                let fresh = || !is_barred && !spent.contains(&(group, (*id).clone()));
                !shared.gone && (returns || fresh())
            })
            .max_by_key(|(_, one)| {
                (has_capacity(one).then_some(Reverse(one.number)), one.number)
            })?;
        shared.add_users([group]);
        Some(id.clone())
    }

    /// Returns whether this group may destroy the session, because no other group uses it or it is
    /// known to be gone.
    pub(super) fn may_destroy(&mut self, group: LocalGroupId, session: &SessionId) -> bool {
        let Some(shared) = self.sessions.get_mut(session) else {
            return true;
        };
        if shared.users.iter().all(|user| *user == group) {
            // Mark the session as gone, so that no other group is given it while it is being
            // destroyed.
            shared.gone = true;
        }
        shared.gone
    }

    /// Returns whether every request that used `session` for this group's lock came from the
    /// running group itself. If not, the previous process or an earlier group with the same trigger
    /// key may have sent requests that are still in flight.
    pub(super) fn knows_all_calls(&self, group: LocalGroupId, session: &SessionId) -> bool {
        let known = self.sessions.get(session).zip(self.keys.get(&group));
        known.is_some_and(|(shared, key)| shared.liveness.is_some() && !shared.barred.contains(key))
    }

    pub(super) fn leaves_cleanly(&mut self, group: LocalGroupId, session: SessionId) {
        self.cleanly_left.insert((group, session));
    }

    pub(super) fn has_left_cleanly(&self, group: LocalGroupId, session: &SessionId) -> bool {
        self.cleanly_left.contains(&(group, session.clone()))
    }

    /// Ensures that this group is never given the session again.
    pub(super) fn spend(&mut self, group: LocalGroupId, session: &SessionId) {
        self.spent.insert((group, session.clone()));
    }

    /// Records that the group has permanently left the session.
    pub(super) fn left(&mut self, group: LocalGroupId, session: &SessionId) {
        self.spend(group, session);
        let Some(shared) = self.sessions.get_mut(session) else {
            return;
        };
        shared.users.remove(&group);
        if shared.users.is_empty() {
            self.remove(session);
        }
    }

    /// Returns whether the group has left this session, and other groups still use it.
    pub(super) fn has_left(&self, group: LocalGroupId, session: &SessionId) -> bool {
        self.is_used_only_by_others(group, session)
            && self.spent.contains(&(group, session.clone()))
    }

    /// Returns whether other groups of this process use this session, and this group does not.
    pub(super) fn is_used_only_by_others(&self, group: LocalGroupId, session: &SessionId) -> bool {
        let others = |shared: &SharedSession| !shared.users.contains(&group);
        self.sessions.get(session).is_some_and(others)
    }

    /// Returns a session that other groups of this process use and this group does not, if there is
    /// one.
    pub(super) fn others(&self, group: LocalGroupId) -> Option<SessionId> {
        let mut all = self.sessions.keys();
        all.find(|session| self.is_used_only_by_others(group, session))
            .cloned()
    }

    /// Returns the result of a renewal if it is known without a request, because the session is
    /// gone or was renewed very recently.
    pub(super) fn renewed(
        &self,
        now: Timestamp,
        session: &SessionId,
        timeout: Duration,
    ) -> Option<Result<Answer, Failure>> {
        let shared = self.sessions.get(session)?;
        if shared.gone {
            return Some(Err(Failure::new(
                FailureKind::SessionGone,
                format!("cannot renew session {session}: the session has ended"),
            )));
        }
        let within =
            |one: &SharedSession, time| one.renewed_at.is_some_and(|at| now.since(at) < time);
        let sessions = self.sessions.values();
        let mut class = sessions.filter(|one| one.class == shared.class && !one.gone);
        // Most renewals only check that the store responds, so they can be skipped if any session
        // was renewed recently. But each session must still be renewed before its TTL ends, so the
        // sessions take turns. For the session that has waited longest, "recently" means a short
        // time, so it sends the next request. For the others it means three times as long, which is
        // more than the interval between renewals.
        let sort_key = |one: &SharedSession| (one.renewed_at, one.number);
        let is_next = class.clone().all(|one| sort_key(one) >= sort_key(shared));
        let fresh = FRESH.min(timeout / 2) * if is_next { 1 } else { 3 };
        let store_answers = class.any(|one| within(one, fresh));
        (store_answers && within(shared, FRESH_AMONG_OTHERS)).then_some(Ok(Answer::Done))
    }

    /// Records that a renewal which was sent at `at` has succeeded.
    pub(super) fn record_renewal(&mut self, at: Timestamp, session: &SessionId) {
        if let Some(shared) = self.sessions.get_mut(session) {
            shared.renewed_at = shared.renewed_at.max(Some(at));
        }
    }

    pub(super) fn mark_gone(&mut self, session: &SessionId) {
        if let Some(shared) = self.sessions.get_mut(session) {
            shared.gone = true;
        }
        // Whatever ended this session may have ended the others too. Forget when they were last
        // renewed, so that their next renewal is sent to the store instead of being skipped.
        for shared in self.sessions.values_mut() {
            shared.renewed_at = None;
        }
    }

    /// Records that the session was destroyed.
    pub(super) fn ended(&mut self, session: &SessionId) {
        self.remove(session);
        self.ended.push_back(session.clone());
        if self.ended.len() > ENDED {
            self.ended.pop_front();
        }
    }

    /// Removes `session` from the list of destroyed sessions, because it was seen holding a lock. A
    /// destroyed session can come back if the store is restored from a snapshot.
    pub(super) fn lives(&mut self, session: &SessionId) {
        self.ended.retain(|ended| ended != session);
    }

    /// Forgets which sessions were destroyed, because a restore of the store from a snapshot may
    /// have revived any of them. Called when this host's candidate key turns out to be locked by
    /// another session, and the store does not say by which.
    pub(super) fn all_may_live(&mut self) {
        self.ended.clear();
    }

    pub(super) fn has_ended(&self, session: &SessionId) -> bool {
        self.ended.contains(session)
    }

    /// Removes a stopped group, and returns those of its sessions that other groups keep alive. The
    /// caller must make these sessions give up the group's keys. A session that no other group uses
    /// expires by itself.
    pub(super) fn depart(&mut self, group: LocalGroupId) -> Vec<SessionId> {
        let key = self.keys.remove(&group);
        let mut kept = Vec::new();
        for (id, shared) in &mut self.sessions {
            let used = shared.users.contains(&group);
            if used || self.spent.contains(&(group, id.clone())) {
                shared.barred.extend(key.clone());
            }
            if used && shared.users.len() > 1 {
                kept.push(id.clone());
            } else {
                shared.users.remove(&group);
            }
        }
        self.sessions.retain(|_, shared| !shared.users.is_empty());
        self.forget(group);
        kept
    }

    /// Forgets which sessions a group has left. Called after the group has ended.
    pub(super) fn forget(&mut self, group: LocalGroupId) {
        self.spent.retain(|(of, _)| *of != group);
        self.cleanly_left.retain(|(of, _)| *of != group);
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the sizes of the pool's collections, for tests that check for leaks.
    #[cfg(test)]
    pub(super) fn size(&self) -> String {
        let users = self.sessions.values().map(|shared| shared.users.len());
        format!(
            "{} {} {} {} {}",
            self.keys.len(),
            users.sum::<usize>(),
            self.spent.len(),
            self.cleanly_left.len(),
            self.ended.len()
        )
    }

    fn remove(&mut self, session: &SessionId) {
        self.sessions.remove(session);
        self.spent.retain(|(_, spent)| spent != session);
        self.cleanly_left.retain(|(_, left)| left != session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn pool_of(sessions: usize) -> (SessionPool, Vec<SessionId>) {
        let mut pool = SessionPool::default();
        let sessions =
            Vec::from_iter((0..sessions).map(|number| SessionId::new(number.to_string())));
        for session in &sessions {
            pool.join(session, SessionClass(1), None, [LocalGroupId(1)]);
        }
        (pool, sessions)
    }

    /// Renews each session at the time `millis`, and returns how many of the renewals need a
    /// request.
    fn requests(pool: &mut SessionPool, sessions: &[SessionId], millis: u64) -> usize {
        let now = Timestamp::from_boot(Duration::from_millis(millis));
        let mut sent = 0;
        for session in sessions {
            if pool.renewed(now, session, TIMEOUT).is_none() {
                pool.record_renewal(now, session);
                sent += 1;
            }
        }
        sent
    }

    #[test]
    fn pool_sends_same_number_of_renewal_requests_for_one_two_or_three_sessions() {
        let in_a_minute = |count| {
            let (mut pool, sessions) = pool_of(count);
            // Stagger the first renewals, because a process creates its sessions at different
            // times.
            for (number, made) in (0..).zip(sessions.chunks(1)) {
                requests(&mut pool, made, number * 3000 / count as u64);
            }
            let tenths = 30..630;
            let sent = tenths.map(|tenth| requests(&mut pool, &sessions, tenth * 100));
            sent.sum::<usize>()
        };
        assert_eq!([1, 2, 3, 4, 6].map(in_a_minute), [60, 60, 60, 80, 120]);
    }

    #[test]
    fn idle_session_does_not_block_renewal_of_other_sessions() {
        let (mut pool, sessions) = pool_of(2);
        let sent = [0, 2000, 3000].map(|at| requests(&mut pool, &sessions[1..], at));
        assert_eq!(sent, [1, 0, 1]);
    }

    #[test]
    fn all_sessions_in_pool_are_renewed_early_when_one_is_lost() {
        let (mut pool, sessions) = pool_of(4);
        assert_eq!(requests(&mut pool, &sessions, 0), 4);
        pool.mark_gone(&sessions[0]);
        assert_eq!(requests(&mut pool, &sessions, 1), 3);
    }
}
