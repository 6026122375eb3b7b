//! Applier: resets clients' TCP connections when a VIP moves, so that they reconnect to the new
//! leader at once.
//!
//! A client that is waiting for a response sends nothing, and so does not notice that the VIP has
//! moved. It would hang until its keepalive or retransmissions time out. Therefore:
//!
//! - The leader regularly sends the other hosts a list of the connections to its VIPs. It sends a
//!   final list when it gives up a VIP, and again when it learns that another host leads.
//! - The new leader resets the listed connections as soon as it has announced the VIP.
//! - The old leader closes its remaining local sockets for the VIP, since their clients are gone.
//!
//! A single worker thread does all of this. The elections and VIP tasks notify it, but never wait
//! for it, and split-brain protection does not depend on it. A live connection is never harmed,
//! whatever a list contains.
//!
//! Only TCP connections that end on this host, or that it forwards by DNAT, are listed. Clients of
//! UDP, QUIC or IPVS get no reset. The old leader cannot close sockets inside containers, and a
//! server may not notice a closed socket at once: PostgreSQL finishes a running query unless
//! `client_connection_check_interval` is set.
//!
//! A client also gets no reset if this host only routes or bridges its connection, if the old
//! leader has the VIP on a second interface such as `lo`, if the leader restarts while no other
//! host can lead, or if vip-manager moves the VIP. The new leader's firewall prevents resets if it
//! drops outgoing packets that conntrack marks as invalid, or drops invalid incoming packets while
//! `nf_conntrack_tcp_loose` is 0.

mod address;
mod worker;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;

use tokio::sync::{oneshot, watch};
use tracing::warn;
use vip_base::error_chain::Chain;
use vip_core::election::peer::GroupId;
use vip_netlink::{Connections, Netlink};

use self::worker::Worker;
use crate::peers::socket::Listeners;
use crate::peers::wire::list::Part;
use crate::status::snapshot::Snapshot;

/// The capacity of the worker's queue for datagrams in which other hosts list their clients'
/// connections. Only a malicious or overly fast sender fills it.
const PARTS: usize = 2048;

/// A handle to the worker thread that resets client connections. The thread runs until the process
/// exits.
#[derive(Clone)]
pub(crate) struct Clients {
    commands: Sender<Command>,
    parts: Arc<AtomicUsize>,
}

/// What the worker thread needs to know about a group whose VIPs this host may hold.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    /// The id by which other hosts know the group.
    pub id: GroupId,
    /// The other hosts that receive this host's heartbeats and connection lists; `None` if
    /// heartbeats are disabled.
    pub listeners: Option<Listeners>,
    /// The latest state of the group.
    pub snapshot: watch::Receiver<Snapshot>,
}

/// A message to the worker thread.
#[derive(Debug)]
enum Command {
    Group(Group, Vec<IpAddr>),
    Announced(IpAddr),
    Left(IpAddr),
    Received(Part),
    Finish(oneshot::Sender<()>),
}

impl Clients {
    /// Starts the thread. The calling thread needs the capabilities that [`Connections`] needs, and
    /// those of [`Resets`](vip_netlink::Resets). Returns `None` if the thread cannot be started;
    /// the rest of the daemon works without it.
    pub(crate) fn start(netlink: Arc<Netlink>) -> Option<Self> {
        let connections = Connections::open().inspect_err(|error| {
            warn!(
                error = %Chain(error),
                "cannot reset client connections after the VIP moves, so waiting clients may \
                 hang; allow this process to open netlink sockets, or set --reset-clients=off"
            );
        });
        let (command_tx, command_rx) = channel();
        let parts = Arc::new(AtomicUsize::new(0));
        let worker = Worker::new(netlink, connections.ok()?, command_rx, Arc::clone(&parts));
        let thread = thread::Builder::new().name("clients".to_owned());
        let started = thread.spawn(move || worker.run()).inspect_err(|error| {
            warn!(
                %error,
                "cannot reset client connections after the VIP moves, so waiting clients may \
                 hang; raise the task limit (TasksMax=, ulimit -u)"
            );
        });
        started.ok().map(|_| Self {
            commands: command_tx,
            parts,
        })
    }

    /// Registers a group's VIPs with the worker. The state of VIPs that are already registered is
    /// kept.
    pub(crate) fn set_addresses(&self, group: Group, addresses: Vec<IpAddr>) {
        self.send(Command::Group(group, addresses));
    }

    /// Notifies the worker that this host has added a VIP and announced it on the network.
    pub(crate) fn announced(&self, address: IpAddr) {
        self.send(Command::Announced(address));
    }

    /// Notifies the worker that a VIP was removed from this host.
    pub(crate) fn left(&self, address: IpAddr) {
        self.send(Command::Left(address));
    }

    /// Passes one datagram of a connection list, received from a group's leader, to the worker. It
    /// is dropped if the queue is full.
    pub(crate) fn received(&self, part: Part) {
        if self.parts.fetch_add(1, Ordering::Relaxed) < PARTS {
            self.send(Command::Received(part));
        } else {
            self.parts.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Makes the worker finish its remaining work, and waits for that. Call it before the process
    /// exits.
    pub(crate) async fn finish(&self) {
        let (done, finished) = oneshot::channel();
        self.send(Command::Finish(done));
        // An error only means that the worker thread has already exited.
        let _ = finished.await;
    }

    fn send(&self, command: Command) {
        // Sending fails only after `finish`, when the thread has ended.
        let _ = self.commands.send(command);
    }
}

impl fmt::Debug for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clients")
    }
}
