//! Pure: bookkeeping for committed commands: which process owns a new session, why a session ended,
//! and the statistics.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Call, Change, VotersChange};
use vip_core::election::lease::LeaseParams;
use vip_core::election::session::SessionId;

use super::{Event, World};
use crate::invariants::{Cause, Violation};
use crate::replica::Command;
use crate::request::{LIVE, Part, Request};
use crate::schedule::TTL;
use crate::store::{self, Health};

/// The longest time between two refreshes of a healthy daemon's liveness check, for settings in
/// which the kernel alone would remove the VIP too late.
const REFRESH_INTERVAL: Duration = Duration::from_millis(400);

/// How late a healthy daemon may act if its messages are not delayed.
const PROMPT: Duration = Duration::from_millis(50);

impl World<'_> {
    /// Returns why a session that held the lock has ended.
    pub(super) fn cause(
        &self,
        command: &Command,
        asked: Option<(&Request, &Part)>,
        holder: &SessionId,
    ) -> Cause {
        let owner = self.sessions.owner(holder);
        match (command, asked) {
            (Command::EndSession(_), None) => match owner {
                Some(host) if self.is_etcd() && self.hosts[host].plan.liveness_ttl.is_some() => {
                    // Blame the daemon only if its last renewal arrived, as for Consul's liveness
                    // check below.
                    let last = self.sessions.ran_out(holder, self.now);
                    let last = last.filter(|last| *last == self.hosts[host].refreshed_at);
                    last.map_or(Cause::Other, |last| self.missed_refresh_cause(host, last))
                }
                Some(_) | None => self.sessions.forgotten(holder, self.now),
            },
            (
                Command::EndSession(_),
                Some((
                    Request { plan, .. },
                    Part {
                        last_heartbeat_sent: Some(word),
                        ..
                    },
                )),
            ) => {
                let interval = plan.peer_interval.unwrap_or_default();
                Cause::silence(*word, interval + PROMPT)
            }
            (Command::Consul(store::Command::SetCheck { check, .. }), _) if check == LIVE => {
                let Some(host) = owner else {
                    return Cause::Other;
                };
                match self.nodes[host].service {
                    // The daemon's last refresh arrived, so the check did not expire through packet
                    // loss.
                    Some(service) if service.passed == self.hosts[host].refreshed_at => {
                        self.missed_refresh_cause(host, service.passed)
                    }
                    Some(_) | None => Cause::Other,
                }
            }
            _ => Cause::Other,
        }
    }

    /// Returns the cause for a session that ended because the host's liveness check, last refreshed
    /// at `last`, expired.
    fn missed_refresh_cause(&self, host: usize, last: Duration) -> Cause {
        let params = LeaseParams::managed(self.hosts[host].plan.lock_delay, TTL);
        Cause::silence(last, REFRESH_INTERVAL + params.confirm_interval() + PROMPT)
    }

    /// Updates the statistics and checks for a committed request. `done` is whether it succeeded,
    /// and `ended` whether it ended a live session.
    pub(super) fn count(&mut self, request: &Request, part: &Part, done: bool, ended: bool) {
        if done {
            self.detect_index_reuse(part);
        }
        if done
            && matches!(
                part.call,
                Call::Change(
                    Change::Free { .. } | Change::Release { .. } | Change::HandOver { .. }
                )
            )
        {
            self.passed_on(request, part);
        }
        match (&part.call, done) {
            (
                Call::Change(Change::HandOver {
                    requested,
                    successor,
                    ..
                }),
                true,
            ) => {
                self.handed_over(part.seat, &successor.session);
                self.check_successor(part.seat, &successor.session, *requested);
                self.check_unreachable_handover(part.seat);
                self.tally.saw("handovers");
                if *requested {
                    self.tally.saw("switchovers");
                }
            }
            (Call::Change(Change::HandOver { .. }), false) => self.tally.saw("handovers refused"),
            (Call::Change(Change::Acquire { voters, .. }), true) => {
                if let VotersChange::Kept { .. } = voters {
                    self.tally.saw("locks taken again by their leader");
                }
                self.acquired(request, part);
                self.check_acquire(request, part);
            }
            (Call::Change(Change::SetVoters { voters, .. }), true) => {
                self.tally.saw(match voters {
                    Some(_) => "lists of voters written",
                    None => "lists of voters deleted",
                });
            }
            (Call::Change(Change::Free { .. }), true) => {
                self.tally.saw("locks freed by a voter");
            }
            (Call::Change(Change::RegisterMember), true) => self.tally.saw("members registered"),
            (Call::Change(Change::DetachSession { .. }), true) => {
                self.tally.saw("sessions left with a proof")
            }
            (Call::Change(Change::Release { .. }), true) => self.tally.saw("releases"),
            (Call::Change(Change::RegisterCandidate(_)), true) => {
                self.tally.saw("candidates registered")
            }
            (Call::Change(Change::DropSwitchover { .. }), true) => {
                self.tally.saw("switchover requests dropped")
            }
            (Call::Depose(holder), true) if ended => {
                self.tally.saw("deposes");
                match self.has_missed_end_of_entry(request) {
                    true => self.tally.saw("deposes behind a stranded watch"),
                    false => self.count_depose(holder),
                }
            }
            (
                Call::Change(Change::TakeOver {
                    holder, session, ..
                }),
                true,
            ) => {
                self.tally.saw(match session {
                    Some(_) => "locks taken from their holder",
                    None => "locks taken from their holder for others",
                });
                self.count_depose(holder);
                self.took_over(request, part);
                self.check_takeover(part.seat, holder);
            }
            _ => {}
        }
    }

    fn count_depose(&mut self, holder: &SessionId) {
        self.deposes += 1;
        let most = self.schedule.deposes();
        // A host whose switch port failed before the first election may have become leader, so
        // deposing it once is allowed.
        let is_cut_off = self
            .sessions
            .owner(holder)
            .is_some_and(|host| !self.network.has_clients(host));
        if most.is_some_and(|most| self.deposes > most.max(u32::from(is_cut_off))) {
            self.violation = Some(Violation::WrongDepose(self.deposes));
        }
    }

    /// Retries a session creation, as the real client does, if Consul's catalog does not yet show
    /// the liveness check as passing. Returns whether a retry was scheduled.
    pub(super) fn retries_creation(&mut self, leader: usize, request: &Rc<Request>) -> bool {
        let Call::CreateSession { liveness: true, .. } = request.call() else {
            return false;
        };
        let known = self.check_at(leader, request.host, LIVE);
        let again = Duration::from_millis(20);
        let over = self.now + 2 * again > request.times_out;
        if known == Some(Health::Passing) || over || !self.waits(request) {
            return false;
        }
        if known == Some(Health::Critical) {
            self.pass(request);
        }
        self.schedule_timeout(request);
        self.after(again, Event::Arrive(Rc::clone(request)));
        true
    }

    /// Returns whether the process that sent a request still waits for the answer.
    fn waits(&self, request: &Rc<Request>) -> bool {
        let process = self.hosts[request.host].process.as_ref();
        process.is_some_and(|process| {
            process
                .pending
                .iter()
                .any(|pending| Rc::ptr_eq(pending, request))
        })
    }

    /// Records which process owns a new session, and checks that the process does not have too
    /// many.
    pub(super) fn made(&mut self, leader: usize, id: &SessionId, request: &Rc<Request>) {
        let waits = self.waits(request);
        let doubled = request.carried_out.get();
        let orphan = !waits || doubled || self.now >= request.times_out;
        if orphan {
            self.tally.saw("sessions nobody waited for");
        }
        let store = &self.cluster.servers[leader].store;
        let ttl = store.ttl(id).unwrap_or(TTL);
        // An etcd lease cannot be looked up by name, so it has no owner until the response arrives.
        let orphan = orphan || self.is_etcd();
        self.sessions.made(id, request, ttl, orphan);
        self.count_sessions(leader, id, request.host);
    }

    /// Checks that a process has no more sessions than it needs. A process with one group may have
    /// one. With several groups, it may have one per group plus one, and each ended group may leave
    /// one behind for twice the TTL.
    pub(super) fn count_sessions(&mut self, leader: usize, id: &SessionId, host: usize) {
        let departures = self.hosts[host]
            .process
            .iter()
            .flat_map(|entry| &entry.departures);
        let most = match self.groups.len() {
            1 => 1,
            groups => groups + 1 + departures.filter(|at| self.now <= **at + 2 * TTL).count(),
        };
        let live = self.cluster.servers[leader].store.sessions();
        if let Some(violation) = self.sessions.too_many(id, most, live.iter()) {
            self.violation = Some(violation);
        }
    }
}
