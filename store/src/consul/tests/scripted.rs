//! A scripted HTTP server that simulates network faults and broken Consul agents in tests.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use vip_base::lock::lock;
use vip_lab::http::{self, Answer};

use crate::access::{Access, Endpoint};

/// Returns connection settings for these URLs, without credentials or other options.
pub(in crate::consul) fn access(endpoints: &[String]) -> Access {
    Access::plain(
        endpoints
            .iter()
            .map(|url| Endpoint::Http(url.parse().unwrap()))
            .collect(),
    )
}

/// Returns a complete HTTP answer.
pub(in crate::consul) fn answer(status: u16, body: &str) -> String {
    http::response(status, &[], body)
}

/// What a [`Server`] does with each connection.
#[derive(Clone)]
pub(in crate::consul) enum Behavior {
    /// Reads requests and never answers.
    Silence,
    /// Sends this text, and then nothing more.
    Hold(String),
    /// Sends this text, and closes the connection.
    Answer(String),
    /// Sends this text in answer to every request.
    KeepAlive(String),
    /// Sends an answer that never ends.
    Endless,
    /// Closes the connection after the request.
    Reset,
    /// Sends the text that this function returns for the request line and the body. The text may be
    /// empty.
    By(Arc<Script>),
}

type Script = dyn Fn(&str, &[u8]) -> String + Send + Sync;

/// A test server that applies one `Behavior` to every connection. Its threads end with the process,
/// or with the client's connections.
pub(in crate::consul) struct Server {
    pub(in crate::consul) address: SocketAddr,
    server: http::Server,
    seen: Arc<Seen>,
}

#[derive(Default)]
struct Seen {
    requests: AtomicUsize,
    head: Mutex<String>,
}

impl Server {
    pub(in crate::consul) fn start(behavior: Behavior) -> Self {
        let seen = Arc::new(Seen::default());
        let serving = Arc::clone(&seen);
        let server = http::Server::start(move |request| {
            if request.is_tls {
                return Answer::Text(String::new());
            }
            // Do not count the background requests by which a client with several endpoints
            // identifies their cluster.
            if !request.head.starts_with("GET /v1/status/peers?stale") {
                lock(&serving.head).clone_from(&request.head);
                serving.requests.fetch_add(1, Ordering::SeqCst);
            }
            match behavior.clone() {
                Behavior::Silence => Answer::Text(String::new()),
                Behavior::Hold(text) | Behavior::KeepAlive(text) => Answer::Text(text),
                Behavior::Answer(text) => Answer::Last(text),
                Behavior::Endless => Answer::Stream(Box::new(endless)),
                Behavior::Reset => Answer::CLOSE,
                Behavior::By(script) => {
                    let line = request.head.lines().next().unwrap_or_default();
                    Answer::Text(script(line, &request.body))
                }
            }
        });
        Self {
            address: server.address,
            server,
            seen,
        }
    }

    pub(in crate::consul) fn url(&self) -> String {
        self.server.url()
    }

    pub(in crate::consul) fn requests(&self) -> usize {
        self.seen.requests.load(Ordering::SeqCst)
    }

    pub(in crate::consul) fn connections(&self) -> usize {
        self.server.connections()
    }

    pub(in crate::consul) fn last_head(&self) -> String {
        self.seen.head.lock().unwrap().clone()
    }
}

fn endless(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")?;
    let chunk = format!("10000\r\n{}\r\n", " ".repeat(0x10000));
    loop {
        stream.write_all(chunk.as_bytes())?;
    }
}
