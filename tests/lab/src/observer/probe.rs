//! Driver: a client that sends a request to the VIP every few milliseconds, and records which host
//! replies.
//!
//! The client has an ordinary neighbour table. After the VIP moves, it keeps sending to the old
//! host's MAC address until it learns the new one, for example from a gratuitous ARP.

use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream, UdpSocket};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt};

use super::measure::{self, Silence};
use super::{Error, greeter, responder};
use crate::history::History;
use crate::netns::Namespace;
use crate::worker::{Stop, Wake, Worker, raise_priority};

/// The maximum age of the last reply for its sender to be reported as the VIP's current holder.
const FRESH_ANSWER: Duration = Duration::from_millis(100);

/// A probe reply that reached the client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Answer {
    /// When it arrived.
    pub at: Instant,
    /// The name of the host that answered.
    pub by: Arc<str>,
    /// The sequence number of the probe that this reply answers, starting at 0.
    pub to: u64,
}

/// A running client.
#[derive(Debug)]
pub struct Probe {
    questions: History<Instant>,
    answers: History<Answer>,
    _worker: Worker,
}

impl Probe {
    /// The default interval between probes. Shorter outages cannot be detected.
    pub const INTERVAL: Duration = Duration::from_millis(4);

    /// The interval between TCP probes, which is also their connect timeout.
    pub const CONNECT_INTERVAL: Duration = Duration::from_millis(40);

    /// Starts sending UDP probes from `client` to `address`, every `interval`.
    pub fn start(
        client: &Namespace,
        address: impl Into<IpAddr>,
        interval: Duration,
    ) -> Result<Self, Error> {
        let address = address.into();
        let any: IpAddr = match address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = client
            .enter(|| UdpSocket::bind((any, 0)))?
            .and_then(|socket| {
                // Connect the socket, so that it only receives replies from the probed address.
                socket.connect((address, responder::PORT))?;
                socket.set_nonblocking(true)?;
                Ok(socket)
            })
            .map_err(|cause| Error::Socket("open", cause))?;
        let (questions, answers) = (History::default(), History::default());
        let records = (questions.clone(), answers.clone());
        let worker = Worker::start("probe", move |stop| {
            probe_until(&stop, &socket, interval, &records.0, &records.1);
        })
        .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self {
            questions,
            answers,
            _worker: worker,
        })
    }

    /// Starts sending TCP probes from `client` to the [`Greeter`](super::Greeter) at `address`.
    /// Each probe is a new connection, so a stateful firewall cannot accept it as established.
    pub fn connecting(client: &Namespace, address: impl Into<IpAddr>) -> Result<Self, Error> {
        let address = address.into();
        let (questions, answers) = (History::default(), History::default());
        let records = (questions.clone(), answers.clone());
        let work = move |stop| connect_until(&stop, address, &records.0, &records.1);
        // A thread stays in the namespace in which it was started.
        let worker = client
            .enter(|| Worker::start("probe", work))?
            .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self {
            questions,
            answers,
            _worker: worker,
        })
    }

    /// Returns the send time of each probe. No probes are sent while the client waits for the CPU,
    /// so such a delay does not appear as lost probes.
    pub fn questions(&self) -> &History<Instant> {
        &self.questions
    }

    /// Returns the record of answers, for reading and waiting.
    pub fn history(&self) -> &History<Answer> {
        &self.answers
    }

    /// Returns the host that answers now: the one that answered last, if that was only a moment
    /// ago.
    pub fn now(&self) -> Option<Arc<str>> {
        let last = self.answers.read(|answers| answers.last().cloned())?;
        (last.at.elapsed() < FRESH_ANSWER).then_some(last.by)
    }

    /// Returns the times within `window` during which no host answered.
    pub fn silences(&self, window: Range<Instant>) -> Vec<Silence> {
        let questions = self.questions.read(<[_]>::to_vec);
        let silences = |answers: &[Answer]| measure::silences(&questions, answers, window);
        self.answers.read(silences)
    }

    /// Returns every answer so far, in order of arrival.
    pub fn answers(&self) -> Vec<Answer> {
        self.answers.read(<[_]>::to_vec)
    }
}

fn probe_until(
    stop: &Stop,
    socket: &UdpSocket,
    interval: Duration,
    questions: &History<Instant>,
    answers: &History<Answer>,
) {
    raise_priority();
    let mut names: Vec<Arc<str>> = Vec::new();
    let mut next = Instant::now();
    loop {
        match stop.wait(socket, Some(next.saturating_duration_since(Instant::now()))) {
            Wake::Stopped => return,
            Wake::TimedOut => {
                let number = questions.len() as u64;
                questions.push(Instant::now());
                // An error needs no handling: if no host is there, or the network is unreachable,
                // the missing answer shows it.
                let _ = socket.send(&number.to_be_bytes());
                // After a delay of this thread, continue at the usual interval instead of catching
                // up on missed probes.
                next = Instant::now().max(next + interval);
            }
            Wake::Readable => {
                let mut answer = [0; 64];
                if let Ok(length) = socket.recv(&mut answer)
                    && let Some((number, name)) = answer[..length].split_first_chunk()
                {
                    let by = intern(&mut names, &String::from_utf8_lossy(name));
                    answers.push(Answer {
                        at: Instant::now(),
                        by,
                        to: u64::from_be_bytes(*number),
                    });
                }
            }
        }
    }
}

fn connect_until(
    stop: &Stop,
    address: IpAddr,
    questions: &History<Instant>,
    answers: &History<Answer>,
) {
    raise_priority();
    let mut names = Vec::new();
    let mut asked = Instant::now();
    while stop.pause(Probe::CONNECT_INTERVAL.saturating_sub(asked.elapsed())) {
        let to = questions.len() as u64;
        asked = Instant::now();
        questions.push(asked);
        if let Some(name) = greeting(address) {
            let (at, by) = (Instant::now(), intern(&mut names, &name));
            answers.push(Answer { at, by, to });
        }
    }
}

/// Returns the name of the host that greets a new connection to `address`.
fn greeting(address: IpAddr) -> Option<String> {
    let service = (address, responder::PORT).into();
    let mut stream = TcpStream::connect_timeout(&service, Probe::CONNECT_INTERVAL).ok()?;
    setsockopt(&stream, sockopt::Linger, &greeter::RESET).ok()?;
    stream.set_read_timeout(Some(measure::IN_FLIGHT)).ok()?;
    let mut name = [0; 64];
    let length = stream.read(&mut name).ok().filter(|length| *length > 0)?;
    Some(String::from_utf8_lossy(&name[..length]).into_owned())
}

/// Returns the shared copy of a name, which is created at its first use.
pub(super) fn intern(names: &mut Vec<Arc<str>>, name: &str) -> Arc<str> {
    if let Some(known) = names.iter().find(|known| known.as_ref() == name) {
        return Arc::clone(known);
    }
    let name: Arc<str> = name.into();
    names.push(Arc::clone(&name));
    name
}
