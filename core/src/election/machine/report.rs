//! Pure: what a machine shows of its state.

use super::member::Position;
use super::standby::Standby;
use super::{Machine, State};
use crate::election::status::{Phase, Status};
use crate::election::time::Timestamp;

impl Machine {
    /// Returns the state of the machine, as other parts of the daemon see it.
    pub fn status(&self) -> Status {
        let session = self.state.live_session();
        let carried = self.core.carried.as_ref();
        let leads = carried.is_some() || self.member.leading().is_some();
        let standby = self.member.standby().filter(|_| self.takes_part());
        let setback = self.core.setback().filter(|_| !leads);
        let vouches_for = standby.and_then(|standby| standby.vouches_for(&self.core, self.now));
        let holder = standby.and_then(Standby::holder);
        let holder = holder.filter(|holder| Some(&holder.session) != self.session().as_ref());
        Status {
            phase: match (carried, &self.state) {
                (Some(carried), _) => Phase::Leading(carried.tenure.lease),
                (None, State::Adopting(_)) => Phase::Adopting,
                (None, State::Clearing) => Phase::Clearing,
                (None, State::Preflight(_)) => Phase::Preflight,
                (None, State::Joining(_)) => Phase::Joining,
                (None, State::InSession(_)) => match &self.member.position {
                    Position::Standby(_) => Phase::Standby,
                    Position::Leading(leading) => Phase::Leading(leading.tenure.lease),
                },
                (None, State::Resigning(_)) => Phase::Resigning,
                (None, State::Stopped(outcome)) => Phase::Stopped(outcome.clone()),
            },
            session: self.session(),
            address_answers: self.core.address_answers(holder.as_ref()),
            unanswered: self.core.unanswered().filter(|_| leads),
            came_unanswered: leads && self.core.came_unanswered(),
            occupant: self.core.occupant(),
            old_holder: self.core.holder_in_the_way(self.now),
            mismatch: self.core.mismatch(),
            holder,
            vouches_for: vouches_for.clone(),
            ending: self.core.ending.clone(),
            blocker: self.core.blocker().or(setback).cloned(),
            was_blocked: self.core.blocker().is_none() && setback.is_some(),
            is_prepared: standby.is_some_and(|it| it.is_prepared(&self.core, self.now)),
            lock_delay: standby
                .and_then(|standby| standby.lock_delay(&self.core, self.now))
                .filter(|_| vouches_for.is_none() && !leads),
            trouble: self
                .core
                .troubles
                .values()
                .max_by_key(|trouble| trouble.severity())
                .cloned(),
            not_a_lock: standby
                .and_then(Standby::not_a_lock)
                .filter(|_| !self.core.was_lock())
                .cloned(),
            overwritten: self.core.overwritten,
            health: self.core.fitness(),
            drained: self.core.is_drained(),
            candidate: session.is_some_and(|session| session.candidacy.registered)
                && !self.core.params.options.witness,
            lost: self.core.lost.clone(),
            is_address_left: self.core.is_address_left,
            handed_to: self.core.handed_to.clone(),
            predecessor: self.core.predecessor.clone(),
            twin: self.core.twin.map(|(address, _)| address),
            refused_request: self.core.refused_request.clone(),
            refused_move: self.core.refused_move.clone(),
            deposed: self.core.deposed.clone(),
            cut_off: self.core.is_cut_off(),
            backing: self.core.shown_backing.clone(),
            silent_hosts: self.core.shown_silent_hosts.clone(),
            caution: self.core.long_lease_reason().filter(|_| leads),
        }
    }

    pub(super) fn show_backing(&mut self, now: Timestamp) {
        let core = &self.core;
        let shown = match (&core.carried, &self.state) {
            (Some(carried), _) => Some(core.shown_backing(now, &carried.session, true)),
            (None, State::InSession(session)) => self
                .member
                .leading()
                .map(|leading| core.shown_backing(now, &session.id, leading.stands_on_voters(now))),
            (None, _) => None,
        };
        let leads_since = self.member.leading().map(|leading| leading.tenure.since);
        self.core.shown_silent_hosts = core.silent_hosts(now, leads_since);
        self.core.shown_backing = shown.filter(|_| self.core.params.terms.is_managed());
    }
}
