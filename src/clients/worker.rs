//! Applier: the thread that lists, resets and ends connections. It waits for nothing but the
//! kernel, and no election waits for it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use tracing::{debug, info, warn};
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_core::election::time::Timestamp;
use vip_netlink::{Connections, Error, Netlink, Resets, Tables, list_forwarded};

use super::address::{Address, Stage};
use super::{Command, Group};
use crate::peers::wire::list::{self, Connection, Head};

/// The time between two lists, if making them is cheap. A client that has been connected for 2 s
/// when a host dies is on the last list.
const INTERVAL: Duration = Duration::from_millis(1500);

/// The thread rests at least this many times as long as it has worked on a list. So it uses a
/// sixtieth of a processor at most.
const REST: u32 = 60;

/// How often an unchanged list is sent at first, because one may be lost, or arrive before its
/// receiver knows who leads. After that it is repeated only every `REPEATED`, because there may be
/// a thousand groups.
const TIMES: u32 = 3;
const REPEATED: Duration = Duration::from_secs(5);

/// How many packets are sent at once, and the pause after them. Clients that reconnect are a load
/// for the server.
const RESETS: usize = 128;
const PAUSE: Duration = Duration::from_millis(1);

/// How many datagrams of lists are sent before a pause, because heartbeats use the same path.
const PARTS: usize = 32;

/// How often to try to find out on how many interfaces an address is.
const LOCATE_TRIES: u32 = 50;

/// How often to check whether another host leads, after this one has given an address up.
const LOOK: Duration = Duration::from_secs(1);

/// The thread rests at least this many times as long as it has looked through all addresses. If
/// thousands of groups start or move at once, it would otherwise do so after each of them.
const REST_AFTER_LOOK: u32 = 39;

/// How many parts of lists are kept for all addresses together. They take about 24 MB.
const MEMORY: usize = 20_000;

/// The longest wait. After that time, there is no use in sending a reset that could not be sent.
const IDLE: Duration = Duration::from_secs(3600);

const SOCKETS: &str = "let this process ask the kernel for its sockets";
const FIREWALL: &str = "let this host's firewall pass SYN/ACK packets from the address";

pub(super) struct Worker {
    netlink: Arc<Netlink>,
    connections: Connections,
    commands: Receiver<Command>,
    /// How many parts of lists are among the commands that wait.
    waiting: Arc<AtomicUsize>,
    addresses: BTreeMap<IpAddr, ListedAddress>,
    /// The sockets for IPv4 and IPv6, open only while clients are being reset.
    resets: [Option<Resets>; 2],
    list_at: Timestamp,
    /// How many parts of lists are kept, at least.
    remembered: usize,
    /// The remedy for the last problem, which is logged only once.
    trouble: Option<&'static str>,
}

/// An address, with its group.
struct ListedAddress {
    group: Group,
    address: Address,
    /// How many of its clients the other hosts know of.
    listed: usize,
    /// The last list that was sent to the other hosts.
    last_sent: Option<SentList>,
    /// Who was connected when the address left, until that has been sent a second time.
    last_list: Vec<Connection>,
}

#[derive(Clone, Copy)]
struct SentList {
    /// A hash of the list and of the hosts that it was sent to.
    what: u64,
    times: u32,
    at: Timestamp,
}

impl Worker {
    pub(super) fn new(
        netlink: Arc<Netlink>,
        connections: Connections,
        words: Receiver<Command>,
        waiting: Arc<AtomicUsize>,
    ) -> Self {
        Self {
            netlink,
            connections,
            commands: words,
            waiting,
            addresses: BTreeMap::new(),
            resets: [None, None],
            list_at: Timestamp::ZERO,
            remembered: 0,
            trouble: None,
        }
    }

    pub(super) fn run(mut self) {
        loop {
            let (rested_at, mut work_at) = self.work();
            loop {
                match self.commands.recv_timeout(work_at.since(clock::now())) {
                    Ok(Command::Finish(done)) => {
                        self.finish();
                        let _ = done.send(());
                        return;
                    }
                    Ok(word) => self.hear(word),
                    Err(RecvTimeoutError::Timeout) => break,
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                work_at = work_at.min(rested_at);
            }
        }
    }

    fn hear(&mut self, word: Command) {
        let now = clock::now();
        match word {
            Command::Group(group, addresses) => {
                for ip in addresses {
                    let place = self.addresses.entry(ip).or_insert_with(|| ListedAddress {
                        group: group.clone(),
                        address: Address::new(now, ip.is_ipv6()),
                        listed: 0,
                        last_sent: None,
                        last_list: Vec::new(),
                    });
                    place.group = group.clone();
                }
            }
            Command::Announced(ip) => {
                if let Some(place) = self.addresses.get_mut(&ip) {
                    place.last_list = Vec::new();
                    let clients = place.address.announced(now);
                    if clients > 0 {
                        let group = &place.group.snapshot.borrow().about.group;
                        info!(group, address = %ip, clients, "resetting the clients of the last holder");
                    }
                }
            }
            Command::Left(ip) => {
                if let Some(place) = self.addresses.get_mut(&ip) {
                    place.address.left(now);
                    place.last_sent = None;
                }
            }
            Command::Heard(part) => {
                self.waiting.fetch_sub(1, Ordering::Relaxed);
                let place = self.addresses.get_mut(&part.head.address);
                if let Some(place) = place.filter(|place| place.group.id == part.head.group)
                    && self.remembered < MEMORY
                {
                    place.address.heard(now, part);
                    self.remembered += 1;
                }
            }
            Command::Finish(_) => {}
        }
    }

    /// Does what is due. Returns when to call again after a command, and when without one.
    fn work(&mut self) -> (Timestamp, Timestamp) {
        if self.reset() {
            return (Timestamp::ZERO, clock::now() + PAUSE);
        }
        let begun = clock::worked();
        let of_connections = self.look();
        let next = self.next();
        // A crowd of clients must not delay the last list, nor the resets.
        let of_addresses = clock::worked().saturating_sub(begun + of_connections);
        let now = clock::now();
        (now + of_addresses * REST_AFTER_LOOK, next.max(now + PAUSE))
    }

    /// Does what is due for any address except resets. Returns for how long it has worked on their connections.
    fn look(&mut self) -> Duration {
        // Removes the addresses of groups that are gone.
        self.addresses.retain(|_, place| {
            place.address.stage() != Stage::Away || place.group.snapshot.has_changed().is_ok()
        });
        let places = self.addresses.values();
        self.remembered = places.map(|place| place.address.parts()).sum();
        let now = clock::now();
        let last: Vec<_> = self.due(|place| place.address.last_list_at(), now);
        let mut worked = self.work_on(&last, Self::list);
        let now = clock::now();
        if now >= self.list_at {
            let here = |place: &ListedAddress| {
                let leads = || place.group.snapshot.borrow().leads(now);
                (place.address.stage() == Stage::Here && leads()).then_some(now)
            };
            let here: Vec<_> = self.due(here, now);
            let listed = self.work_on(&here, Self::list);
            self.list_at = clock::now() + INTERVAL.max(listed * REST);
            worked += listed;
        }
        let ended: Vec<_> = self.due(ListedAddress::end_at, clock::now());
        worked + self.work_on(&ended, Self::end)
    }

    /// Returns the processor time that it has taken.
    fn work_on(&mut self, addresses: &[IpAddr], work: fn(&mut Self, &[IpAddr])) -> Duration {
        if addresses.is_empty() {
            return Duration::ZERO;
        }
        let begun = clock::worked();
        work(self, addresses);
        clock::worked().saturating_sub(begun)
    }

    /// Does the remaining work early, but not so early that a client could reconnect to this host.
    fn finish(&mut self) {
        let last = self.due(
            |place| place.address.last_list_at().map(|_| Timestamp::ZERO),
            Timestamp::ZERO,
        );
        self.work_on(&last, Self::list);
        let ends = ListedAddress::end_at;
        if let Some(last) = self.addresses.values().filter_map(ends).max() {
            thread::sleep(last.since(clock::now()));
            let replaced = self.due(ends, last);
            self.work_on(&replaced, Self::end);
        }
    }

    fn due(&self, at: impl Fn(&ListedAddress) -> Option<Timestamp>, now: Timestamp) -> Vec<IpAddr> {
        let due = self
            .addresses
            .iter()
            .filter(|(_, place)| at(place).is_some_and(|at| at <= now));
        due.map(|(ip, _)| *ip).collect()
    }

    fn next(&self) -> Timestamp {
        let now = clock::now();
        let mut next = now + IDLE;
        for place in self.addresses.values() {
            // A host that does not lead resets nobody: whether it leads is looked at now and then.
            let leads = || place.group.snapshot.borrow().leads(now);
            let reset_at = place.address.reset_at();
            let reset_at = reset_at.map(|at| if leads() { at } else { at.max(now + LOOK) });
            let dues = [reset_at, place.address.last_list_at()];
            next = dues.into_iter().flatten().fold(next, Timestamp::min);
            next = match place.address.stage() {
                Stage::Here => next.min(self.list_at),
                Stage::Left { .. } => next.min(now + LOOK),
                Stage::Away => next,
            };
        }
        next
    }

    /// Resets some clients, and returns whether more are waiting.
    fn reset(&mut self) -> bool {
        let now = clock::now();
        let (mut sent, mut trouble) = (0, None);
        for (ip, place) in &mut self.addresses {
            if place.address.reset_at().is_none_or(|at| at > now) {
                continue;
            }
            let snapshot = place.group.snapshot.borrow();
            // A host that no longer leads must not reset clients. If the address is gone, the
            // kernel refuses it as well.
            if !snapshot.leads(now) {
                drop(snapshot);
                continue;
            }
            let counters = Arc::clone(&snapshot.about.address_counters);
            drop(snapshot);
            let resets = &mut self.resets[usize::from(ip.is_ipv6())];
            let interface = self
                .netlink
                .glance(|tables| vrf_port(tables, *ip))
                .flatten();
            while sent < RESETS
                && let Some((connection, first)) = place.address.next_reset(now)
            {
                sent += 1;
                let done = send(resets, interface, *ip, connection);
                if first {
                    let counter = match done {
                        Ok(()) => &counters.clients_reset,
                        Err(_) => &counters.clients_left,
                    };
                    counter.fetch_add(1, Ordering::Relaxed);
                }
                trouble = trouble.or(done.err());
            }
            if sent >= RESETS {
                break;
            }
        }
        match sent {
            0 => self.resets = [None, None],
            _ => self.complain(trouble, FIREWALL),
        }
        sent >= RESETS
    }

    /// Returns whether this host has an address on more interfaces than we have put it on, as the
    /// servers behind a load balancer do. Connections to it may then continue here when it moves.
    fn is_on_other_interfaces(&self, ip: IpAddr, ours: usize) -> bool {
        for _ in 0..LOCATE_TRIES {
            if let Some(all) = self.netlink.glance(|tables: &Tables| tables.count(ip)) {
                return all > ours;
            }
            // The tables are incomplete while everything is listed anew.
            thread::sleep(PAUSE);
        }
        true
    }

    /// Tells the other hosts who is connected to these addresses.
    fn list(&mut self, addresses: &[IpAddr]) {
        let now = clock::now();
        let mut found: BTreeMap<IpAddr, Vec<Connection>> =
            addresses.iter().map(|ip| (*ip, Vec::new())).collect();
        let mut add = |server: SocketAddr, client: SocketAddr| {
            // A client that connects from the address itself is on this host.
            if let Some(connections) = found.get_mut(&server.ip())
                && client.ip() != server.ip()
            {
                let port = server.port();
                connections.push(Connection { port, client });
            }
        };
        let listed = self
            .connections
            .list(addresses, |one| add(one.local, one.remote));
        // Most hosts that track connections forward none, so this is no reason to warn.
        if let Err(error) = list_forwarded(add) {
            debug!(%error, "cannot list the connections that are forwarded, as to containers");
        }
        self.complain(listed.err(), SOCKETS);
        let (mut sent, mut has_changed) = (0, false);
        for (ip, connections) in found {
            let Some(place) = self.addresses.get(&ip) else {
                continue;
            };
            let ours = usize::from(place.address.stage() == Stage::Here);
            let connections = match self.is_on_other_interfaces(ip, ours) {
                true => Vec::new(),
                false => connections,
            };
            if let Some(place) = self.addresses.get_mut(&ip) {
                let before = place.listed;
                sent = place.tell(now, ip, connections, sent);
                has_changed |= place.listed != before;
            }
        }
        if has_changed {
            self.count();
        }
    }

    /// Updates the counter of clients that the other hosts know of, for all addresses of each
    /// group.
    fn count(&self) {
        let mut groups = BTreeMap::new();
        for place in self.addresses.values() {
            let of_group = groups.entry(place.group.id.0).or_insert((0, &place.group));
            of_group.0 += place.listed;
        }
        for (listed, group) in groups.values() {
            let counters = &group.snapshot.borrow().about.address_counters;
            counters
                .clients_listed
                .store(as_u64(*listed), Ordering::Relaxed);
        }
    }

    /// Ends the connections to addresses that another host has.
    fn end(&mut self, addresses: &[IpAddr]) {
        let mut found = Vec::new();
        let listed = self.connections.list(addresses, |one| {
            if addresses.contains(&one.local.ip()) {
                found.push(one);
            }
        });
        let (mut sent, mut trouble) = (0, listed.err());
        for ip in addresses {
            let is_had = self.is_on_other_interfaces(*ip, 0);
            let Some(place) = self.addresses.get_mut(ip) else {
                continue;
            };
            // What has cost this host the address may also have kept its last list from the others.
            let last_list = std::mem::take(&mut place.last_list);
            sent = place.send_list(clock::now(), *ip, &last_list, sent);
            place.address.ended();
            if is_had {
                continue;
            }
            let its = found.iter().filter(|one| one.local.ip() == *ip);
            let mut ended = 0;
            for one in its {
                match self.connections.end(one) {
                    Ok(()) => ended += 1,
                    Err(error) => trouble = Some(error),
                }
            }
            let snapshot = place.group.snapshot.borrow();
            let counters = &snapshot.about.address_counters;
            counters
                .connections_ended
                .fetch_add(ended, Ordering::Relaxed);
            if ended > 0 {
                info!(
                    group = snapshot.about.group,
                    address = %ip,
                    connections = ended,
                    "ended what was left of the connections to the address, which another host has"
                );
            }
        }
        self.complain(trouble, SOCKETS);
    }

    /// Logs a problem once, until the same thing works again.
    fn complain(&mut self, error: Option<Error>, remedy: &'static str) {
        let is_known = self.trouble == Some(remedy);
        match error {
            Some(error) if !is_known => {
                self.trouble = Some(remedy);
                warn!(
                    error = %Chain(&error),
                    "clients may not notice that an address has moved, going on; {remedy}, or set --reset-clients=off"
                );
            }
            None if is_known => self.trouble = None,
            Some(_) | None => {}
        }
    }
}

impl ListedAddress {
    fn end_at(&self) -> Option<Timestamp> {
        self.address.end_at(self.group.snapshot.borrow().replaced)
    }

    /// Sends the other hosts the list of clients that are connected to the address. Takes and
    /// returns how many datagrams were sent since the last pause.
    fn tell(
        &mut self,
        now: Timestamp,
        ip: IpAddr,
        mut connections: Vec<Connection>,
        sent: usize,
    ) -> usize {
        connections.sort_unstable();
        connections.dedup();
        let left = connections.len().saturating_sub(list::MAX_CONNECTIONS);
        connections.truncate(list::MAX_CONNECTIONS);
        let is_last = self.address.last_list_at().is_some();
        self.listed = if is_last { 0 } else { connections.len() };
        if is_last {
            let counters = &self.group.snapshot.borrow().about.address_counters;
            counters
                .clients_left
                .fetch_add(as_u64(left), Ordering::Relaxed);
        }
        let sent = self.send_list(now, ip, &connections, sent);
        if is_last {
            self.last_list.clone_from(&connections);
            self.address.has_listed_last(now, connections);
        }
        sent
    }

    /// Sends a sorted list, unless the other hosts know it well enough. Counts datagrams like [`Self::tell`].
    fn send_list(
        &mut self,
        now: Timestamp,
        ip: IpAddr,
        connections: &[Connection],
        mut sent: usize,
    ) -> usize {
        let audience = self.group.listeners.as_ref();
        let audience = audience.and_then(|audience| Some((audience, audience.now(now)?)));
        if let Some((audience, (from, hosts))) = audience {
            let mut hasher = DefaultHasher::new();
            connections.hash(&mut hasher);
            hosts
                .iter()
                .for_each(|host| (host.address, host.secret.0).hash(&mut hasher));
            let what = hasher.finish();
            let last = self.last_sent.filter(|last| last.what == what);
            let times = last.map_or(0, |last| last.times);
            let is_known = last.is_some_and(|last| {
                last.times >= TIMES && (connections.is_empty() || now.since(last.at) < REPEATED)
            });
            if self.address.stage() != Stage::Here || !is_known {
                let head = Head {
                    from,
                    sequence: now.since_boot().as_micros().try_into().unwrap_or(u64::MAX),
                    group: self.group.id,
                    address: ip,
                };
                let parts = list::write(&head, connections).unwrap_or_default();
                debug!(
                    address = %ip,
                    connections = connections.len(),
                    hosts = hosts.len(),
                    parts = parts.len(),
                    "telling the other hosts who is connected"
                );
                for (part, host) in parts
                    .iter()
                    .flat_map(|part| hosts.iter().map(move |host| (part, host)))
                {
                    audience.tell(host, part);
                    sent += 1;
                    if sent >= PARTS {
                        thread::sleep(PAUSE);
                        sent = 0;
                    }
                }
                self.last_sent = Some(SentList {
                    what,
                    times: times.saturating_add(1),
                    at: now,
                });
            }
        }
        sent
    }
}

fn as_u64(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// Returns the interface that has an address, if it is in a VRF. Elsewhere, the routes choose the way to a client.
fn vrf_port(tables: &Tables, ip: IpAddr) -> Option<u32> {
    let ports = tables.links().filter(|link| link.table.is_some());
    ports
        .map(|link| link.index)
        .find(|index| tables.at(*index, ip).next().is_some())
}

fn send(
    resets: &mut Option<Resets>,
    interface: Option<u32>,
    ip: IpAddr,
    connection: Connection,
) -> Result<(), Error> {
    let resets = match resets {
        Some(resets) => resets,
        None => resets.insert(Resets::open(ip)?),
    };
    resets.send(
        interface,
        SocketAddr::new(ip, connection.port),
        connection.client,
    )
}
