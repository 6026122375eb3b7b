//! Pure: decides which requests a follower sends in its current state, and when.

use alloc::vec::Vec;

use super::requests::{Need, REPEAT, RequestSchedule};
use super::{Action, Machine, State};
use crate::election::lease::Lease;
use crate::election::time::Timestamp;
use crate::follow::params::{LOCK_DELAY, SHORT_LOCK_DELAY, Source};
use crate::follow::patroni::Seen;

/// A check of who leads Patroni counts as late once it is overdue by the lease duration divided by
/// this number. The daemon then queries each member's Patroni directly, as another way to extend
/// the lease.
const LATE: u32 = 8;

impl Machine {
    /// Returns when to call [`step`](Self::step) again without an event.
    pub fn deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let ends = [self.stops_at, self.lease().map(|lease| lease.end())];
        let ends = ends.into_iter().flatten().filter(|at| *at > now);
        let requests = self.planned(now).map(|(at, _)| at);
        ends.chain(requests).chain(self.peers.beat_at()).min()
    }

    pub(super) fn send_what_is_due(&mut self, now: Timestamp) {
        let need = self.need(now);
        for (_, action) in Vec::from_iter(self.planned(now).filter(|(at, _)| *at <= now)) {
            match (action, &mut self.state) {
                // This host is waiting to add the VIP. To finish, it needs both a consistent read
                // and fresh reports that the other followers have no lease. So send heartbeats,
                // which they reply to, along with the read.
                (Action::Read, State::Waiting(_)) => {
                    self.requests.send_read(now, need);
                    self.peers.hurry(now);
                }
                (Action::Read, _) => self.requests.send_read(now, need),
                (Action::QueryPatroni, _) => self.requests.patroni.send(now),
                (Action::PingVip { .. }, _) => self.requests.network.send(now),
                (Action::QueryMember(id), _) => {
                    self.peers.all.entry(id).or_default().request.send(now)
                }
                (Action::RequestHandover(_), State::Waiting(wait)) => {
                    wait.request_at = now + REPEAT
                }
                (_, _) => {}
            }
            self.actions.push(action);
        }
        let beats = self.peers.take_due(now).into_iter();
        self.actions
            .extend(beats.map(|(to, beat)| Action::Send(to, beat)));
    }

    /// Returns the next request of each kind that the current state needs, with its due time.
    fn planned(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, Action)> {
        let often = RequestSchedule {
            from: now,
            every: self.params.active_read_interval(),
            also_at: None,
        };
        let late = RequestSchedule {
            from: self.late_at(),
            ..often
        };
        let (mut read, mut own, mut members, mut network, mut handover_request) =
            (often, None, None, None, None);
        match &self.state {
            State::Waiting(wait) => {
                read.also_at = self.end_of(wait);
                let is_new = now < wait.began + SHORT_LOCK_DELAY && wait.span().is_none();
                let every = if is_new {
                    self.params.alert()
                } else {
                    often.every
                };
                own = wait
                    .needs_own_patroni()
                    .then_some(RequestSchedule { every, ..read });
                members = Some(often);
                network = self
                    .wait_is_over()
                    .filter(|_| self.probes_network())
                    .map(|_| often);
                // Ask the old leader to hand over its lease, unless that lease would already be
                // expired on arrival. A handed-over lease counts from the first consistent read
                // that showed this host as the leader.
                let is_of_use = |confirmed| self.lease_from(confirmed, confirmed).is_live(now);
                let may_request = wait.has_key() && wait.confirmed.is_some_and(is_of_use);
                handover_request = may_request
                    .then_some((wait.request_at, Action::RequestHandover(wait.request_id)));
            }
            State::Holding(_) if self.seen() == Some(&Seen::Vacant) => {
                (own, members) = (Some(often), Some(late))
            }
            State::Holding(_) => (own, members) = (Some(late), Some(late)),
            State::Standby if self.inherits => (own, members) = (Some(late), Some(late)),
            State::Standby => {
                read.every = self.params.standby_read_interval(
                    now < self.alert_until || self.peers.expect_failover(now),
                );
                // If the store is slow to respond, ask the local Patroni whether it leads. Patroni
                // may be able to reach the store even though this daemon cannot.
                own = (self.params.source == Source::Key).then_some(RequestSchedule {
                    from: late.from + read.every,
                    ..read
                });
                // Start polling faster if this host may soon become the leader. A new leader waits
                // before it adds the VIP, and that wait restarts if two reads of Patroni's state
                // are too far apart. If the first response is slow, speeding up only after it
                // arrives would be too late.
                if now < self.alert_until || matches!(self.seen(), Some(Seen::Own { .. })) {
                    read.every = read.every.min(self.need(now).every);
                }
            }
            State::Leaving(_) => {}
        }
        let is_waiting = matches!(self.state, State::Waiting(_));
        let members = self.peers.all.iter().map(move |(id, peer)| {
            let schedule = members.filter(|_| !is_waiting || now < peer.owed.promised_until);
            (peer.request.due_at(schedule), Action::QueryMember(*id))
        });
        let members_only = self.has_seen_holder();
        let requests = [
            (
                self.requests.read_at(&self.params, read, self.need(now)),
                Action::Read,
            ),
            (self.requests.patroni.due_at(own), Action::QueryPatroni),
            (
                self.requests.network.due_at(network),
                Action::PingVip { members_only },
            ),
        ];
        let requests = requests.into_iter().chain(members);
        requests
            .filter_map(|(at, action)| Some((at?, action)))
            .chain(handover_request)
            .filter(|_| self.stops_at.is_none())
    }

    fn need(&self, now: Timestamp) -> Need {
        // Choose a polling interval that tolerates lost or reordered reads. While a new leader
        // waits to add the VIP, one such read must not restart its wait. While it holds a lease,
        // two such reads must not let the lease expire.
        let of_wait = self.params.longest_gap() * 2 / 5;
        let length = |lease: &Lease| lease.params().lock_delay();
        let length = match self.state {
            // This host is about to get a lease, and reads sent now will be the first to renew it.
            // So poll as often as if it had the lease, unless reads are too slow to renew it
            // anyway.
            State::Waiting(_) => Some(length(&self.lease_from(now, now)))
                .filter(|lease_length| self.requests.took < *lease_length),
            State::Standby | State::Holding(_) | State::Leaving(_) => self.lease().map(length),
        };
        let of_lease = length.map(|length| length / 4);
        let is_spared =
            self.params.source == Source::Key && self.late_at() <= now && self.relies_on_promises();
        let confirmed_at = self.lease().filter(|_| is_spared).map(Lease::confirmed_at);
        let is_recent = |(sent, _): &(Timestamp, Seen)| now <= *sent + LOCK_DELAY;
        let may_resume = self.has_run_out && self.seen.as_ref().is_some_and(is_recent);
        let may_read_stale = match &self.state {
            State::Standby => {
                !self.inherits
                    && !may_resume
                    && matches!(self.seen(), Some(Seen::Other(_) | Seen::Own { .. }))
            }
            State::Waiting(wait) => wait.has_key() && self.end_of(wait).is_none_or(|end| now < end),
            State::Holding(_) | State::Leaving(_) => false,
        };
        Need {
            confirmation: !may_read_stale || self.params.source != Source::Key,
            every: of_lease.map_or(of_wait, |every| every.min(of_wait)),
            spared_until: confirmed_at
                .map(|at| self.late_after(at + self.params.active_read_interval())),
        }
    }

    /// Returns the time from which the next read is considered late, so that the store or Patroni
    /// is treated as unresponsive.
    pub(super) fn late_at(&self) -> Timestamp {
        let due_at = self
            .seen
            .as_ref()
            .map_or(self.peers.started_at, |(sent, _)| {
                *sent + self.params.active_read_interval()
            });
        self.late_after(due_at)
    }

    fn late_after(&self, due_at: Timestamp) -> Timestamp {
        let length = self
            .lease()
            .map_or(SHORT_LOCK_DELAY, |lease| lease.params().lock_delay());
        due_at + length.min(LOCK_DELAY) / LATE
    }
}
