//! Pure: the machine of a follower. The argument for its rules is in the parent module.

mod requests;
mod wait;

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use self::requests::{REPEAT, Requests};
use self::wait::Wait;
use super::patroni::{Answer, Seen};
use super::rules::Rule;
use super::terms::Terms;
use crate::election::lease::Lease;
use crate::election::target::{VipOrder, VipTarget};
use crate::election::time::Timestamp;

/// How late a read must be before the members are asked.
const LATE: Duration = Duration::from_millis(500);

/// How long a process that is stopped between two leaders stays, to hand over to the next one.
const LINGER: Duration = Duration::from_secs(2);

/// A follower that asks for the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asker {
    pub address: SocketAddr,
    /// The random number that the answer repeats.
    pub question: u128,
}

/// What has happened. `sent` is the `now` of the step that has asked for a request, and `None` in place of an answer
/// means that there was none in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    DeadlineReached,
    /// The end of [`Action::Read`].
    Read {
        sent: Timestamp,
        seen: Option<Seen>,
    },
    /// The end of [`Action::AskPatroni`].
    Patroni {
        sent: Timestamp,
        answer: Option<Answer>,
    },
    /// The end of [`Action::AskMembers`]. `own` is `None`, too, if the members are not known.
    Members {
        sent: Timestamp,
        own: Option<Answer>,
        others: Vec<Option<Answer>>,
    },
    /// The key may have changed.
    Hint,
    /// Another follower has given the address up.
    Notice,
    /// Another follower asks for the lease.
    Asked(Asker),
    /// Another follower has handed its lease to this question.
    Given(u128),
    /// What the kernel has said in answer to the order with this version.
    Vip {
        version: u64,
        held: bool,
    },
    /// Whether Patroni is in pause.
    Paused(bool),
    /// The longest lock-delay of the other followers.
    LockDelay(Duration),
    /// Whether this host's probe lets it have the address.
    Fit(bool),
    Stop,
}

/// What the driver has to do. Each request ends with exactly one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read who leads.
    Read,
    /// Ask this host's Patroni for `/leader`.
    AskPatroni,
    /// Ask every member's Patroni for `/leader`.
    AskMembers,
    /// Ask the other followers for the lease, with this question.
    Ask(u128),
    /// Tell this follower that the lease is its own.
    Give(Asker),
    /// Tell the other followers that the address is given up.
    Notify,
}

/// Where a follower stands, as operators see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Standby,
    /// This host leads, and waits until this instant. `None` while its own Patroni does not agree.
    Waiting(Option<Timestamp>),
    /// This host is to have the address. `on_word` says whether only the members' word prolongs its lease.
    Holding {
        lease: Lease,
        on_word: bool,
    },
    Stopped,
}

#[derive(Debug)]
enum State {
    Standby,
    Waiting(Wait),
    Holding(Tenure),
    /// The lease is not prolonged any more, and is only there to be handed over.
    Leaving(Lease),
}

#[derive(Debug)]
struct Tenure {
    lease: Lease,
    /// Whether the address is up: this host leads, or nobody does and it is still the primary.
    is_up: bool,
    /// The follower that has asked since this host was last seen to lead.
    asker: Option<Asker>,
}

/// One follower.
#[derive(Debug)]
pub struct Machine {
    terms: Terms,
    state: State,
    requests: Requests,
    /// The newest answered read, and when it was sent.
    seen: Option<(Timestamp, Seen)>,
    order: VipOrder,
    /// Whether the kernel has said, in answer to this order, that the address is off.
    is_off: bool,
    /// Whether the last process may have left its address, and with it a lease.
    inherits: bool,
    /// Who waits for the lease that is being left, and who has got the last one.
    asker: Option<Asker>,
    given_to: Option<Asker>,
    last_question: u128,
    longest_lock_delay: Duration,
    alert_until: Timestamp,
    is_paused: bool,
    is_fit: bool,
    /// When the process ends, once it was asked to.
    stops_at: Option<Timestamp>,
    actions: Vec<Action>,
}

impl Machine {
    /// Returns a follower that knows nothing. Nobody must be able to guess `random`.
    pub fn new(terms: Terms, random: u128) -> Self {
        Self {
            terms,
            state: State::Standby,
            requests: Requests::default(),
            seen: None,
            order: VipOrder::first(VipTarget::Kept),
            is_off: false,
            inherits: true,
            asker: None,
            given_to: None,
            last_question: random,
            longest_lock_delay: terms.lock_delay,
            alert_until: Timestamp::ZERO,
            is_paused: false,
            is_fit: true,
            stops_at: None,
            actions: Vec::new(),
        }
    }

    /// Handles an event. The lease is compared with the clock first, because the process may have been frozen.
    pub fn step(&mut self, now: Timestamp, event: Event) -> Vec<Action> {
        let has_ended = self.lease().is_some_and(|lease| !lease.is_live(now));
        if has_ended && self.terms.keeps(Rule::OnlyLiveLeaseIsProlonged) {
            self.state = State::Standby;
        }
        let was_up = self.is_up();
        self.handle(now, event);
        if let State::Waiting(wait) = &self.state
            && let Some(proven) = wait.is_over(self.wait())
        {
            self.hold(now, proven);
        }
        if was_up && !self.is_up() {
            self.actions.push(Action::Notify);
        }
        self.update_order();
        self.hand_over();
        self.send_what_is_due(now);
        core::mem::take(&mut self.actions)
    }

    /// Returns what should be true of the address.
    pub const fn vip_order(&self) -> VipOrder {
        self.order
    }

    /// Returns when to call [`step`](Self::step) again without an event.
    pub fn deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let read = self.requests.read_at(&self.terms, self.pace(now));
        let read = read.filter(|_| self.stops_at.is_none());
        let ask = match &self.state {
            State::Waiting(wait) if self.may_ask(now, wait) => Some(wait.ask_at),
            State::Waiting(_) | State::Standby | State::Holding(_) | State::Leaving(_) => None,
        };
        let stop = self.stops_at.filter(|at| *at > now);
        let end = self.lease().map(Lease::end).filter(|at| *at > now);
        let others = self.requests.of_patroni_at(&self.terms, self.wants(now));
        [read, ask, stop, end, others].into_iter().flatten().min()
    }

    pub fn position(&self, now: Timestamp) -> Position {
        let lingers = |at| now < at && matches!(self.state, State::Leaving(_));
        match &self.state {
            _ if self.stops_at.is_some_and(|at| !lingers(at)) => Position::Stopped,
            State::Waiting(wait) => Position::Waiting(wait.end(self.wait())),
            State::Holding(Tenure { lease, .. }) if self.is_up() => Position::Holding {
                lease: *lease,
                on_word: self
                    .seen
                    .as_ref()
                    .is_some_and(|(sent, _)| *sent < lease.confirmed_at()),
            },
            State::Standby | State::Holding(_) | State::Leaving(_) => Position::Standby,
        }
    }

    pub const fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Returns what the newest read has shown.
    pub fn seen(&self) -> Option<&Seen> {
        self.seen.as_ref().map(|(_, seen)| seen)
    }

    /// Returns this host's lease, also if its address is off.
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
                self.requests.read_ended();
                let is_newest = self.seen.as_ref().is_none_or(|(last, _)| *last <= sent);
                if let Some(seen) = seen.filter(|_| is_newest && self.stops_at.is_none()) {
                    self.see(now, sent, &seen);
                    self.seen = Some((sent, seen));
                }
            }
            Event::Patroni { sent, answer } => {
                self.requests.patroni.is_open = false;
                self.hear_own_patroni(now, sent, answer);
            }
            Event::Members { sent, own, others } => {
                self.requests.members.is_open = false;
                let lax = !self.terms.keeps(Rule::EveryMemberDenies);
                let denies = |other: &Option<Answer>| other.map_or(lax, |it| it.says_no());
                // A member that says 503 has not begun its wait, so that ends more than D after this question.
                if own.is_some_and(|it| it.says_yes()) && others.iter().all(denies) {
                    self.prolong(now, sent);
                }
            }
            Event::Hint => self.requests.hurry(),
            Event::Notice => {
                self.alert_until = now + self.terms.lock_delay;
                self.requests.hurry();
            }
            Event::Asked(asker) => self.be_asked(asker),
            Event::Given(question) => self.be_given(now, question),
            Event::Vip { version, held } if version == self.order.version => {
                self.is_off = !held;
                self.inherit(now, held);
            }
            Event::Vip { .. } => {}
            Event::Paused(is_paused) => self.is_paused = is_paused,
            Event::LockDelay(others) => self.longest_lock_delay = others.max(self.terms.lock_delay),
            Event::Fit(is_fit) => self.is_fit = is_fit,
            Event::Stop => {
                let leads = matches!(self.seen(), Some(Seen::Own { .. })) || !self.terms.is_managed;
                self.stops_at = Some(if leads { now } else { now + LINGER });
                self.leave();
            }
        }
    }

    fn see(&mut self, now: Timestamp, sent: Timestamp, seen: &Seen) {
        match (seen, &mut self.state) {
            (Seen::Other(_), _) => self.leave(),
            (Seen::Own { .. }, State::Holding(tenure)) => {
                (tenure.is_up, tenure.asker) = (true, None);
                self.prolong(now, sent);
            }
            (Seen::Own { index }, _) => self.wait_with(now, sent, *index),
            // No wait is under way while there is no key.
            (Seen::Vacant, State::Holding(_)) => self.prolong(now, sent),
            (Seen::Unlocked { is_primary }, State::Holding(tenure)) => {
                tenure.is_up = *is_primary;
                if !self.terms.keeps(Rule::UnlockedProlongsNothing) {
                    self.prolong(now, sent);
                }
            }
            (Seen::Vacant | Seen::Unlocked { .. }, State::Waiting(_)) => {
                self.state = State::Standby
            }
            (Seen::Vacant | Seen::Unlocked { .. }, State::Standby | State::Leaving(_)) => {}
        }
    }

    /// Begins or continues a wait with a proof.
    fn wait_with(&mut self, now: Timestamp, sent: Timestamp, index: u64) {
        if !self.terms.is_managed {
            return self.hold(now, sent);
        }
        if let State::Waiting(wait) = &mut self.state
            && wait.goes_on_with(&self.terms, now, sent, index)
        {
            return;
        }
        self.last_question = self.last_question.wrapping_add(1);
        self.state = State::Waiting(Wait::new(&self.terms, now, sent, index, self.last_question));
        if self.inherits && !self.terms.keeps(Rule::InheritanceAfterProof) {
            self.hold(now, sent);
        } else if self.inherits {
            // Another version makes the VIP task look at the kernel again.
            self.order.version += 1;
        }
    }

    fn hear_own_patroni(&mut self, now: Timestamp, sent: Timestamp, answer: Option<Answer>) {
        let is_vacant = self.seen() == Some(&Seen::Vacant);
        match &mut self.state {
            State::Waiting(wait) => wait.hear_own_patroni(now, sent, answer),
            // In pause, Patroni may be stopped while its PostgreSQL goes on.
            State::Holding(tenure) if is_vacant => {
                tenure.is_up = answer.map_or(self.is_paused && tenure.is_up, |it| it.is_primary);
            }
            State::Holding(_) | State::Standby | State::Leaving(_) => {}
        }
    }

    /// The kernel removes an address before its lease ends. So if it is still there after a proof, that lease has lasted
    /// until then, as one does that is handed over.
    fn inherit(&mut self, now: Timestamp, held: bool) {
        self.inherits &= held;
        if let (true, State::Waiting(wait)) = (self.inherits, &self.state) {
            self.hold(now, wait.proven);
            self.inherits = false;
        }
    }

    fn be_asked(&mut self, asker: Asker) {
        match &mut self.state {
            // The answer may have been lost.
            _ if self.given_to == Some(asker) => self.actions.push(Action::Give(asker)),
            State::Holding(tenure) => {
                tenure.asker = Some(asker);
                self.requests.hurry();
            }
            State::Leaving(_) => self.asker = Some(asker),
            State::Standby | State::Waiting(_) => {}
        }
    }

    fn be_given(&mut self, now: Timestamp, question: u128) {
        if let State::Waiting(wait) = &self.state
            && (wait.question == question || !self.terms.keeps(Rule::AnswerRepeatsQuestion))
        {
            let is_earlier = self.terms.keeps(Rule::HandoverCountsFromEarlierProof);
            self.hold(now, if is_earlier { wait.proven } else { now });
        }
    }

    /// Starts a lease from a proof that was sent at `sent`, unless it would have ended already.
    fn hold(&mut self, now: Timestamp, sent: Timestamp) {
        let lease = self.lease_from(now, sent);
        if lease.is_live(now) {
            let (is_up, asker) = (true, None);
            self.state = State::Holding(Tenure {
                lease,
                is_up,
                asker,
            });
            self.inherits = false;
        }
    }

    fn prolong(&mut self, now: Timestamp, sent: Timestamp) {
        let lease = self.lease_from(now, sent);
        if let State::Holding(tenure) = &mut self.state
            && lease.end() > tenure.lease.end()
        {
            tenure.lease = lease;
        }
    }

    fn lease_from(&self, now: Timestamp, sent: Timestamp) -> Lease {
        let from_request = self.terms.keeps(Rule::LeaseCountsFromRequest);
        Lease::new(self.terms.of_lease(), if from_request { sent } else { now })
    }

    fn leave(&mut self) {
        self.inherits = false;
        match &self.state {
            State::Holding(tenure) => {
                self.asker = tenure.asker;
                self.state = State::Leaving(tenure.lease);
            }
            State::Waiting(_) => self.state = State::Standby,
            State::Standby | State::Leaving(_) => {}
        }
    }

    fn hand_over(&mut self) {
        // The asker knows of its lock before this host's Patroni does.
        if matches!(&self.state, State::Holding(it) if !it.is_up && it.asker.is_some()) {
            self.leave();
        }
        let is_off = self.is_off || !self.terms.keeps(Rule::HandoverAfterAddressOff);
        if matches!(self.state, State::Leaving(_))
            && is_off
            && let Some(asker) = self.asker.take()
        {
            if self.terms.keeps(Rule::HandoverToOneQuestion) {
                self.state = State::Standby;
            }
            self.given_to = Some(asker);
            self.actions.push(Action::Give(asker));
        }
    }

    fn update_order(&mut self) {
        let target = match &self.state {
            State::Holding(tenure) if self.is_up() => VipTarget::HeldUntil(tenure.lease),
            _ if self.inherits => VipTarget::Kept,
            State::Holding(_) | State::Standby | State::Waiting(_) | State::Leaving(_) => {
                VipTarget::Absent
            }
        };
        if core::mem::discriminant(&target) != core::mem::discriminant(&self.order.target) {
            self.order.version += 1;
            self.is_off = false;
        }
        self.order.target = target;
    }

    fn send_what_is_due(&mut self, now: Timestamp) {
        if self.stops_at.is_some() {
            return;
        }
        let (pace, wants) = (self.pace(now), self.wants(now));
        let due = self.requests.take_due(now, &self.terms, pace, wants);
        self.actions.extend(due);
        let may_ask = matches!(&self.state, State::Waiting(wait) if self.may_ask(now, wait));
        if let (true, State::Waiting(wait)) = (may_ask, &mut self.state)
            && wait.ask_at <= now
        {
            wait.ask_at = now + REPEAT;
            self.actions.push(Action::Ask(wait.question));
        }
    }

    /// Returns from when on this host's Patroni, and all members, are to be asked.
    fn wants(&self, now: Timestamp) -> [Option<Timestamp>; 2] {
        match (&self.state, &self.seen) {
            (State::Waiting(wait), _) if wait.needs_own_patroni() => [Some(now), None],
            (State::Holding(_), Some((sent, seen))) => {
                let is_silent_at = *sent + self.terms.often() + LATE;
                [(*seen == Seen::Vacant).then_some(now), Some(is_silent_at)]
            }
            (_, _) => [None, None],
        }
    }

    fn pace(&self, now: Timestamp) -> Duration {
        match self.state {
            State::Standby if !self.inherits => self.terms.seldom(now < self.alert_until),
            State::Standby | State::Waiting(_) | State::Holding(_) | State::Leaving(_) => {
                self.terms.often()
            }
        }
    }

    /// Returns whether a lease that is handed over now would be of any use.
    fn may_ask(&self, now: Timestamp, wait: &Wait) -> bool {
        Lease::new(self.terms.of_lease(), wait.proven).is_live(now)
    }

    fn wait(&self) -> Duration {
        match self.terms.keeps(Rule::WaitIsLongestLockDelay) {
            true => self.longest_lock_delay,
            false => self.terms.lock_delay,
        }
    }

    const fn is_up(&self) -> bool {
        self.is_fit && matches!(self.state, State::Holding(Tenure { is_up: true, .. }))
    }
}
