//! Applier: asks whether the addresses of other leaders answer this host, for all groups of a process.
//!
//! For each address family, one task asks by the timetable that all standbys share. After a surprise it asks again
//! each second, until [`LeaderWatch`] is sure. The tasks are spawned with the monitor and end with it. Aborting them loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::debug;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::peer::{Neighbours, Reachability};
use vip_core::election::session::SessionId;
use vip_core::vip::answer::Outcome;
use vip_core::vip::leader_watch::{Answerer, Asked, LeaderWatch};
use vip_core::vip::survey::MOST_ADDRESSES;
use vip_core::vip::timetable::{self, ARP_SLOT, NDP_SLOT, ROUND, Seat};
use vip_netlink::{Claim, Netlink, Tables};

use crate::config::{Group, Vip};
use crate::peers::UNKNOWN_LEADER;
use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::ask::service::connect;
use crate::vip::ask::{Asker, source};
use crate::vip::reach::Reach;

/// The shortest time between two ARP requests outside the timetable: all addresses may fall silent at once.
const REPEAT_GAP: Duration = Duration::from_millis(200);

/// For how long an answer counts after the next question was due. A silence is noticed as soon.
const ANSWER_GRACE: Duration = Duration::from_secs(5);

/// How long to wait for each answer: to ARP or NDP, and of the service.
const WITHIN: Duration = Duration::from_millis(300);

/// Asks whether the addresses of other leaders answer.
pub(crate) struct AnswerMonitor {
    shared: Arc<Shared>,
    // Dropping this ends the tasks.
    _tasks: JoinSet<()>,
}

/// Whether the address of a leader answers this host, if that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The session of that leader.
    pub leader: SessionId,
    /// `None` if this host cannot ask, or is cut off from that network itself.
    pub found: Option<Reachability>,
}

/// The addresses of one group, and which leader should have them.
pub(crate) struct WatchedGroup {
    state: Arc<GroupState>,
    bell: watch::Sender<()>,
    findings: watch::Receiver<Option<Finding>>,
}

struct GroupState {
    name: String,
    vips: Vec<Vip>,
    seat: Mutex<Seat>,
    /// Whether a series of questions is under way, for each address.
    is_busy: [AtomicBool; MOST_ADDRESSES],
    watch: Arc<Mutex<LeaderWatch>>,
    findings: watch::Sender<Option<Finding>>,
}

/// When to ask for which address of which group.
type Question = (Duration, Arc<GroupState>, usize);

struct Shared {
    netlink: Arc<Netlink>,
    asker: Arc<Asker>,
    reach: Arc<Reach>,
    /// By name, so that all hosts have them in the same order.
    groups: Mutex<BTreeMap<String, Weak<GroupState>>>,
    /// The port of the service behind the address, by the group's name.
    ports: Mutex<BTreeMap<String, u16>>,
    /// Rings when a group comes, or begins to follow a leader.
    bell: watch::Sender<()>,
    /// Rings when the addresses of a group begin to answer.
    first_answer: Notify,
    /// Who repeats an ARP request holds this for [`REPEAT_GAP`] first.
    repeating: tokio::sync::Mutex<()>,
    /// When the other machines on each interface were last asked, and who has answered.
    connected: tokio::sync::Mutex<BTreeMap<String, (Instant, Option<Neighbours>)>>,
}

impl AnswerMonitor {
    /// Spawns the tasks on the current tokio runtime.
    pub(crate) fn start(
        netlink: Arc<Netlink>,
        announcements: Arc<AnnouncementQueue>,
        reach: Arc<Reach>,
    ) -> Self {
        let shared = Arc::new(Shared {
            netlink,
            asker: Arc::clone(&announcements.asker),
            reach,
            groups: Mutex::default(),
            ports: Mutex::default(),
            bell: watch::Sender::new(()),
            first_answer: Notify::new(),
            repeating: tokio::sync::Mutex::default(),
            connected: tokio::sync::Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for is_v4 in [true, false] {
            tasks.spawn(Arc::clone(&shared).run(is_v4));
        }
        Self {
            shared,
            _tasks: tasks,
        }
    }

    /// Updates at which port the service of each group answers. It may change while the group runs.
    pub(crate) fn set_ports(&self, groups: &[Arc<Group>]) {
        let ports = groups
            .iter()
            .filter_map(|group| Some((group.name().to_owned(), group.service_port?)));
        *lock(&self.shared.ports) = ports.collect();
    }

    /// Returns who has lately answered for all addresses of a group.
    pub(crate) fn answerer(&self, group: &str) -> Option<Answerer> {
        let group = lock(&self.shared.groups).get(group)?.upgrade()?;
        Some(lock(&group.watch).answerer(clock::now()))
    }

    /// Waits until a group has an [`answerer`](Self::answerer) that had none.
    pub(crate) async fn first_answer(&self) {
        self.shared.first_answer.notified().await;
    }

    /// Returns a group's access to what is found out. Nothing is asked before it follows a leader.
    pub(crate) fn watch_group(&self, group: &Group) -> WatchedGroup {
        let (sender, findings) = watch::channel(None);
        let state = Arc::new(GroupState {
            name: group.name().to_owned(),
            vips: group.vips.clone(),
            seat: Mutex::default(),
            is_busy: Default::default(),
            watch: Arc::new(Mutex::new(LeaderWatch::new(group.addresses().into_iter()))),
            findings: sender,
        });
        lock(&self.shared.groups).insert(state.name.clone(), Arc::downgrade(&state));
        self.shared.bell.send_replace(());
        WatchedGroup {
            state,
            bell: self.shared.bell.clone(),
            findings,
        }
    }
}

impl WatchedGroup {
    /// Asks for the address of this leader from now on, or for none. A standby that has to look again who
    /// leads pauses for a moment, and then goes on counting.
    pub(crate) fn follow(&self, leader: Option<&SessionId>) {
        let mut watch = lock(&self.state.watch);
        if watch.leader().is_some() != leader.is_some() {
            self.bell.send_replace(());
        }
        watch.follow(leader);
        // What was found in one outage of the store says nothing about the next.
        if leader.is_none() && watch.forget(UNKNOWN_LEADER) {
            self.state.findings.send_replace(None);
        }
    }

    pub(crate) fn leader_watch(&self) -> Arc<Mutex<LeaderWatch>> {
        Arc::clone(&self.state.watch)
    }

    /// Sets how many standbys the group has, and how many of them ask before this host.
    pub(crate) fn set_rank(&self, rank: u32, standbys: u32) {
        *lock(&self.state.seat) = Seat { rank, standbys };
    }

    pub(crate) fn is_isolated(&self) -> bool {
        lock(&self.state.watch).is_isolated()
    }

    pub(crate) fn is_missed(&self) -> bool {
        lock(&self.state.watch).is_missed()
    }

    /// Returns what has last been found, if that is about this leader.
    pub(crate) fn found_for(&self, leader: &SessionId) -> Option<Reachability> {
        let last = self.findings.borrow();
        last.as_ref()
            .filter(|finding| finding.leader == *leader)?
            .found
    }

    /// Waits until something else is found than before. Cancel safe.
    pub(crate) async fn news(&mut self) -> Finding {
        loop {
            if self.findings.changed().await.is_err() {
                return std::future::pending().await;
            }
            if let Some(finding) = self.findings.borrow_and_update().clone() {
                return finding;
            }
        }
    }
}

impl GroupState {
    fn leader(&self) -> Option<SessionId> {
        lock(&self.watch).leader().cloned()
    }

    fn asked_vips(&self) -> impl Iterator<Item = (usize, &Vip)> {
        self.vips.iter().take(MOST_ADDRESSES).enumerate()
    }

    /// Records a question, and returns whether to ask again soon.
    fn record(&self, asked: &Asked, neighbours: Option<Neighbours>) -> bool {
        let mut watch = lock(&self.watch);
        if watch.record(asked, neighbours) {
            let finding = watch.finding().cloned();
            let finding = finding.map(|(leader, found)| Finding { leader, found });
            self.findings.send_replace(finding);
        }
        watch.asks_again(asked)
    }
}

impl Shared {
    async fn run(self: Arc<Self>, is_v4: bool) {
        let slot = if is_v4 { ARP_SLOT } else { NDP_SLOT };
        let mut bell = self.bell.subscribe();
        let mut questions = JoinSet::new();
        let mut from = Duration::ZERO;
        loop {
            while questions.try_join_next().is_some() {}
            let now = clock::since_epoch();
            // Each plan begins where the last one has ended, unless this task has paused or the clock was set.
            if now.abs_diff(from) > ARP_SLOT {
                from = now;
            }
            let begin = Instant::now() + from.saturating_sub(now) - now.saturating_sub(from);
            let plan = self.plan(is_v4, slot, from);
            let is_idle = plan.is_none();
            let (round, plan) = plan.unwrap_or_default();
            for (wait, group, number) in plan {
                sleep_until(begin + wait).await;
                // To catch up after a pause would be a burst.
                if begin.elapsed() < wait + ARP_SLOT
                    && !group.is_busy[number].swap(true, Ordering::Relaxed)
                {
                    questions.spawn(Arc::clone(&self).ask_until_sure(group, number, round));
                }
            }
            from += ROUND;
            sleep_until(begin + ROUND).await;
            if is_idle {
                let _ = bell.changed().await;
            }
        }
    }

    /// Returns how long a round takes, and the questions of the next second; `None` if this host follows no address of the family.
    fn plan(
        &self,
        is_v4: bool,
        slot: Duration,
        from: Duration,
    ) -> Option<(Duration, Vec<Question>)> {
        let groups = self.groups();
        // The groups that this host leads have their slots, too: it answers in them.
        let mut addresses = Vec::new();
        for group in &groups {
            let vips = group
                .asked_vips()
                .filter(|(_, vip)| vip.address.is_ipv4() == is_v4);
            addresses.extend(vips.map(|(number, _)| (group, number)));
        }
        addresses.iter().find_map(|(group, _)| group.leader())?;
        let seats: Vec<_> = addresses
            .iter()
            .map(|(group, _)| *lock(&group.seat))
            .collect();
        let due = timetable::due(&seats, slot, from)
            .into_iter()
            .map(|(wait, index)| {
                let (group, number) = addresses[index];
                (wait, Arc::clone(group), number)
            });
        let slots: u32 = seats
            .iter()
            .map(|seat| seat.standbys.max(seat.rank + 1))
            .sum();
        Some((ROUND.max(slot * slots), due.collect()))
    }

    fn groups(&self) -> Vec<Arc<GroupState>> {
        let mut groups = lock(&self.groups);
        groups.retain(|_, group| group.strong_count() > 0);
        groups.values().filter_map(Weak::upgrade).collect()
    }

    /// Asks for one address of a group, and records what follows.
    async fn ask_until_sure(
        self: Arc<Self>,
        group: Arc<GroupState>,
        number: usize,
        round: Duration,
    ) {
        let vip = &group.vips[number];
        // While only the service is in question, the leader is spared the frames, but for the one that decides.
        let mut found_on = None;
        while let Some(leader) = group.leader() {
            let (at, again) = (clock::now(), Instant::now() + ROUND);
            let port = lock(&self.ports).get(&group.name).copied();
            let found = match found_on.filter(|_| !lock(&group.watch).is_in_doubt(number)) {
                Some(found) => Some(found),
                None => self.find(&group, number).await,
            };
            found_on = port
                .and(found.clone())
                .filter(|(_, machines)| !machines.is_empty());
            let service = match found_on.as_ref().zip(port) {
                Some(((interface, _), port)) => {
                    Some(connect(*interface, vip.address, port, WITHIN).await)
                }
                None => None,
            };
            let asked = Asked {
                leader,
                number,
                at,
                counts_until: at + round + ANSWER_GRACE,
                machines: found.map(|(_, machines)| machines),
                service,
            };
            if service == Some(Outcome::Missed)
                || asked.machines.as_ref().is_some_and(Vec::is_empty)
            {
                debug!(address = %vip.address, port, "the leader's address does not answer");
            }
            let needs_neighbours = lock(&group.watch).needs_neighbours(&asked);
            let neighbours = match needs_neighbours {
                true => self.neighbours(&group).await,
                false => None,
            };
            let is_answered = || lock(&group.watch).answerer(at) != Answerer::Nobody;
            let (was_answered, asks_again) = (is_answered(), group.record(&asked, neighbours));
            if !was_answered && is_answered() {
                self.first_answer.notify_one();
            }
            if !asks_again {
                break;
            }
            if vip.address.is_ipv4() && found_on.is_none() {
                sleep_until(again - REPEAT_GAP).await;
                let _turn = self.repeating.lock().await;
                sleep(REPEAT_GAP).await;
            }
            sleep_until(again).await;
        }
        group.is_busy[number].store(false, Ordering::Relaxed);
    }

    /// Asks by ARP or NDP for an address that the leader serves. Returns the number of the interface, and who has answered.
    async fn find(&self, group: &GroupState, number: usize) -> Option<(u32, Vec<[u8; 6]>)> {
        let vip = &group.vips[lock(&group.watch)
            .served()
            .find(|served| *served == number)?];
        let place = |tables: &Tables| {
            let link = tables.link(&vip.interface)?;
            Some((link.clone(), source::own(tables, link, vip.address)?))
        };
        let (link, own) = self.netlink.look(place).await.ok()??;
        let is_enough = |claim: &Claim| lock(&group.watch).is_enough(&claim.mac.0);
        let claims = self
            .asker
            .who_replies(&link, Some(own), vip.address, WITHIN, is_enough);
        Some((
            link.index,
            claims.await.ok()?.iter().map(|claim| claim.mac.0).collect(),
        ))
    }

    /// Returns whether any other machine answers on the network of the first served address. Without one,
    /// this host may be the one that is cut off.
    async fn neighbours(&self, group: &GroupState) -> Option<Neighbours> {
        let vip = &group.vips[lock(&group.watch).served().next()?];
        let mut connected = self.connected.lock().await;
        if let Some((_, found)) = connected
            .get(&vip.interface)
            .filter(|(at, _)| at.elapsed() < ROUND)
        {
            return *found;
        }
        let groups = self.groups();
        let vips = groups.iter().flat_map(|group| &group.vips);
        let vips: BTreeSet<_> = vips.map(|vip| vip.address).collect();
        let found = self.reach.ask(&vip.interface, None, &vips, WITHIN).await;
        connected.insert(vip.interface.clone(), (Instant::now(), found));
        found
    }
}
