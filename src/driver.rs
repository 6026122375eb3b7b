//! Driver: runs the election of one group.
//!
//! There is one task for each group, spawned by `daemon`. The task waits for the next event: a
//! deadline, the result of a call, a report about the address, a message from another host, news
//! about this host's health, or the request to stop. It passes the event to the group's [`Machine`]
//! and carries out the actions that the machine returns. No other code logs or publishes the
//! machine's transitions. The task ends when the machine has stopped. It is cancel safe: when it is
//! dropped, it abandons its requests, and the VIP task removes the address.

mod actions;
pub(crate) mod journal;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use vip_base::clock::Clock;
use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::machine::removed::removed_addresses;
use vip_core::election::machine::{Action, DeadlineReason, Event, Machine, Observation, Params};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::{GroupId, Reachability};
use vip_core::election::session::SessionId;
use vip_core::election::status::{Occupant, Outcome, Phase, Status};
use vip_core::election::target::{VipOrder, VipReport, VipTarget};
use vip_core::election::time::Timestamp;
use vip_store::Store;

pub(crate) use self::actions::Probes;
pub use self::actions::SessionRecorder;
use self::actions::{ActionRunner, next_answer, next_known};
use crate::peers::{Heard, News, Peers, UNKNOWN_LEADER};
use crate::status::snapshot::{EventSummary, NOTICE_INTERVAL, Snapshot};
use crate::system::keepalived;

/// How many calls in a row are answered without a wait. One may follow from another, but not for ever.
const KNOWN_AT_ONCE: usize = 4;

/// Everything that a driver works with.
#[derive(Debug)]
pub struct Environment<S, C, M, O> {
    /// Carries out the calls.
    pub store: Arc<S>,
    /// Tells the time.
    pub clock: C,
    /// Keeps the notes.
    pub memory: M,
    /// The connection to the VIP task. It is there exactly when the group has the terms of a
    /// managed address.
    pub link: Option<Link>,
    /// The other hosts.
    pub peers: O,
    /// The health of this host. If the sender is dropped, the last value stays valid.
    pub health: watch::Receiver<Health>,
    /// The request to give up the lock and stop. If the sender is dropped, that counts as this
    /// request, too.
    pub stop: oneshot::Receiver<()>,
    /// The published state of the group. Receivers are not woken if nothing has changed except that
    /// a lease was prolonged.
    pub snapshot_tx: watch::Sender<Snapshot>,
    /// The groups of a process take turns to give up their locks: each needs a permit for that.
    pub turns: Arc<Semaphore>,
}

/// The driver's side of the connection to the VIP task.
#[derive(Debug)]
pub struct Link {
    /// What the machine wants to be true of the address.
    pub orders: watch::Sender<VipOrder>,
    /// What is true of the address, as the kernel reports it.
    pub reports: watch::Receiver<Option<VipReport>>,
}

/// Runs a group until it has stopped.
///
/// Without `probes`, the group never checks whether another machine has its VIPs.
pub fn run<S: Store, C: Clock, M: SessionRecorder, O: Peers>(
    group: &str,
    mut params: Params,
    seed: u64,
    world: Environment<S, C, M, O>,
    probes: Option<Box<dyn Probes>>,
) -> impl Future<Output = Outcome> + Send + use<S, C, M, O> {
    params.options.probes &= probes.is_some();
    params.options.asks_before_adding &= probes.is_some();
    params.options.new_address_check = probes.as_ref().map(|probes| probes.new_address_check());
    let Environment {
        store,
        clock,
        memory,
        link,
        peers,
        health,
        stop,
        snapshot_tx: snapshot,
        turns,
    } = world;
    let (pacing, group_id) = (Arc::clone(&params.pacing), params.group);
    let (machine, actions) = Machine::start(params, clock.now(), seed);

    let mut runner = ActionRunner::new(group, store, memory, peers, probes);
    runner.carry_out(&machine, actions);
    runner.write_note();
    let mut driver = Driver {
        machine,
        runner,
        clock,
        link,
        health,
        stop,
        stopping: false,
        notice_ends: None,
        has_withdrawn: false,
        pacing,
        published_at: Timestamp::ZERO,
        found_without_store: None,
        group_id,
        store_notice_due: Timestamp::ZERO,
        countdown: journal::Countdown::default(),
        snapshot_tx: snapshot,
        turns,
        turn: None,
        claims: None,
    };
    // The future of an async function would hold its arguments twice. An async block does not.
    async move { driver.run().await }
}

/// The machine of one group, and the sources of its events.
struct Driver<S, C, M, O> {
    machine: Machine,
    runner: ActionRunner<S, M, O>,
    clock: C,
    link: Option<Link>,
    health: watch::Receiver<Health>,
    stop: oneshot::Receiver<()>,
    /// Whether the request to stop has come.
    stopping: bool,
    /// When the machine gets that request at the latest, if it is held back: see [`Pacing::stop_notice`].
    notice_ends: Option<Timestamp>,
    /// Whether the machine knows that it will get it.
    has_withdrawn: bool,
    pacing: Arc<Pacing>,
    published_at: Timestamp,
    /// Whether the address has last answered while the store did not say who leads.
    found_without_store: Option<Reachability>,
    group_id: GroupId,
    /// The earliest time for the next notice that the store does not answer this leader.
    store_notice_due: Timestamp,
    countdown: journal::Countdown,
    snapshot_tx: watch::Sender<Snapshot>,
    turns: Arc<Semaphore>,
    turn: Option<HandoverPermit>,
    /// The machines that claim an address, while this host would give way to them.
    claims: Option<mpsc::Receiver<Occupant>>,
}

/// What a step of the machine has led to.
#[derive(PartialEq, Eq)]
enum Effect {
    /// No request, and no other order for the address, except that its lease may end later.
    OnlyDatagrams,
    More,
}

/// The permit to give up the lock.
enum HandoverPermit {
    /// It stays in the queue while other events come.
    Awaited(BoxFuture<'static, Result<OwnedSemaphorePermit, AcquireError>>),
    Taken(
        #[expect(dead_code, reason = "other groups wait for its end")] Option<OwnedSemaphorePermit>,
    ),
}

impl<S: Store, C: Clock, M: SessionRecorder, O: Peers> Driver<S, C, M, O> {
    fn note_checks(&self) {
        let passes = *self.health.borrow() == Health::Good;
        self.snapshot_tx.send_if_modified(|snapshot| {
            snapshot.passes_checks = passes;
            false
        });
    }

    async fn run(&mut self) -> Outcome {
        self.snapshot_tx.send_if_modified(|snapshot| {
            snapshot.loop_interval = self.pacing.loop_interval;
            false
        });
        self.note_checks();
        self.publish(EventSummary::default(), self.machine.status());
        loop {
            let stopped = if let Phase::Stopped(outcome) = &self.snapshot_tx.borrow().status.phase {
                Some(outcome.clone())
            } else {
                None
            };
            if let Some(outcome) = stopped {
                // The process may exit when this returns, so all notes must have been written.
                while self.runner.notes.next().await.is_some() {}
                return outcome;
            }
            // If the machine had a bug and always wanted to be called again at once, this loop
            // would leave no time for other tasks.
            tokio::task::consume_budget().await;
            let is_over =
                |at: &mut _| self.clock.now() >= *at || !self.machine.backs_quick_leader();
            if self.notice_ends.take_if(is_over).is_some() {
                self.turn(None, Some(Event::Stop));
                continue;
            }
            if self.notice_ends.is_some() && !std::mem::replace(&mut self.has_withdrawn, true) {
                self.turn(None, Some(Event::Withdraw));
                continue;
            }
            if self.machine.only_vouches() && !self.stopping {
                self.runner.peers.give_proxy();
            }

            let deadline = self.machine.deadline();
            let is_reported = self.is_silence_reported(deadline);
            let asleep_at = self.clock.now();
            let wake_at = match is_reported {
                true => self.machine.deadline_while_heard(),
                false => deadline,
            };
            let event = self.next_event(wake_at.map(|(at, _)| at)).await;
            if matches!(event, Some(Event::Health(_))) {
                self.note_checks();
            }
            // The machine learns of a promise in its name before it decides anything.
            if self.runner.peers.take_proxy_back() {
                let at = self.runner.peers.vouched_at();
                let at = at.unwrap_or_else(|| self.clock.now());
                self.machine.observe(Observation::Vouched { at });
            }
            if is_reported && self.runner.peers.has_listened_since(asleep_at) {
                let until = self.clock.now();
                self.machine.observe(Observation::Listened { until });
            }
            self.turn(deadline.map(|(at, _)| at), event);
        }
    }

    /// Returns whether the machine only has to be called by then because its leader may be silent, and the
    /// process's socket tells when that is so. Thousands of groups would otherwise look several times a second.
    fn is_silence_reported(&self, deadline: Option<(Timestamp, DeadlineReason)>) -> bool {
        let is_for_silence = matches!(deadline, Some((_, DeadlineReason::Silence)));
        let leader = self.machine.listens_to().filter(|_| is_for_silence);
        leader.is_some_and(|leader| self.runner.peers.reports_silence_of(leader))
    }

    /// Waits for an event, but not longer than until the deadline or the next pulse. Returns `None`
    /// if there is no event by then.
    async fn next_event(&mut self, deadline: Option<Timestamp>) -> Option<Event> {
        let now = self.clock.now();
        let pulse = now + self.pacing.loop_interval;

        let wake_at = [deadline, self.notice_ends].into_iter().flatten();
        // A deadline may be long past when the machine names it, which is no pause.
        let wake_at = wake_at.fold(pulse, Timestamp::min).max(now);
        let event = self.event_before(wake_at).await;
        self.snapshot_tx.send_if_modified(|snapshot| {
            snapshot.pauses.record(wake_at, self.clock.now());
            false
        });
        event
    }

    async fn event_before(&mut self, wake_at: Timestamp) -> Option<Event> {
        let listens_to = self.machine.listens_to().cloned();
        tokio::select! {
            // The order matters: an answer that has arrived together with the deadline counts.
            biased;
            _ = &mut self.stop, if !self.stopping => {
                self.stopping = true;
                self.give_notice()
            }
            Some((op, (kept, failure))) = self.runner.notes.next() => {
                self.runner.noted(failure);
                Some(Event::Remembered { op, kept })
            }
            Some(rival) = async { self.claims.as_mut()?.recv().await } => Some(Event::Probed(Some(rival))),
            report = next_report(self.link.as_mut()) => Some(Event::Vip(report)),
            () = next_turn(&mut self.turn), if self.machine.wants_turn() => Some(Event::Turn),
            (op, result) = next_known(&mut self.runner.known) => Some(Event::Completed { op, result }),
            Some((op, took, result)) = self.runner.calls.next() => {
                if let Some((timed, took)) = took {
                    self.snapshot_tx.send_if_modified(|snapshot| {
                        snapshot.record_duration(timed, took);
                        false
                    });
                }
                Some(Event::Completed { op, result })
            }
            health = next_health(&mut self.health) => Some(Event::Health(health)),
            news = self.runner.peers.news(listens_to) => match news {
                News::Heard(heard) => Some(heard.into()),
                News::Silence => None,
                News::Moved(contact) => Some(Event::Moved(contact)),
                News::Reachability { leader, found } => Some(self.record_finding(leader, found)),
                News::Vouched(answers) => Some(Event::Vouched(answers)),
            },
            found = next_answer(&mut self.runner.neighbours) => Some(Event::Neighbours(found)),
            found = next_answer(&mut self.runner.probe) => Some(found),
            found = next_answer(&mut self.runner.new_address_probe) => Some(found),
            () = self.clock.sleep_until(wake_at) => None,
        }
    }

    /// Holds the request to stop back until it is known that the leader needs no notice, or none any more.
    /// Returns the leader's newest heartbeat, which tells that: the group may have slept through many.
    fn give_notice(&mut self) -> Option<Event> {
        let Some(notice) = self.pacing.stop_notice else {
            return Some(Event::Stop);
        };
        self.runner.peers.give_notice();
        self.notice_ends = Some(self.clock.now() + notice);
        let leader = self.machine.listens_to()?;
        self.runner.peers.unheard(leader).map(Event::from)
    }

    /// Handles an event, or the deadline if it is due and there is no event.
    fn turn(&mut self, deadline: Option<Timestamp>, event: Option<Event>) {
        // The time is read after the wait, so that it includes any time for which this process was
        // frozen. The machine compares it with the lease before it returns any action.
        let now = self.clock.now();
        let due = deadline.filter(|at| *at <= now);
        if due.is_some()
            && let Some(leader) = self.machine.listens_to()
            && let Some(heard) = self.runner.peers.unheard(leader)
        {
            // The machine gets this heartbeat before it concludes anything from the leader's
            // silence.
            self.step(now, heard.into());
            if event.is_none() && self.machine.deadline().is_none_or(|(at, _)| at > now) {
                // It waited for this heartbeat only. That is so several times a second in each group, and
                // changes nothing that anybody could see.
                self.snapshot_tx.send_if_modified(|snapshot| {
                    let _ = snapshot.record_loop_run(now, None);
                    false
                });
                return;
            }
        }
        let event = event.or_else(|| due.map(|_| Event::DeadlineReached));
        let mut said = EventSummary::default();
        self.snapshot_tx.send_if_modified(|snapshot| {
            said = snapshot.record_loop_run(now, event.as_ref());
            false
        });
        let Some(event) = event else { return };
        let leads = matches!(self.snapshot_tx.borrow().status.phase, Phase::Leading(_));
        let is_beat = leads && matches!(event, Event::DeadlineReached | Event::Vouched(_));
        let status_delay = if matches!(event, Event::Heard { .. }) {
            self.pacing.heard_status_delay
        } else if matches!(event, Event::Vouched(_)) {
            self.pacing.vouched_status_delay
        } else {
            Duration::ZERO
        };
        // Most turns of a leader only send a heartbeat, or prolong the lease by the voters' answers.
        let status_delay = match self.step(now, event) == Effect::OnlyDatagrams && is_beat {
            true => self.pacing.heard_status_delay,
            false => status_delay,
        };
        if !status_delay.is_zero() && now < self.published_at + status_delay {
            return self.publish_lease();
        }
        self.published_at = now;
        let mut status = self.machine.status();
        self.follow_address(&mut status);
        {
            let (group, before) = (&self.runner.group, &self.snapshot_tx.borrow().status);
            journal::log_pause(group, now.since(due.unwrap_or(now)), before, &status);
            journal::log(group, now, before, &status);
            self.countdown.log(group, now, &status);
        }
        self.publish(said, status);
        self.send_store_notice(now);
    }

    /// Notifies the other hosts if the store does not answer this leader. A large process shares
    /// no findings, and would wake thousands of groups.
    fn send_store_notice(&mut self, now: Timestamp) {
        if now >= self.store_notice_due
            && !self.pacing.has_worker_threads
            && let Some((notice, contacts)) = self.snapshot_tx.borrow().store_notice(self.group_id)
        {
            self.store_notice_due = now + NOTICE_INTERVAL;
            for contact in contacts {
                self.runner.peers.send(&contact, &notice);
            }
        }
    }

    /// Has the address of another leader asked. Without the store, only that shows whether any host has it.
    fn follow_address(&mut self, status: &mut Status) {
        let (rank, standbys) = self.machine.rank_among_standbys(status.holder.as_ref());
        self.runner.peers.set_rank(rank, standbys);
        let trouble = status.trouble.as_ref();
        // Not just before a takeover: a proxy's late reply would pass for one to the holder probe.
        let is_unknown = status.holder.is_none()
            && !matches!(status.phase, Phase::Leading(_))
            && (trouble.is_some_and(|trouble| trouble.kind == FailureKind::Unavailable)
                || self.snapshot_tx.borrow().waits_for_lost_leader(status));
        let unknown = is_unknown.then(|| SessionId::new(UNKNOWN_LEADER));
        self.found_without_store.take_if(|_| !is_unknown);
        if is_unknown {
            status.address_answers = self
                .found_without_store
                .map(|found| found == Reachability::Answers);
        }
        // A leader that has lost its session goes on while it is vouched for, which ends if its port is dead.
        let vouched = status.vouches_for.as_ref().and(self.machine.listens_to());
        let leader = status
            .holder
            .as_ref()
            .map(|holder| &holder.session)
            .or(unknown.as_ref())
            .or(vouched);
        // A host with other addresses would ask in vain.
        let differs = status
            .mismatch
            .as_ref()
            .is_some_and(|mismatch| mismatch.is_with_leader);
        self.runner
            .peers
            .follow_address(leader.filter(|_| !differs));
    }

    /// The election does not learn of a silence while no leader is known, which would say nothing against any host.
    fn record_finding(&mut self, leader: SessionId, found: Option<Reachability>) -> Event {
        if leader.as_str() == UNKNOWN_LEADER {
            self.found_without_store = found;
            return Event::DeadlineReached;
        }
        Event::Reachability {
            leader,
            found,
            is_isolated: self.runner.peers.is_isolated(),
            is_missed: self.runner.peers.misses_address(),
        }
    }

    /// Passes an event to the machine, and carries out what it wants, also of the address. It also gets the
    /// results of calls that need no request.
    fn step(&mut self, now: Timestamp, event: Event) -> Effect {
        let works = self.fence_works();
        self.machine.observe(Observation::Fence { works });
        let actions = self.machine.step(now, event);
        let mut is_quiet = actions
            .iter()
            .all(|action| matches!(action, Action::Send { .. }));
        self.runner.carry_out(&self.machine, actions);
        for _ in 0..KNOWN_AT_ONCE {
            let Some((op, result)) = self.runner.known.pop_front() else {
                break;
            };
            let actions = self.machine.step(now, Event::Completed { op, result });
            self.runner.carry_out(&self.machine, actions);
        }
        self.runner.write_note();
        self.listen_for_claims();
        if let Some(probes) = &self.runner.probes {
            let machine = &self.machine;
            probes.note_marks(removed_addresses(machine), machine.new_addresses());
        }
        // This comes last, so that a heartbeat is sent before the address is prolonged.
        if let (Some(link), Some(order)) = (&self.link, self.machine.vip_order()) {
            link.orders.send_if_modified(|last| {
                let is_new = *last != order;
                is_quiet &= !is_new || prolongs(last, &order);
                *last = order;
                is_new
            });
        } else {
            is_quiet = false;
        }
        if self.machine.wants_turn() {
            let turns = &self.turns;
            self.turn.get_or_insert_with(|| {
                HandoverPermit::Awaited(Arc::clone(turns).acquire_owned().boxed())
            });
        } else if !self.machine.uses_turn() {
            self.turn = None;
        }
        match is_quiet {
            true => Effect::OnlyDatagrams,
            false => Effect::More,
        }
    }

    fn fence_works(&self) -> bool {
        let snapshot = self.snapshot_tx.borrow();
        snapshot.about.obstacles.no_fence.borrow().is_none()
    }

    fn listen_for_claims(&mut self) {
        if !self.machine.heeds_claims() {
            // Claims come in bursts. The rest of one must not be answered while the address is being removed.
            self.claims.take_if(|_| !self.machine.uses_turn());
        } else if self.claims.is_none() {
            self.claims = self
                .runner
                .probes
                .as_ref()
                .and_then(|probes| probes.claims());
        }
    }

    /// Publishes only the lease of a leader. A short one would seem to be over if it waited for the next status.
    fn publish_lease(&self) {
        let Some(VipTarget::HeldUntil(lease)) = self.machine.vip_order().map(|order| order.target)
        else {
            return;
        };
        self.snapshot_tx.send_if_modified(|snapshot| {
            // Other terms are news, which the journal finds by comparing the next status with this one.
            if let Phase::Leading(shown) = &mut snapshot.status.phase
                && shown.terms() == lease.terms()
            {
                *shown = lease;
            }
            false
        });
    }

    /// Publishes the status of the machine.
    fn publish(&self, said: EventSummary, status: Status) {
        let now = self.clock.time_of_day();
        let update = |snapshot: &mut Snapshot| {
            let is_in_use = snapshot.has_foreign_address || status.occupant.is_some();
            snapshot.is_beside_keepalived = is_in_use && keepalived::runs();
            snapshot.update_status(now, said, status)
        };
        if self.snapshot_tx.send_if_modified(update)
            && let Some(probes) = &self.runner.probes
        {
            probes.hear_reports(&self.snapshot_tx.borrow());
        }
    }
}

/// Returns whether an order differs from the last one only in a later end of the lease.
fn prolongs(last: &VipOrder, next: &VipOrder) -> bool {
    let (VipTarget::HeldUntil(was), VipTarget::HeldUntil(is)) = (&last.target, &next.target) else {
        return false;
    };
    last.version == next.version
        && was.terms() == is.terms()
        && was.confirmed_at() < is.confirmed_at()
}

impl From<Heard> for Event {
    fn from(Heard { at, from, said }: Heard) -> Self {
        Self::Heard { at, from, said }
    }
}

/// Waits until this group may give up its lock. Cancel safe.
async fn next_turn(turn: &mut Option<HandoverPermit>) {
    match turn {
        Some(HandoverPermit::Awaited(permit)) => {
            *turn = Some(HandoverPermit::Taken(permit.await.ok()))
        }
        Some(HandoverPermit::Taken(_)) => {}
        None => std::future::pending().await,
    }
}

pub(crate) async fn next_report(link: Option<&mut Link>) -> VipReport {
    let Some(link) = link else {
        return std::future::pending().await;
    };
    loop {
        if link.reports.changed().await.is_err() {
            return std::future::pending().await;
        }
        if let Some(report) = link.reports.borrow_and_update().clone() {
            return report;
        }
    }
}

pub(crate) async fn next_health(health: &mut watch::Receiver<Health>) -> Health {
    match health.changed().await {
        Ok(()) => health.borrow_and_update().clone(),
        Err(_) => std::future::pending().await,
    }
}
