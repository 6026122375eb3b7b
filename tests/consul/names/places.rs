//! Mock TCP endpoints: one that responds like Consul, and one on which connection attempts hang.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::sys::socket::{Backlog, listen};

/// The path under which [`Answering`] reports its own health.
pub(super) const HEALTH: &str = "/health";

/// A mock Consul that reports every key as missing and itself as healthy, and closes the connection
/// after each response. It stops when dropped.
pub(super) struct Answering {
    address: SocketAddr,
    gone: Arc<AtomicBool>,
    /// The number of requests served so far.
    answers: Arc<AtomicUsize>,
    thread: Option<JoinHandle<()>>,
}

impl Answering {
    /// Starts the server on `ip` and `port`. Port 0 selects a free port.
    pub(super) fn at(ip: Ipv4Addr, port: u16) -> Self {
        let listener = TcpListener::bind((ip, port)).unwrap();
        let address = listener.local_addr().unwrap();
        let gone = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&gone);
        let answers = Arc::new(AtomicUsize::new(0));
        let answered = Arc::clone(&answers);
        let serve = move || {
            for client in listener.incoming() {
                if ends.load(Ordering::SeqCst) {
                    return;
                }
                // It does not matter if the client has gone away.
                if client.and_then(answer).is_ok() {
                    answered.fetch_add(1, Ordering::SeqCst);
                }
            }
        };
        Self {
            address,
            gone,
            answers,
            thread: Some(std::thread::spawn(serve)),
        }
    }

    pub(super) fn port(&self) -> u16 {
        self.address.port()
    }

    pub(super) fn answers(&self) -> usize {
        self.answers.load(Ordering::SeqCst)
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        self.gone.store(true, Ordering::SeqCst);
        // Connect once to unblock `accept`, so that the thread sees the stop flag.
        let _ = TcpStream::connect(self.address);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn answer(mut client: TcpStream) -> io::Result<()> {
    let mut from = BufReader::new(client.try_clone()?);
    let mut asked = String::new();
    from.read_line(&mut asked)?;
    let mut line = String::new();
    while from.read_line(&mut line)? > 2 {
        line.clear();
    }
    let status = match asked.contains(HEALTH) {
        true => "200 OK",
        false => "404 Not Found",
    };
    let more = "X-Consul-Index: 7\r\nContent-Length: 0\r\nConnection: close";
    write!(client, "HTTP/1.1 {status}\r\n{more}\r\n\r\n")
}

/// An address where connections are neither established nor refused.
pub(super) struct Hanging {
    _listener: TcpListener,
    _waiting: Vec<TcpStream>,
}

impl Hanging {
    pub(super) fn at(ip: Ipv4Addr, port: u16) -> Self {
        let listener = TcpListener::bind((ip, port)).unwrap();
        // Fill the accept queue with connections that are never accepted. The kernel then drops
        // further SYNs.
        listen(&listener, Backlog::new(0).unwrap()).unwrap();
        let address = (ip, port).into();
        let probe = || TcpStream::connect_timeout(&address, Duration::from_millis(300)).ok();
        let waiting = std::iter::from_fn(probe).collect();
        Self {
            _listener: listener,
            _waiting: waiting,
        }
    }
}
