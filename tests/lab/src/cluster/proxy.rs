//! Driver: a proxy between a daemon and the store. It can delay, cut or drop what it forwards.

mod connection;
mod stream;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::Error;
use super::setup::failed;
use crate::netns::Namespace;
use crate::worker::{Stop, Wake, Worker};

/// The fault that the proxy injects into each request and its response.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProxyFault {
    /// Requests and answers are forwarded without a change.
    None,
    /// The request arrives late, even if its sender has given up by then.
    LateRequests(Duration),
    /// The answer arrives late.
    LateAnswers(Duration),
    /// The request never arrives.
    LostRequests,
    /// The request is processed, but the answer never arrives.
    LostAnswers,
    /// The request is processed, but only half of the answer arrives.
    CutAnswers,
    /// Drops new requests and all responses, including those to earlier requests. A request that is
    /// already being delayed still reaches the agent.
    Silence,
    /// The connection is reset as soon as a request arrives.
    Reset,
    /// The request is not forwarded, but answered with this status. A proxy of
    /// [streams](Proxy::of_streams) cannot answer, and resets the connection instead.
    Refused(u16),
}

/// A fault-injecting proxy to a Consul agent or to the etcd members. Dropping it stops the proxy.
#[derive(Debug)]
pub struct Proxy {
    trouble: Shared,
    requests: Arc<AtomicU64>,
    _workers: Vec<Worker>,
}

impl Proxy {
    /// Starts a proxy that listens on port `from` for an agent on port `to`, both on the 127.0.0.1
    /// of `host`.
    pub fn start(host: &Namespace, from: u16, to: u16) -> Result<Self, Error> {
        let agent = SocketAddr::from((Ipv4Addr::LOCALHOST, to));
        Self::listen(host, from, std::iter::once(Target::Requests(agent)))
    }

    /// Starts a proxy for HTTP/2 `servers`, with one local port per server, starting at `from`.
    ///
    /// It forwards byte streams, and parses frames only to count requests. The same fault applies
    /// to all servers.
    pub fn of_streams(host: &Namespace, from: u16, servers: &[SocketAddr]) -> Result<Self, Error> {
        Self::listen(host, from, servers.iter().copied().map(Target::Stream))
    }

    /// Sets what happens to the requests from now on. [`ProxyFault::Silence`] also drops the answers
    /// to earlier requests.
    pub fn set(&self, trouble: ProxyFault) {
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
    }

    /// Returns how many requests have arrived.
    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    fn listen(
        host: &Namespace,
        from: u16,
        targets: impl Iterator<Item = Target>,
    ) -> Result<Self, Error> {
        let trouble = Arc::new(Mutex::new(ProxyFault::None));
        let requests = Arc::new(AtomicU64::new(0));
        let start = |(to, port): (Target, u16)| {
            let (shared, requests) = (Arc::clone(&trouble), Arc::clone(&requests));
            // A new thread is in the same network namespace as the thread that starts it.
            host.enter(move || {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
                listener.set_nonblocking(true)?;
                Worker::start("proxy", move |stop| {
                    serve_until(stop, &listener, to, &shared, &requests);
                })
            })?
            .map_err(|cause| failed("start the proxy of", host.name(), cause))
        };
        let workers = targets.zip(from..).map(start).collect::<Result<_, _>>()?;
        Ok(Self {
            trouble,
            requests,
            _workers: workers,
        })
    }
}

/// The server that connections are forwarded to, either as HTTP/1.1 requests or as a byte stream.
#[derive(Clone, Copy, Debug)]
enum Target {
    Requests(SocketAddr),
    Stream(SocketAddr),
}

/// Accepts connections until `stop`. The connections watch the same `stop`, so they end together
/// with the listener.
fn serve_until(
    stop: Stop,
    listener: &TcpListener,
    to: Target,
    trouble: &Shared,
    requests: &Arc<AtomicU64>,
) {
    let stop = Arc::new(stop);
    while stop.wait(listener, None) == Wake::Readable {
        let Ok((client, _)) = listener.accept() else {
            continue;
        };
        let (stop, trouble, requests) =
            (Arc::clone(&stop), Arc::clone(trouble), Arc::clone(requests));
        // A connection that cannot be served is closed, which the client notices.
        let _ = std::thread::Builder::new()
            .name("proxied".to_owned())
            .spawn(move || {
                let trouble = move || *trouble.lock().unwrap_or_else(PoisonError::into_inner);
                let _ = match to {
                    Target::Requests(agent) => {
                        connection::serve(&stop, client, agent, trouble, &requests)
                    }
                    Target::Stream(server) => {
                        stream::serve(&stop, client, server, trouble, &requests)
                    }
                };
            });
    }
}

/// The fault that the proxy currently injects. The lab sets it, and the proxy reads it for every
/// request.
type Shared = Arc<Mutex<ProxyFault>>;
