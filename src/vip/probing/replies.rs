//! Applier: receives the replies to probes, through one shared socket per address family.
//!
//! A socket per probe would be simpler, but the kernel needs a millisecond of CPU time to tear down
//! its filter, which is too slow for hundreds of VIPs. So each socket is opened by the first probe
//! and stays open. The reader tasks end with [`ReplyDispatcher`].
//!
//! On a busy thread, a probe's timeout may fire before its reply has been read. Missing the reply
//! could let a second host take the VIP, so each probe drains the socket before it finishes.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::debug;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_netlink::listen::ReceivedClaim;
use vip_netlink::{Error, Interest, Listener, Mac};

/// The pause after a failed read.
const PAUSE: Duration = Duration::from_millis(100);

/// The maximum number of batches that a probe reads before it finishes. This drains a full socket
/// of the default size, without letting a flood occupy the thread.
const LAST_READS: usize = 16;

/// An interface index, and the IP address that is probed on it.
type LinkAddress = (u32, IpAddr);

/// For each interface, the IPs recently seen in frames that no probe was waiting for, newest first.
type Overheard = Mutex<BTreeMap<u32, VecDeque<IpAddr>>>;

/// The maximum number of overheard IPs per interface, and the maximum number of interfaces.
const MAX_OVERHEARD: usize = 16;
const MAX_INTERFACES: usize = 1024;

/// Receives probe replies, and dispatches them to the probes that are waiting.
pub(super) struct ReplyDispatcher {
    /// The kind of frame to receive, for IPv4 and for IPv6.
    interests: [Interest; 2],
    overheard: Arc<Overheard>,
    /// The sockets for IPv4 and for IPv6, each opened on first use.
    sockets: Mutex<[Option<Arc<Socket>>; 2]>,
    readers: Mutex<JoinSet<()>>,
}

struct Socket {
    listener: Listener,
    /// The channels of the probes that are waiting for a reply, by interface and IP.
    waiting: Mutex<BTreeMap<LinkAddress, Vec<UnboundedSender<ReceivedClaim>>>>,
    overheard: Arc<Overheard>,
}

/// The receiver for the replies to one probe.
pub(super) struct ExpectedReplies {
    link_address: LinkAddress,
    answers: UnboundedReceiver<ReceivedClaim>,
    socket: Arc<Socket>,
}

impl ReplyDispatcher {
    pub(super) fn new(interests: [Interest; 2]) -> Self {
        Self {
            interests,
            overheard: Arc::default(),
            sockets: Mutex::default(),
            readers: Mutex::default(),
        }
    }

    pub(super) fn overheard(&self, interface: u32) -> VecDeque<IpAddr> {
        lock(&self.overheard)
            .get(&interface)
            .cloned()
            .unwrap_or_default()
    }

    /// Starts collecting replies about `address`. Call this before sending the probe.
    ///
    /// # Errors
    ///
    /// Those of [`Listener::open`].
    pub(super) fn receive(
        &self,
        interface: u32,
        address: IpAddr,
    ) -> Result<ExpectedReplies, Error> {
        let socket = self.socket(usize::from(address.is_ipv6()))?;
        let link_address = (interface, address);
        let (sender, answers) = unbounded_channel();
        lock(&socket.waiting)
            .entry(link_address)
            .or_default()
            .push(sender);
        Ok(ExpectedReplies {
            link_address,
            answers,
            socket,
        })
    }

    fn socket(&self, family: usize) -> Result<Arc<Socket>, Error> {
        let open = &mut lock(&self.sockets)[family];
        if let Some(socket) = open {
            return Ok(Arc::clone(socket));
        }
        let socket = Arc::new(Socket {
            listener: Listener::open(self.interests[family])?,
            waiting: Mutex::default(),
            overheard: Arc::clone(&self.overheard),
        });
        lock(&self.readers).spawn(Arc::clone(&socket).keep_reading());
        Ok(Arc::clone(open.insert(socket)))
    }
}

impl ExpectedReplies {
    /// Returns the machines that have answered by now.
    pub(super) fn so_far(mut self) -> Vec<Mac> {
        self.end();
        std::iter::from_fn(|| Some(self.answers.try_recv().ok()?.claim.mac)).collect()
    }

    /// Waits for the next reply. Returns `None` once `until` has passed and all replies have been
    /// returned.
    pub(super) async fn next(&mut self, until: Instant) -> Option<ReceivedClaim> {
        let received = timeout_at(until, self.answers.recv()).await;
        received.unwrap_or_else(|_| {
            self.end();
            self.answers.try_recv().ok()
        })
    }

    /// Drains the replies that are queued in the socket, and stops accepting later ones.
    fn end(&mut self) {
        for _ in 0..LAST_READS {
            if self.socket.read().unwrap_or(true) {
                break;
            }
        }
        self.answers.close();
    }
}

impl Drop for ExpectedReplies {
    fn drop(&mut self) {
        self.answers.close();
        let mut waiting = lock(&self.socket.waiting);
        if let Some(all) = waiting.get_mut(&self.link_address) {
            all.retain(|sender| !sender.is_closed());
            if all.is_empty() {
                waiting.remove(&self.link_address);
            }
        }
    }
}

impl Socket {
    async fn keep_reading(self: Arc<Self>) {
        loop {
            let read = match self.read() {
                Ok(true) => self.listener.await_claims().await,
                Ok(false) => {
                    yield_now().await;
                    continue;
                }
                Err(error) => Err(error),
            };
            if let Err(error) = read {
                debug!(error = %Chain(&error), "cannot read probe replies");
                sleep(PAUSE).await;
            }
        }
    }

    /// Dispatches one batch of received frames. Returns whether the socket is now empty.
    fn read(&self) -> Result<bool, Error> {
        // Lock before reading, so that a finishing probe cannot miss a reply that another thread
        // has read but not yet dispatched.
        let waiting = lock(&self.waiting);
        self.listener.take_claims(|received| {
            let link_address = (received.interface, received.claim.address);
            let Some(senders) = waiting.get(&link_address) else {
                return self.overhear(link_address);
            };
            for sender in senders {
                let _ = sender.send(received);
            }
        })
    }

    fn overhear(&self, (interface, address): LinkAddress) {
        let mut overheard = lock(&self.overheard);
        // Bound the map, since container interfaces keep appearing with new indexes.
        if overheard.len() > MAX_INTERFACES {
            overheard.clear();
        }
        let machines = overheard.entry(interface).or_default();
        machines.retain(|machine| *machine != address);
        machines.truncate(MAX_OVERHEARD - 1);
        machines.push_front(address);
    }
}
