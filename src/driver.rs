//! Driver: runs the election of one group.
//!
//! `daemon` spawns one task for each group. The task waits for the next event: a deadline, a
//! response from the store, a report about the VIP, a datagram from another host, a change of this
//! host's health, or the request to stop. It passes the event to the group's [`Machine`], and
//! performs the actions that the machine returns. No other code logs or publishes the machine's
//! transitions.
//!
//! The task ends when the machine has stopped. It is cancel safe: if it is dropped, its requests
//! are abandoned, and the VIP task removes the VIP.

mod actions;
pub(crate) mod transition_log;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tracing::info;
use vip_base::clock::Clock;
use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::hook::Hook;
use vip_core::election::machine::removed::removed_addresses;
use vip_core::election::machine::{
    Action, DeadlineReason, Event, Machine, Observation, Params, VipManagerState,
};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::{GroupId, Reachability};
use vip_core::election::session::SessionId;
use vip_core::election::status::{Occupant, Outcome, Phase, Status};
use vip_core::election::target::{DesiredVipState, VipReport, VipTarget};
use vip_core::election::time::Timestamp;
use vip_store::Store;

pub(crate) use self::actions::Probes;
pub use self::actions::SessionRecorder;
use self::actions::{ActionRunner, next_answer, next_known};
use crate::hooks::before::BeforeHooks;
use crate::peers::{PeerUpdate, Peers, Received, UNKNOWN_LEADER};
use crate::status::snapshot::{EventSummary, NOTICE_INTERVAL, Snapshot};
use crate::system::keepalived;

/// The maximum number of store calls per step that are answered from cache and fed straight back
/// into the state machine. Each result may cause another call, so the chain must be bounded.
const MAX_KNOWN_RESULTS: usize = 4;

/// The dependencies and channels that one group's driver uses.
#[derive(Debug)]
pub struct Environment<S, C, M, O> {
    /// The client that sends the group's requests to the store.
    pub store: Arc<S>,
    /// The source of the current time and of timers.
    pub clock: C,
    /// Saves the session record for the next process.
    pub memory: M,
    /// The channels to the VIP task. Present exactly when this daemon manages the group's VIP.
    pub link: Option<Link>,
    /// Exchanges datagrams with the group's other hosts.
    pub peers: O,
    /// The health of this host. If the sender is dropped, the last value stays valid.
    pub health: watch::Receiver<Health>,
    /// The hooks for which a move of the VIP waits.
    pub hooks: BeforeHooks,
    /// Signals the request to give up the lock and stop. Dropping the sender has the same effect.
    pub stop: oneshot::Receiver<()>,
    /// Publishes the group's state. Receivers are not woken if the only change is an extended
    /// lease.
    pub snapshot_tx: watch::Sender<Snapshot>,
    /// Limits how many of the process's groups give up their locks at once. Each needs a permit to
    /// do so.
    pub handover_permits: Arc<Semaphore>,
}

/// The driver's ends of the channels to and from the VIP task.
#[derive(Debug)]
pub struct Link {
    /// Sends the desired state of the VIP.
    pub desired_tx: watch::Sender<DesiredVipState>,
    /// Receives the actual state of the VIP, as the kernel reports it.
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
    params.options.probes_before_adding &= probes.is_some();
    params.options.new_address_check = probes.as_ref().map(|probes| probes.new_address_check());
    params.options.hooks = world.hooks.configured();
    let Environment {
        hooks,
        store,
        clock,
        memory,
        link,
        peers,
        health,
        stop,
        snapshot_tx: snapshot,
        handover_permits,
    } = world;
    let (pacing, group_id) = (Arc::clone(&params.pacing), params.group);
    let (machine, actions) = Machine::start(params, clock.now(), seed);

    let vip_manager = probes
        .as_ref()
        .and_then(|probes| probes.vip_manager_states());
    let mut runner = ActionRunner::new(
        group,
        store,
        memory,
        peers,
        probes,
        hooks,
        snapshot.subscribe(),
    );
    runner.carry_out(&machine, actions);
    runner.write_record();
    let mut driver = Driver {
        machine,
        runner,
        clock,
        link,
        health,
        vip_manager,
        stop,
        stopping: false,
        stop_deadline: None,
        has_withdrawn: false,
        pacing,
        published_at: Timestamp::ZERO,
        found_without_store: None,
        group_id,
        store_notice_due: Timestamp::ZERO,
        countdown: transition_log::Countdown::default(),
        hook_progress: Default::default(),
        snapshot_tx: snapshot,
        handover_permits,
        handover_permit: None,
        claims: None,
    };
    // Use an async block, because the future of an async function would store the arguments twice.
    async move { driver.run().await }
}

/// One group's election state machine, together with the sources of its events.
struct Driver<S, C, M, O> {
    machine: Machine,
    runner: ActionRunner<S, M, O>,
    clock: C,
    link: Option<Link>,
    health: watch::Receiver<Health>,
    /// The changes of vip-manager's state. `None` if this daemon manages the VIP itself.
    vip_manager: Option<BoxStream<'static, VipManagerState>>,
    stop: oneshot::Receiver<()>,
    /// Whether the request to stop has been received.
    stopping: bool,
    /// If a request to stop is being delayed, the time at which it is passed to the state machine
    /// at the latest. The delay lets a leader that depends on this host switch to a long lease; see
    /// [`Pacing::stop_notice`].
    stop_deadline: Option<Timestamp>,
    /// Whether `Event::Withdraw` has told the state machine that this daemon will stop shortly.
    has_withdrawn: bool,
    pacing: Arc<Pacing>,
    published_at: Timestamp,
    /// The latest result of probing the VIP while the leader is unknown, as during a store outage.
    found_without_store: Option<Reachability>,
    group_id: GroupId,
    /// The earliest time at which this leader may again notify the other hosts that it cannot reach
    /// the store.
    store_notice_due: Timestamp,
    countdown: transition_log::Countdown,
    /// The running hook, whether the VIP is up, and the term, as last published.
    hook_progress: (Option<Hook>, bool, Option<u64>),
    snapshot_tx: watch::Sender<Snapshot>,
    handover_permits: Arc<Semaphore>,
    handover_permit: Option<HandoverPermit>,
    /// Receives a message whenever another machine claims one of the VIPs over ARP or NDP. Set only
    /// while such a claim would make this leader step down, and during that step-down.
    claims: Option<mpsc::Receiver<Occupant>>,
}

/// Summarises what one step of the machine did, to decide whether publishing the status can be
/// deferred.
#[derive(PartialEq, Eq)]
enum Effect {
    /// The step did nothing beyond sending datagrams and extending the lease: no store request, and
    /// no other change to the VIP's desired state.
    OnlyDatagrams,
    More,
}

/// A group's request for a semaphore permit, which it needs before it gives up its lock.
///
/// The semaphore limits concurrent handovers to what the store can process at once. A group keeps
/// its VIP while it waits, so each VIP is down only during its own handover.
enum HandoverPermit {
    /// The permit has been requested. Keeping the future preserves the group's place in the queue
    /// while other events are handled.
    Awaited(BoxFuture<'static, Result<OwnedSemaphorePermit, AcquireError>>),
    Taken(
        #[expect(dead_code, reason = "other groups wait for its end")] Option<OwnedSemaphorePermit>,
    ),
}

impl<S: Store, C: Clock, M: SessionRecorder, O: Peers> Driver<S, C, M, O> {
    fn record_checks(&self) {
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
        self.record_checks();
        self.publish(EventSummary::default(), self.machine.status());
        loop {
            let stopped = if let Phase::Stopped(outcome) = &self.snapshot_tx.borrow().status.phase {
                Some(outcome.clone())
            } else {
                None
            };
            if let Some(outcome) = stopped {
                // The process may exit once this returns, so wait until all session records are
                // written.
                while self.runner.record_writes.next().await.is_some() {}
                return outcome;
            }
            // Yield to other tasks regularly, so that a bug in which the machine always asks to be
            // called at once cannot starve them.
            tokio::task::consume_budget().await;
            let is_over =
                |at: &mut _| self.clock.now() >= *at || !self.machine.vouches_for_short_lease();
            if self.stop_deadline.take_if(is_over).is_some() {
                self.run_iteration(None, Some(Event::Stop));
                continue;
            }
            if self.stop_deadline.is_some() && !std::mem::replace(&mut self.has_withdrawn, true) {
                self.run_iteration(None, Some(Event::Withdraw));
                continue;
            }
            if self.machine.only_vouches() && !self.stopping {
                self.runner.peers.delegate_vouching();
            }

            let deadline = self.machine.deadline();
            let is_reported = self.is_silence_reported(deadline);
            let asleep_at = self.clock.now();
            let wake_at = match is_reported {
                true => self.machine.deadline_without_heartbeats(),
                false => deadline,
            };
            let event = self.next_event(wake_at.map(|(at, _)| at)).await;
            if matches!(event, Some(Event::Health(_))) {
                self.record_checks();
            }
            // While this task slept, the process's peer socket may have answered the leader's
            // heartbeats for it, each time promising not to take the lock for one lock-delay. The
            // state machine must learn of the latest promise before it decides anything.
            if self.runner.peers.revoke_delegation() {
                let at = self.runner.peers.vouched_at();
                let at = at.unwrap_or_else(|| self.clock.now());
                self.machine.observe(Observation::Vouched { at });
            }
            if is_reported && self.runner.peers.has_listened_since(asleep_at) {
                let until = self.clock.now();
                self.machine.observe(Observation::Listened { until });
            }
            self.run_iteration(deadline.map(|(at, _)| at), event);
        }
    }

    /// Returns whether the group needs no timer for `deadline`.
    ///
    /// That is so if `deadline` is the timeout for the leader's heartbeats, and the shared UDP
    /// socket already monitors those heartbeats. The socket wakes the group when one is overdue.
    /// With a timer each, thousands of groups would wake several times a second.
    fn is_silence_reported(&self, deadline: Option<(Timestamp, DeadlineReason)>) -> bool {
        let is_for_silence = matches!(deadline, Some((_, DeadlineReason::Silence)));
        let leader = self.machine.listens_to().filter(|_| is_for_silence);
        leader.is_some_and(|leader| self.runner.peers.reports_silence_of(leader))
    }

    /// Waits for the next event, but at most until `deadline` or for one `loop_interval`. Returns
    /// `None` if no event has arrived by then.
    async fn next_event(&mut self, deadline: Option<Timestamp>) -> Option<Event> {
        let now = self.clock.now();
        let pulse = now + self.pacing.loop_interval;

        let wake_at = [deadline, self.stop_deadline].into_iter().flatten();
        // The state machine may return a deadline that has long passed. Clamp it to now, because
        // any lateness after `wake_at` is recorded as a stall of the process.
        let wake_at = wake_at.fold(pulse, Timestamp::min).max(now);
        let event = self.event_before(wake_at).await;
        self.snapshot_tx.send_if_modified(|snapshot| {
            snapshot.stalls.record(wake_at, self.clock.now());
            false
        });
        event
    }

    async fn event_before(&mut self, wake_at: Timestamp) -> Option<Event> {
        let listens_to = self.machine.listens_to().cloned();
        tokio::select! {
            // Poll in order, with the timer last, so that a response which is ready at the deadline
            // is handled first.
            biased;
            _ = &mut self.stop, if !self.stopping => {
                self.stopping = true;
                self.announce_stop()
            }
            // A hook is killed only when its future is polled, so no other event may delay that.
            ended = next_answer(&mut self.runner.hook) => Some(ended),
            Some((op, (kept, failure))) = self.runner.record_writes.next() => {
                self.runner.record_written(failure);
                Some(Event::Remembered { op, kept })
            }
            Some(claimant) = async { self.claims.as_mut()?.recv().await } => Some(Event::Probed(Some(claimant))),
            report = next_report(self.link.as_mut()) => Some(Event::Vip(report)),
            () = next_permit(&mut self.handover_permit), if self.machine.wants_permit() => Some(Event::Permit),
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
            Some(state) = async { self.vip_manager.as_mut()?.next().await } => Some(Event::VipManager(state)),
            news = self.runner.peers.next_update(listens_to) => match news {
                PeerUpdate::Received(peer_message) => Some(peer_message.into()),
                PeerUpdate::Silence => None,
                PeerUpdate::Moved(contact) => Some(Event::Moved(contact)),
                PeerUpdate::Reachability { leader, found } => Some(self.record_finding(leader, found)),
                PeerUpdate::Vouched(answers) => Some(Event::Vouched(answers)),
            },
            found = next_answer(&mut self.runner.neighbours) => Some(Event::Neighbours(found)),
            found = next_answer(&mut self.runner.probe) => Some(found),
            found = next_answer(&mut self.runner.new_address_probe) => Some(found),
            () = self.clock.sleep_until(wake_at) => None,
        }
    }

    /// Handles the request to stop, and returns the event to process next.
    ///
    /// If `stop_notice` is unset, returns `Event::Stop`. Otherwise warns the leader and delays the
    /// stop. A leader with a short lease depends on this host's heartbeat replies, and needs time
    /// to switch to a long lease.
    ///
    /// In the delayed case, the returned event is the leader's newest unprocessed heartbeat, if
    /// any. It shows whether the leader's lease is short, and so whether the delay is needed.
    fn announce_stop(&mut self) -> Option<Event> {
        let Some(notice) = self.pacing.stop_notice else {
            return Some(Event::Stop);
        };
        self.runner.peers.announce_stop();
        self.stop_deadline = Some(self.clock.now() + notice);
        let leader = self.machine.listens_to()?;
        self.runner.peers.unheard(leader).map(Event::from)
    }

    /// Runs one iteration of the event loop: handles `event`, or the deadline if it is due and
    /// there is no event, and then publishes the status.
    fn run_iteration(&mut self, deadline: Option<Timestamp>, event: Option<Event>) {
        // Read the clock after the wait, so that `now` includes any time for which this process was
        // frozen. The machine checks its lease against `now` before it returns any action.
        let now = self.clock.now();
        let due = deadline.filter(|at| *at <= now);
        if due.is_some()
            && let Some(leader) = self.machine.listens_to()
            && let Some(peer_message) = self.runner.peers.unheard(leader)
        {
            // Deliver the newest unprocessed heartbeat first, so that the machine does not wrongly
            // conclude that the leader is dead.
            self.step(now, peer_message.into());
            if event.is_none() && self.machine.deadline().is_none_or(|(at, _)| at > now) {
                // The deadline was only the heartbeat timeout, which this heartbeat has reset. That
                // happens several times a second in each group and changes no status, so skip
                // publishing.
                self.snapshot_tx.send_if_modified(|snapshot| {
                    let _ = snapshot.record_loop_run(now, None);
                    false
                });
                return;
            }
        }
        let event = event.or_else(|| due.map(|_| Event::DeadlineReached));
        let mut summary = EventSummary::default();
        self.snapshot_tx.send_if_modified(|snapshot| {
            summary = snapshot.record_loop_run(now, event.as_ref());
            false
        });
        let Some(event) = event else { return };
        let leads = matches!(self.snapshot_tx.borrow().status.phase, Phase::Leading(_));
        let is_beat = leads && matches!(event, Event::DeadlineReached | Event::Vouched(_));
        let status_delay = if matches!(event, Event::Received { .. }) {
            self.pacing.datagram_status_delay
        } else if matches!(event, Event::Vouched(_)) {
            self.pacing.vouched_status_delay
        } else {
            Duration::ZERO
        };
        // Most events on a leader only send a heartbeat, or extend the lease after a peer's reply.
        // These are routine, so the full status can be published later.
        let status_delay = match self.step(now, event) == Effect::OnlyDatagrams && is_beat {
            true => self.pacing.datagram_status_delay,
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
            transition_log::log_stall(group, now.since(due.unwrap_or(now)), before, &status);
            match self.link {
                Some(_) => transition_log::log_cancelled_move(group, &status),
                None => transition_log::log_left_vip(group, self.runner.conflicting_vip, &status),
            }
            transition_log::log(group, now, before, &status);
            self.countdown.log(group, now, &status);
        }
        self.publish(summary, status);
        self.send_store_notice(now);
    }

    /// Tells the other hosts when this host leads but cannot reach the store. The notice reuses the
    /// datagram type `ProbeReport`.
    ///
    /// A process with more than 100 groups does not use that type at all, and so sends no notices.
    /// A store outage affects all groups at once, so they could wake thousands of groups on the
    /// other hosts.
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

    /// Starts, stops or retargets this standby's probes of the VIP, according to who leads now.
    /// During a store outage, these probes are the only way to tell whether any host has the VIP.
    fn follow_address(&mut self, status: &mut Status) {
        let (rank, standbys) = self.machine.rank_among_standbys(status.holder.as_ref());
        self.runner.peers.set_rank(rank, standbys);
        let problem = status.problem.as_ref();
        // If no leader is known, probe the VIP in only two cases: the store is unreachable, or this
        // host must wait a long time because a vanished leader may still have the VIP.
        //
        // In other cases a takeover may be imminent, and it sends its own probe to check that the
        // VIP is free. A late proxy ARP reply to one of our probes would make the VIP look taken.
        let is_unknown = status.holder.is_none()
            && !matches!(status.phase, Phase::Leading(_))
            && (problem.is_some_and(|problem| problem.kind == FailureKind::Unavailable)
                || self.snapshot_tx.borrow().waits_for_lost_leader(status));
        let unknown = is_unknown.then(|| SessionId::new(UNKNOWN_LEADER));
        self.found_without_store.take_if(|_| !is_unknown);
        if is_unknown {
            status.address_answers = self
                .found_without_store
                .map(|found| found == Reachability::Answers);
        }
        // A leader that has lost its session can keep the VIP while this host extends its lease.
        // Keep probing the VIP in that case, so that we stop extending the lease if the leader's
        // network port dies.
        let vouched = status.vouches_for.as_ref().and(self.machine.listens_to());
        let leader = status
            .holder
            .as_ref()
            .map(|holder| &holder.session)
            .or(unknown.as_ref())
            .or(vouched);
        // Do not probe if this host's VIPs differ from the leader's, because the leader would not
        // answer for them.
        let differs = status
            .mismatch
            .as_ref()
            .is_some_and(|mismatch| mismatch.is_with_leader);
        // Nor while the leader runs a hook without the VIP. This host would take the silence for a
        // network fault, and would refuse to move the VIP back if it became the next leader.
        let is_withheld = leader.is_some_and(|leader| {
            let snapshot = self.snapshot_tx.borrow();
            snapshot.awaits_hook_of(leader)
        });
        self.runner
            .peers
            .follow_address(leader.filter(|_| !differs && !is_withheld));
    }

    /// Converts the result of probing the VIP into an event for the election. The election needs to
    /// know which leader was probed, so if the leader is unknown, the result is only saved for the
    /// status output.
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
            is_lost: self.runner.peers.has_lost_address(),
        }
    }

    /// Passes an event to the state machine, performs the resulting actions, and publishes the
    /// VIP's desired state. If a store call can be answered from cache, its result is fed back to
    /// the machine immediately.
    fn step(&mut self, now: Timestamp, event: Event) -> Effect {
        let works = self.fence_works();
        self.machine.observe(Observation::Fence { works });
        let hooks = self.runner.hooks.configured();
        self.machine.observe(Observation::Hooks(hooks));
        self.report_muted_vip();
        let actions = self.machine.step(now, event);
        let mut is_quiet = actions
            .iter()
            .all(|action| matches!(action, Action::Send { .. }));
        self.runner.carry_out(&self.machine, actions);
        for _ in 0..MAX_KNOWN_RESULTS {
            let Some((op, result)) = self.runner.known.pop_front() else {
                break;
            };
            let actions = self.machine.step(now, Event::Completed { op, result });
            self.runner.carry_out(&self.machine, actions);
        }
        // The queue is almost always empty, and its spare capacity would cost 1.5 KiB per group.
        self.runner.known.shrink_to_fit();
        self.runner.write_record();
        self.listen_for_claims();
        if let Some(probes) = &self.runner.probes {
            let machine = &self.machine;
            probes.record_tombstones(removed_addresses(machine), machine.new_addresses());
        }
        // Publish the desired VIP state only after running the state machine's actions, which may
        // send a heartbeat. Publishing can refresh the VIP's lifetime in the kernel, and a
        // heartbeat must precede each refresh: the standbys calculate from the last heartbeat when
        // a dead leader's VIP expires.
        if let (Some(link), Some(desired)) = (&self.link, self.machine.desired_vip_state()) {
            link.desired_tx.send_if_modified(|last| {
                let is_new = *last != desired;
                is_quiet &= !is_new || only_extends_lease(last, &desired);
                *last = desired;
                is_new
            });
        } else {
            is_quiet = false;
        }
        if self.machine.wants_permit() {
            let handover_permits = &self.handover_permits;
            self.handover_permit.get_or_insert_with(|| {
                HandoverPermit::Awaited(Arc::clone(handover_permits).acquire_owned().boxed())
            });
        } else if !self.machine.uses_permit() {
            self.handover_permit = None;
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

    /// Tells the state machine if the VIP that the previous process left has been muted. The kernel
    /// sends no notification of that, so the fence is read before each step.
    fn report_muted_vip(&mut self) {
        let (desired, probes) = (self.machine.desired_vip_state(), &self.runner.probes);
        if desired.is_some_and(|desired| desired.target == VipTarget::Kept)
            && probes.as_ref().is_some_and(|probes| probes.is_vip_muted())
        {
            info!("the previous process's lease has ended; removing its VIP, if still present");
            self.machine.observe(Observation::VipMuted);
        }
    }

    fn listen_for_claims(&mut self) {
        if !self.machine.heeds_claims() {
            // Keep the `claims` receiver until this host has finished stepping down. While no
            // receiver exists, our ARP/NDP code defends the VIP: it answers another machine's claim
            // with an announcement. Claims come in bursts, so dropping the receiver early would
            // announce a VIP that we are removing.
            self.claims.take_if(|_| !self.machine.uses_permit());
        } else if self.claims.is_none() {
            self.claims = self
                .runner
                .probes
                .as_ref()
                .and_then(|probes| probes.claims());
        }
    }

    /// Updates only the leader's lease in the published status. A short lease would otherwise
    /// appear expired before the next full status is published.
    fn publish_lease(&self) {
        let Some(VipTarget::HeldUntil(lease)) = self
            .machine
            .desired_vip_state()
            .map(|desired| desired.target)
        else {
            return;
        };
        self.snapshot_tx.send_if_modified(|snapshot| {
            // Copy the renewed lease into the snapshot, unless its timing parameters have changed.
            // The logger finds changes by comparing the next status with this snapshot, so it would
            // miss a change that we copied here.
            if let Phase::Leading(shown) = &mut snapshot.status.phase
                && shown.params() == lease.params()
            {
                *shown = lease;
            }
            false
        });
    }

    /// Publishes the status of the machine.
    fn publish(&mut self, summary: EventSummary, status: Status) {
        let now = self.clock.time_of_day();
        let update = |snapshot: &mut Snapshot| {
            let is_in_use = snapshot.has_foreign_address || status.occupant.is_some();
            snapshot.runs_with_keepalived = is_in_use && keepalived::runs();
            snapshot.update_status(now, summary, status)
        };
        if self.snapshot_tx.send_if_modified(update)
            && let Some(probes) = &self.runner.probes
        {
            probes.record_reports(&self.snapshot_tx.borrow());
        }
        let snapshot = self.snapshot_tx.borrow();
        let progress = (snapshot.status.hook, snapshot.held, snapshot.term);
        if std::mem::replace(&mut self.hook_progress, progress) != progress {
            self.runner.hooks.report_progress();
        }
    }
}

/// Returns whether the desired state `next` differs from `last` only by an extended lease.
fn only_extends_lease(last: &DesiredVipState, next: &DesiredVipState) -> bool {
    let (VipTarget::HeldUntil(was), VipTarget::HeldUntil(is)) = (&last.target, &next.target) else {
        return false;
    };
    last.version == next.version
        && was.params() == is.params()
        && was.confirmed_at() < is.confirmed_at()
}

impl From<Received> for Event {
    fn from(Received { at, from, datagram }: Received) -> Self {
        Self::Received {
            at,
            from,
            received: datagram,
        }
    }
}

/// Waits for the permit that this group needs to give up its lock. Cancel safe.
async fn next_permit(handover_permit: &mut Option<HandoverPermit>) {
    match handover_permit {
        Some(HandoverPermit::Awaited(permit)) => {
            *handover_permit = Some(HandoverPermit::Taken(permit.await.ok()))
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
