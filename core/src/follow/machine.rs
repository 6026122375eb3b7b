//! Pure: the state machine of a follower (Patroni mode). The parent module has the safety argument
//! for its rules.

mod interface;
mod peer;
mod peers;
mod requests;
mod schedule;
mod wait;

use alloc::vec::Vec;
use core::time::Duration;

pub use self::interface::{Action, Event, Position, Requester};
use self::peers::{Own, Peers};
use self::requests::Requests;
use self::wait::{Read, Wait};
use super::heartbeat::PeerId;
use super::params::{Abilities, FollowerParams, LOCK_DELAY, SHORT_LOCK_DELAY, Source};
use super::patroni::{Answer, Seen};
use super::rules::Rule;
use crate::election::lease::Lease;
use crate::election::target::{DesiredVipState, VipTarget};
use crate::election::time::Timestamp;

/// How long a process keeps running if it is stopped during a change of leader, so that it can hand
/// its lease to the next leader.
const LINGER: Duration = Duration::from_secs(2);

/// How many consecutive pings of the VIP must go unanswered before this host may add it, once some
/// machine has answered. One is not enough, because a reply may be lost.
///
/// The series takes about 2 s, which must be less than a new leader waits before it adds the VIP.
/// Otherwise the other machine could lose the VIP and regain it within one series, and both hosts
/// would add it at the same time.
const SILENT_PINGS: u8 = 8;

#[derive(Debug)]
enum State {
    Standby,
    Waiting(Wait),
    Holding(Tenure),
    /// This host has given up the VIP and is letting its lease run out. Patroni's next leader can
    /// ask for a handover, so that it need not wait for the lease to expire.
    Leaving(Lease),
}

#[derive(Debug)]
struct Tenure {
    lease: Lease,
    /// Whether the VIP should be up. True if this host is Patroni's leader, or if Patroni has no
    /// leader and the local PostgreSQL is still the primary.
    is_up: bool,
    /// The follower that has asked this host to hand over the VIP, if any. Cleared whenever a read
    /// shows that this host still leads.
    requester: Option<Requester>,
}

/// The state machine that decides when this follower holds the VIP.
#[derive(Debug)]
pub struct Machine {
    params: FollowerParams,
    state: State,
    abilities: Abilities,
    requests: Requests,
    peers: Peers,
    /// The send time of the last completed request to this host's Patroni, and its response (`None`
    /// if there was none).
    own_patroni: (Timestamp, Option<Answer>),
    /// The send time of the last request that this host's Patroni answered with its failsafe mode active.
    failsafe_at: Option<Timestamp>,
    /// The send time and result of the newest read of who leads.
    seen: Option<(Timestamp, Seen)>,
    /// Whether this host's lease has expired since it last checked who Patroni's leader is. False
    /// if it gave the lease up deliberately.
    has_run_out: bool,
    desired: DesiredVipState,
    /// Whether the kernel has reported the VIP as absent since the VIP's desired state last
    /// changed.
    is_off: bool,
    /// Whether another program or an operator has added a copy of the VIP on this host.
    is_bypassed: bool,
    /// How many pings of the VIP have gone unanswered since the last reply, in this wait or in
    /// earlier ones.
    silent_pings: u8,
    /// Whether the previous process may have left its VIP in place, so that this process may
    /// inherit its lease.
    inherits: bool,
    /// The start time for the lease that this process would take over from the previous process.
    /// Set only while it waits for the kernel to report whether that process's VIP is still there.
    inherits_from: Option<Timestamp>,
    /// The peer that has asked this host to hand over the VIP, and is waiting for the reply.
    requester: Option<Requester>,
    /// The peer to which this host last handed over its lease. If that peer asks again, the reply
    /// is repeated.
    handed_to: Option<Requester>,
    last_request_id: u128,
    has_started: bool,
    has_fence: bool,
    alert_until: Timestamp,
    is_paused: bool,
    is_fit: bool,
    /// The deadline by which the process exits. `None` until it is asked to stop.
    stops_at: Option<Timestamp>,
    actions: Vec<Action>,
}

impl Machine {
    /// Returns a follower in its initial state. `random` must be unguessable, because it seeds the
    /// values that match replies to this process's heartbeats and requests.
    pub fn new(params: FollowerParams, abilities: Abilities, random: u128) -> Self {
        Self {
            params,
            state: State::Standby,
            requests: Requests::default(),
            abilities,
            peers: Peers::new(params, random),
            own_patroni: (Timestamp::ZERO, None),
            failsafe_at: None,
            seen: None,
            has_run_out: false,
            desired: DesiredVipState::first(VipTarget::Kept),
            is_off: false,
            is_bypassed: false,
            silent_pings: SILENT_PINGS,
            inherits: true,
            inherits_from: None,
            requester: None,
            handed_to: None,
            last_request_id: random,
            has_started: false,
            has_fence: false,
            alert_until: Timestamp::ZERO,
            is_paused: false,
            is_fit: true,
            stops_at: None,
            actions: Vec::new(),
        }
    }

    /// Returns the value to save for the next process as [`Abilities::was_holder`].
    pub const fn was_holder(&self) -> bool {
        self.abilities.was_holder
    }

    /// Returns whether this process has seen a Patroni member, possibly this host, with a lease.
    pub const fn has_seen_holder(&self) -> bool {
        self.peers.holder_seen_at.is_some()
    }

    /// Returns whether the Patroni member `id` may still have the right to hold the VIP. The daemon
    /// saves such members to disk, so that it still knows about them after a restart.
    pub fn may_have_lease(&self, id: PeerId) -> bool {
        self.peers
            .all
            .get(&id)
            .is_some_and(|peer| self.peers.may_have_lease(peer))
    }

    /// Returns whether the [`Action::Read`] issued at `sent` may be non-linearizable. Such a read
    /// cannot prove that this host leads, but is cheaper, because it costs etcd no write.
    pub fn is_stale_read(&self, sent: Timestamp) -> bool {
        self.requests.stale_reads.contains(&sent)
    }

    /// Handles an event, and returns the actions to perform. The lease is checked for expiry first,
    /// because the process may have been frozen.
    pub fn step(&mut self, now: Timestamp, event: Event) -> Vec<Action> {
        if !core::mem::replace(&mut self.has_started, true) {
            self.peers.start(now);
        }
        let has_ended = self.lease().is_some_and(|lease| !lease.is_live(now));
        if has_ended && self.params.keeps(Rule::OnlyLiveLeaseIsExtended) {
            self.has_run_out = matches!(self.state, State::Holding(_));
            self.state = State::Standby;
        }
        let was_up = self.is_up();
        self.handle(now, event);
        if !self.probes_network() {
            self.end_wait(now);
        }
        if let State::Holding(tenure) = &self.state {
            self.abilities.was_holder = tenure.is_up;
        }
        // Step down before updating the VIP's desired state. Otherwise the handover below could
        // rely on an outdated report that the VIP is absent, instead of waiting for its removal.
        self.step_down(now);
        if was_up && !self.is_up() {
            self.actions.push(Action::Notify);
        }
        self.update_desired_state();
        self.hand_over();
        self.peers.update(now, self.own(now));
        self.send_what_is_due(now);
        core::mem::take(&mut self.actions)
    }

    /// Returns the desired state of the VIP.
    pub const fn desired_vip_state(&self) -> DesiredVipState {
        self.desired
    }

    pub fn position(&self, now: Timestamp) -> Position {
        // Delay a shutdown, up to its deadline, until this host has neither the VIP nor a lease.
        // Its last heartbeat can then say so. That releases the other hosts from their promises not
        // to take the VIP, so they need not wait for those to expire.
        let lingers = |at| now < at && !self.own(now).is_idle;
        match &self.state {
            _ if self.stops_at.is_some_and(|at| !lingers(at)) => Position::Stopped,
            State::Waiting(wait) => Position::Waiting(self.end_of(wait)),
            State::Holding(Tenure { lease, .. }) if self.is_up() => Position::Holding {
                lease: *lease,
                relies_on_promises: self.relies_on_promises(),
            },
            State::Standby | State::Holding(_) | State::Leaving(_) => Position::Standby,
        }
    }

    pub const fn params(&self) -> &FollowerParams {
        &self.params
    }

    /// Returns the result of the newest read of who leads.
    pub fn seen(&self) -> Option<&Seen> {
        self.seen.as_ref().map(|(_, seen)| seen)
    }

    /// Returns this host's lease, if it has one, even while the VIP is removed.
    pub const fn lease(&self) -> Option<&Lease> {
        match &self.state {
            State::Holding(Tenure { lease, .. }) | State::Leaving(lease) => Some(lease),
            State::Standby | State::Waiting(_) => None,
        }
    }

    fn handle(&mut self, now: Timestamp, event: Event) {
        match event {
            Event::DeadlineReached => {}
            Event::Read { sent, seen } => {
                // Record how long the read took, because a slow store is polled less often. While
                // this host has a lease, count only successful consistent reads. Otherwise the
                // timeouts during a raft election would slow the polling, and the lease would not
                // be extended promptly once the store is back.
                let is_measure =
                    self.lease().is_none() || seen.is_some() && !self.is_stale_read(sent);
                let took = is_measure.then(|| now.since(sent));
                let read = self.requests.read_ended(sent, took);
                let is_newest = self.seen.as_ref().is_none_or(|(last, _)| *last <= sent);
                if let Some(seen) = seen.filter(|_| is_newest && self.stops_at.is_none()) {
                    self.record_read(now, read, seen);
                }
            }
            Event::Patroni {
                sent,
                answer,
                is_failsafe,
            } => {
                if is_failsafe {
                    self.failsafe_at = Some(sent);
                }
                self.requests.patroni.is_open = false;
                self.own_patroni = (sent, answer);
                self.record_own_patroni(now, sent, answer);
                self.extend_by_promises(now);
            }
            Event::Member { id, sent, answer } => {
                if let Some(peer) = self.peers.all.get_mut(&id) {
                    peer.record_patroni(&self.params, now, sent, answer);
                }
                // Drop the lease at once if another member's Patroni claims to lead and only peers,
                // not the store, have been extending our lease. That member may not know about this
                // host, and would then add the VIP after just one lock-delay.
                if answer.is_some_and(|answer| answer.confirms_leader())
                    && self.relies_on_promises()
                    && self.params.keeps(Rule::OtherLeaderEndsPromises)
                {
                    self.state = State::Standby;
                }
                self.extend_by_promises(now);
            }
            Event::Network { sent, is_taken } => {
                self.requests.network.is_open = false;
                self.silent_pings = match is_taken {
                    true => 0,
                    false => self.silent_pings.saturating_add(1),
                };
                if self.silent_pings >= SILENT_PINGS && now <= sent + SHORT_LOCK_DELAY {
                    self.end_wait(now);
                }
            }
            Event::Roster(roster) => self.peers.list(now, &roster),
            Event::Received(id, beat) => {
                let reply = self.peers.receive(now, id, &beat);
                self.actions
                    .extend(reply.map(|reply| Action::Send(id, reply)));
            }
            Event::Fence(works) => self.has_fence = works,
            Event::GiveUp => {
                // While this host has a lease, `GiveUp` means that another host has answered a ping
                // of the VIP. So restart the count of unanswered pings.
                if self.lease().is_some() {
                    self.silent_pings = 0;
                }
                self.leave();
            }
            Event::Hint | Event::ReleaseNotification => {
                self.alert_until = now + self.params.lock_delay;
                self.requests.hurry();
            }
            Event::HandoverRequested(requester) => self.handle_handover_request(requester),
            Event::HandedOver(request_id) => self.handle_handover(now, request_id),
            Event::Vip {
                version,
                held,
                is_bypassed,
            } if version == self.desired.version => {
                self.is_bypassed = is_bypassed;
                self.is_off = !held;
                self.inherit(now, held);
            }
            Event::Vip { is_bypassed, .. } => self.is_bypassed = is_bypassed,
            Event::Paused(is_paused) => self.is_paused = is_paused,
            Event::LockDelay(_) if !self.params.keeps(Rule::WaitIsLongestLockDelay) => {}
            Event::LockDelay(others) => self.peers.lock_delay = others.max(self.params.lock_delay),
            Event::Fit(is_fit) => self.is_fit = is_fit,
            Event::Stop => {
                self.stops_at = Some(if self.params.is_managed {
                    now + LINGER
                } else {
                    now
                });
                self.abilities.was_holder = false;
                self.leave();
                // Unless Patroni is changing its leader, no other host will ask for a handover of
                // the VIP. So drop our lease instead of delaying the shutdown for one.
                if matches!(self.seen(), Some(Seen::Own { .. }) | None) {
                    self.state = State::Standby;
                }
            }
        }
    }

    fn record_read(&mut self, now: Timestamp, read: Read, seen: Seen) {
        if !read.is_confirmation {
            if self.seen() != Some(&seen) {
                self.requests.hurry();
            }
            // This read may be stale, so it must not grant or extend a lease. It has two safe uses:
            //
            // - If it shows another leader, this host gives up the VIP.
            // - If it shows this host as the new leader, it counts towards the waiting period
            //   before this host adds the VIP.
            let may_wait = self.params.is_managed && self.lease().is_none() && !self.inherits;
            match seen {
                Seen::Other(_) => {}
                Seen::Own { .. } if may_wait => {}
                Seen::Own { .. } | Seen::Vacant | Seen::Unlocked { .. } => return,
            }
        }
        // If the previous read was more than 4 s ago (the default lock-delay), start a new series
        // of reads, and do not resume an expired lease. During the gap, the store may have been
        // restored, or a host that this one has never heard of may have led.
        if self
            .seen
            .as_ref()
            .is_none_or(|(last, _)| *last + LOCK_DELAY < now)
        {
            (self.peers.reads_since, self.has_run_out) = (now, false);
        }
        self.see(now, read, &seen);
        (self.seen, self.has_run_out) = (Some((read.sent, seen)), false);
    }

    fn see(&mut self, now: Timestamp, read: Read, seen: &Seen) {
        let sent = read.sent;
        match (seen, &mut self.state) {
            (Seen::Other(_), _) => {
                self.abilities.was_holder = false;
                self.leave();
            }
            (Seen::Own { .. }, State::Holding(tenure)) => {
                (tenure.is_up, tenure.requester) = (true, None);
                self.extend_lease(now, sent);
            }
            (Seen::Own { index }, _) => self.wait_with(now, read, Some(*index)),
            // Extending the lease is safe although Patroni has no leader. In that state, no other
            // host adds the VIP until this host reports that it has given it up.
            (Seen::Vacant, State::Holding(_)) => self.extend_lease(now, sent),
            (Seen::Vacant, _)
                if self.params.is_managed && (self.inherits || self.abilities.was_holder) =>
            {
                self.wait_with(now, read, None);
            }
            (Seen::Unlocked { is_primary }, State::Holding(tenure)) => {
                tenure.is_up = *is_primary;
                if !self.params.keeps(Rule::UnlockedExtendsNothing) {
                    self.extend_lease(now, sent);
                }
            }
            (Seen::Vacant | Seen::Unlocked { .. }, State::Waiting(_)) => {
                self.state = State::Standby
            }
            (Seen::Vacant | Seen::Unlocked { .. }, State::Standby | State::Leaving(_)) => {}
        }
    }

    /// Begins or continues the wait that must pass before this host may add the VIP. Called after a
    /// read that shows this host as the leader, or shows no leader key (`index` is `None`).
    fn wait_with(&mut self, now: Timestamp, read: Read, index: Option<u64>) {
        let sent = read.sent;
        if !self.params.is_managed
            || self.inherits
                && index.is_some()
                && !self.params.keeps(Rule::InheritanceAfterConfirmation)
        {
            return self.hold(now, sent);
        }
        self.extend_lease(now, sent);
        if let State::Waiting(wait) = &mut self.state
            && wait.goes_on_with(&self.params, now, read, index)
        {
            return;
        }
        self.last_request_id = self.last_request_id.wrapping_add(1);
        let mut wait = Wait::new(&self.params, now, read, index, self.last_request_id);
        let is_same = |index| {
            self.seen() == Some(&Seen::Own { index })
                || !self.params.keeps(Rule::ResumeNeedsSameIndex)
        };
        wait.resumes = self.has_run_out
            && read.is_confirmation
            && self.params.source == Source::Key
            && index.is_some_and(is_same);
        self.state = State::Waiting(wait);
    }

    /// Returns the start time for this host's new lease, or `None` unless it has finished waiting
    /// to add the VIP.
    fn wait_is_over(&self) -> Option<Timestamp> {
        let State::Waiting(wait) = &self.state else {
            return None;
        };
        if wait.resumes {
            // This host's lease has expired, but Patroni's leader key is unchanged, so it may
            // resume without a new leader's full wait. That takes two reads, the second sent after
            // the first has returned. While the first was in flight, this host may have told its
            // peers that it has no lease, and they may act on that.
            return (wait.key.from <= wait.key.to).then_some(wait.key.to);
        }
        let free_at = self.peers.free_at(wait.span()?, wait.has_key())?;
        // Start the lease at the last consistent read of Patroni's leader key. If the key is
        // missing, another host may have led unnoticed between two reads. In that case, start it
        // when all other hosts were last known to have no lease.
        Some(if wait.has_key() { wait.key.to } else { free_at })
    }

    fn end_wait(&mut self, now: Timestamp) {
        if let Some(from) = self.wait_is_over() {
            self.hold(now, from);
        }
    }

    /// Estimates when this host may add the VIP, or returns `None` if that cannot be predicted. The
    /// estimate is optimistic: if a peer has reported that it has no lease, it is assumed to stay
    /// without one.
    fn end_of(&self, wait: &Wait) -> Option<Timestamp> {
        if wait.resumes {
            return Some(wait.key.from);
        }
        let answers = |until| wait.began <= until;
        self.peers.end(wait.span()?.from, wait.has_key(), |peer| {
            peer.reported.idle.is_some_and(|idle| answers(idle.to))
        })
    }

    fn record_own_patroni(&mut self, now: Timestamp, sent: Timestamp, answer: Option<Answer>) {
        let is_vacant = self.seen() == Some(&Seen::Vacant);
        // In Patroni's maintenance mode (`patronictl pause`), Patroni can be stopped while
        // PostgreSQL keeps running. So if it does not respond in that mode, assume that
        // PostgreSQL's role is unchanged.
        let is_primary = |was| answer.map_or(self.is_paused && was, |answer| answer.is_primary);
        match &mut self.state {
            State::Waiting(wait) if wait.has_key() || is_primary(true) => {
                wait.record_own_patroni(now, sent, answer)
            }
            State::Waiting(_) => (self.state, self.abilities.was_holder) = (State::Standby, false),
            State::Holding(tenure) if is_vacant => tenure.is_up = is_primary(tenure.is_up),
            State::Holding(_) | State::Standby | State::Leaving(_) => {}
        }
    }

    fn extend_by_promises(&mut self, now: Timestamp) {
        let (sent, answer) = self.own_patroni;
        let is_failsafe = self.params.source == Source::Key && self.failsafe_at == Some(sent);
        if let Some(from) = self.peers.promised_at(sent, answer, is_failsafe) {
            self.extend_lease(now, from);
        }
    }

    /// After a daemon restart, continues the previous process's lease without a wait, provided that
    /// the VIP is still up. `held` is what the kernel reports about that.
    ///
    /// The kernel is asked only after this process has got a response that entitles it to a lease.
    /// The kernel removes or blocks a VIP when its lease ends. So if the VIP is still up, the old
    /// lease was still valid when that response arrived, and no other host can have had the VIP in
    /// between.
    fn inherit(&mut self, now: Timestamp, held: bool) {
        self.inherits &= held;
        if let Some(from) = self.inherits_from.take().filter(|_| self.inherits) {
            self.hold(now, from);
        }
    }

    fn handle_handover_request(&mut self, requester: Requester) {
        match &mut self.state {
            // The requester is asking again for a handover that was already granted. Our reply was
            // probably lost, so resend it.
            _ if self.handed_to == Some(requester) => self.actions.push(Action::Give(requester)),
            State::Holding(tenure) => {
                tenure.requester = Some(requester);
                self.requests.hurry();
            }
            State::Leaving(_) => self.requester = Some(requester),
            State::Standby | State::Waiting(_) => {}
        }
    }

    fn handle_handover(&mut self, now: Timestamp, request_id: u128) {
        if let State::Waiting(wait) = &self.state
            && let Some(confirmed) = wait.confirmed.filter(|_| wait.has_key())
            && (wait.request_id == request_id || !self.params.keeps(Rule::ReplyEchoesRequest))
        {
            let is_earlier = self
                .params
                .keeps(Rule::HandoverCountsFromEarlierConfirmation);
            self.hold(now, if is_earlier { confirmed } else { now });
        }
    }

    /// Starts a lease that counts from `sent`, unless that lease would already have expired.
    fn hold(&mut self, now: Timestamp, sent: Timestamp) {
        let lease = self.lease_from(now, sent);
        if lease.is_live(now) {
            let (is_up, requester) = (true, None);
            self.state = State::Holding(Tenure {
                lease,
                is_up,
                requester,
            });
            self.inherits = false;
        }
    }

    fn extend_lease(&mut self, now: Timestamp, sent: Timestamp) {
        let lease = self.lease_from(now, sent);
        if let State::Holding(tenure) = &mut self.state {
            // Always use the newer lease, even if it ends earlier, as when a 1 s lease replaces a
            // long one. Little is lost, because the kernel removes the VIP seconds before a long
            // lease ends anyway.
            if lease.confirmed_at() > tenure.lease.confirmed_at() && lease.is_live(now) {
                tenure.lease = lease;
            }
        } else if self.inherits && self.inherits_from.is_none() {
            self.inherits_from = Some(sent);
            // A new version of the desired state makes the VIP task read the kernel's state again.
            self.desired.version += 1;
        }
    }

    fn lease_from(&self, now: Timestamp, sent: Timestamp) -> Lease {
        let from = if self.params.keeps(Rule::LeaseCountsFromRequest) {
            sent
        } else {
            now
        };
        match self.abilities.may_be_short && self.peers.need_short_lease(from) {
            true => Lease::new(FollowerParams::of_short_lease(), from),
            false => Lease::new(self.params.of_long_lease(self.has_fence), from),
        }
    }

    fn leave(&mut self) {
        (self.inherits, self.has_run_out) = (false, false);
        match &self.state {
            State::Holding(tenure) => {
                self.requester = tenure.requester;
                self.state = State::Leaving(tenure.lease);
            }
            State::Waiting(_) => self.state = State::Standby,
            State::Standby | State::Leaving(_) => {}
        }
    }

    fn step_down(&mut self, now: Timestamp) {
        // Grant a peer's request for the VIP if this host no longer needs it. Also grant it if the
        // local Patroni has stopped responding and is our only way to learn who leads, because we
        // would then never hear of a new leader.
        //
        // An unreachable store is not reason enough. The request may be outdated, and the VIP would
        // then be down until the store is back.
        let is_patroni_silent = self.params.source == Source::Patroni && self.late_at() <= now;
        if let State::Holding(tenure) = &self.state
            && tenure.requester.is_some()
            && (!tenure.is_up || is_patroni_silent)
        {
            self.leave();
        }
    }

    fn hand_over(&mut self) {
        let is_off = self.is_off || !self.params.keeps(Rule::HandoverAfterVipRemoved);
        if matches!(self.state, State::Leaving(_))
            && is_off
            && let Some(requester) = self.requester.take()
        {
            if self.params.keeps(Rule::HandoverToOneRequest) {
                self.state = State::Standby;
            }
            self.abilities.was_holder = false;
            // Pass the lease to the next leader, unless another program has also added the VIP on
            // this host. A host that is handed the lease adds the VIP at once, which would put it
            // on two hosts. Without a handover, the next leader waits and pings the VIP first, and
            // so notices that the VIP is still here.
            self.handed_to = Some(requester).filter(|_| !self.is_bypassed);
            self.actions.extend(self.handed_to.map(Action::Give));
        }
    }

    fn update_desired_state(&mut self) {
        let target = match &self.state {
            State::Holding(tenure) if self.is_up() => VipTarget::HeldUntil(tenure.lease),
            _ if self.inherits => VipTarget::Kept,
            State::Holding(_) | State::Standby | State::Waiting(_) | State::Leaving(_) => {
                VipTarget::Absent
            }
        };
        if core::mem::discriminant(&target) != core::mem::discriminant(&self.desired.target) {
            self.desired.version += 1;
            self.is_off = false;
        }
        self.desired.target = target;
        if let Some(long) = self.lease().filter(|lease| !lease.params().is_fenced()) {
            self.peers.long_until = self
                .peers
                .long_until
                .max(long.confirmed_at() + self.params.lock_delay);
        }
    }

    fn own(&self, now: Timestamp) -> Own {
        let (requested_at, answer) = self.own_patroni;
        let (reported_at, leads) = match &self.seen {
            Some((sent, seen)) if *sent + self.params.active_read_interval() >= requested_at => {
                (*sent, matches!(seen, Seen::Own { .. }))
            }
            Some(_) | None => (
                requested_at,
                answer.is_some_and(|answer| answer.confirms_leader()),
            ),
        };
        let is_off = self.is_off || !self.params.keeps(Rule::IdleAfterVipRemoved);
        Own {
            leads: leads && now < reported_at + self.params.lock_delay && self.stops_at.is_none(),
            has_lease: self.lease().is_some(),
            is_idle: matches!(self.state, State::Standby) && !self.inherits && is_off,
            has_fence: self.has_fence && self.abilities.may_be_short && self.stops_at.is_none(),
        }
    }

    /// Returns whether the lease was last extended by the other members' responses, rather than by
    /// a read of Patroni's leader. They can extend it by all promising not to take the VIP, or by
    /// all denying that they lead.
    fn relies_on_promises(&self) -> bool {
        let read_at = self.seen.as_ref().map(|(sent, _)| *sent);
        read_at < self.lease().map(Lease::confirmed_at)
    }

    fn probes_network(&self) -> bool {
        self.abilities.probes_network && self.params.keeps(Rule::VipIsProbed)
    }

    const fn is_up(&self) -> bool {
        self.is_fit && matches!(self.state, State::Holding(Tenure { is_up: true, .. }))
    }
}
