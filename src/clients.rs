//! Applier: makes the clients of an address follow it to its new host at once.
//!
//! A client that waits for an answer sends nothing, and so does not notice that the address has
//! moved. It would wait until its keepalive or its retransmissions time out. Therefore:
//!
//! - The leader regularly tells the other hosts who is connected to its addresses. It sends a last
//!   list when it has given an address up, and again when it learns that another host leads.
//! - The host that takes an address makes these clients give up their connections, as soon as it
//!   has announced the address.
//! - The host that has lost an address to another one ends the connections that are left on it,
//!   because nobody is at their other end.
//!
//! One thread does all of this. The elections and the VIP tasks inform it of what they do, and
//! never wait for it. The guarantee that only one host has the address does not depend on it. A
//! live connection is not harmed, whatever the list contains.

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

/// How many parts of lists may wait to be read. Only a sender that is malicious or too fast sends
/// more.
const PARTS: usize = 2048;

/// A handle to the thread, which ends with the process.
#[derive(Clone)]
pub(crate) struct Clients {
    commands: Sender<Command>,
    parts: Arc<AtomicUsize>,
}

/// A group whose addresses may be held here.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    /// The id by which other hosts know the group.
    pub id: GroupId,
    /// The other hosts that receive this host's heartbeats, if heartbeats are sent at all.
    pub listeners: Option<Listeners>,
    /// The latest state of the group.
    pub snapshot: watch::Receiver<Snapshot>,
}

/// A message to the thread.
#[derive(Debug)]
enum Command {
    Group(Group, Vec<IpAddr>),
    Announced(IpAddr),
    Left(IpAddr),
    Heard(Part),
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
                "clients that wait for an answer will not notice that the address has moved; let this process open \
                 netlink sockets, or set --reset-clients=off"
            );
        });
        let (words, heard) = channel();
        let parts = Arc::new(AtomicUsize::new(0));
        let worker = Worker::new(netlink, connections.ok()?, heard, Arc::clone(&parts));
        let thread = thread::Builder::new().name("clients".to_owned());
        let started = thread.spawn(move || worker.run()).inspect_err(|error| {
            warn!(
                %error,
                "clients that wait for an answer will not notice that the address has moved; let this process have \
                 more tasks (TasksMax=, ulimit -u)"
            );
        });
        started.ok().map(|_| Self {
            commands: words,
            parts,
        })
    }

    /// Sets which addresses a group has. What is already known of them is kept.
    pub(crate) fn set_addresses(&self, group: Group, addresses: Vec<IpAddr>) {
        self.say(Command::Group(group, addresses));
    }

    /// Reports that this host has an address, and has announced it to its neighbours.
    pub(crate) fn announced(&self, address: IpAddr) {
        self.say(Command::Announced(address));
    }

    /// Reports that this host no longer has an address.
    pub(crate) fn left(&self, address: IpAddr) {
        self.say(Command::Left(address));
    }

    /// Passes on a part of a list that a group's last leader has sent. Drops it if too many parts
    /// wait.
    pub(crate) fn heard(&self, part: Part) {
        if self.parts.fetch_add(1, Ordering::Relaxed) < PARTS {
            self.say(Command::Heard(part));
        } else {
            self.parts.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Makes the thread do the work that is left, and waits for it, before the process ends.
    pub(crate) async fn finish(&self) {
        let (done, finished) = oneshot::channel();
        self.say(Command::Finish(done));
        // An error means that the thread is gone.
        let _ = finished.await;
    }

    fn say(&self, word: Command) {
        // Sending fails only after `finish`, when the thread has ended.
        let _ = self.commands.send(word);
    }
}

impl fmt::Debug for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clients")
    }
}
