//! Pure: rules that choose the next leader among the candidates.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::MachineContext;
use crate::election::call::Successor;
use crate::election::candidate::{Candidate, rank};
use crate::election::machine::GiveUp;
use crate::election::machine::heartbeats::roll_call::Question;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Returns the candidate to which the session `own` should hand the lock: the one with the
    /// trigger value `to`, or the best one if `to` is `None`.
    ///
    /// A candidate that has stopped replying to heartbeats is never chosen. If that candidate is
    /// alive, it can still acquire a released lock.
    pub(crate) fn successor(&self, own: &SessionId, to: Option<&str>) -> Option<Successor> {
        let best = self.best_of(self.eligible(own, to))?;
        Some(Successor {
            session: best.session.clone(),
            value: best.value.clone(),
        })
    }

    /// Returns the other candidates that are not drained and have the same VIPs as this host. If
    /// `to` is given, returns only those with that name.
    pub(crate) fn eligible<'a>(
        &'a self,
        own: &'a SessionId,
        to: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Candidate> {
        let others = self
            .group
            .fit_others(own)
            .filter(|candidate| !self.params.has_other_addresses(candidate));
        others.filter(move |candidate| to.is_none_or(|to| candidate.value == to))
    }

    /// Returns the best successor among `candidates`, ignoring those that have stopped replying to
    /// heartbeats. The criteria are, in this order:
    ///
    /// 1. The highest [`rank`].
    /// 2. A host that is not flapping.
    /// 3. A host that does not run the store's raft leader. If both leaders were lost together, no
    ///    host could take the lock until the store had elected a new raft leader.
    /// 4. The most recent arrival. In a rolling restart, that host has already been restarted, so
    ///    the VIP moves once or twice instead of at every restart.
    pub(crate) fn best_of<'a>(
        &self,
        candidates: impl Iterator<Item = &'a Candidate>,
    ) -> Option<&'a Candidate> {
        let responsive = candidates.filter(|candidate| !self.has_stopped_replying(candidate));
        responsive.min_by_key(|candidate| {
            (
                Reverse(rank(candidate.priority)),
                self.group.is_restless(&candidate.value),
                self.voter_support.runs_store_leader(&candidate.value),
                Reverse(self.group.since_of(&candidate.session)),
                &candidate.value,
            )
        })
    }

    /// Asks the candidates that could get the lock from the session `own` whether they are there.
    ///
    /// A candidate that could not answer is not asked, and so gets the lock without an answer:
    ///
    /// - It does not reply to heartbeats, because they or its replies are off or blocked.
    /// - Its process has so many groups that it skips most datagrams.
    /// - This host's candidate entry is gone, and with it the secret for signing the answer.
    pub(crate) fn call_roll(&mut self, now: Timestamp, own: &SessionId) {
        let can_ask = self.params.pacing.calls_roll && self.group.by_session(own).is_some();
        let Some(interval) = self.params.options.peer_interval.filter(|_| can_ask) else {
            return;
        };
        let timeout = self.params.voter_timeout();
        let has_choice = self.eligible(own, None).count() > 1;
        let question = |candidate: &Candidate| {
            let (replied_at, round_trip) =
                self.voter_support.last_prompt_reply(&candidate.value)?;
            // A standby that is merely slow can still take a released lock, so the wait is short.
            // But it must not lose the lock to a worse standby until it counts as missing.
            let mut due_at = now + interval + round_trip.min(timeout) * 2;
            if has_choice {
                due_at = due_at.max(replied_at + timeout);
            }
            let expires_at = replied_at + self.params.lease_params.ttl();
            let is_recent = Some(replied_at) >= self.group.since_of(&candidate.session);
            (is_recent && now < expires_at).then_some(Question {
                leader: own.clone(),
                session: candidate.session.clone(),
                value: candidate.value.clone(),
                contact: candidate.contact?,
                asked_at: now,
                send_at: now,
                due_at: Some(due_at),
                expires_at,
            })
        };
        for question in Vec::from_iter(self.eligible(own, None).filter_map(question)) {
            self.roll_call.ask(question);
        }
        self.roll_call.send(now, interval, &mut self.outbox);
    }

    pub(crate) fn update_roll_call(&mut self, now: Timestamp) {
        self.roll_call
            .update(now, |value| self.voter_support.last_answer_of(value));
        let interval = self.params.options.peer_interval.unwrap_or_default();
        self.roll_call.send(now, interval, &mut self.outbox);
    }

    /// Returns whether another candidate should lead instead of this host, because this host's VIPs
    /// differ from those of the rest of the group.
    pub(crate) fn is_outvoted(&self) -> bool {
        self.group.is_outvoted(&self.params)
    }

    /// Returns the name of the standby that should take over because no standby can reach the VIP
    /// on this leader, or `None` if no such handover is due.
    ///
    /// Only a standby that has itself reported the VIP as unreachable qualifies. That host knows
    /// why the VIP has moved, and will not pass it on again for the same reason.
    pub(crate) fn reached_elsewhere(&self, now: Timestamp, own: &SessionId) -> Option<String> {
        let when = self.params.options.gives_up;
        if !self.reachability.should_give_up(now, when) {
            return None;
        }
        // A successor whose `prefer` check fails would hand the VIP straight back, except with
        // `IfSilent`.
        let successor = |to| match when {
            GiveUp::IfSilent => self.successor(own, to),
            GiveUp::IfLost | GiveUp::Never => self.lasting_successor(own, to),
        };
        let knows = |session: &SessionId| self.reachability.has_report_from(session);
        let best = successor(None)?;
        if knows(&best.session) {
            return Some(best.value);
        }
        let mut others = self.group.others(own).filter(|other| knows(&other.session));
        let next = others.find_map(|other| successor(Some(&other.value)))?;
        Some(next.value)
    }
}
