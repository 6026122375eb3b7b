//! Driver: runs the machine of a follower. When it is dropped, the VIP task removes the address.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{Notify, oneshot, watch};
use vip_base::clock::{BootClock, Clock};
use vip_core::election::call::Failure;
use vip_core::election::health::Health;
use vip_core::election::time::Timestamp;
use vip_core::follow::{Action, Event, Machine, Position};

use super::cluster::Cluster;
use super::peers::{HELLO_INTERVAL, News, Peers};
use super::report::Reporter;
use super::source::Source;
use super::wire::Kind;
use crate::driver::{Link, next_health, next_report};
use crate::peers::wire::list;
use crate::status::counters::Timed;
use crate::status::snapshot::Snapshot;

/// Everything that a follower works with.
pub(crate) struct Environment {
    pub(crate) source: watch::Receiver<Arc<Source>>,
    pub(crate) cluster: watch::Receiver<Arc<Cluster>>,
    /// Notified when the key may have changed.
    pub(crate) hint: Arc<Notify>,
    /// Asks for a look at the members.
    pub(crate) refresh: Arc<Notify>,
    pub(crate) peers: Option<Peers>,
    /// `None` where a provider routes the address.
    pub(crate) link: Option<Link>,
    pub(crate) health: watch::Receiver<Health>,
    pub(crate) clock: BootClock,
    pub(crate) stop: oneshot::Receiver<()>,
    pub(crate) snapshot_tx: watch::Sender<Snapshot>,
}

struct Driver {
    machine: Machine,
    world: Environment,
    reporter: Reporter,
    /// The requests under way. A read that has failed says why.
    requests: FuturesUnordered<BoxFuture<'static, (Event, Option<Failure>)>>,
    greet_at: Timestamp,
    is_stopping: bool,
}

/// Runs a follower until it has stopped.
pub(crate) async fn run(machine: Machine, world: Environment) {
    let reporter = Reporter::new(&world.snapshot_tx.borrow().about);
    let mut driver = Driver {
        machine,
        world,
        reporter,
        requests: FuturesUnordered::new(),
        greet_at: Timestamp::ZERO,
        is_stopping: false,
    };
    let mut event = Event::DeadlineReached;
    while driver.turn(event) != Position::Stopped {
        tokio::task::consume_budget().await;
        event = loop {
            if let Some(event) = driver.next_event().await {
                break event;
            }
        };
    }
}

impl Driver {
    /// Returns `None` for a datagram that means nothing to the machine.
    async fn next_event(&mut self) -> Option<Event> {
        let Self {
            machine,
            world,
            reporter,
            requests,
            ..
        } = self;
        let now = world.clock.now();
        let wake_at = machine
            .deadline(now)
            .map_or(self.greet_at, |at| at.min(self.greet_at));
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
            _ = &mut world.stop, if !self.is_stopping => {
                self.is_stopping = true;
                return Some(Event::Stop);
            }
            report = next_report(world.link.as_mut()) => {
                let (version, held) = (report.version, report.held);
                reporter.address = Some(report);
                return Some(Event::Vip { version, held });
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
            Ok(()) = world.cluster.changed() => return Some(Event::Paused(world.cluster.borrow().settings.pause)),
            () = world.clock.sleep_until(wake_at) => return Some(Event::DeadlineReached),
            received = receiving => received,
        };
        let cluster = Arc::clone(&world.cluster.borrow());
        match world
            .peers
            .as_mut()?
            .hear(world.clock.now(), &cluster, buffer.get(..length)?, from)
        {
            News::Event(event) => return Some(event),
            News::Stranger => world.refresh.notify_one(),
            News::Nothing => {}
        }
        None
    }

    fn turn(&mut self, event: Event) -> Position {
        // The time is read after the wait, so that it includes any time for which this process was frozen.
        let now = self.world.clock.now();
        let (source, cluster) = (
            Arc::clone(&self.world.source.borrow()),
            Arc::clone(&self.world.cluster.borrow()),
        );
        let seen = self.machine.seen().cloned();
        for action in self.machine.step(now, event) {
            self.carry_out(now, action, Arc::clone(&source), Arc::clone(&cluster));
        }
        if let Some(link) = &self.world.link {
            let order = self.machine.vip_order();
            link.orders
                .send_if_modified(|last| std::mem::replace(last, order) != order);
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
        }
        let state = self
            .reporter
            .report(now, &self.machine, &cluster, self.world.peers.as_ref());
        let at = self.world.clock.time_of_day();
        self.world
            .snapshot_tx
            .send_if_modified(|snapshot| snapshot.follow(at, now, state));
        self.machine.position(now)
    }

    fn carry_out(
        &mut self,
        sent: Timestamp,
        action: Action,
        source: Arc<Source>,
        cluster: Arc<Cluster>,
    ) {
        let request = match (action, &self.world.peers) {
            (Action::Read, _) => async move {
                match source.read(&cluster).await {
                    Ok(seen) => (
                        Event::Read {
                            sent,
                            seen: Some(seen),
                        },
                        None,
                    ),
                    Err(failure) => (Event::Read { sent, seen: None }, Some(failure)),
                }
            }
            .boxed(),
            (Action::AskPatroni, _) => async move {
                let answer = source.ask_own(&cluster).await;
                (Event::Patroni { sent, answer }, None)
            }
            .boxed(),
            (Action::AskMembers, _) => async move {
                let (own, others) = source.ask_members(&cluster).await;
                (Event::Members { sent, own, others }, None)
            }
            .boxed(),
            (Action::Ask(question), Some(peers)) => {
                return peers.send_to_all(&cluster, Kind::Question, question);
            }
            (Action::Give(asker), Some(peers)) => {
                self.reporter.gave_to(asker);
                return peers.send(asker.address, Kind::Yours, asker.question);
            }
            (Action::Notify, Some(peers)) => return peers.send_to_all(&cluster, Kind::Notice, 0),
            (Action::Ask(_) | Action::Give(_) | Action::Notify, None) => return,
        };
        self.requests.push(request);
    }
}

fn count(snapshot_tx: &watch::Sender<Snapshot>, took: Duration, failure: Option<&Failure>) {
    snapshot_tx.send_if_modified(|snapshot| {
        match failure {
            Some(failure) => snapshot.counters.errors.count(failure.kind),
            None => snapshot.record_duration(Timed::Proof, took),
        }
        false
    });
}
