//! Applier: probes from a standby whether each group's VIPs respond on the leader.
//!
//! One task per address family sends probes on a timetable that all standbys share. After an
//! unexpected result, it probes every second until [`LeaderWatch`] reaches a conclusion. The tasks
//! are spawned with the monitor and end with it. Aborting them loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{Notify, OnceCell, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::debug;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::peer::{Neighbours, REPLY_TIMEOUT, Reachability};
use vip_core::election::session::SessionId;
use vip_core::vip::holder_probe::MAX_ADDRESSES;
use vip_core::vip::leader_watch::{Answerer, LeaderWatch, ProbeRecord};
use vip_core::vip::reachability::Outcome;
use vip_core::vip::timetable::{self, ARP_SLOT, NDP_SLOT, ROUND, Seat};
use vip_netlink::{Claim, Netlink, Tables};

use crate::config::{Group, Vip};
use crate::peers::UNKNOWN_LEADER;
use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::probing::service::connect;
use crate::vip::probing::{ProbeSender, source};
use crate::vip::reach::Reach;

/// The minimum interval between repeated ARP probes. It prevents a burst when all VIPs stop
/// responding at once.
const REPEAT_GAP: Duration = Duration::from_millis(200);

/// For how long a VIP is still considered to respond after its next probe was due. If it has
/// stopped responding, that is detected within this time.
const REPLY_GRACE: Duration = Duration::from_secs(5);

/// Probes whether VIPs that other hosts hold are reachable from this host.
pub(crate) struct ReachabilityMonitor {
    shared: Arc<Shared>,
    // Dropping this ends the tasks.
    _tasks: JoinSet<()>,
}

/// The result of probing a leader's VIPs from this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The session of the leader whose VIPs were probed.
    pub leader: SessionId,
    /// The probe result. `None` if this host cannot probe, or is itself cut off from the VIP's
    /// network.
    pub found: Option<Reachability>,
}

/// A group's handle for choosing which leader's VIPs to probe, and for receiving the results.
pub(crate) struct WatchedGroup {
    state: Arc<GroupState>,
    bell: watch::Sender<()>,
    findings: watch::Receiver<Option<Finding>>,
}

/// A group's handle for passing on what the leader reports about its network.
#[derive(Clone)]
pub(crate) struct WatchedLeader {
    pub watch: Arc<Mutex<LeaderWatch>>,
    /// The leader's own IP on the network of the group's first VIP, if the leader has reported one.
    pub address: Arc<Mutex<Option<IpAddr>>>,
}

struct GroupState {
    name: String,
    vips: Vec<Vip>,
    seat: Mutex<Seat>,
    /// For each VIP, whether a series of probes is in progress.
    is_busy: [AtomicBool; MAX_ADDRESSES],
    watch: Arc<Mutex<LeaderWatch>>,
    /// Shared with [`WatchedLeader::address`].
    leader_address: Arc<Mutex<Option<IpAddr>>>,
    findings: watch::Sender<Option<Finding>>,
}

/// A scheduled probe: its delay, the group, and the index of the VIP in that group.
type ScheduledProbe = (Duration, Arc<GroupState>, usize);

/// Recent runs of [`Reach::is_in_main_network`], by interface and leader's IP: when each began, and
/// its result.
type MainNetworkChecks = BTreeMap<(String, Option<IpAddr>), (Instant, Arc<OnceCell<bool>>)>;

struct Shared {
    netlink: Arc<Netlink>,
    prober: Arc<ProbeSender>,
    reach: Arc<Reach>,
    /// The monitored groups, sorted by name so that all hosts compute the same probe timetable.
    groups: Mutex<BTreeMap<String, Weak<GroupState>>>,
    /// The TCP port of the service behind the VIP, by group name.
    ports: Mutex<BTreeMap<String, u16>>,
    /// Signalled when a group is added, or starts or stops probing a leader.
    bell: watch::Sender<()>,
    /// Notified when a group's VIPs start responding.
    first_answer: Notify,
    /// Held for [`REPEAT_GAP`] before each repeated ARP probe, to space them out.
    repeating: tokio::sync::Mutex<()>,
    /// For each interface, the time and result of the last check that other machines respond on its
    /// network.
    connected: tokio::sync::Mutex<BTreeMap<String, (Instant, Option<Neighbours>)>>,
    main_network_checks: Mutex<MainNetworkChecks>,
}

impl ReachabilityMonitor {
    /// Spawns the tasks on the current tokio runtime.
    pub(crate) fn start(
        netlink: Arc<Netlink>,
        announcements: Arc<AnnouncementQueue>,
        reach: Arc<Reach>,
    ) -> Self {
        let shared = Arc::new(Shared {
            netlink,
            prober: Arc::clone(&announcements.prober),
            reach,
            groups: Mutex::default(),
            ports: Mutex::default(),
            bell: watch::Sender::new(()),
            first_answer: Notify::new(),
            repeating: tokio::sync::Mutex::default(),
            connected: tokio::sync::Mutex::default(),
            main_network_checks: Mutex::default(),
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

    /// Updates each group's service port, which a reload may change while the group runs.
    pub(crate) fn set_ports(&self, groups: &[Arc<Group>]) {
        let ports = groups
            .iter()
            .filter_map(|group| Some((group.name().to_owned(), group.service_port?)));
        *lock(&self.shared.ports) = ports.collect();
    }

    /// Returns what kind of machine has recently answered this standby's probes of a group's VIPs:
    /// one of the group's hosts, an unknown machine, or none. If the VIPs differ, the worst result
    /// counts.
    ///
    /// Returns `None` if the group is not monitored.
    pub(crate) fn answerer(&self, group: &str) -> Option<Answerer> {
        let group = lock(&self.shared.groups).get(group)?.upgrade()?;
        Some(lock(&group.watch).answerer(clock::now()))
    }

    /// Waits until the VIPs of any group start to answer this standby's probes, either for the
    /// first time or after a silence. Call [`answerer`](Self::answerer) to learn what kind of
    /// machine answered.
    pub(crate) async fn first_answer(&self) {
        self.shared.first_answer.notified().await;
    }

    /// Registers a group, and returns its handle. No probes are sent until a leader is set with
    /// `follow`.
    pub(crate) fn watch_group(&self, group: &Group) -> WatchedGroup {
        let (sender, findings) = watch::channel(None);
        let state = Arc::new(GroupState {
            name: group.name().to_owned(),
            vips: group.vips.clone(),
            seat: Mutex::default(),
            is_busy: Default::default(),
            watch: Arc::new(Mutex::new(LeaderWatch::new(group.addresses().into_iter()))),
            leader_address: Arc::default(),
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
    /// Starts probing the VIPs of `leader`, or stops if it is `None`. Progress is kept if the same
    /// leader is set again, as after a standby rereads the store.
    pub(crate) fn follow(&self, leader: Option<&SessionId>) {
        let mut watch = lock(&self.state.watch);
        if watch.leader().is_some() != leader.is_some() {
            self.bell.send_replace(());
        }
        watch.follow(leader);
        // During a store outage, the VIPs are probed under a placeholder for the unknown leader.
        // Discard those results when probing stops, so that the next outage does not reuse them.
        if leader.is_none() && watch.forget(UNKNOWN_LEADER) {
            self.state.findings.send_replace(None);
        }
    }

    pub(crate) fn leader_watch(&self) -> WatchedLeader {
        WatchedLeader {
            watch: Arc::clone(&self.state.watch),
            address: Arc::clone(&self.state.leader_address),
        }
    }

    /// Sets the number of standbys that take turns to probe, and this host's position among them.
    pub(crate) fn set_rank(&self, rank: u32, standbys: u32) {
        *lock(&self.state.seat) = Seat { rank, standbys };
    }

    pub(crate) fn is_isolated(&self) -> bool {
        lock(&self.state.watch).is_isolated()
    }

    pub(crate) fn is_missed(&self) -> bool {
        lock(&self.state.watch).is_missed()
    }

    pub(crate) fn is_lost(&self) -> bool {
        lock(&self.state.watch).is_lost()
    }

    /// Returns the latest probe result, if it concerns this leader.
    pub(crate) fn found_for(&self, leader: &SessionId) -> Option<Reachability> {
        let last = self.findings.borrow();
        last.as_ref()
            .filter(|finding| finding.leader == *leader)?
            .found
    }

    /// Waits until the probe result changes, and returns it. Cancel safe.
    pub(crate) async fn next_update(&mut self) -> Finding {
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

    fn probed_vips(&self) -> impl Iterator<Item = (usize, &Vip)> {
        self.vips.iter().take(MAX_ADDRESSES).enumerate()
    }

    /// Records and publishes a probe's result. Returns whether the probe should be repeated soon.
    fn record(&self, probed: &ProbeRecord, neighbours: Option<Neighbours>) -> bool {
        let mut watch = lock(&self.watch);
        if watch.record(probed, neighbours) {
            let finding = watch.finding().cloned();
            let finding = finding.map(|(leader, found)| Finding { leader, found });
            self.findings.send_replace(finding);
        }
        watch.needs_another_probe(probed)
    }
}

impl Shared {
    async fn run(self: Arc<Self>, is_v4: bool) {
        let slot = if is_v4 { ARP_SLOT } else { NDP_SLOT };
        let mut bell = self.bell.subscribe();
        let mut probes = JoinSet::new();
        let mut from = Duration::ZERO;
        loop {
            while probes.try_join_next().is_some() {}
            let now = clock::since_epoch();
            // Each round starts where the last one ended. Resynchronise after a pause or a clock
            // change.
            if now.abs_diff(from) > ARP_SLOT {
                from = now;
            }
            let begin = Instant::now() + from.saturating_sub(now) - now.saturating_sub(from);
            let plan = self.plan(is_v4, slot, from);
            let is_idle = plan.is_none();
            let (round, plan) = plan.unwrap_or_default();
            for (wait, group, number) in plan {
                sleep_until(begin + wait).await;
                // Skip probes that are overdue after a pause, since catching up would cause a
                // burst.
                if begin.elapsed() < wait + ARP_SLOT
                    && !group.is_busy[number].swap(true, Ordering::Relaxed)
                {
                    probes.spawn(Arc::clone(&self).probe_until_conclusive(group, number, round));
                }
            }
            from += ROUND;
            sleep_until(begin + ROUND).await;
            if is_idle {
                let _ = bell.changed().await;
            }
        }
    }

    /// Schedules the probes that this host must send in the second that starts at `from`. It covers
    /// the IPv4 VIPs if `is_v4` is set, and otherwise the IPv6 VIPs.
    ///
    /// Returns how long it takes until every VIP has had its turn, and the scheduled probes.
    /// Returns `None` if there is nothing to probe.
    fn plan(
        &self,
        is_v4: bool,
        slot: Duration,
        from: Duration,
    ) -> Option<(Duration, Vec<ScheduledProbe>)> {
        let groups = self.groups();
        // Build the timetable from all groups, even those that this host leads and so does not
        // probe. Their standbys need time slots too, and all hosts must agree on the slots.
        let mut addresses = Vec::new();
        for group in &groups {
            let vips = group
                .probed_vips()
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

    /// Probes one VIP of a group and records the result, repeating until it is conclusive.
    async fn probe_until_conclusive(
        self: Arc<Self>,
        group: Arc<GroupState>,
        number: usize,
        round: Duration,
    ) {
        let vip = &group.vips[number];
        // Each attempt has two steps: an ARP or NDP probe of the VIP, then a TCP connection to the
        // service. This variable caches a successful first step, so that retries repeat only the
        // TCP connection. The last retry repeats both steps.
        let mut found_on = None;
        while let Some(leader) = group.leader() {
            let (at, again) = (clock::now(), Instant::now() + ROUND);
            let port = lock(&self.ports).get(&group.name).copied();
            let is_in_doubt = lock(&group.watch).is_in_doubt(number);
            let (found, reaches_neighbour) = match found_on {
                // Check this host's side of the network during the probe, so that the check does
                // not delay the probe's result.
                _ if is_in_doubt => tokio::join!(
                    self.find(&group, number),
                    self.is_in_main_network(&group, vip)
                ),
                Some(found) => (Some(found), false),
                None => (self.find(&group, number).await, false),
            };
            found_on = port
                .and(found.clone())
                .filter(|(_, machines)| !machines.is_empty());
            let service = match found_on.as_ref().zip(port) {
                Some(((interface, _), port)) => {
                    Some(connect(*interface, vip.address, port, REPLY_TIMEOUT).await)
                }
                None => None,
            };
            let probed = ProbeRecord {
                leader,
                number,
                at,
                recent_until: at + round + REPLY_GRACE,
                machines: found.map(|(_, machines)| machines),
                service,
                reaches_neighbour,
            };
            if service == Some(Outcome::Missed)
                || probed.machines.as_ref().is_some_and(Vec::is_empty)
            {
                debug!(address = %vip.address, port, "the VIP on the leader does not respond");
            }
            let needs_neighbours = lock(&group.watch).needs_neighbours(&probed);
            let first = lock(&group.watch).served().next();
            let neighbours = match first.filter(|_| needs_neighbours) {
                Some(first) => self.neighbours(&group.vips[first]).await,
                None => None,
            };
            let is_answered = || lock(&group.watch).answerer(at) != Answerer::NoMachine;
            let (was_answered, should_reprobe) = (is_answered(), group.record(&probed, neighbours));
            if !was_answered && is_answered() {
                self.first_answer.notify_one();
            }
            if !should_reprobe {
                break;
            }
            if vip.address.is_ipv4() && found_on.is_none() {
                sleep_until(again - REPEAT_GAP).await;
                let _guard = self.repeating.lock().await;
                sleep(REPEAT_GAP).await;
            }
            sleep_until(again).await;
        }
        group.is_busy[number].store(false, Ordering::Relaxed);
    }

    /// Probes one of the leader's VIPs by ARP or NDP. Returns the interface index and the MAC
    /// addresses that replied, or `None` if no probe could be sent.
    async fn find(&self, group: &GroupState, number: usize) -> Option<(u32, Vec<[u8; 6]>)> {
        let vip = &group.vips[lock(&group.watch)
            .served()
            .find(|served| *served == number)?];
        let locate = |tables: &Tables| {
            let link = tables.link(&vip.interface)?;
            Some((link.clone(), source::own(tables, link, vip.address)?))
        };
        let (link, own) = self.netlink.read_fresh(locate).await.ok()??;
        let is_enough = |claim: &Claim| lock(&group.watch).is_enough(&claim.mac.0);
        let claims =
            self.prober
                .who_replies(&link, Some(own), vip.address, REPLY_TIMEOUT, is_enough);
        Some((
            link.index,
            claims.await.ok()?.iter().map(|claim| claim.mac.0).collect(),
        ))
    }

    /// Checks whether any other machine responds on the network of `vip`. If none does, this host
    /// may be the one that is cut off.
    async fn neighbours(&self, vip: &Vip) -> Option<Neighbours> {
        let mut connected = self.connected.lock().await;
        if let Some((_, found)) = connected
            .get(&vip.interface)
            .filter(|(at, _)| at.elapsed() < ROUND)
        {
            return *found;
        }
        let vips = self.all_vips();
        let found = self
            .reach
            .probe_network(&vip.interface, None, &vips, REPLY_TIMEOUT)
            .await;
        connected.insert(vip.interface.clone(), (Instant::now(), found));
        found
    }

    /// Runs [`Reach::is_in_main_network`] for the network of `vip`. Groups with the same interface
    /// and leader share one check per round.
    async fn is_in_main_network(&self, group: &GroupState, vip: &Vip) -> bool {
        let leader = *lock(&group.leader_address);
        let result = {
            let mut checks = lock(&self.main_network_checks);
            checks.retain(|_, (at, _)| at.elapsed() < ROUND);
            let check = checks.entry((vip.interface.clone(), leader));
            Arc::clone(&check.or_insert_with(|| (Instant::now(), Arc::default())).1)
        };
        let check = || async {
            self.reach
                .is_in_main_network(&vip.interface, leader, &self.all_vips(), REPLY_TIMEOUT)
                .await
        };
        *result.get_or_init(check).await
    }

    fn all_vips(&self) -> BTreeSet<IpAddr> {
        let groups = self.groups();
        let vips = groups.iter().flat_map(|group| &group.vips);
        vips.map(|vip| vip.address).collect()
    }
}
