//! Driver: clients that keep a TCP connection to an address, and reconnect whenever they lose it.
//!
//! A third of the clients are idle, a third wait for a response that never comes, and a third send
//! requests continually. The first two kinds send nothing more, so they notice a VIP move only if a
//! host resets or closes their connection.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollTimeout};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrStorage, connect, setsockopt, socket, sockopt,
};

use super::greeter::{ANSWERED, RESET, close, readable};
use super::probe::intern;
use super::{Error, measure, responder};
use crate::history::History;
use crate::netns::Namespace;
use crate::time::{Timeout, until};
use crate::worker::{Stop, Wake, Worker, raise_priority};

/// The connect timeout, after which a client tries a new connection.
const TIMEOUT: Duration = Duration::from_millis(50);
/// How long a client pauses after each response, including the server's initial greeting.
const PAUSE: Duration = Duration::from_millis(100);

/// An event in which a client connected or was disconnected.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Contact {
    /// When it happened.
    pub at: Instant,
    /// Which client, counted from 0.
    pub client: usize,
    /// The host that accepted the connection; `None` if the connection ended.
    pub by: Option<Arc<str>>,
}

/// Running clients. Dropping this resets their connections, so that nothing is left of them.
#[derive(Debug)]
pub struct Clients {
    contacts: History<Contact>,
    number: usize,
    _worker: Worker,
}

impl Clients {
    /// Starts `number` clients that connect to `address`.
    pub fn start(
        host: &Namespace,
        address: impl Into<IpAddr>,
        number: usize,
    ) -> Result<Self, Error> {
        let address = SocketAddr::new(address.into(), responder::PORT);
        let opened = allow_descriptors().and_then(|()| Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC));
        let epoll = opened.map_err(|cause| Error::Socket("open", cause.into()))?;
        let contacts = History::default();
        let crowd = ClientLoop {
            epoll,
            address,
            clients: (0..number).map(Client::new).collect(),
            contacts: contacts.clone(),
            names: Vec::new(),
        };
        let host = host.clone();
        // A socket belongs to the namespace in which it is created, and the clients keep creating
        // new ones.
        let live = move |stop: Stop| drop(host.enter(|| crowd.live_until(&stop)));
        let worker = Worker::start("clients", live)
            .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self {
            contacts,
            number,
            _worker: worker,
        })
    }

    /// Returns everything that has happened to the clients so far, in order.
    pub fn contacts(&self) -> Vec<Contact> {
        self.contacts.read(<[_]>::to_vec)
    }

    /// Returns how many clients are connected to `host`, as far as they know.
    pub fn connected(&self, host: &str) -> usize {
        self.contacts
            .read(|all| measure::connected(all, host).len())
    }

    /// Waits until all clients are connected to `host`.
    pub fn wait_for(&self, host: &str, limit: Duration) -> Result<(), Timeout> {
        let what = format!("{} clients to be greeted by {host}", self.number);
        until(&what, limit, || {
            let connected = self.connected(host);
            if connected == self.number {
                Ok(())
            } else {
                Err(format!("{connected} were"))
            }
        })
    }
}

/// What a client does with its connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Habit {
    Idle,
    Waiting,
    Busy,
}

#[derive(Debug)]
struct Client {
    number: usize,
    habit: Habit,
    connection: Option<TcpStream>,
    greeted: bool,
    /// When the client will next connect or send a request; `None` if it only waits.
    due: Option<Instant>,
}

struct ClientLoop {
    epoll: Epoll,
    address: SocketAddr,
    clients: Vec<Client>,
    contacts: History<Contact>,
    names: Vec<Arc<str>>,
}

impl ClientLoop {
    fn live_until(mut self, stop: &Stop) {
        raise_priority();
        let mut events = [EpollEvent::empty(); 64];
        loop {
            // Read pending greetings first, so that a connected client does not time out because
            // handling the others took long.
            self.hear_all(&mut events);
            let now = Instant::now();
            for client in &mut self.clients {
                if client.due.is_some_and(|due| due <= now) {
                    client.act(&self.epoll, self.address);
                }
            }
            let next = self.clients.iter().filter_map(|client| client.due).min();
            let limit = next.map(|next| next.saturating_duration_since(Instant::now()));
            if stop.wait(&self.epoll.0, limit) == Wake::Stopped {
                return;
            }
        }
    }

    fn hear_all(&mut self, events: &mut [EpollEvent]) {
        loop {
            let ready = self.epoll.wait(events, EpollTimeout::ZERO).unwrap_or(0);
            for event in &events[..ready] {
                self.hear(event.data() as usize);
            }
            if ready < events.len() {
                return;
            }
        }
    }

    fn hear(&mut self, number: usize) {
        let client = &mut self.clients[number];
        let Some(mut connection) = client.connection.as_ref() else {
            return;
        };
        let mut words = [0; 64];
        let heard = connection.read(&mut words);
        let at = Instant::now();
        let by = match heard {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Ok(0) | Err(_) => {
                close(&self.epoll, client.connection.take());
                if !client.greeted {
                    // No host answered. The next attempt is already scheduled.
                    return;
                }
                client.greeted = false;
                client.due = Some(at);
                None
            }
            Ok(_) if client.greeted => {
                client.due = Some(at + PAUSE);
                return;
            }
            Ok(length) => {
                client.greeted = true;
                client.due = (client.habit != Habit::Idle).then_some(at + PAUSE);
                let name = String::from_utf8_lossy(&words[..length]);
                Some(intern(&mut self.names, &name))
            }
        };
        self.contacts.push(Contact {
            at,
            client: number,
            by,
        });
    }
}

impl Client {
    fn new(number: usize) -> Self {
        Self {
            number,
            habit: [Habit::Idle, Habit::Waiting, Habit::Busy][number % 3],
            connection: None,
            greeted: false,
            due: Some(Instant::now()),
        }
    }

    fn act(&mut self, epoll: &Epoll, address: SocketAddr) {
        match &mut self.connection {
            Some(connection) if self.greeted => {
                self.due = None;
                let question = if self.habit == Habit::Busy {
                    ANSWERED
                } else {
                    b'.'
                };
                // If the connection is lost, the next read reports it.
                let _ = connection.write_all(&[question]);
            }
            _ => {
                self.due = Some(Instant::now() + TIMEOUT);
                close(epoll, self.connection.take());
                self.connection = begin_to_connect(address).ok().filter(|connection| {
                    let number = self.number as u64;
                    epoll.add(connection, readable(number)).is_ok()
                });
            }
        }
    }
}

fn begin_to_connect(address: SocketAddr) -> nix::Result<TcpStream> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::Inet,
        SocketAddr::V6(_) => AddressFamily::Inet6,
    };
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let socket: OwnedFd = socket(family, SockType::Stream, flags, None)?;
    setsockopt(&socket, sockopt::Linger, &RESET)?;
    match connect(socket.as_raw_fd(), &SockaddrStorage::from(address)) {
        Ok(()) | Err(Errno::EINPROGRESS) => Ok(socket.into()),
        Err(error) => Err(error),
    }
}

/// Raises the limit of open files: each connection takes two descriptors of this process, one for
/// the client and one for the host.
fn allow_descriptors() -> nix::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
}
