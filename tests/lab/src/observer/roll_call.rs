//! Driver: asks each host separately, every few milliseconds, whether it answers for an address.
//!
//! A client only hears the host whose hardware address it knows, and the kernel's list of addresses
//! says nothing about a host that has an address and must not answer for it. So each question is
//! sent into the cable of one host, to that host's hardware address. A host that is cut off from the
//! network is asked as well.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use nix::sys::socket::{MsgFlags, recv, send};

use super::measure::{self, Series, Span};
use super::{Error, echo};
use crate::history::History;
use crate::netns::{self, Namespace, Port};
use crate::worker::{Stop, Worker, raise_priority};

/// The interface that connects every host with its clients.
const INTERFACE: &str = "eth0";

/// After so many questions the answers are read. One that the socket had no room for would make its
/// host seem mute.
const AT_ONCE: usize = 32;

/// The hosts that answer for some addresses, since the beginning.
#[derive(Debug)]
pub struct RollCall {
    questions: History<Instant>,
    hosts: Arc<[Asked]>,
    answers: Arc<Mutex<Answers>>,
    _worker: Worker,
}

/// The answers for each address that is asked for.
type Answers = HashMap<IpAddr, Vec<Series>>;

/// A host that is asked.
#[derive(Debug)]
struct Asked {
    name: Arc<str>,
    hardware: [u8; 6],
    cable: OwnedFd,
    /// None is ever taken out: a host that is no longer asked would seem mute.
    addresses: Mutex<BTreeSet<IpAddr>>,
}

impl RollCall {
    /// The time between two questions to a host for the same address.
    pub const INTERVAL: Duration = Duration::from_millis(10);

    /// Starts asking each of the `hosts`, which are connected to these ports, for each of the
    /// `addresses`.
    pub fn start(
        hosts: &[(Namespace, Port)],
        addresses: impl IntoIterator<Item = IpAddr>,
    ) -> Result<Self, Error> {
        let addresses = BTreeSet::from_iter(addresses);
        let asked = |(host, port): &(Namespace, Port)| {
            introduce(host, INTERFACE)?;
            Ok(Asked {
                name: host.name().into(),
                hardware: hardware(host)?,
                cable: port.tap(echo::RECEIVER)?,
                addresses: Mutex::new(addresses.clone()),
            })
        };
        let hosts = hosts
            .iter()
            .map(asked)
            .collect::<Result<Arc<[_]>, Error>>()?;
        let (questions, answers) = (History::default(), Arc::default());
        let shared = (Arc::clone(&hosts), questions.clone(), Arc::clone(&answers));
        let worker = Worker::start("roll-call", move |stop| {
            call_until(&stop, &shared.0, &shared.1, &shared.2);
        })
        .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self {
            questions,
            hosts,
            answers,
            _worker: worker,
        })
    }

    /// Asks one of the hosts for these addresses as well, from now on.
    pub fn ask_also(&self, host: &str, addresses: impl IntoIterator<Item = IpAddr>) {
        if let Some(host) = self.hosts.iter().find(|asked| *asked.name == *host) {
            lock(&host.addresses).extend(addresses);
        }
    }

    /// Returns the times during which each host certainly answered for `address`: each from the
    /// arrival of an answer to the sending of a later question that was answered, without a lost
    /// question between them. So if two of these times overlap, both hosts did answer during the
    /// overlap. An answer that only arrives then, to a question from before, is none; and an overlap
    /// that is shorter than two [intervals](Self::INTERVAL) can be missed.
    pub fn answering(&self, address: IpAddr) -> Vec<Span> {
        self.read(address, measure::answering)
    }

    /// Returns the times during which a host had `address`, but had stopped answering for it. A host
    /// without a carrier cannot be asked, and stays what it was before. `tenures` are the times
    /// during which each host had `address`.
    pub fn mute(&self, address: IpAddr, tenures: &[Span]) -> Vec<Span> {
        self.read(address, |series, questions| {
            measure::mute(tenures, series, questions)
        })
    }

    /// Returns for how long, within `window`, more than one host answered for `address`. A host counts as answering during
    /// its `tenures`, unless it is known to have been [mute](Self::mute), and never during its spans in `left_out`.
    pub fn breach(
        &self,
        address: IpAddr,
        tenures: &[Span],
        mut left_out: Vec<Span>,
        window: Range<Instant>,
    ) -> Duration {
        let answered = measure::overlap(&self.answering(address), &left_out, window.clone());
        left_out.extend(self.mute(address, tenures));
        // The two times are not added up, because most of the time both observers see the same.
        answered.max(measure::overlap(tenures, &left_out, window))
    }

    fn read<T>(&self, address: IpAddr, look: impl FnOnce(&[Series], &[Instant]) -> T) -> T {
        let answers = lock(&self.answers);
        let series = answers.get(&address).map_or(&[][..], Vec::as_slice);
        self.questions.read(|questions| look(series, questions))
    }
}

/// Tells a host the hardware address that its answers go to. Must be repeated when the host has
/// forgotten it, which happens when it loses its last IPv4 address or takes the interface down.
///
/// Otherwise, the host would ask everyone for it in the name of the virtual IP, and the clients
/// would learn from that which host has the virtual IP. The entry is a permanent one, so the program
/// under test does not take it for a machine that has answered.
pub(crate) fn introduce(host: &Namespace, interface: &str) -> Result<(), netns::Error> {
    let receiver = printed(echo::RECEIVER);
    for address in [echo::SENDER_V4.to_string(), echo::SENDER_V6.to_string()] {
        let entry = ["neighbour", "replace", &address, "lladdr", &receiver];
        host.ip(&[&entry[..], &["dev", interface, "nud", "permanent"]].concat())?;
    }
    Ok(())
}

/// Does the same for a host in another network than the questions' sender, which would answer through its gateway. The
/// routes stay out of the main table, which tests compare.
pub(super) fn show_way_back(host: &Namespace) -> Result<(), netns::Error> {
    introduce(host, INTERFACE)?;
    for address in [echo::SENDER_V4.to_string(), echo::SENDER_V6.to_string()] {
        host.ip(&[
            "route", "replace", &address, "dev", INTERFACE, "table", "local",
        ])?;
    }
    Ok(())
}

fn call_until(
    stop: &Stop,
    hosts: &[Asked],
    questions: &History<Instant>,
    answers: &Mutex<Answers>,
) {
    raise_priority();
    let mut next = Instant::now();
    while stop.pause(next.saturating_duration_since(Instant::now())) {
        // If this thread was delayed, it does not make up for the missed questions.
        next = Instant::now().max(next + RollCall::INTERVAL);
        let number = questions.len();
        questions.push(Instant::now());
        for host in hosts {
            let addresses = Vec::from_iter(lock(&host.addresses).iter().copied());
            for some in addresses.chunks(AT_ONCE) {
                host.ask(some, number, answers);
                // The kernel usually delivers a question and its answer before `send` returns. An
                // answer that takes longer is read after the next question.
                host.listen(answers);
            }
        }
    }
}

impl Asked {
    fn ask(&self, addresses: &[IpAddr], number: usize, answers: &Mutex<Answers>) {
        for address in addresses {
            let question = echo::question(self.hardware, *address, number as u64);
            let sent = send(self.cable.as_raw_fd(), &question, MsgFlags::MSG_DONTWAIT);
            // The host has no carrier.
            if sent.is_err()
                && let Some(series) = lock(answers).get_mut(address)
            {
                measure::note_unasked(series, &self.name, number);
            }
        }
    }

    /// Records all answers that have arrived.
    fn listen(&self, answers: &Mutex<Answers>) {
        let mut frame = [0; 128];
        let mut answers = lock(answers);
        while let Ok(length) = recv(self.cable.as_raw_fd(), &mut frame, MsgFlags::MSG_DONTWAIT) {
            let answer = frame.get(..length).and_then(echo::answer);
            if let Some((address, number)) = answer
                && let Ok(number) = number.try_into()
            {
                let series = answers.entry(address).or_default();
                measure::note(series, &self.name, number, Instant::now());
            }
        }
    }
}

fn lock<T>(data: &Mutex<T>) -> MutexGuard<'_, T> {
    // The data is valid even after a panic: each entry is added at once.
    data.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the hardware address of the interface that connects a host with its clients.
fn hardware(host: &Namespace) -> Result<[u8; 6], Error> {
    let shown = host.ip(&["-o", "link", "show", "dev", INTERFACE])?;
    let mut words = shown.split_whitespace();
    let address = words.find(|word| *word == "link/ether").and(words.next());
    let bytes = address.into_iter().flat_map(|address| address.split(':'));
    let bytes = bytes.map(|byte| u8::from_str_radix(byte, 16));
    let bytes: Option<Vec<u8>> = bytes.collect::<Result<_, _>>().ok();
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| Error::Hardware(host.name().to_owned()))
}

fn printed(hardware: [u8; 6]) -> String {
    hardware.map(|byte| format!("{byte:02x}")).join(":")
}
