//! Applier: receives the answers to questions who has an address, through one socket for each address family.
//!
//! A socket for each question would be simpler. But the kernel needs a millisecond of processor time to end its
//! filter, and a host that asks for the addresses of hundreds of leaders would do little else. A socket is
//! opened with the first question, and stays open. The tasks that read them end with [`Answers`].
//!
//! A busy thread may learn that a question's time is over before it learns of the answer. Silence would then let a second host take an
//! address. So a question reads the socket itself before it ends.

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
use vip_netlink::listen::HeardClaim;
use vip_netlink::{Error, Interest, Listener, Mac};

/// The pause after a failed read.
const PAUSE: Duration = Duration::from_millis(100);

/// How often a question reads before it ends. That empties a full socket of the usual size, and a flood cannot keep the thread.
const LAST_READS: usize = 16;

/// The kernel's number of an interface, and an address that is asked for there.
type Place = (u32, IpAddr);

/// The addresses that were last claimed on each interface although nobody here had asked, the newest first.
type Overheard = Mutex<BTreeMap<u32, VecDeque<IpAddr>>>;

/// How many of them are kept for an interface, and for how many interfaces.
const OVERHEARD: usize = 16;
const INTERFACES: usize = 1024;

/// The answers of other machines, for all who ask.
pub(super) struct Answers {
    /// What counts as an answer, for IPv4 and for IPv6.
    interests: [Interest; 2],
    overheard: Arc<Overheard>,
    /// The open sockets, in the same order.
    sockets: Mutex<[Option<Arc<Socket>>; 2]>,
    readers: Mutex<JoinSet<()>>,
}

struct Socket {
    listener: Listener,
    /// Who waits for an answer.
    waiting: Mutex<BTreeMap<Place, Vec<UnboundedSender<HeardClaim>>>>,
    overheard: Arc<Overheard>,
}

/// The answers to one question.
pub(super) struct ExpectedAnswers {
    place: Place,
    answers: UnboundedReceiver<HeardClaim>,
    socket: Arc<Socket>,
}

impl Answers {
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

    /// Receives the answers from now on, so it must be called before the question is sent.
    ///
    /// # Errors
    ///
    /// Those of [`Listener::open`].
    pub(super) fn receive(
        &self,
        interface: u32,
        address: IpAddr,
    ) -> Result<ExpectedAnswers, Error> {
        let socket = self.socket(usize::from(address.is_ipv6()))?;
        let place = (interface, address);
        let (sender, answers) = unbounded_channel();
        lock(&socket.waiting).entry(place).or_default().push(sender);
        Ok(ExpectedAnswers {
            place,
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

impl ExpectedAnswers {
    /// Returns the machines that have answered by now.
    pub(super) fn so_far(mut self) -> Vec<Mac> {
        self.end();
        std::iter::from_fn(|| Some(self.answers.try_recv().ok()?.claim.mac)).collect()
    }

    /// Waits for the next answer. Returns `None` when the time is over, and all answers have been returned.
    pub(super) async fn next(&mut self, until: Instant) -> Option<HeardClaim> {
        let heard = timeout_at(until, self.answers.recv()).await;
        heard.unwrap_or_else(|_| {
            self.end();
            self.answers.try_recv().ok()
        })
    }

    /// Takes the answers that are still in the socket, and no later ones.
    fn end(&mut self) {
        for _ in 0..LAST_READS {
            if self.socket.read().unwrap_or(true) {
                break;
            }
        }
        self.answers.close();
    }
}

impl Drop for ExpectedAnswers {
    fn drop(&mut self) {
        self.answers.close();
        let mut waiting = lock(&self.socket.waiting);
        if let Some(all) = waiting.get_mut(&self.place) {
            all.retain(|sender| !sender.is_closed());
            if all.is_empty() {
                waiting.remove(&self.place);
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
                debug!(error = %Chain(&error), "reading the answers of other machines failed");
                sleep(PAUSE).await;
            }
        }
    }

    /// Passes on some of the claims that have arrived. Returns whether the socket is empty.
    fn read(&self) -> Result<bool, Error> {
        // Locked before the read, so that no claim is on its way in another thread when a question ends.
        let waiting = lock(&self.waiting);
        self.listener.take_claims(|heard| {
            let place = (heard.interface, heard.claim.address);
            let Some(senders) = waiting.get(&place) else {
                return self.overhear(place);
            };
            for sender in senders {
                let _ = sender.send(heard);
            }
        })
    }

    fn overhear(&self, (interface, address): Place) {
        let mut overheard = lock(&self.overheard);
        // Interfaces of containers come and go, with ever higher numbers.
        if overheard.len() > INTERFACES {
            overheard.clear();
        }
        let machines = overheard.entry(interface).or_default();
        machines.retain(|it| *it != address);
        machines.truncate(OVERHEARD - 1);
        machines.push_front(address);
    }
}
