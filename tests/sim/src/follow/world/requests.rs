//! Pure: models the delivery of a follower's requests and datagrams, and the responses to them.

use std::net::SocketAddr;
use std::time::Duration;

use vip_core::election::machine::HOLDER_ANSWER_TIME;
use vip_core::election::time::Timestamp;
use vip_core::follow::heartbeat::PeerId;
use vip_core::follow::patroni::Answer;
use vip_core::follow::{self, Action, Requester, Source};

use super::{Event, World};
use crate::follow::HOSTS;
use crate::follow::schedule::{Fault, time};

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) host: usize,
    pub(super) process: u64,
    pub(super) action: Action,
    pub(super) sent: Timestamp,
    pub(super) times_out: Duration,
    pub(super) is_stale_read: bool,
}

impl World<'_> {
    pub(super) fn carry_out(&mut self, request: Request) {
        let host = request.host;
        let (event, to) = match request.action {
            Action::PingVip { members_only } => return self.ping(request, members_only),
            Action::Send(to, beat) => (
                follow::Event::Received(PeerId(host as u64), beat),
                Some(to.0 as usize),
            ),
            Action::QueryMember(_) | Action::Read | Action::QueryPatroni => {
                let way = self.stall(host).unwrap_or_else(|| self.latency(host));
                let at = self.now + way + self.store_delay(request.action);
                return self
                    .agenda
                    .push(at.min(request.times_out), Event::Arrive(request));
            }
            Action::RequestHandover(request_id) => {
                let address = SocketAddr::from(([192, 0, 2, 1], host as u16));
                (
                    follow::Event::HandoverRequested(Requester {
                        address,
                        request_id,
                    }),
                    None,
                )
            }
            Action::Give(asker) => (
                follow::Event::HandedOver(asker.request_id),
                Some(asker.address.port().into()),
            ),
            Action::Notify => (follow::Event::ReleaseNotification, None),
        };
        let all = self.list_of(host).unwrap_or_default().known;
        for other in
            (0..HOSTS).filter(|other| *other != host && to.map_or(all[*other], |to| to == *other))
        {
            let has = |fault| self.has(host, fault) || self.has(other, fault);
            let (is_lossy, is_late) = (has(Fault::DatagramsLost), has(Fault::DatagramsLate));
            if !self.reaches(host, other)
                || is_lossy && (self.has(other, Fault::DatagramsLost) || self.draw.u8(..10) > 0)
            {
                continue;
            }
            for _ in 0..=u8::from(is_late) {
                self.after(
                    if is_late { &[50, 1500, 8000] } else { &[1] },
                    Event::Deliver(other, None, event.clone()),
                );
            }
        }
    }

    fn ping(&mut self, request: Request, members_only: bool) {
        let Request {
            host,
            process,
            sent,
            ..
        } = request;
        let answers = |other| {
            other != host
                && self.has_address(other)
                && self.reaches(host, other)
                && (!members_only || self.knows(host, other))
        };
        let is_taken = self.schedule.pings_pass && (0..HOSTS).any(answers);
        self.agenda.push(
            self.now + HOLDER_ANSWER_TIME,
            Event::Deliver(
                host,
                Some(process),
                follow::Event::Network { sent, is_taken },
            ),
        );
    }

    /// Returns how long a slow request is held back, in the schedules in which such requests arrive
    /// together so that none overtakes another.
    fn stall(&self, host: usize) -> Option<Duration> {
        const PERIOD: u64 = 1500;
        let stalls = self.has(host, Fault::SlowRequests) && self.schedule.seed.is_multiple_of(2);
        let phase = (self.now.as_millis() as u64 + 500 * host as u64) % PERIOD;
        stalls.then(|| Duration::from_millis(PERIOD - phase))
    }

    /// Returns the delay that a slow store adds in each direction.
    fn store_delay(&mut self, action: Action) -> Duration {
        let is_key = action == Action::Read && self.schedule.source == Source::Key;
        match is_key && self.is_on(Fault::StoreSlow) {
            true => Duration::from_millis(self.draw.u64(800..1200)),
            false => Duration::ZERO,
        }
    }

    pub(super) fn latency(&mut self, host: usize) -> Duration {
        let is_slow = self.has(host, Fault::SlowRequests);
        time(&mut self.draw, if is_slow { &[3, 400, 1600] } else { &[3] })
    }

    pub(super) fn answer(&mut self, request: Request) {
        let Request {
            host,
            process,
            action,
            sent,
            times_out,
            is_stale_read,
        } = request;
        let is_key = action == Action::Read && self.schedule.source == Source::Key;
        let whom = if let Action::QueryMember(id) = action {
            id.0 as usize
        } else {
            host
        };
        let waits = if is_key {
            !self.follower_reaches_store(host)
        } else {
            !self.reaches(host, whom) || self.has(whom, Fault::PatroniFrozen)
        };
        if waits && self.now < times_out {
            let at = times_out.min(self.now + Duration::from_millis(100));
            return self.agenda.push(at, Event::Arrive(request));
        }
        let at = self.now + self.latency(host) + self.store_delay(action);
        let is_in_time = at < times_out;
        let ask = |other: usize| -> Option<Answer> {
            let answers = is_in_time && self.patroni_runs(other) && self.reaches(host, other);
            answers.then(|| self.cluster.answer(self.now, other))
        };
        let event = if action == Action::QueryPatroni {
            follow::Event::Patroni {
                sent,
                answer: ask(host),
                is_failsafe: self.cluster.is_in_failsafe(self.now, host),
            }
        } else if let Action::QueryMember(id) = action {
            follow::Event::Member {
                id,
                sent,
                answer: ask(whom),
            }
        } else if is_key {
            // An etcd member that was paused may answer a stale read with an old state.
            let is_calm = self.schedule.only().is_some() || self.schedule.goal.is_some();
            let is_old = is_stale_read
                && !is_calm
                && self.schedule.seed.is_multiple_of(3)
                && self.now < self.cluster.old_until;
            follow::Event::Read {
                sent,
                seen: is_in_time.then(|| self.cluster.read(host, is_old)),
            }
        } else {
            follow::Event::Read {
                sent,
                seen: ask(host).and_then(|answer| answer.seen()),
            }
        };

        self.agenda.push(
            at.min(times_out),
            Event::Deliver(host, Some(process), event),
        );
    }
}
