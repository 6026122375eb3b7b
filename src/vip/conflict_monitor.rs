//! Applier: detects other machines that announce one of this host's VIPs, or reply to probes for
//! it.
//!
//! There is one socket per address family, open only while this process holds a VIP of that family.
//! The tasks are spawned with the monitor and end with it; aborting them loses nothing. If a socket
//! cannot be opened, this is logged once, and the daemon continues without it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tracing::{debug, info, warn};
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::status::Occupant;
use vip_core::vip::conflict::{AddressDefence, Verdict};
use vip_netlink::{Claim, Interest, Listener, Netlink, Tables};

use crate::status::counters::{AddressCounters, Conflict};
use crate::vip::announcement_queue::{AnnouncementQueue, Urgency};
use crate::vip::conflict_probes::{ConflictProbes, LinkAddress};

/// The pause after a failed read.
const PAUSE: Duration = Duration::from_secs(1);

/// The interval between probes for VIPs that another machine also claims. It limits these probes,
/// together with the announcements that follow them, to six frames a second.
const FOLLOW_UP: Duration = Duration::from_millis(600);

/// Watches for other machines that claim a VIP that this host holds.
pub(crate) struct ConflictMonitor {
    shared: Arc<Shared>,
    // Dropping this ends the tasks.
    _tasks: JoinSet<()>,
}

/// The group that a VIP belongs to, for reporting conflicts.
#[derive(Clone, Debug)]
pub(crate) struct MonitoredGroup {
    /// The group's name.
    pub group: Arc<str>,
    /// The group's counters, in which conflicts are counted.
    pub counters: Arc<AddressCounters>,
}

struct Shared {
    netlink: Arc<Netlink>,
    announcements: Arc<AnnouncementQueue>,
    monitored: Mutex<BTreeMap<LinkAddress, (MonitoredGroup, AddressDefence)>>,
    /// The last reported conflict for each VIP, kept until the other machine stops claiming it.
    /// Lock this after `monitored`.
    reported: Mutex<BTreeMap<LinkAddress, Conflict>>,
    probes: ConflictProbes,
    /// By group name, the channel that forwards conflicts to the election. It is open only while a
    /// conflict would make the leader step down.
    claims: Mutex<BTreeMap<String, mpsc::Sender<Occupant>>>,
    v4: Notify,
    v6: Notify,
    /// Notified when a VIP is added to the monitor.
    vip_added: Notify,
    /// Notified when another machine claims a monitored VIP.
    contested: Notify,
}

impl ConflictMonitor {
    /// Spawns the tasks on the current tokio runtime.
    pub(crate) fn start(netlink: Arc<Netlink>, announcements: Arc<AnnouncementQueue>) -> Self {
        let probes = ConflictProbes::new(Arc::clone(&netlink), Arc::clone(&announcements));
        let shared = Arc::new(Shared {
            netlink,
            announcements,
            monitored: Mutex::default(),
            reported: Mutex::default(),
            probes,
            claims: Mutex::default(),
            v4: Notify::new(),
            v6: Notify::new(),
            vip_added: Notify::new(),
            contested: Notify::new(),
        });
        let mut tasks = JoinSet::new();
        for interest in [Interest::Arp, Interest::Advertisements] {
            let shared = Arc::clone(&shared);
            tasks.spawn(async move { shared.run(interest).await });
        }
        let probing = Arc::clone(&shared);
        tasks.spawn(async move { probing.probe_periodically().await });
        let following = Arc::clone(&shared);
        tasks.spawn(async move { following.follow_up().await });
        Self {
            shared,
            _tasks: tasks,
        }
    }

    /// Starts watching for conflicts on a VIP that was added to an interface.
    pub(crate) fn watch_address(&self, interface: u32, address: IpAddr, group: MonitoredGroup) {
        let guard = AddressDefence::new(clock::now());
        let monitored = &mut lock(&self.shared.monitored);
        monitored.insert((interface, address), (group, guard));
        self.shared.bell(address.is_ipv4()).notify_one();
        self.shared.vip_added.notify_one();
    }

    /// Stops watching for conflicts on a VIP.
    pub(crate) fn forget_address(&self, interface: u32, address: IpAddr) {
        lock(&self.shared.monitored).remove(&(interface, address));
        lock(&self.shared.reported).remove(&(interface, address));
        self.shared.bell(address.is_ipv4()).notify_one();
    }

    /// Returns a channel that reports any other machine that announces one of the group's VIPs, so
    /// that the leader can step down.
    ///
    /// While the channel is open, such an announcement does not make this host defend the VIP by
    /// announcing it again. Replies to this host's probes are not reported, and are handled as
    /// usual.
    pub(crate) fn pass_claims_on(&self, group: &str) -> mpsc::Receiver<Occupant> {
        let (sender, receiver) = mpsc::channel(1);
        let mut claims = lock(&self.shared.claims);
        claims.retain(|_, sender| !sender.is_closed());
        claims.insert(group.to_owned(), sender);
        receiver
    }
}

impl Shared {
    /// Forwards a conflicting claim to the group's election if that has subscribed. Returns whether
    /// it has.
    fn forward_claim(&self, group: &str, Claim { address, mac, .. }: Claim) -> bool {
        let claims = lock(&self.claims);
        let Some(claims) = claims.get(group).filter(|claims| !claims.is_closed()) else {
            return false;
        };
        // Ignore a full channel: one claim is enough to make the leader step down.
        let _ = claims.try_send(Occupant {
            address,
            mac: mac.0,
        });
        true
    }

    async fn run(&self, interest: Interest) {
        let is_v4 = interest == Interest::Arp;
        loop {
            while !self.has_any(is_v4) {
                self.bell(is_v4).notified().await;
            }
            let listener = match Listener::open(interest) {
                // Never treat a unicast ARP reply as another machine announcing the VIP. It may be
                // an ARP proxy's late reply to a request that this host sent just before adding the
                // VIP.
                Ok(listener) => listener.marking_all_answers(),
                Err(error) => {
                    warn!(
                        error = %Chain(&error),
                        "cannot watch for other machines that use this host's VIPs; grant \
                         CAP_NET_RAW, and allow this process to open packet sockets (AF_PACKET)"
                    );
                    return;
                }
            };
            loop {
                tokio::select! {
                    heard = listener.next() => match heard {
                        Ok((interface, claim)) => self.handle_claim(interface, claim).await,
                        Err(error) => {
                            debug!(error = %Chain(&error), "cannot listen for address conflicts");
                            tokio::time::sleep(PAUSE).await;
                        }
                    },
                    () = self.bell(is_v4).notified() => if !self.has_any(is_v4) { break },
                }
            }
        }
    }

    /// Periodically probes all held VIPs for duplicates.
    async fn probe_periodically(&self) {
        loop {
            let link_addresses: Vec<LinkAddress> = lock(&self.monitored).keys().copied().collect();
            match link_addresses.is_empty() {
                true => self.vip_added.notified().await,
                false => self.probes.probe_all(&link_addresses).await,
            }
        }
    }

    /// Keeps probing each VIP that another machine has claimed, to notice when the conflict ends.
    /// Also announces the VIP again when that is due, to win back the clients.
    async fn follow_up(&self) {
        loop {
            let link_addresses: Vec<LinkAddress> = lock(&self.monitored)
                .iter()
                .filter_map(|(link_address, (_, guard))| {
                    guard.is_contested().then_some(*link_address)
                })
                .collect();
            if link_addresses.is_empty() {
                self.contested.notified().await;
            }
            for link_address in link_addresses {
                let probed_at = clock::now();
                self.probes.probe_address(link_address).await;
                tokio::time::sleep(FOLLOW_UP).await;
                let is_due = lock(&self.monitored)
                    .get_mut(&link_address)
                    .is_some_and(|(_, guard)| guard.follow_up(clock::now(), probed_at));
                self.end_conflict(link_address);
                if is_due {
                    self.defend(link_address).await;
                }
            }
        }
    }

    /// Clears a VIP's address conflict once the other machine has stopped claiming the VIP. If
    /// other VIPs of the group still have conflicts, the group reports the most recent of those
    /// instead.
    fn end_conflict(&self, link_address: LinkAddress) {
        let monitored = lock(&self.monitored);
        let mut reported = lock(&self.reported);
        if let Some((group, guard)) = monitored.get(&link_address)
            && guard.has_conflict_ended(clock::now())
            && let Some(Conflict { address, mac, .. }) = reported.remove(&link_address)
        {
            let is_ours = |link_address| {
                monitored
                    .get(link_address)
                    .is_some_and(|(of, _)| of.group == group.group)
            };
            let others = reported
                .iter()
                .filter(|(link_address, _)| is_ours(link_address));
            let newest = others
                .map(|(_, conflict)| conflict)
                .max_by_key(|conflict| conflict.received_at);
            *lock(&group.counters.last_conflict) = newest.cloned();
            info!(group = &*group.group, %address, mac, "the other machine no longer responds for the VIP");
        }
    }

    async fn handle_claim(&self, interface: u32, claim: Claim) {
        let Claim {
            address,
            mac,
            is_answer,
        } = claim;
        let key = (interface, address);
        let is_control = self.probes.is_control(key);
        if !is_control && !lock(&self.monitored).contains_key(&key) {
            return;
        }
        // Ignore this host's own MACs, since some switches reflect our frames and other local
        // interfaces may reply. Also ignore a VIP that the kernel has removed meanwhile.
        let concerns =
            |tables: &Tables| !tables.is_own(mac) && tables.at(interface, address).next().is_some();
        if self.netlink.read_fresh(concerns).await.ok() != Some(true) {
            return;
        }
        if is_control {
            if is_answer {
                self.probes.control_answered(key, mac);
            }
            return;
        }
        if is_answer && self.probes.answers_for_all(interface, mac) {
            debug!(%address, %mac, "ignoring a reply from a machine that responds for every address");
            return;
        }
        let is_mute = self.announcements.is_mute(address);
        let verdict = match lock(&self.monitored).get_mut(&key) {
            // Another machine has announced the VIP. If the group's election is listening for such
            // conflicts (see `pass_claims_on`), pass this one on. The leader will then step down,
            // so it must not defend the VIP by announcing it again.
            Some((group, _)) if !is_answer && self.forward_claim(&group.group, claim) => return,
            // A leader that resumes from a pause may hear its successor before removing its own
            // expired VIP. That is no conflict.
            Some(_) if is_mute => return,
            Some((group, guard)) => {
                let verdict = guard.record_claim(clock::now(), is_answer);
                if verdict != Verdict::Ignore {
                    group.counters.conflicts.fetch_add(1, Ordering::Relaxed);
                    let conflict = Conflict {
                        address,
                        mac: mac.to_string(),
                        at: SystemTime::now(),
                        received_at: clock::now(),
                    };
                    lock(&self.reported).insert(key, conflict.clone());
                    *lock(&group.counters.last_conflict) = Some(conflict);
                    warn!(
                        group = &*group.group,
                        %address,
                        %mac,
                        "address conflict: another machine claims the VIP; find the machine with \
                         this MAC, and remove the VIP from it"
                    );
                }
                verdict
            }
            None => Verdict::Ignore,
        };
        self.contested.notify_one();
        if verdict == Verdict::Defend {
            self.defend(key).await;
        }
    }

    async fn defend(&self, (interface, address): LinkAddress) {
        let reported = self
            .announcements
            .announce(interface, address, Urgency::Initial);
        if let Err(error) = reported.await {
            debug!(%address, error = %Chain(&error), "cannot announce the VIP");
        }
    }

    fn has_any(&self, is_v4: bool) -> bool {
        let monitored = lock(&self.monitored);
        monitored
            .keys()
            .any(|(_, address)| address.is_ipv4() == is_v4)
    }

    const fn bell(&self, is_v4: bool) -> &Notify {
        if is_v4 { &self.v4 } else { &self.v6 }
    }
}
