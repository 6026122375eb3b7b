//! Driver: each host's TCP service. It sends the host's name, and keeps every connection open.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;

use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::socket::{Backlog, listen, setsockopt, sockopt};

use super::Error;
use super::responder::PORT;
use crate::netns::Namespace;
use crate::worker::{Stop, Wake, Worker, raise_priority};

/// The byte with which a client requests a response. All other data is read and ignored.
pub(super) const ANSWERED: u8 = b'?';

/// Greets each connection with the host's name. Dropping this resets all connections.
#[derive(Debug)]
pub struct Greeter {
    _worker: Worker,
}

impl Greeter {
    /// The TCP port of the service.
    pub const PORT: u16 = PORT;

    /// Starts the service on a host, at all of its addresses of both families.
    pub fn start(host: &Namespace) -> Result<Self, Error> {
        let opened = host.enter(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, PORT)))?;
        let service = opened
            .and_then(|listener| Service::new(listener, host.name()))
            .map_err(|cause| Error::Socket("open", cause))?;
        let worker = Worker::start("greeter", move |stop| service.serve_until(&stop))
            .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self { _worker: worker })
    }
}

struct Service {
    epoll: Epoll,
    listener: TcpListener,
    connections: HashMap<u64, TcpStream>,
    name: String,
}

impl Service {
    fn new(listener: TcpListener, name: &str) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        // A thousand clients may come at once.
        listen(&listener, Backlog::MAXCONN)?;
        // Accepted connections inherit this option from their listener.
        setsockopt(&listener, sockopt::Linger, &RESET)?;
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        epoll.add(&listener, readable(number(&listener)))?;
        Ok(Self {
            epoll,
            listener,
            connections: HashMap::new(),
            name: name.to_owned(),
        })
    }

    fn serve_until(mut self, stop: &Stop) {
        raise_priority();
        let mut events = [EpollEvent::empty(); 64];
        while stop.wait(&self.epoll.0, None) == Wake::Readable {
            let ready = self.epoll.wait(&mut events, EpollTimeout::ZERO);
            for event in &events[..ready.unwrap_or(0)] {
                match self.connections.get(&event.data()) {
                    None => self.welcome(),
                    Some(connection) if answer(connection).is_ok() => {}
                    Some(_) => close(&self.epoll, self.connections.remove(&event.data())),
                }
            }
        }
    }

    fn welcome(&mut self) {
        while let Ok((mut connection, _)) = self.listener.accept() {
            let number = number(&connection);
            let greeted = connection
                .set_nonblocking(true)
                .and_then(|()| connection.write_all(self.name.as_bytes()))
                .and_then(|()| Ok(self.epoll.add(&connection, readable(number))?));
            // A client that has already disconnected is not kept.
            if greeted.is_ok() {
                self.connections.insert(number, connection);
            }
        }
    }
}

/// Reads a client's data, and responds if it contains the request byte. Fails if the connection has
/// ended.
fn answer(mut connection: &TcpStream) -> io::Result<()> {
    let mut question = [0; 64];
    match connection.read(&mut question) {
        Ok(0) => Err(io::ErrorKind::ConnectionAborted.into()),
        Ok(length) if question[..length].contains(&ANSWERED) => connection.write_all(b"!"),
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Makes a socket reset its connection when it is closed, so that neither side keeps any state of
/// it.
pub(super) const RESET: libc::linger = libc::linger {
    l_onoff: 1,
    l_linger: 0,
};

/// Removes a connection from `epoll`, and closes it.
///
/// Closing alone is not enough while a forked child still has the descriptor. `epoll` would keep
/// reporting the connection, and the spinning real-time thread would keep the child from running.
pub(super) fn close(epoll: &Epoll, connection: Option<TcpStream>) {
    if let Some(connection) = connection {
        let _ = epoll.delete(&connection);
    }
}

pub(super) fn readable(number: u64) -> EpollEvent {
    EpollEvent::new(EpollFlags::EPOLLIN, number)
}

fn number(socket: &impl AsRawFd) -> u64 {
    u64::from(socket.as_raw_fd().unsigned_abs())
}
