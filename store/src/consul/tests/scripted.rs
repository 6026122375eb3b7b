//! A server that does the same to every connection, for tests of what a network or a broken agent
//! can do.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use vip_base::lock::lock;

use crate::access::{Access, Endpoint};

/// Returns access to these URLs, without secrets or other settings.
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
    format!(
        "HTTP/1.1 {status} x\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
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
}

/// A server that does the same to every connection. Its threads end with the process, or with the
/// client's connections.
pub(in crate::consul) struct Server {
    pub(in crate::consul) address: SocketAddr,
    seen: Arc<Seen>,
}

#[derive(Default)]
struct Seen {
    connections: AtomicUsize,
    requests: AtomicUsize,
    head: Mutex<String>,
}

impl Server {
    pub(in crate::consul) fn start(behavior: Behavior) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let seen = Arc::new(Seen::default());
        let serving = Arc::clone(&seen);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (seen, behavior) = (Arc::clone(&serving), behavior.clone());
                seen.connections.fetch_add(1, Ordering::SeqCst);
                // An error only means that the client has gone away, which is how many tests end.
                std::thread::spawn(move || serve(stream?, &seen, behavior));
            }
        });
        Self { address, seen }
    }

    pub(in crate::consul) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(in crate::consul) fn requests(&self) -> usize {
        self.seen.requests.load(Ordering::SeqCst)
    }

    pub(in crate::consul) fn connections(&self) -> usize {
        self.seen.connections.load(Ordering::SeqCst)
    }

    pub(in crate::consul) fn last_head(&self) -> String {
        self.seen.head.lock().unwrap().clone()
    }
}

fn serve(mut stream: TcpStream, seen: &Seen, behavior: Behavior) -> std::io::Result<()> {
    loop {
        let mut head = Vec::new();
        let mut byte = [0];
        while !head.ends_with(b"\r\n\r\n") {
            if stream.read(&mut byte)? == 0 {
                return Ok(());
            }
            head.push(byte[0]);
        }
        *lock(&seen.head) = String::from_utf8_lossy(&head).into_owned();
        seen.requests.fetch_add(1, Ordering::SeqCst);
        match &behavior {
            Behavior::Silence => {}
            Behavior::Hold(text) | Behavior::KeepAlive(text) => {
                stream.write_all(text.as_bytes())?
            }
            Behavior::Answer(text) => return stream.write_all(text.as_bytes()),
            Behavior::Endless => {
                stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")?;
                let chunk = format!("10000\r\n{}\r\n", " ".repeat(0x10000));
                loop {
                    stream.write_all(chunk.as_bytes())?;
                }
            }
            Behavior::Reset => return Ok(()),
        }
    }
}
