//! Driver: pings the VIPs on each host separately, every few milliseconds, to see which hosts
//! answer.
//!
//! A normal client only reaches the host whose MAC address it has cached, and the kernel's address
//! list does not show whether a VIP is muted. So each ping is injected into one host's cable,
//! addressed to that host's MAC address. This also reaches a host that is partitioned from the
//! network.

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

/// The number of pings to send before reading the replies. A reply dropped by a full socket buffer
/// would make its host appear muted.
const AT_ONCE: usize = 32;

/// An observer that pings VIPs on each host separately, and records which hosts reply.
#[derive(Debug)]
pub struct RollCall {
    questions: History<Instant>,
    hosts: Arc<[Asked]>,
    answers: Arc<Mutex<Answers>>,
    _worker: Worker,
}

/// The runs of consecutive replies for each pinged address.
type Answers = HashMap<IpAddr, Vec<Series>>;

/// A host that is being pinged.
#[derive(Debug)]
struct Asked {
    name: Arc<str>,
    hardware: [u8; 6],
    cable: OwnedFd,
    /// The addresses to ping on this host. None is ever removed, because the host would then appear
    /// muted.
    addresses: Mutex<BTreeSet<IpAddr>>,
}

impl RollCall {
    /// The interval between pings of the same address on the same host.
    pub const INTERVAL: Duration = Duration::from_millis(10);

    /// Starts pinging all `addresses` on each of the `hosts`, which are given with their switch
    /// ports.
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

    /// Adds `addresses` to those that are pinged on `host`.
    pub fn ask_also(&self, host: &str, addresses: impl IntoIterator<Item = IpAddr>) {
        if let Some(host) = self.hosts.iter().find(|asked| *asked.name == *host) {
            lock(&host.addresses).extend(addresses);
        }
    }

    /// Returns the periods during which each host certainly answered for `address`.
    ///
    /// A period lasts from the arrival of a reply to the sending of a later answered ping, with no
    /// lost ping in between. So overlapping periods prove a split brain, and a late reply to an
    /// earlier ping cannot fake one. An overlap shorter than two [intervals](Self::INTERVAL) can be
    /// missed.
    pub fn answering(&self, address: IpAddr) -> Vec<Span> {
        self.read(address, measure::answering)
    }

    /// Returns the periods during which a host had `address`, but had stopped replying to pings for
    /// it.
    ///
    /// `tenures` are the periods during which each host had `address`. A host without a carrier
    /// cannot be pinged, and keeps its previous state.
    pub fn mute(&self, address: IpAddr, tenures: &[Span]) -> Vec<Span> {
        self.read(address, |series, questions| {
            measure::mute(tenures, series, questions)
        })
    }

    /// Returns the duration of split brain for `address` within `window`.
    ///
    /// A host is assumed to answer during its `tenures`, the periods in which it had the address,
    /// unless pings show that it was [mute](Self::mute). A host is ignored during its periods in
    /// `left_out`.
    pub fn breach(
        &self,
        address: IpAddr,
        tenures: &[Span],
        mut left_out: Vec<Span>,
        window: Range<Instant>,
    ) -> Duration {
        let answered = measure::overlap(&self.answering(address), &left_out, window.clone());
        left_out.extend(self.mute(address, tenures));
        // Take the maximum, not the sum: the ping replies and the address events usually show the
        // same overlap.
        answered.max(measure::overlap(tenures, &left_out, window))
    }

    fn read<T>(&self, address: IpAddr, look: impl FnOnce(&[Series], &[Instant]) -> T) -> T {
        let answers = lock(&self.answers);
        let series = answers.get(&address).map_or(&[][..], Vec::as_slice);
        self.questions.read(|questions| look(series, questions))
    }
}

/// Adds static neighbour entries through which a host replies to the lab's pings. Call this again
/// after the host loses its last IPv4 address or takes the interface down, which clears them.
///
/// Without the entries, the host would broadcast ARP requests from the VIP, which would update the
/// clients' ARP caches. The entries are permanent, so the daemon does not mistake them for a
/// machine that has replied.
pub(crate) fn introduce(host: &Namespace, interface: &str) -> Result<(), netns::Error> {
    let receiver = printed(echo::RECEIVER);
    for address in [echo::SENDER_V4.to_string(), echo::SENDER_V6.to_string()] {
        let entry = ["neighbour", "replace", &address, "lladdr", &receiver];
        host.ip(&[&entry[..], &["dev", interface, "nud", "permanent"]].concat())?;
    }
    Ok(())
}

/// Adds the neighbour entries and routes through which a host in another subnet replies to the
/// lab's pings directly, instead of through its gateway. The routes stay out of the main table,
/// which tests compare.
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
        // After a delay of this thread, do not catch up on missed pings.
        next = Instant::now().max(next + RollCall::INTERVAL);
        let number = questions.len();
        questions.push(Instant::now());
        for host in hosts {
            let addresses = Vec::from_iter(lock(&host.addresses).iter().copied());
            for some in addresses.chunks(AT_ONCE) {
                host.ask(some, number, answers);
                // The kernel usually delivers a ping and its reply before `send` returns. A slower
                // reply is read after the next ping.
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
            // Sending fails while the host has no carrier.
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
