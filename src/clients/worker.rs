//! Applier: the worker thread that lists, resets and closes client connections. It blocks only on
//! the kernel, and never delays an election.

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

/// The minimum interval between two connection lists. Any client that has been connected for 2 s
/// when the leader dies is then on its latest list.
const INTERVAL: Duration = Duration::from_millis(1500);

/// The interval between connection lists is at least this multiple of the CPU time that building
/// them took. This limits the work to a sixtieth of one CPU.
const LIST_COST_FACTOR: u32 = 60;

/// How many times an unchanged connection list is sent at the normal interval. It is repeated
/// because a copy may be lost, or arrive before the receiver knows the leader. After that, it is
/// sent only every 5 s, or not at all if it is empty, to limit the traffic of a thousand groups.
const TIMES: u32 = 3;
const REPEATED: Duration = Duration::from_secs(5);

/// How many client connections are reset in a row before the worker sleeps for `PAUSE`. Each reset
/// makes a client reconnect, so the pauses keep all clients from hitting the server at once.
const RESETS: usize = 128;
const PAUSE: Duration = Duration::from_millis(1);

/// The number of connection-list datagrams sent before a pause, so that they do not crowd out
/// heartbeats on the same path.
const PARTS: usize = 32;

/// The maximum number of attempts to count the interfaces that have a VIP, while the netlink cache
/// is being reloaded.
const LOCATE_TRIES: u32 = 50;

/// The interval at which to check whether another host leads, after this host has given up a VIP.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Limits the CPU time that the worker spends on scanning all VIPs for due work. After a scan,
/// incoming commands cannot trigger another for this many times as long as the scan took: 39 ms
/// after a scan of 1 ms.
///
/// Without this limit, thousands of groups that start or move at once would each cause a scan.
const SCAN_COST_FACTOR: u32 = 39;

/// The maximum number of connection-list datagrams stored for all VIPs together, which is about 24
/// MB.
const MEMORY: usize = 20_000;

/// How long the worker thread sleeps when it has no work scheduled. A command wakes it earlier, so
/// this only needs to be long.
const IDLE: Duration = Duration::from_secs(3600);

const SOCKETS: &str = "allow this process to list the kernel's sockets";
const FIREWALL: &str = "allow SYN/ACK packets from the VIP in this host's firewall";

pub(super) struct Worker {
    netlink: Arc<Netlink>,
    connections: Connections,
    commands: Receiver<Command>,
    /// The number of connection-list datagrams that are queued in `commands`.
    waiting: Arc<AtomicUsize>,
    addresses: BTreeMap<IpAddr, ListedAddress>,
    /// The sockets for IPv4 and IPv6, open only while clients are being reset.
    resets: [Option<Resets>; 2],
    list_at: Timestamp,
    /// How many datagrams this worker has stored, for all VIPs together. They contain other hosts'
    /// lists of client connections, and `MEMORY` limits their number. Discarded datagrams are still
    /// counted until `scan` next recounts them.
    remembered: usize,
    /// The advice logged for the current problem, kept so that the warning is not repeated; `None`
    /// if there is no problem.
    problem: Option<&'static str>,
}

/// The worker's state for one VIP.
struct ListedAddress {
    group: Group,
    address: Address,
    /// The number of connections in the list last sent to the other hosts, for the metrics.
    listed: usize,
    /// The last list that was sent to the other hosts.
    last_sent: Option<SentList>,
    /// The connections that were open when the VIP was removed. They are sent to the other hosts
    /// then, and kept so that they can be sent again once another host leads.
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
        command_rx: Receiver<Command>,
        waiting: Arc<AtomicUsize>,
    ) -> Self {
        Self {
            netlink,
            connections,
            commands: command_rx,
            waiting,
            addresses: BTreeMap::new(),
            resets: [None, None],
            list_at: Timestamp::ZERO,
            remembered: 0,
            problem: None,
        }
    }

    pub(super) fn run(mut self) {
        loop {
            let (cooldown_end, mut work_at) = self.work();
            loop {
                match self.commands.recv_timeout(work_at.since(clock::now())) {
                    Ok(Command::Finish(done)) => {
                        self.finish();
                        let _ = done.send(());
                        return;
                    }
                    Ok(command) => self.handle_command(command),
                    Err(RecvTimeoutError::Timeout) => break,
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                work_at = work_at.min(cooldown_end);
            }
        }
    }

    fn handle_command(&mut self, command: Command) {
        let now = clock::now();
        match command {
            Command::Group(group, addresses) => {
                for ip in addresses {
                    let listed_address =
                        self.addresses.entry(ip).or_insert_with(|| ListedAddress {
                            group: group.clone(),
                            address: Address::new(now, ip.is_ipv6()),
                            listed: 0,
                            last_sent: None,
                            last_list: Vec::new(),
                        });
                    listed_address.group = group.clone();
                }
            }
            Command::Announced(ip) => {
                if let Some(listed_address) = self.addresses.get_mut(&ip) {
                    listed_address.last_list = Vec::new();
                    let clients = listed_address.address.announced(now);
                    if clients > 0 {
                        let group = &listed_address.group.snapshot.borrow().about.group;
                        info!(group, address = %ip, clients, "resetting the previous leader's client connections");
                    }
                }
            }
            Command::Left(ip) => {
                if let Some(listed_address) = self.addresses.get_mut(&ip) {
                    listed_address.address.left(now);
                    listed_address.last_sent = None;
                }
            }
            Command::Received(part) => {
                self.waiting.fetch_sub(1, Ordering::Relaxed);
                let listed_address = self.addresses.get_mut(&part.head.address);
                if let Some(listed_address) = listed_address
                    .filter(|listed_address| listed_address.group.id == part.head.group)
                    && self.remembered < MEMORY
                {
                    listed_address.address.received(now, part);
                    self.remembered += 1;
                }
            }
            Command::Finish(_) => {}
        }
    }

    /// Does all work that is due, and returns the `(earliest, latest)` time for the next call. The
    /// caller waits until `latest`, or only until `earliest` if a command arrives.
    fn work(&mut self) -> (Timestamp, Timestamp) {
        if self.reset() {
            return (Timestamp::ZERO, clock::now() + PAUSE);
        }
        let begun = clock::thread_cpu_time();
        let of_connections = self.scan();
        let next = self.next();
        // After a scan, new commands must wait for a time that is proportional to the scan's CPU
        // time. Do not count the time spent on listing and closing connections. It grows with the
        // number of clients, so many clients would cause a long wait, and their resets would be
        // late.
        let of_addresses = clock::thread_cpu_time().saturating_sub(begun + of_connections);
        let now = clock::now();
        (now + of_addresses * SCAN_COST_FACTOR, next.max(now + PAUSE))
    }

    /// Checks every VIP for two kinds of due work: sending its list of client connections to the
    /// other hosts, and closing its sockets after its removal. Returns the CPU time that this work
    /// took.
    fn scan(&mut self) -> Duration {
        // Forget the VIPs of groups that have stopped, once their cleanup is done.
        self.addresses.retain(|_, listed_address| {
            listed_address.address.stage() != Stage::Away
                || listed_address.group.snapshot.has_changed().is_ok()
        });
        let locations = self.addresses.values();
        self.remembered = locations
            .map(|listed_address| listed_address.address.parts())
            .sum();
        let now = clock::now();
        let last: Vec<_> = self.due(|listed_address| listed_address.address.last_list_at(), now);
        let mut worked = self.work_on(&last, Self::list);
        let now = clock::now();
        if now >= self.list_at {
            let here = |listed_address: &ListedAddress| {
                let leads = || listed_address.group.snapshot.borrow().leads(now);
                (listed_address.address.stage() == Stage::Here && leads()).then_some(now)
            };
            let here: Vec<_> = self.due(here, now);
            let listed = self.work_on(&here, Self::list);
            self.list_at = clock::now() + INTERVAL.max(listed * LIST_COST_FACTOR);
            worked += listed;
        }
        let ended: Vec<_> = self.due(ListedAddress::end_at, clock::now());
        worked + self.work_on(&ended, Self::end)
    }

    /// Runs `work` on `addresses`, and returns the CPU time that it took.
    fn work_on(&mut self, addresses: &[IpAddr], work: fn(&mut Self, &[IpAddr])) -> Duration {
        if addresses.is_empty() {
            return Duration::ZERO;
        }
        let begun = clock::thread_cpu_time();
        work(self, addresses);
        clock::thread_cpu_time().saturating_sub(begun)
    }

    /// Cleans up after removed VIPs before the process exits.
    ///
    /// Sends each VIP's last list of client connections to the other hosts at once. If another host
    /// leads, waits until that host has had time to announce the VIP, and then closes the VIP's
    /// sockets. Closing them earlier would make clients reconnect to this host.
    fn finish(&mut self) {
        let last = self.due(
            |listed_address| {
                listed_address
                    .address
                    .last_list_at()
                    .map(|_| Timestamp::ZERO)
            },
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
            .filter(|(_, listed_address)| at(listed_address).is_some_and(|at| at <= now));
        due.map(|(ip, _)| *ip).collect()
    }

    fn next(&self) -> Timestamp {
        let now = clock::now();
        let mut next = now + IDLE;
        for listed_address in self.addresses.values() {
            // Only a leader sends resets. While this host is not the leader, recheck every `SCAN_INTERVAL`
            // instead of busy-looping on overdue resets.
            let leads = || listed_address.group.snapshot.borrow().leads(now);
            let reset_at = listed_address.address.reset_at();
            let reset_at = reset_at.map(|at| {
                if leads() {
                    at
                } else {
                    at.max(now + SCAN_INTERVAL)
                }
            });
            let dues = [reset_at, listed_address.address.last_list_at()];
            next = dues.into_iter().flatten().fold(next, Timestamp::min);
            next = match listed_address.address.stage() {
                Stage::Here => next.min(self.list_at),
                Stage::Left { .. } => next.min(now + SCAN_INTERVAL),
                Stage::Away => next,
            };
        }
        next
    }

    /// Sends one burst of the connection resets that are due, and returns whether more may be
    /// waiting.
    fn reset(&mut self) -> bool {
        let now = clock::now();
        let (mut sent, mut problem) = (0, None);
        for (ip, listed_address) in &mut self.addresses {
            if listed_address.address.reset_at().is_none_or(|at| at > now) {
                continue;
            }
            let snapshot = listed_address.group.snapshot.borrow();
            // A host that no longer leads must not reset connections. Once the VIP is removed, the
            // kernel would reject the packets too.
            if !snapshot.leads(now) {
                drop(snapshot);
                continue;
            }
            let counters = Arc::clone(&snapshot.about.address_counters);
            drop(snapshot);
            let resets = &mut self.resets[usize::from(ip.is_ipv6())];
            let interface = self
                .netlink
                .read_cached(|tables| vrf_port(tables, *ip))
                .flatten();
            while sent < RESETS
                && let Some((connection, first)) = listed_address.address.next_reset(now)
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
                problem = problem.or(done.err());
            }
            if sent >= RESETS {
                break;
            }
        }
        match sent {
            0 => self.resets = [None, None],
            _ => self.update_problem(problem, FIREWALL),
        }
        sent >= RESETS
    }

    /// Returns whether another program has also added the VIP on this host, as on `lo` of a load
    /// balancer's backend. Its connections may then survive here after the VIP moves. `ours` is the
    /// number of copies that this daemon has added, 0 or 1.
    fn is_on_other_interfaces(&self, ip: IpAddr, ours: usize) -> bool {
        for _ in 0..LOCATE_TRIES {
            if let Some(all) = self.netlink.read_cached(|tables: &Tables| tables.count(ip)) {
                return all > ours;
            }
            // The netlink cache is unavailable while it is being reloaded, so wait and retry.
            thread::sleep(PAUSE);
        }
        true
    }

    /// Collects the connections to these VIPs, and sends the lists to the other hosts.
    fn list(&mut self, addresses: &[IpAddr]) {
        let now = clock::now();
        let mut found: BTreeMap<IpAddr, Vec<Connection>> =
            addresses.iter().map(|ip| (*ip, Vec::new())).collect();
        let mut add = |server: SocketAddr, client: SocketAddr| {
            // Skip connections whose source is the VIP itself, since those clients are local.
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
        // Log only at debug level, because most hosts with connection tracking forward no
        // connections.
        if let Err(error) = list_forwarded(add) {
            debug!(%error, "cannot list forwarded connections, such as those to containers");
        }
        self.update_problem(listed.err(), SOCKETS);
        let (mut sent, mut has_changed) = (0, false);
        for (ip, connections) in found {
            let Some(listed_address) = self.addresses.get(&ip) else {
                continue;
            };
            let ours = usize::from(listed_address.address.stage() == Stage::Here);
            let connections = match self.is_on_other_interfaces(ip, ours) {
                true => Vec::new(),
                false => connections,
            };
            if let Some(listed_address) = self.addresses.get_mut(&ip) {
                let before = listed_address.listed;
                sent = listed_address.update_list(now, ip, connections, sent);
                has_changed |= listed_address.listed != before;
            }
        }
        if has_changed {
            self.count();
        }
    }

    /// Updates each group's `clients_listed` metric with the total over its VIPs.
    fn count(&self) {
        let mut groups = BTreeMap::new();
        for listed_address in self.addresses.values() {
            let of_group = groups
                .entry(listed_address.group.id.0)
                .or_insert((0, &listed_address.group));
            of_group.0 += listed_address.listed;
        }
        for (listed, group) in groups.values() {
            let counters = &group.snapshot.borrow().about.address_counters;
            counters
                .clients_listed
                .store(as_u64(*listed), Ordering::Relaxed);
        }
    }

    /// Closes the remaining local sockets of VIPs that have moved to another host.
    fn end(&mut self, addresses: &[IpAddr]) {
        let mut found = Vec::new();
        let listed = self.connections.list(addresses, |one| {
            if addresses.contains(&one.local.ip()) {
                found.push(one);
            }
        });
        let (mut sent, mut problem) = (0, listed.err());
        for ip in addresses {
            let is_assigned = self.is_on_other_interfaces(*ip, 0);
            let Some(listed_address) = self.addresses.get_mut(ip) else {
                continue;
            };
            // Send the next leader the list of this host's former connections once more. The outage
            // that made this host lose the VIP may also have dropped the first copy.
            let last_list = std::mem::take(&mut listed_address.last_list);
            sent = listed_address.send_list(clock::now(), *ip, &last_list, sent);
            listed_address.address.ended();
            if is_assigned {
                continue;
            }
            let vip_connections = found.iter().filter(|one| one.local.ip() == *ip);
            let mut ended = 0;
            for one in vip_connections {
                match self.connections.end(one) {
                    Ok(()) => ended += 1,
                    Err(error) => problem = Some(error),
                }
            }
            let snapshot = listed_address.group.snapshot.borrow();
            let counters = &snapshot.about.address_counters;
            counters
                .connections_ended
                .fetch_add(ended, Ordering::Relaxed);
            if ended > 0 {
                info!(
                    group = snapshot.about.group,
                    address = %ip,
                    connections = ended,
                    "closed the remaining connections to the VIP, which has moved to another host"
                );
            }
        }
        self.update_problem(problem, SOCKETS);
    }

    /// Logs a warning for `error`, unless the same problem was already logged. An `error` of `None`
    /// clears the problem.
    fn update_problem(&mut self, error: Option<Error>, remedy: &'static str) {
        let is_known = self.problem == Some(remedy);
        match error {
            Some(error) if !is_known => {
                self.problem = Some(remedy);
                warn!(
                    error = %Chain(&error),
                    "cannot reset client connections, so clients may hang after the VIP moves; \
                     {remedy}, or set --reset-clients=off"
                );
            }
            None if is_known => self.problem = None,
            Some(_) | None => {}
        }
    }
}

impl ListedAddress {
    fn end_at(&self) -> Option<Timestamp> {
        self.address.end_at(self.group.snapshot.borrow().replaced)
    }

    /// Sends this VIP's connection list to the other hosts, and updates the metrics. `sent` is the
    /// number of datagrams sent since the last pause; the updated number is returned.
    fn update_list(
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

    /// Sends a sorted list of client connections to the other hosts.
    ///
    /// While this host has the VIP, a list that has already been sent `TIMES` times is sent again
    /// only every `REPEATED`, or not at all if it is empty. After the VIP's removal, the list is
    /// always sent.
    ///
    /// The thread pauses after each burst of datagrams. `sent` counts the datagrams since the last
    /// pause, and the new count is returned.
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
                    audience.send_list_part(host, part);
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

/// Returns the index of the VIP's interface if that belongs to a VRF. Otherwise returns `None`, and
/// the routing table selects the outgoing interface.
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
