//! Sets up the UDP socket for messages between hosts, and tracks the address at which the other
//! hosts can reach this one. If the port cannot be bound, the daemon runs without it, and a failed
//! host takes longer to be detected.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tracing::{debug, info, warn};
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::{self, Datagram};
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;
use vip_netlink::Netlink;
use vip_store::connection::Connection;

use super::checks::network::NetworkChecks;
use super::store::StoreConnection;
use crate::config::{Config, Group, Vip};
use crate::peers::contact::{self, OwnAddress, same_network};
use crate::peers::own;
use crate::peers::socket::{Inbox, Listeners, PeerSocket};
use crate::peers::wire::group_id;
use crate::peers::{PeerUpdate, Peers, Received, UNKNOWN_LEADER};
use crate::vip::reach::Reach;
use crate::vip::reachability_monitor::{Finding, ReachabilityMonitor, WatchedGroup, WatchedLeader};
use crate::vip::shared_kernel::SharedKernel;
use crate::wording;

/// How often to check whether this host's addresses have changed. A group also checks at once when
/// its leader's heartbeats stop.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often to check whether the store's raft leader runs on this host.
const STORE_LEADER_INTERVAL: Duration = Duration::from_secs(2);

/// The socket and state that all groups of a process share to communicate with other hosts.
pub(super) struct PeerNetwork {
    socket: Option<PeerSocket>,
    /// The heartbeat interval, and the one secret that signs all heartbeats sent to the groups that
    /// share their heartbeats. `None` if heartbeats are off.
    ///
    /// A group that started as the only one of the process keeps its own secret and heartbeats.
    shared: Option<(Duration, OnceLock<Secret>)>,
    own: Arc<OwnContact>,
    /// Probes whether the VIPs of leaders on other hosts respond. `None` if this host manages no
    /// VIPs, or has no peer socket for reporting the result.
    answers: Option<Arc<ReachabilityMonitor>>,
}

/// Determines the address at which other hosts can reach this one.
struct OwnContact {
    socket: Option<PeerSocket>,
    /// Access to the kernel's interfaces and neighbours. `None` if vip-manager manages the VIP; the
    /// route to the store then determines this host's address.
    managed: Option<(Arc<Netlink>, Arc<Reach>)>,
    /// All configured VIPs, which must never be published as this host's own address.
    vips: Mutex<Arc<BTreeSet<IpAddr>>>,
    store_addresses: Vec<IpAddr>,
    store: StoreConnection,
    /// Whether this host is a witness of all groups, and so never adds a VIP.
    is_witness: bool,
    /// The contact details that each running group publishes.
    published: Mutex<Vec<Weak<Published>>>,
}

/// The contact details (address and secret) that one group publishes to the other hosts.
struct Published {
    group: String,
    vip: Option<Vip>,
    /// Whether this host is a witness of the group, which answers the leader's heartbeats but never
    /// leads. A witness need not be on the VIP's network.
    is_witness: bool,
    secret: Secret,
    contact: watch::Sender<Option<Contact>>,
}

impl PeerNetwork {
    pub(super) fn open(
        config: &Config,
        store: StoreConnection,
        kernel: Option<&Arc<SharedKernel>>,
    ) -> Self {
        let mut socket = config.peers.map(|peers| PeerSocket::unbound(peers.listen));
        if let Some(socket) = &socket
            && let Err(error) = socket.try_to_bind()
        {
            warn!(
                error = %Chain(&error),
                "cannot open the UDP port for heartbeats, so a failover must wait until {} \
                 detects the failed host; free the port (retrying every second), or set \
                 --peer-listen",
                wording::store().title
            );
        }
        let (mut managed, mut answers) = (None, None);
        if let Some(kernel) = kernel {
            let (netlink, announcements) = (&kernel.netlink, &kernel.announcements);
            let reach = Arc::new(Reach::new(Arc::clone(netlink), Arc::clone(announcements)));
            managed = Some((Arc::clone(netlink), Arc::clone(&reach)));
            socket = socket.map(|socket| with_kernel(socket, kernel));
            answers = socket.is_some().then(|| {
                let monitor = ReachabilityMonitor::start(
                    Arc::clone(netlink),
                    Arc::clone(announcements),
                    reach,
                );
                Arc::new(monitor)
            });
        }
        let endpoints = config.access.endpoints.iter();
        let interval = config.peers.map(|peers| peers.interval);
        Self {
            own: Arc::new(OwnContact {
                socket: socket.clone(),
                managed,
                vips: Mutex::default(),
                store,
                is_witness: config.address_options.is_witness,
                store_addresses: endpoints.filter_map(|endpoint| endpoint.ip()).collect(),
                published: Mutex::default(),
            }),
            socket,
            answers,
            shared: interval.map(|interval| (interval, OnceLock::new())),
        }
    }

    /// Returns the periodic checks of the VIPs' network, or `None` if this host never adds a VIP.
    pub(super) fn checks(&self) -> Option<NetworkChecks> {
        let (netlink, reach) = self.own.managed.clone().filter(|_| !self.own.is_witness)?;
        Some(NetworkChecks {
            netlink,
            reach,
            answers: self.answers.clone(),
        })
    }

    /// Updates the list of VIPs that this host may hold, and the service ports at which they are
    /// probed.
    pub(super) fn set_vips(&self, groups: &[Arc<Group>]) {
        // A witness, which never leads, does not probe the service port, because the leader's
        // firewall need not admit it.
        if let Some(answers) = &self.answers {
            let led = groups.iter().filter(|group| !group.is_witness);
            answers.set_ports(&Vec::from_iter(led.cloned()));
        }
        let vips = groups.iter().flat_map(|group| &group.vips);
        let vips: BTreeSet<_> = vips.map(|vip| vip.address).collect();
        *lock(&self.own.vips) = Arc::new(vips);
    }

    /// Returns a shared flag that tracks whether the store's raft leader runs on this host.
    pub(super) fn hosts_raft_leader(&self) -> Arc<AtomicBool> {
        let socket = self.socket.as_ref();
        socket.map_or_else(Arc::default, PeerSocket::hosts_raft_leader)
    }

    /// Connects a group to its peers. Returns `None` if peer messages are disabled or no secret can
    /// be generated. `kept` is the previous process's secret, which the peers already know.
    pub(super) async fn of(
        &self,
        group: &Group,
        kept: Option<Secret>,
        pacing: &Pacing,
    ) -> Option<GroupPeers> {
        let socket = self.socket.as_ref()?;
        let name = group.name();
        let shared = self.shared.as_ref().filter(|_| pacing.shares_heartbeats);
        let known = shared.and_then(|(_, secret)| secret.get());
        let known = known.copied().or(kept);
        let secret = match known.map_or_else(own::fresh_secret, Ok) {
            Ok(secret) => secret,
            Err(error) => {
                warn!(
                    group = name,
                    %error,
                    "cannot generate the secret that identifies this host to the others; \
                     continuing without heartbeats; allow this process to call getrandom(2)"
                );
                return None;
            }
        };
        let (secret, inbox) = match shared {
            Some((interval, shared)) => {
                let secret = *shared.get_or_init(|| secret);
                let id = group_id(name);
                let inbox = match pacing.own_beat_interval {
                    Some(_) => socket.open_sparse(&secret, *interval, id),
                    None => socket.open_shared(&secret, *interval, id),
                };
                (secret, inbox)
            }
            None => (secret, socket.open(&secret, group_id(name))),
        };
        let published = Arc::new(Published {
            group: name.to_owned(),
            vip: group.vips.first().cloned(),
            is_witness: group.is_witness,
            secret,
            contact: watch::channel(None).0,
        });
        lock(&self.own.published).push(Arc::downgrade(&published));
        self.own.update_contacts(&[Arc::clone(&published)]).await;
        let contact = published.contact.subscribe();
        if contact.borrow().is_none() && socket.bound_to().is_some() {
            info!(
                group = name,
                "this host has no IP address that other hosts can reach, so heartbeats are off \
                 until it gets one; add an address, or set --peer-listen"
            );
        }
        let should_probe = !group.is_witness || self.own.is_on_network_of(group).await;
        Some(GroupPeers {
            inbox,
            own: Arc::clone(&self.own),
            published,
            contact,
            answers: self
                .answers
                .as_ref()
                .filter(|_| should_probe)
                .map(|answers| answers.watch_group(group)),
        })
    }

    /// Returns a future that delivers incoming datagrams to the groups and repeats heartbeats,
    /// until it is dropped.
    pub(super) fn deliver(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        self.socket.clone().map(PeerSocket::deliver)
    }

    /// Returns a future that tracks this host's address, and whether the store's raft leader runs
    /// on this host, until it is dropped.
    pub(super) fn follow(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let (leader_socket, own) = (self.socket.clone()?, Arc::clone(&self.own));
        let follows = Arc::clone(&own);
        let follow = async move {
            loop {
                clock::tick(ADDRESS_CHECK_INTERVAL).await;
                follows.update_all_contacts().await;
            }
        };
        let watch_store_leader = async move {
            loop {
                if let Ok(Some(leader)) = own.store.store_leader(STORE_LEADER_INTERVAL).await {
                    leader_socket.set_hosts_raft_leader(own::has_address(leader));
                }
                clock::tick(STORE_LEADER_INTERVAL).await;
            }
        };
        Some(async move { tokio::join!(follow, watch_store_leader).0 })
    }
}

impl OwnContact {
    /// Returns whether this host has an address of its own in the subnet of each of the group's
    /// VIPs.
    async fn is_on_network_of(&self, group: &Group) -> bool {
        let Some((netlink, _)) = &self.managed else {
            return false;
        };
        for vip in &group.vips {
            let own = own_addresses(netlink, &vip.interface).await;
            if !own.iter().any(|own| same_network(own, vip.address)) {
                return false;
            }
        }
        true
    }

    /// Returns the destinations to look up in the routing table to find this host's own IP address.
    /// The source address of such a route is what this host publishes to its peers.
    ///
    /// The destinations are the store's addresses. A witness (a host that never leads) adds the
    /// VIPs: it may have only a local Consul agent and no default route, but it always has a route
    /// to the hosts that hold the VIP.
    fn towards(&self) -> Vec<IpAddr> {
        let mut towards = self.store_addresses.clone();
        if self.is_witness {
            towards.extend(lock(&self.vips).iter());
        }
        towards
    }

    /// Recomputes the contact address that each running group publishes.
    async fn update_all_contacts(&self) {
        let groups: Vec<_> = {
            let mut published = lock(&self.published);
            published.retain(|one| one.strong_count() > 0);
            published.iter().filter_map(Weak::upgrade).collect()
        };
        self.update_contacts(&groups).await;
    }

    /// Recomputes the contact address that each of `groups` publishes.
    async fn update_contacts(&self, groups: &[Arc<Published>]) {
        let Some(listen) = self.socket.as_ref().and_then(PeerSocket::bound_to) else {
            return;
        };
        let mut interfaces = BTreeMap::new();
        let mut sources = None;
        for group in groups {
            let address = match (&group.vip, &self.managed) {
                // A host that is a witness of only some groups uses the same address as for the others.
                (Some(vip), Some((netlink, _))) if !self.is_witness => {
                    if !interfaces.contains_key(&vip.interface) {
                        let own = own_addresses(netlink, &vip.interface).await;
                        interfaces.insert(vip.interface.clone(), own);
                    }
                    let own = interfaces.get(&vip.interface).map(Vec::as_slice);
                    let own = own.unwrap_or_default();
                    let vips = Arc::clone(&lock(&self.vips));
                    let on_interface = contact::on_interface(listen, vip.address, &vips, own);
                    let vrf = netlink.read_fresh(|tables| tables.link(&vip.interface)?.table);
                    let is_in_vrf = matches!(vrf.await, Ok(Some(_)));
                    // Prefer this host's address on the VIP's interface. Use the source address of
                    // the route to the store if that interface has no address of its own, or is in
                    // a VRF, from which our socket receives nothing.
                    on_interface.filter(|_| !is_in_vrf).or_else(|| {
                        let sources = sources.get_or_insert_with(|| own::sources(&self.towards()));
                        sources.retain(|source| !vips.contains(source));
                        contact::on_route(listen, sources).or(on_interface)
                    })
                }
                (_, _) => {
                    let sources = sources.get_or_insert_with(|| own::sources(&self.towards()));
                    contact::on_route(listen, sources)
                }
            };
            let secret = group.secret;
            let contact = address.map(|address| Contact { address, secret });
            group.contact.send_if_modified(|last| {
                let moved = *last != contact;
                if moved {
                    match &contact {
                        Some(Contact { address, .. }) => {
                            debug!(group = group.group, %address, "heartbeats are enabled");
                        }
                        None => debug!(group = group.group, "heartbeats are disabled"),
                    }
                    *last = contact;
                }
                moved
            });
        }
    }
}

/// Adds two callbacks to the peer socket. One checks whether the interface towards a peer has a
/// carrier. The other hands received lists of client connections to the thread that resets those
/// connections.
fn with_kernel(socket: PeerSocket, kernel: &SharedKernel) -> PeerSocket {
    let netlink = Arc::clone(&kernel.netlink);
    let socket = socket.with_carriers(move |address| {
        netlink.read_cached(|tables| tables.lacks_carrier(address)) != Some(true)
    });
    match kernel.clients.clone() {
        Some(clients) => socket.with_lists(move |part| clients.received(part)),
        None => socket,
    }
}

async fn own_addresses(netlink: &Netlink, interface: &str) -> Vec<OwnAddress> {
    let own = netlink.read_fresh(|tables| {
        let link = tables.link(interface)?;
        let own = tables
            .addresses(link.index)
            .filter(|address| !address.tentative && !address.dad_failed && !address.is_ours())
            .map(|address| OwnAddress {
                address: address.address,
                prefix: address.prefix,
                lasts: !address.is_transient,
            });
        Some(own.collect())
    });
    own.await.ok().flatten().unwrap_or_default()
}

/// The connection of one group to its peers on other hosts.
pub(super) struct GroupPeers {
    inbox: Inbox,
    own: Arc<OwnContact>,
    published: Arc<Published>,
    contact: watch::Receiver<Option<Contact>>,
    answers: Option<WatchedGroup>,
}

impl GroupPeers {
    /// Returns a live list of the peers to which this host sends heartbeats while it is the group's
    /// leader.
    pub(super) fn audience(&self) -> Listeners {
        self.inbox.listeners()
    }

    /// Returns the results of this host's probes of the leader's VIPs, or `None` if it sends no
    /// such probes.
    pub(super) fn leader_watch(&self) -> Option<WatchedLeader> {
        self.answers.as_ref().map(WatchedGroup::leader_watch)
    }

    /// Returns a receiver for the address and secret that the group publishes to its peers.
    pub(super) fn contact(&self) -> watch::Receiver<Option<Contact>> {
        self.contact.clone()
    }
}

impl Peers for GroupPeers {
    fn send(&mut self, contact: &Contact, datagram: &Datagram) {
        self.inbox.send(contact, datagram);
    }

    fn vouch(&mut self, to: SocketAddr, request_id: u64) {
        self.inbox.vouch(to, request_id);
    }

    fn delegate_vouching(&mut self) {
        self.inbox.delegate_vouching();
    }

    fn revoke_delegation(&mut self) -> bool {
        self.inbox.revoke_delegation()
    }

    fn vouched_at(&self) -> Option<Timestamp> {
        self.inbox.vouched_at()
    }

    fn announce_stop(&mut self) {
        self.inbox.announce_stop();
    }

    async fn next_update(&mut self, leader: Option<SessionId>) -> PeerUpdate {
        tokio::select! {
            // Poll in order, so that a change of this host's address is reported before missing
            // heartbeats. The leader is still sending to the old address then, and must not be
            // taken for dead.
            biased;
            Ok(()) = self.contact.changed() => PeerUpdate::Moved(*self.contact.borrow()),
            news = self.inbox.next_update(leader) => news,
            Finding { leader, found } = next_finding(self.answers.as_mut()) => {
                PeerUpdate::Reachability { leader, found }
            }
        }
    }

    fn is_isolated(&self) -> bool {
        self.answers.as_ref().is_some_and(WatchedGroup::is_isolated)
    }

    fn misses_address(&self) -> bool {
        self.answers.as_ref().is_some_and(WatchedGroup::is_missed)
    }

    fn has_lost_address(&self) -> bool {
        self.answers.as_ref().is_some_and(WatchedGroup::is_lost)
    }

    fn set_rank(&mut self, rank: u32, standbys: u32) {
        if let Some(answers) = &self.answers {
            answers.set_rank(rank, standbys);
        }
    }

    fn follow_address(&mut self, leader: Option<&SessionId>) {
        if let Some(answers) = &self.answers {
            // A witness (a host that never leads) probes the VIP only while the leader is unknown.
            // While the leader is known, the standbys take turns probing. A witness gets no turn,
            // and its result would be ignored.
            let is_probed = |leader: &&SessionId| {
                !self.published.is_witness || leader.as_str() == UNKNOWN_LEADER
            };
            answers.follow(leader.filter(is_probed));
        }
    }

    fn unheard(&mut self, leader: &SessionId) -> Option<Received> {
        self.inbox.unheard(leader)
    }

    fn reports_silence_of(&self, leader: &SessionId) -> bool {
        self.inbox.reports_silence_of(leader)
    }

    fn has_listened_since(&self, then: Timestamp) -> bool {
        self.inbox.has_listened_since(then)
    }

    fn probe_neighbours(
        &self,
        leader: Option<IpAddr>,
        within: Duration,
    ) -> impl Future<Output = Option<peer::Neighbours>> + Send + 'static {
        let (own, published) = (Arc::clone(&self.own), Arc::clone(&self.published));
        async move {
            // Refresh this host's own address first, because it may have changed.
            own.update_contacts(&[Arc::clone(&published)]).await;
            let interface = &published.vip.as_ref()?.interface;
            let vips = Arc::clone(&lock(&own.vips));
            let found = match &own.managed {
                Some((_, reach)) => reach.probe_network(interface, leader, &vips, within).await,
                // Probing needs a capability that the daemon drops if vip-manager manages the VIP.
                None => None,
            };
            match found {
                Some(peer::Neighbours::Others(_) | peer::Neighbours::LeaderHost) => found,
                // No machine has answered our probes, so this host may be cut off from the network.
                // Count it as connected anyway if a remote store has responded through the same
                // interface.
                //
                // An old response is good enough here. To end the leader's session, this host
                // separately needs a store response from after the leader's heartbeats stopped.
                Some(peer::Neighbours::NoReplies | peer::Neighbours::Alone) | None => {
                    let store = own.store.answered_from();
                    store
                        .filter(|store| own::goes_through(interface, store.ip()))
                        .map(|_| peer::Neighbours::Others(clock::now()))
                        .or(found)
                }
            }
        }
    }
}

async fn next_finding(answers: Option<&mut WatchedGroup>) -> Finding {
    match answers {
        Some(answers) => answers.next_update().await,
        None => std::future::pending().await,
    }
}
