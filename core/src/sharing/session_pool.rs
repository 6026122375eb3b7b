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

/// For how long a renewal also counts for the other groups, but never for longer than half of the
/// timeout of a renewal. This is safe because a session is renewed long before it ends.
const FRESH: Duration = Duration::from_secs(1);

/// For how long it counts while other sessions of its class are renewed. A group renews so often only to learn that
/// the store answers, which any renewal shows. Each handover may leave a process with one more session, and
/// these should not multiply its requests. The shortest TTL is 10 s, and a group asks three times in it.
const FRESH_AMONG_OTHERS: Duration = Duration::from_secs(3);

/// How many sessions that have ended are remembered.
const ENDED: usize = 64;

/// A session that so many groups have ended with is given to no further one, so that their keys do not add up.
const MOST_BARRED: usize = 10_000;

/// A session is *filled* once one in so many groups of its class has used it. Those that have left it count:
/// otherwise groups that pass through small sessions would keep all of them alive.
const FILLED_BY_ONE_IN: usize = 4;

#[derive(Debug, Default)]
pub(super) struct SessionPool {
    /// The trigger key of each group that runs.
    keys: BTreeMap<LocalGroupId, Arc<str>>,
    sessions: BTreeMap<SessionId, SharedSession>,
    /// Sessions that must not be given to the group again: it has left the session, or has sent a
    /// release with it.
    spent: BTreeSet<(LocalGroupId, SessionId)>,
    /// Sessions with which a release of the group was carried out. That proves that the session
    /// holds neither the group's key nor its candidate entry.
    cleanly_left: BTreeSet<(LocalGroupId, SessionId)>,
    made: u64,
    /// Sessions that have ended, as the store has confirmed. None of them ever lives again.
    ended: VecDeque<SessionId>,
}

#[derive(Debug)]
struct SharedSession {
    class: SessionClass,
    /// Whether the session is bound to the liveness check. `None` if it was adopted or found: a
    /// previous process may have created it, and it may be spent. So it is only given to groups
    /// that have adopted or found it.
    liveness: Option<bool>,
    /// The groups that still use this session.
    users: BTreeSet<LocalGroupId>,
    /// How many groups have ever used it.
    joined: usize,
    /// The trigger keys of the groups that used the session and have ended. Each may come back under
    /// another [`LocalGroupId`], and must not be given the session again.
    barred: BTreeSet<Arc<str>>,
    /// A number that is higher for each newer session.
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

    /// Records that these groups use a session. `liveness` is `None` unless it was just created.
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

    /// Returns a session that a group may use, if there is one, and records that the group uses it.
    /// With `returns`, which breaks a rule, this may be a session that the group has left.
    ///
    /// The choice keeps the sessions few. It is the oldest one that is not filled yet: a group that flaps
    /// makes a new session each time, and would otherwise leave one to each group that has moved meanwhile.
    /// Of filled sessions it is the newest, so that the older ones lose their groups and end.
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
        let has_room = |one: &SharedSession| one.joined * FILLED_BY_ONE_IN < groups;
        let (id, shared) = self
            .sessions
            .iter_mut()
            .filter(|(_, shared)| shared.class == class && shared.liveness == Some(liveness))
            .filter(|(id, shared)| {
                let is_barred = shared.barred.contains(key) || shared.barred.len() >= MOST_BARRED;
                let fresh = || !is_barred && !spent.contains(&(group, (*id).clone()));
                !shared.gone && (returns || fresh())
            })
            .max_by_key(|(_, one)| (has_room(one).then_some(Reverse(one.number)), one.number))?;
        shared.add_users([group]);
        Some(id.clone())
    }

    /// Returns whether this group may destroy the session: no other group uses it, or it is known
    /// to be gone.
    pub(super) fn may_destroy(&mut self, group: LocalGroupId, session: &SessionId) -> bool {
        let Some(shared) = self.sessions.get_mut(session) else {
            return true;
        };
        if shared.users.iter().all(|user| *user == group) {
            // A group that needs a session from now on gets another one.
            shared.gone = true;
        }
        shared.gone
    }

    /// Returns whether everything that was ever asked for the group's key with this session was asked by
    /// the group as it runs now: not by an earlier process, and not before the group started over.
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

    /// Makes sure that the session is never given to this group.
    pub(super) fn spend(&mut self, group: LocalGroupId, session: &SessionId) {
        self.spent.insert((group, session.clone()));
    }

    /// Records that the group has left the session for good.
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

    /// Returns whether the group has left this session, which other groups go on using.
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

    /// Returns the result of a renewal if it is known without a request: the session is gone, or
    /// was renewed a moment ago.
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
                format!("cannot renew session {session}: it has ended"),
            )));
        }
        let within =
            |one: &SharedSession, time| one.renewed_at.is_some_and(|at| now.since(at) < time);
        let sessions = self.sessions.values();
        let mut class = sessions.filter(|one| one.class == shared.class && !one.gone);
        // The next request should be for the session that has waited longest, which needs one soon anyway. The
        // others wait for longer than its groups take to ask again.
        let place = |one: &SharedSession| (one.renewed_at, one.number);
        let is_next = class.clone().all(|one| place(one) >= place(shared));
        let fresh = FRESH.min(timeout / 2) * if is_next { 1 } else { 3 };
        let store_answers = class.any(|one| within(one, fresh));
        (store_answers && within(shared, FRESH_AMONG_OTHERS)).then_some(Ok(Answer::Done))
    }

    /// Records that a renewal that was sent at `at` was carried out.
    pub(super) fn record_renewal(&mut self, at: Timestamp, session: &SessionId) {
        if let Some(shared) = self.sessions.get_mut(session) {
            shared.renewed_at = shared.renewed_at.max(Some(at));
        }
    }

    pub(super) fn mark_gone(&mut self, session: &SessionId) {
        if let Some(shared) = self.sessions.get_mut(session) {
            shared.gone = true;
        }
        // What has ended this session may have ended the others, too.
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

    /// Records that a session holds a lock. If it had ended, the store was restored from a snapshot.
    pub(super) fn lives(&mut self, session: &SessionId) {
        self.ended.retain(|ended| ended != session);
    }

    /// Records that an unknown session of this host lives. It may be any that had ended.
    pub(super) fn all_may_live(&mut self) {
        self.ended.clear();
    }

    pub(super) fn has_ended(&self, session: &SessionId) -> bool {
        self.ended.contains(session)
    }

    /// Removes a group that has ended. Returns the sessions that it has not left and that other
    /// groups use. A session that nobody else uses ends by itself.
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

    /// Forgets which sessions a group has left, after it has ended.
    pub(super) fn forget(&mut self, group: LocalGroupId) {
        self.spent.retain(|(of, _)| *of != group);
        self.cleanly_left.retain(|(of, _)| *of != group);
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns how many entries there are of each kind.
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
        let sessions = Vec::from_iter((0..sessions).map(|it| SessionId::new(it.to_string())));
        for session in &sessions {
            pool.join(session, SessionClass(1), None, [LocalGroupId(1)]);
        }
        (pool, sessions)
    }

    /// Asks for a renewal of each session. Returns how many requests that takes.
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
    fn three_sessions_cost_no_more_than_one_and_each_is_renewed_every_three_seconds() {
        let in_a_minute = |count| {
            let (mut pool, sessions) = pool_of(count);
            // The sessions of a process are made one after the other.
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
    fn a_session_that_nobody_renews_does_not_keep_the_others_from_asking_the_store() {
        let (mut pool, sessions) = pool_of(2);
        let sent = [0, 2000, 3000].map(|at| requests(&mut pool, &sessions[1..], at));
        assert_eq!(sent, [1, 0, 1]);
    }

    #[test]
    fn when_a_session_is_gone_the_others_are_asked_for() {
        let (mut pool, sessions) = pool_of(4);
        assert_eq!(requests(&mut pool, &sessions, 0), 4);
        pool.mark_gone(&sessions[0]);
        assert_eq!(requests(&mut pool, &sessions, 1), 3);
    }
}
