//! Applier: receives the answers to questions who has an address, through one socket for each address family.
//!
//! A socket for each question would be simpler. But the kernel needs a millisecond of processor time to end its
//! filter, and a host that asks for the addresses of hundreds of leaders would do little else. A socket is
//! opened with the first question, and stays open. The tasks that read them end with [`Answers`].

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::debug;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_netlink::internal::{HeardClaim, next_claim};
use vip_netlink::{Error, Interest, Listener, Mac};

/// The pause after a failed read.
const PAUSE: Duration = Duration::from_millis(100);

/// The kernel's number of an interface, and an address that is asked for there.
type Place = (u32, IpAddr);

/// Who waits for an answer.
type Waiting = Mutex<BTreeMap<Place, Vec<UnboundedSender<HeardClaim>>>>;

/// The addresses that were last claimed on each interface although nobody here had asked, the newest first.
type Overheard = Mutex<BTreeMap<u32, VecDeque<IpAddr>>>;

/// How many of them are kept for an interface, and for how many interfaces.
const OVERHEARD: usize = 16;
const INTERFACES: usize = 1024;

/// The answers of other machines, for all who ask.
pub(super) struct Answers {
    /// What counts as an answer, for IPv4 and for IPv6.
    interests: [Interest; 2],
    waiting: Arc<Waiting>,
    overheard: Arc<Overheard>,
    /// The tasks that read the sockets, in the same order.
    readers: Mutex<[JoinSet<()>; 2]>,
}

/// The answers to one question.
pub(super) struct ExpectedAnswers {
    place: Place,
    answers: UnboundedReceiver<HeardClaim>,
    waiting: Arc<Waiting>,
}

impl Answers {
    pub(super) fn new(interests: [Interest; 2]) -> Self {
        Self {
            interests,
            waiting: Arc::default(),
            overheard: Arc::default(),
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
        let family = usize::from(address.is_ipv6());
        let reader = &mut lock(&self.readers)[family];
        if reader.is_empty() {
            let listener = Listener::open(self.interests[family])?;
            reader.spawn(read(
                listener,
                Arc::downgrade(&self.waiting),
                Arc::clone(&self.overheard),
            ));
        }
        let place = (interface, address);
        let (sender, answers) = unbounded_channel();
        lock(&self.waiting).entry(place).or_default().push(sender);
        Ok(ExpectedAnswers {
            place,
            answers,
            waiting: Arc::clone(&self.waiting),
        })
    }
}

impl ExpectedAnswers {
    /// Returns the machines that have answered by now.
    pub(super) fn so_far(mut self) -> Vec<Mac> {
        std::iter::from_fn(|| Some(self.answers.try_recv().ok()?.claim.mac)).collect()
    }

    /// Waits for the next answer. Cancel safe.
    pub(super) async fn next(&mut self) -> HeardClaim {
        match self.answers.recv().await {
            Some(heard) => heard,
            None => std::future::pending().await,
        }
    }
}

impl Drop for ExpectedAnswers {
    fn drop(&mut self) {
        self.answers.close();
        let mut waiting = lock(&self.waiting);
        if let Some(all) = waiting.get_mut(&self.place) {
            all.retain(|sender| !sender.is_closed());
            if all.is_empty() {
                waiting.remove(&self.place);
            }
        }
    }
}

async fn read(listener: Listener, waiting: Weak<Waiting>, overheard: Arc<Overheard>) {
    loop {
        let heard = next_claim(&listener).await;
        let Some(waiting) = waiting.upgrade() else {
            return;
        };
        match heard {
            Ok(
                heard @ HeardClaim {
                    interface, claim, ..
                },
            ) => {
                if let Some(senders) = lock(&waiting).get(&(interface, claim.address)) {
                    for sender in senders {
                        let _ = sender.send(heard);
                    }
                    continue;
                }
                let mut overheard = lock(&overheard);
                // Interfaces of containers come and go, with ever higher numbers.
                if overheard.len() > INTERFACES {
                    overheard.clear();
                }
                let machines = overheard.entry(interface).or_default();
                machines.retain(|it| *it != claim.address);
                machines.truncate(OVERHEARD - 1);
                machines.push_front(claim.address);
            }
            Err(error) => {
                debug!(error = %Chain(&error), "reading the answers of other machines failed");
                sleep(PAUSE).await;
            }
        }
    }
}
