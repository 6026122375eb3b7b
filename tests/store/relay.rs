//! A TCP proxy that simulates a load balancer or a high-latency link.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// A TCP proxy in front of a test server. Its threads run until the test process exits.
pub(crate) struct Relay {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    server: String,
    lost: Option<String>,
    /// What the client of each connection has sent.
    sent: Vec<Vec<u8>>,
}

impl Relay {
    /// Starts a relay on the server's IP address. Every response is delayed by `delay`.
    pub(crate) fn start(server: &str, delay: Duration) -> Self {
        let (host, _) = address(server).split_once(':').unwrap();
        let listener = TcpListener::bind((host, 0)).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let relay = Self {
            url,
            state: Arc::default(),
        };
        relay.route_to(server);
        let state = Arc::clone(&relay.state);
        spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                connect(&state, &client, delay);
            }
        });
        relay
    }

    /// Routes new connections to `server`. Existing connections keep their server.
    pub(crate) fn route_to(&self, server: &str) {
        self.state.lock().unwrap().server = address(server).to_owned();
    }

    /// Drops all further traffic on every connection whose client has sent the text `url` (without
    /// `http://`).
    pub(crate) fn lose_those_that_name(&self, url: &str) {
        self.state.lock().unwrap().lost = Some(address(url).to_owned());
    }

    pub(crate) fn sent(&self) -> Vec<Vec<u8>> {
        self.state.lock().unwrap().sent.clone()
    }
}

fn address(url: &str) -> &str {
    url.trim_start_matches("http://")
}

fn connect(state: &Arc<Mutex<State>>, client: &TcpStream, delay: Duration) {
    let mut now = state.lock().unwrap();
    let Ok(server) = TcpStream::connect(&now.server) else {
        return;
    };
    let number = now.sent.len();
    now.sent.push(Vec::new());
    let passes = |is_request: bool| {
        let state = Arc::clone(state);
        move |bytes: &[u8]| {
            let State { lost, sent, .. } = &mut *state.lock().unwrap();
            if is_request {
                sent[number].extend(bytes);
            }
            !lost
                .as_ref()
                .is_some_and(|name| String::from_utf8_lossy(&sent[number]).contains(name))
        }
    };
    copy(client, &server, Duration::ZERO, passes(true));
    copy(&server, client, delay, passes(false));
}

fn copy(
    from: &TcpStream,
    to: &TcpStream,
    delay: Duration,
    passes: impl Fn(&[u8]) -> bool + Send + 'static,
) {
    let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().unwrap());
    let _ = to.set_nodelay(true);
    let (line, arrivals) = mpsc::channel();
    spawn(move || {
        let mut buffer = [0; 1 << 14];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if passes(&buffer[..length]) {
                let _ = line.send((Instant::now() + delay, buffer[..length].to_vec()));
            }
        }
    });
    spawn(move || {
        let _ = arrivals.iter().try_for_each(|(at, bytes)| {
            sleep(at.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
}
