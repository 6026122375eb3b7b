//! Applier: asks whether the addresses of other leaders answer this host, for all groups of a process.
//!
//! For each address family, one task asks by the timetable that all standbys share. After a surprise it asks again
//! each second, until it is sure. The tasks are spawned with the monitor and end with it. Aborting them loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::debug;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::peer::{Neighbours, Reachability};
use vip_core::election::session::SessionId;
use vip_core::vip::answer::{AnswerCount, Outcome};
use vip_core::vip::timetable::{self, ARP_SLOT, NDP_SLOT, ROUND, Seat};
use vip_netlink::Netlink;

use crate::config::{Group, Vip};
use crate::peers::UNKNOWN_LEADER;
use crate::status::verdict::network::{Answerer, NetworkReport};
use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::answer_question::{WITHIN, connect, find};
use crate::vip::answer_record::AnswerRecord;
use crate::vip::reach::Reach;

/// The shortest time between two ARP requests outside the timetable: all addresses may fall silent at once.
const REPEAT_GAP: Duration = Duration::from_millis(200);

/// For how long an answer counts after the next question was due. A silence is noticed as soon.
const ANSWER_GRACE: Duration = Duration::from_secs(5);

/// How many addresses of a group are asked.
pub(super) const MOST_ADDRESSES: usize = 8;

/// Asks whether the addresses of other leaders answer.
pub struct AnswerMonitor {
    shared: Arc<Shared>,
    // Dropping this ends the tasks.
    _tasks: JoinSet<()>,
}

/// Whether the address of a leader answers this host, if that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The session of that leader.
    pub leader: SessionId,
    /// `None` if this host cannot ask, or is cut off from that network itself.
    pub found: Option<Reachability>,
}

/// The addresses of one group, and which leader should have them.
pub struct WatchedGroup {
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
    /// The last leader whose addresses were asked, and how each has answered.
    asked: Mutex<Option<(SessionId, Vec<AnswerRecord>)>>,
    /// What that leader has reported.
    reported: Mutex<NetworkReport>,
    /// Whether nobody answers this host on the network of the first served address, although somebody should.
    is_isolated: AtomicBool,
    /// Whether that address, which counts as answering, has missed its last question while another machine answers.
    is_missed: AtomicBool,
    /// Whether that leader still leads, as far as this host knows.
    is_followed: AtomicBool,
    findings: watch::Sender<Option<Finding>>,
}

/// When to ask for which address of which group.
type Question = (Duration, Arc<GroupState>, usize);

struct Shared {
    netlink: Arc<Netlink>,
    announcements: Arc<AnnouncementQueue>,
    reach: Arc<Reach>,
    /// By name, so that all hosts have them in the same order.
    groups: Mutex<BTreeMap<String, Weak<GroupState>>>,
    /// The port of the service behind the address, by the group's name.
    ports: Mutex<BTreeMap<String, u16>>,
    /// Rings when a group comes, or begins to follow a leader.
    bell: watch::Sender<()>,
    /// Who repeats an ARP request holds this for [`REPEAT_GAP`] first.
    repeating: tokio::sync::Mutex<()>,
    /// When the other machines on each interface were last asked, and who has answered.
    connected: tokio::sync::Mutex<BTreeMap<String, (Instant, Option<Neighbours>)>>,
}

impl AnswerMonitor {
    /// Spawns the tasks on the current tokio runtime.
    pub fn start(
        netlink: Arc<Netlink>,
        announcements: Arc<AnnouncementQueue>,
        reach: Arc<Reach>,
    ) -> Self {
        let shared = Arc::new(Shared {
            netlink,
            announcements,
            reach,
            groups: Mutex::default(),
            ports: Mutex::default(),
            bell: watch::Sender::new(()),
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
    pub fn set_ports(&self, groups: &[Arc<Group>]) {
        let ports = groups
            .iter()
            .filter_map(|group| Some((group.name().to_owned(), group.service_port?)));
        *lock(&self.shared.ports) = ports.collect();
    }

    /// Returns who has lately answered for all addresses of a group, whose leader now reports this.
    pub(crate) fn answerer(&self, group: &str, leader: &NetworkReport) -> Option<Answerer> {
        let group = lock(&self.shared.groups).get(group)?.upgrade()?;
        let before = std::mem::replace(&mut *lock(&group.reported), leader.clone());
        let mut asked = lock(&group.asked);
        let (_, records) = asked.as_mut()?;
        // The leader may now answer from an Ethernet address that it does not report, as after a downgrade.
        if before.macs != leader.macs {
            records
                .iter_mut()
                .for_each(|record| record.best = Answerer::Nobody);
        }
        let served = group.served().into_iter();
        served
            .map(|number| records[number].answerer(clock::now()))
            .min()
    }

    /// Returns a group's access to what is found out. Nothing is asked before it follows a leader.
    pub fn watch_group(&self, group: &Group) -> WatchedGroup {
        let (sender, findings) = watch::channel(None);
        let state = Arc::new(GroupState {
            name: group.name().to_owned(),
            vips: group.vips.clone(),
            seat: Mutex::default(),
            is_busy: Default::default(),
            asked: Mutex::default(),
            reported: Mutex::default(),
            is_isolated: AtomicBool::new(false),
            is_missed: AtomicBool::new(false),
            is_followed: AtomicBool::new(false),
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
    pub fn follow(&self, leader: Option<&SessionId>) {
        let state = &self.state;
        if let Some(leader) = leader {
            let mut asked = lock(&state.asked);
            if asked.as_ref().is_none_or(|(last, _)| last != leader) {
                let counts = state.asked_vips().map(|_| AnswerRecord::default());
                *asked = Some((leader.clone(), counts.collect()));
            }
        }
        // What was found in one outage of the store says nothing about the next.
        let is_over =
            |(last, _): &mut (SessionId, _)| leader.is_none() && last.as_str() == UNKNOWN_LEADER;
        if lock(&state.asked).take_if(is_over).is_some() {
            state.findings.send_replace(None);
        }
        let is_followed = leader.is_some();
        if state.is_followed.swap(is_followed, Ordering::Relaxed) != is_followed {
            self.bell.send_replace(());
        }
    }

    /// Sets how many standbys the group has, and how many of them ask before this host.
    pub(crate) fn set_rank(&self, rank: u32, standbys: u32) {
        *lock(&self.state.seat) = Seat { rank, standbys };
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.state.is_isolated.load(Ordering::Relaxed)
    }

    pub(crate) fn is_missed(&self) -> bool {
        self.state.is_missed.load(Ordering::Relaxed)
    }

    /// Returns what has last been found, if that is about this leader.
    pub(crate) fn found_for(&self, leader: &SessionId) -> Option<Reachability> {
        let last = self.findings.borrow();
        last.as_ref()
            .filter(|finding| finding.leader == *leader)?
            .found
    }

    /// Waits until something else is found than before. Cancel safe.
    pub async fn news(&mut self) -> Finding {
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
    fn is_followed(&self) -> bool {
        self.is_followed.load(Ordering::Relaxed)
    }

    fn asked_vips(&self) -> impl Iterator<Item = (usize, &Vip)> {
        self.vips.iter().take(MOST_ADDRESSES).enumerate()
    }

    /// Returns the numbers of the addresses that the leader should answer for: not those that it leaves to other machines.
    fn served(&self) -> Vec<usize> {
        let duplicates = &lock(&self.reported).duplicates;
        self.asked_vips()
            .filter(|(_, vip)| {
                duplicates
                    .iter()
                    .all(|(address, _)| *address != vip.address)
            })
            .map(|(number, _)| number)
            .collect()
    }

    /// Returns the leader whose address is asked, and how that has answered.
    fn leader(&self, number: usize) -> Option<(SessionId, AnswerRecord)> {
        let asked = lock(&self.asked);
        let (leader, records) = asked.as_ref().filter(|_| self.is_followed())?;
        Some((leader.clone(), records[number]))
    }

    /// Keeps the record of one address after a question, and returns whether to ask again soon.
    fn record(
        &self,
        leader: SessionId,
        number: usize,
        record: AnswerRecord,
        is_isolated: Option<bool>,
        is_missed: bool,
    ) -> bool {
        let mut asked = lock(&self.asked);
        // Another host may lead meanwhile, or none.
        let still = asked.as_mut().filter(|(now, _)| *now == leader);
        let Some((_, records)) = still.filter(|_| self.is_followed()) else {
            return false;
        };
        records[number] = record;
        let served = self.served();
        let is_first = served.first().is_none_or(|first| *first == number);
        let counts = Vec::from_iter(served.iter().map(|number| records[*number].count));
        let found = AnswerCount::verdict_of(&counts).filter(|_| !served.is_empty());
        let finding = Some(Finding { leader, found });
        // An isolation is told in every round, because the election takes it only while it hears the leader.
        let is_news = is_isolated
            .filter(|_| is_first)
            .is_some_and(|now| self.is_isolated.swap(now, Ordering::Relaxed) || now);
        let is_news =
            is_first && (self.is_missed.swap(is_missed, Ordering::Relaxed) || is_missed) || is_news;
        self.findings.send_if_modified(|last| {
            std::mem::replace(last, finding.clone()) != finding || is_news
        });
        record.count.is_changing()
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
        addresses.iter().find(|(group, _)| group.is_followed())?;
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
        while let Some((leader, mut record)) = group.leader(number) {
            let served = group.served();
            if !served.contains(&number) {
                group.record(leader, number, AnswerRecord::default(), Some(false), false);
                break;
            }
            let (asked_at, again) = (clock::now(), Instant::now() + ROUND);
            let port = lock(&self.ports).get(&group.name).copied();
            let hosts = lock(&group.reported).macs.clone();
            let found = match found_on.filter(|_| !record.count.is_in_doubt()) {
                Some(found) => Ok(found),
                None => find(&self.netlink, &self.announcements, vip, &hosts).await,
            };
            found_on = port.and(found.ok());
            let mut answer = match (found, port) {
                (Err(outcome), _) => Err(outcome),
                (Ok((_, by)), None) => record.accepts(by).then_some(by).ok_or(Outcome::Missed),
                (Ok((interface, _)), Some(port)) => {
                    match connect(interface, vip.address, port).await {
                        Outcome::Answered => Ok(Answerer::Host),
                        outcome @ (Outcome::Missed | Outcome::Unknown) => Err(outcome),
                    }
                }
            };
            if answer == Err(Outcome::Missed) {
                debug!(address = %vip.address, port, "the leader's address does not answer");
            }
            let is_in_doubt = std::mem::take(&mut record.is_alone) || record.count.is_in_doubt();
            let is_isolated = match (found, is_in_doubt) {
                (Err(Outcome::Missed), false) => None,
                (Err(Outcome::Missed), true) => {
                    let neighbours = self.neighbours(&group).await;
                    record.is_alone = !matches!(neighbours, Some(Neighbours::Others(_)));
                    Some(shows_dead_port(neighbours, &lock(&group.reported)))
                }
                (_, _) => Some(false),
            };
            if lock(&group.reported).macs != hosts {
                record.best = Answerer::Nobody;
            }
            if record.is_alone {
                answer = Err(Outcome::Unknown);
            }
            record.add(
                asked_at,
                answer.map(|by| (by, asked_at + round + ANSWER_GRACE)),
            );
            let is_missed = served.first() == Some(&number)
                && answer == Err(Outcome::Missed)
                && record.count.verdict() == Some(Reachability::Answers)
                && matches!(self.neighbours(&group).await, Some(Neighbours::Others(_)));
            if !group.record(leader, number, record, is_isolated, is_missed) {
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

    /// Returns whether any other machine answers on the network of the first served address. Without one,
    /// this host may be the one that is cut off.
    async fn neighbours(&self, group: &GroupState) -> Option<Neighbours> {
        let vip = &group.vips[*group.served().first()?];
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

/// Of two hosts that know no third machine, either may have the dead port. So that counts only if the leader reaches one.
fn shows_dead_port(neighbours: Option<Neighbours>, leader: &NetworkReport) -> bool {
    match neighbours {
        Some(Neighbours::Nobody) => leader.reaches_neighbour != Some(false),
        Some(Neighbours::Alone) => leader.reaches_neighbour == Some(true),
        Some(Neighbours::Others(_) | Neighbours::LeaderHost) | None => false,
    }
}
