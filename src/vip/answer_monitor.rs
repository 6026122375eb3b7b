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
use vip_core::election::time::Timestamp;
use vip_core::vip::answer::{AnswerCount, Outcome};
use vip_core::vip::timetable::{self, ARP_SLOT, NDP_SLOT, ROUND, Seat};
use vip_netlink::Netlink;

use crate::config::{Group, Vip};
use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::answer_question::{WITHIN, connect, find};
use crate::vip::reach::Reach;

/// The shortest time between two ARP requests outside the timetable: all addresses may fall silent at once.
const REPEAT_GAP: Duration = Duration::from_millis(200);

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
    asked: Mutex<Option<(SessionId, Vec<AnswerCount>)>>,
    /// Whether that leader still leads, as far as this host knows.
    is_followed: AtomicBool,
    findings: watch::Sender<Option<Finding>>,
}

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
    /// When the other machines on each interface were last asked, and whether one has answered.
    connected: tokio::sync::Mutex<BTreeMap<String, (Instant, bool)>>,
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

    /// Returns a group's access to what is found out. Nothing is asked before it follows a leader.
    pub fn watch_group(&self, group: &Group) -> WatchedGroup {
        let (sender, findings) = watch::channel(None);
        let state = Arc::new(GroupState {
            name: group.name().to_owned(),
            vips: group.vips.clone(),
            seat: Mutex::default(),
            is_busy: Default::default(),
            asked: Mutex::default(),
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
                let counts = state.asked_vips().map(|_| AnswerCount::default());
                *asked = Some((leader.clone(), counts.collect()));
            }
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

    /// Returns what has last been found, if that is about this leader.
    pub(crate) fn found_for(&self, leader: &SessionId) -> Option<Reachability> {
        let last = self.findings.borrow();
        last.as_ref().filter(|it| it.leader == *leader)?.found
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

    /// Returns the leader whose address is asked, and whether one more missing answer would matter.
    fn leader(&self, number: usize) -> Option<(SessionId, bool)> {
        let asked = lock(&self.asked);
        let (leader, counts) = asked.as_ref().filter(|_| self.is_followed())?;
        Some((leader.clone(), counts[number].is_in_doubt()))
    }

    /// Counts a question for one address, and returns whether to ask again soon.
    fn record(
        &self,
        leader: SessionId,
        number: usize,
        asked_at: Timestamp,
        outcome: Outcome,
    ) -> bool {
        let mut asked = lock(&self.asked);
        // Another host may lead meanwhile, or none.
        let still = asked.as_mut().filter(|(now, _)| *now == leader);
        let Some((_, counts)) = still.filter(|_| self.is_followed()) else {
            return false;
        };
        counts[number].count(asked_at, outcome);
        let finding = Some(Finding {
            found: AnswerCount::verdict_of(counts),
            leader,
        });
        self.findings
            .send_if_modified(|last| std::mem::replace(last, finding.clone()) != finding);
        counts[number].is_changing()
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
            for (wait, group, number) in plan.into_iter().flatten() {
                sleep_until(begin + wait).await;
                // To catch up after a pause would be a burst.
                if begin.elapsed() < wait + ARP_SLOT
                    && !group.is_busy[number].swap(true, Ordering::Relaxed)
                {
                    questions.spawn(Arc::clone(&self).ask_until_sure(group, number));
                }
            }
            from += ROUND;
            sleep_until(begin + ROUND).await;
            if is_idle {
                let _ = bell.changed().await;
            }
        }
    }

    /// Returns when to ask for which address of which group; `None` if this host follows no address of the family.
    fn plan(
        &self,
        is_v4: bool,
        slot: Duration,
        from: Duration,
    ) -> Option<Vec<(Duration, Arc<GroupState>, usize)>> {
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
        Some(due.collect())
    }

    fn groups(&self) -> Vec<Arc<GroupState>> {
        let mut groups = lock(&self.groups);
        groups.retain(|_, group| group.strong_count() > 0);
        groups.values().filter_map(Weak::upgrade).collect()
    }

    /// Asks for one address of a group, and records what follows.
    async fn ask_until_sure(self: Arc<Self>, group: Arc<GroupState>, number: usize) {
        let vip = &group.vips[number];
        // While only the service is in question, the leader is spared the frames.
        let mut found_on = None;
        while let Some((leader, is_in_doubt)) = group.leader(number) {
            let (asked_at, again) = (clock::now(), Instant::now() + ROUND);
            let port = lock(&self.ports).get(&group.name).copied();
            let found = match found_on {
                Some(interface) => Ok(interface),
                None => find(&self.netlink, &self.announcements, vip).await,
            };
            found_on = port.and(found.ok());
            let mut outcome = match (found, port) {
                (Err(outcome), _) => outcome,
                (Ok(_), None) => Outcome::Answered,
                (Ok(interface), Some(port)) => connect(interface, vip.address, port).await,
            };
            if outcome == Outcome::Missed {
                debug!(address = %vip.address, port, "the leader's address does not answer");
                if is_in_doubt && !self.is_connected(&group).await {
                    outcome = Outcome::Unknown;
                }
            }
            if !group.record(leader, number, asked_at, outcome) {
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

    /// Returns whether any other machine answers on the network of the group's address. Without one, this
    /// host may be the one that is cut off.
    async fn is_connected(&self, group: &GroupState) -> bool {
        let Some(vip) = group.vips.first() else {
            return false;
        };
        let mut connected = self.connected.lock().await;
        if let Some((_, is_connected)) = connected
            .get(&vip.interface)
            .filter(|(at, _)| at.elapsed() < ROUND)
        {
            return *is_connected;
        }
        let groups = self.groups();
        let vips = groups.iter().flat_map(|group| &group.vips);
        let vips: BTreeSet<_> = vips.map(|vip| vip.address).collect();
        let found = self.reach.ask(&vip.interface, None, &vips, WITHIN).await;
        let is_connected = matches!(found, Some(Neighbours::Others(_)));
        connected.insert(vip.interface.clone(), (Instant::now(), is_connected));
        is_connected
    }
}
