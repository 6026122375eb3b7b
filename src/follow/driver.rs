//! Driver: runs the state machine of Patroni mode. If the driver is dropped, the VIP task removes
//! the VIP.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{Notify, oneshot, watch};
use vip_base::clock::{BootClock, Clock};
use vip_base::lock::lock;
use vip_core::election::call::Failure;
use vip_core::election::health::Health;
use vip_core::election::target::VipTarget;
use vip_core::election::time::Timestamp;
use vip_core::follow::vip_check::Finding;
use vip_core::follow::{Action, Event, Machine, Position, Seen};

use super::cluster::Cluster;
use super::memory::Memory;
use super::network::Network;
use super::peers::{HELLO_INTERVAL, Peers, ReceiveOutcome};
use super::reachability::ReachabilityProbes;
use super::replicas::Replicas;
use super::report::Reporter;
use super::source::{Reading, Source};
use super::wire::Kind;
use crate::driver::{Link, next_health, next_report};
use crate::peers::wire::list;
use crate::status::counters::Timed;
use crate::status::snapshot::Snapshot;

/// The channels, sockets and state that the Patroni-mode driver uses.
pub(crate) struct Environment {
    pub(crate) source: watch::Receiver<Arc<Source>>,
    pub(crate) cluster: watch::Receiver<Arc<Cluster>>,
    /// Notified when Patroni's leader key may have changed.
    pub(crate) hint: Arc<Notify>,
    /// Notify this to have the Patroni member list read again early.
    pub(crate) refresh: Arc<Notify>,
    pub(crate) peers: Option<Peers>,
    /// The channels to the VIP task; `None` if a hosting provider routes the VIP instead.
    pub(crate) link: Option<Link>,
    pub(crate) network: Option<Arc<Network>>,
    pub(crate) answers: Option<ReachabilityProbes>,
    pub(crate) memory: Memory,
    pub(crate) health: watch::Receiver<Health>,
    pub(crate) clock: BootClock,
    pub(crate) stop: oneshot::Receiver<()>,
    pub(crate) snapshot_tx: watch::Sender<Snapshot>,
}

struct Driver {
    machine: Machine,
    world: Environment,
    reporter: Reporter,
    /// The requests in flight.
    requests: FuturesUnordered<BoxFuture<'static, (Event, Option<Failure>)>>,
    greet_at: Timestamp,
    /// The cluster view that was last passed to the state machine.
    last_cluster: Option<Arc<Cluster>>,
    last_fence: bool,
    replicas: Replicas,
    /// Whether this process knows which machines may have the VIP, namely Patroni's members. If so,
    /// it ignores other machines that answer pings for the primary's VIP.
    ///
    /// Becomes true once the process finds this host on Patroni's member list while another member
    /// is the leader.
    knows_members: bool,
    /// The last time at which this host knew that no other host leads; zero if it never did. A
    /// member list from before that time may lack the current leader.
    no_other_leader_at: Timestamp,
}

/// Runs the Patroni-mode state machine until it stops.
pub(crate) async fn run(machine: Machine, world: Environment) {
    let reporter = Reporter::new(&world.snapshot_tx.borrow().about);
    let mut driver = Driver {
        machine,
        world,
        reporter,
        requests: FuturesUnordered::new(),
        greet_at: Timestamp::ZERO,
        last_cluster: None,
        last_fence: false,
        replicas: Replicas::default(),
        knows_members: false,
        no_other_leader_at: Timestamp::ZERO,
    };
    if let Some(network) = driver.world.network.clone() {
        let cluster = driver.world.cluster.clone();
        let checking = async move {
            network.checker.run(cluster).await;
            (Event::DeadlineReached, None)
        };
        driver.requests.push(checking.boxed());
    }
    let mut event = Event::DeadlineReached;
    while driver.run_once(event) != Position::Stopped {
        tokio::task::consume_budget().await;
        event = loop {
            let wake_at = driver.wake_at();
            let event = driver.next_event(wake_at).await;
            driver.world.snapshot_tx.send_if_modified(|snapshot| {
                snapshot.stalls.record(wake_at, driver.world.clock.now());
                false
            });
            if let Some(event) = event {
                break event;
            }
        };
    }
}

impl Driver {
    fn wake_at(&self) -> Timestamp {
        let now = self.world.clock.now();
        let deadline = self.machine.deadline(now);
        let at = deadline.map_or(self.greet_at, |at| at.min(self.greet_at));
        at.max(now)
    }

    /// Waits for the next input, and returns it as an event. Returns `None` after a datagram that
    /// needs no action from the state machine.
    async fn next_event(&mut self, wake_at: Timestamp) -> Option<Event> {
        let Self {
            world,
            reporter,
            requests,
            ..
        } = self;
        let mut buffer = [0; list::LONGEST + 1];
        let receiving = async {
            match &world.peers {
                Some(peers) => peers.receive(&mut buffer).await,
                None => pending().await,
            }
        };
        let (length, from) = tokio::select! {
            // Datagrams come last, so that a flood of them delays nothing.
            biased;
            _ = &mut world.stop, if !reporter.is_stopping => {
                reporter.is_stopping = true;
                return Some(Event::Stop);
            }
            report = next_report(world.link.as_mut()) => {
                let (version, held, is_bypassed) = (report.version, report.held, report.is_bypassed);
                reporter.address = Some(report);
                return Some(Event::Vip { version, held, is_bypassed });
            }
            Some((event, failure)) = requests.next() => {
                if let Event::Read { sent, .. } = event {
                    count(&world.snapshot_tx, world.clock.now().since(sent), failure.as_ref());
                    reporter.read_ended(sent, failure);
                }
                return Some(event);
            }
            () = world.hint.notified() => return Some(Event::Hint),
            health = next_health(&mut world.health) => {
                let is_fit = !matches!(health, Health::Bad(_));
                reporter.health = health;
                return Some(Event::Fit(is_fit));
            }
            Ok(()) = world.cluster.changed() => return Some(Event::DeadlineReached),
            () = world.clock.sleep_until(wake_at) => return Some(Event::DeadlineReached),
            received = receiving => received,
        };
        let cluster = Arc::clone(&world.cluster.borrow());
        match world.peers.as_mut()?.handle_datagram(
            world.clock.now(),
            &cluster,
            buffer.get(..length)?,
            from,
        ) {
            ReceiveOutcome::Event(event) => return Some(event),
            ReceiveOutcome::UnknownHost => world.refresh.notify_one(),
            ReceiveOutcome::Nothing => {}
        }
        None
    }

    fn run_once(&mut self, event: Event) -> Position {
        // The time is read after the wait, so that it includes any time for which this process was frozen.
        let now = self.world.clock.now();
        let (source, cluster) = (
            Arc::clone(&self.world.source.borrow()),
            Arc::clone(&self.world.cluster.borrow()),
        );
        let seen = self.machine.seen().cloned();
        self.knows_members |= cluster.has_us() && matches!(seen, Some(Seen::Other(_)));
        if !matches!(seen, None | Some(Seen::Other(_))) {
            self.no_other_leader_at = now;
        }
        for event in self
            .pending_events(&source, &cluster)
            .into_iter()
            .chain([event])
        {
            for action in self.machine.step(now, event) {
                self.carry_out(now, action, Arc::clone(&source), Arc::clone(&cluster));
            }
        }
        if let Some(link) = &self.world.link {
            let desired = self.machine.desired_vip_state();
            link.desired_tx
                .send_if_modified(|last| std::mem::replace(last, desired) != desired);
        }
        if seen.is_some() && seen.as_ref() != self.machine.seen() {
            self.world.refresh.notify_one();
        }
        if now >= self.greet_at {
            self.greet_at = now + HELLO_INTERVAL;
            if let Some(peers) = &mut self.world.peers {
                peers.use_secret_of(&source);
                peers.greet(now, &cluster);
            }
            self.world.memory.keep(now, &cluster, &self.machine);
            self.check_earlier_replicas(now, &source, &cluster);
        }
        if let Some(network) = &self.world.network {
            // Without the members' addresses, the leader cannot be told from an unknown host, so
            // assume that the leader has the VIP.
            let is_leader_unknown = matches!(self.machine.seen(), Some(Seen::Other(_)))
                && cluster.lacks_peer_addresses(self.no_other_leader_at);
            if self.machine.has_seen_holder() || is_leader_unknown {
                network.checker.record(Finding::Member);
            }
            let mut occupant = lock(&network.occupant);
            occupant.take_if(|_| !matches!(self.machine.position(now), Position::Waiting(_)));
            self.reporter.occupant = *occupant;
        }
        let mut state =
            self.reporter
                .report(now, &self.machine, &cluster, self.world.peers.as_ref());
        state.status.address_answers = self
            .world
            .answers
            .as_mut()
            .and_then(|answers| answers.check(&state));
        let at = self.world.clock.time_of_day();
        self.world
            .snapshot_tx
            .send_if_modified(|snapshot| snapshot.follow(at, now, state));
        self.machine.position(now)
    }

    /// Returns an event for each change since the last call in the nftables fence, Patroni's pause
    /// mode or its member list. The state machine must see these before its next input.
    fn pending_events(&mut self, source: &Source, cluster: &Arc<Cluster>) -> Vec<Event> {
        let (mut events, network) = (Vec::new(), self.world.network.as_ref());
        if self.machine.desired_vip_state().target == VipTarget::Kept
            && network.is_some_and(|network| network.is_muted())
        {
            events.push(Event::GiveUp);
        }
        let has_fence =
            self.reporter.address.is_some() && network.is_some_and(|network| network.has_fence());
        if std::mem::replace(&mut self.last_fence, has_fence) != has_fence {
            events.push(Event::Fence(has_fence));
        }
        let previous = self.last_cluster.replace(Arc::clone(cluster));
        if previous.is_none_or(|previous| !Arc::ptr_eq(&previous, cluster)) {
            events.push(Event::Paused(cluster.settings.pause));
            events.extend(cluster.roster().map(|mut roster| {
                if source.settings().is_for_replicas || self.world.peers.is_none() {
                    roster.times.promise = Duration::ZERO;
                }
                Event::Roster(roster)
            }));
        }
        events
    }

    fn check_earlier_replicas(&self, now: Timestamp, source: &Arc<Source>, cluster: &Arc<Cluster>) {
        if let (Some(peers), Some(network)) = (&self.world.peers, &self.world.network)
            && source.settings().is_for_replicas
            && let Some(refreshing) = self
                .replicas
                .refresh(now, (source, cluster), peers, network)
        {
            self.requests
                .push(refreshing.map(|_| (Event::DeadlineReached, None)).boxed());
            // Check for a duplicate of a replica VIP. If the daemons of two PostgreSQL replicas
            // cannot reach each other, both may have added it. So while this host has the VIP,
            // probe for it, and give it up if another machine replies.
            //
            // We get here only if we cannot reach a member whose name sorts before ours. For
            // example, if `db1` and `db2` lose contact, `db2` runs this check.
            if matches!(self.machine.position(now), Position::Holding { .. }) {
                let probing = Arc::clone(network)
                    .is_taken(None)
                    .map(|is_taken| match is_taken {
                        true => (Event::GiveUp, None),
                        false => (Event::DeadlineReached, None),
                    });
                self.requests.push(probing.boxed());
            }
        }
    }

    fn carry_out(
        &mut self,
        sent: Timestamp,
        action: Action,
        source: Arc<Source>,
        cluster: Arc<Cluster>,
    ) {
        let request = match (action, &self.world.peers) {
            (Action::Read, _) => {
                let both = self.world.peers.as_ref().zip(self.world.network.as_ref());
                let unable = both
                    .map(|(peers, network)| {
                        self.replicas.passed_over(sent, &cluster, peers, network)
                    })
                    .unwrap_or_default();
                let how = Reading {
                    unable,
                    has_fence: self.last_fence,
                    allows_stale_read: self.machine.is_stale_read(sent),
                };
                // An unhealthy host declines a replica VIP, because another PostgreSQL replica can
                // serve it. It does so by pretending that the VIP belongs to another member. An
                // unhealthy primary also removes its VIP, but does not pretend that, since no other
                // member can serve that VIP.
                let declines = source.settings().is_for_replicas && !self.reporter.is_fit();
                async move {
                    let read = match declines {
                        true => Ok(Seen::Other(None)),
                        false => source.read_as(&cluster, &how).await,
                    };
                    let seen = read.as_ref().ok().cloned();
                    (Event::Read { sent, seen }, read.err())
                }
                .boxed()
            }
            (Action::QueryPatroni, _) => async move {
                let (answer, is_failsafe) = source.query_own(&cluster).await.unzip();
                let is_failsafe = is_failsafe == Some(true);
                (
                    Event::Patroni {
                        sent,
                        answer,
                        is_failsafe,
                    },
                    None,
                )
            }
            .boxed(),
            (Action::QueryMember(id), _) => async move {
                let answer = source.query_other(&cluster, id).await;
                (Event::Member { id, sent, answer }, None)
            }
            .boxed(),
            (Action::PingVip { members_only }, _) => {
                let Some(network) = self.world.network.clone() else {
                    return;
                };
                // This host does not take the VIP while another machine answers pings for it.
                // Decide whether to count only replies from Patroni members. For a replica's VIP,
                // always count every reply, because the ping is its only protection against split
                // brain.
                let members_only =
                    (members_only || self.knows_members) && !source.settings().is_for_replicas;
                let hosts = members_only.then(|| cluster.peer_addresses());
                network
                    .is_taken(hosts)
                    .map(move |is_taken| (Event::Network { sent, is_taken }, None))
                    .boxed()
            }
            (Action::RequestHandover(request_id), Some(peers)) => {
                return peers.send_to_all(&cluster, Kind::Question, request_id);
            }
            (Action::Give(asker), Some(peers)) => {
                self.reporter.log_handover(asker);
                return peers.send(asker.address, Kind::Yours, asker.request_id);
            }
            (Action::Notify, Some(peers)) => return peers.send_to_all(&cluster, Kind::Notice, 0),
            (Action::Send(id, beat), Some(peers)) => {
                return peers.send_heartbeat(&cluster, id, &beat);
            }
            (
                Action::RequestHandover(_) | Action::Give(_) | Action::Notify | Action::Send(..),
                None,
            ) => return,
        };
        self.requests.push(request);
    }
}

fn count(snapshot_tx: &watch::Sender<Snapshot>, took: Duration, failure: Option<&Failure>) {
    snapshot_tx.send_if_modified(|snapshot| {
        match failure {
            Some(failure) => snapshot.counters.errors.count(failure.kind),
            None => snapshot.record_duration(Timed::Confirmation, took),
        }
        false
    });
}
