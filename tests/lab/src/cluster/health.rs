//! Driver: an HTTP health endpoint of a host, which the lab can make fail.
//!
//! Each host has two: one for Consul's check, and one that the daemon polls directly. etcd runs no
//! checks, so on etcd the second endpoint also fails when the first does. A URL that ends with a
//! group's name can also be made to fail alone.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::netns::{self, Namespace};
use crate::worker::{Stop, Wake, Worker};

/// The port of the endpoint that Consul's check requests, `http://127.0.0.1:9000/healthz`.
pub(super) const PORT: u16 = 9000;
/// The port of [`LOCAL_URL`].
pub(super) const LOCAL_PORT: u16 = 9001;

/// The health URL that a daemon can poll directly on its own host, without Consul.
pub const LOCAL_URL: &str = "http://127.0.0.1:9001/healthz";

/// The health endpoint of the simulated service behind the VIP.
#[derive(Debug)]
pub(super) struct Endpoint {
    healthy: Arc<AtomicBool>,
    failing: FailingGroups,
    interceptors: Sender<Sender<Request>>,
    _worker: Worker,
}

/// The names of the groups whose own URL fails.
type FailingGroups = Arc<Mutex<BTreeSet<String>>>;

/// A pending health check request. Dropping it sends the response.
#[derive(Debug)]
pub(super) struct Request {
    client: TcpStream,
    healthy: bool,
    failing: FailingGroups,
}

impl Drop for Request {
    fn drop(&mut self) {
        // A client that disconnects early will ask again.
        let _ = answer(&self.client, self.healthy, &self.failing);
    }
}

impl Endpoint {
    /// Starts the endpoint, which initially responds with 200. If `also` is given, this endpoint
    /// fails whenever that one does.
    pub(super) fn start(
        host: &Namespace,
        port: u16,
        also: Option<&Self>,
    ) -> Result<io::Result<Self>, netns::Error> {
        let listener = host.enter(|| TcpListener::bind((Ipv4Addr::LOCALHOST, port)))?;
        Ok(listener.and_then(|listener| {
            listener.set_nonblocking(true)?;
            let healthy = Arc::new(AtomicBool::new(true));
            let also = also.map(|also| &also.healthy);
            let state: Vec<_> = also.into_iter().chain([&healthy]).cloned().collect();
            let (interceptors, waiting) = channel();
            let failing = FailingGroups::default();
            let groups = Arc::clone(&failing);
            let worker = Worker::start("health", move |stop| {
                serve_until(&stop, &listener, &state, &groups, &waiting)
            })?;
            Ok(Self {
                healthy,
                failing,
                interceptors,
                _worker: worker,
            })
        }))
    }

    /// Sets whether the endpoint answers 200 or 503.
    pub(super) fn set(&self, healthy: bool) {
        self.healthy.store(healthy, Ordering::Relaxed);
    }

    /// Sets whether the URL that ends with the name of `group` answers 200 or 503.
    pub(super) fn set_group(&self, group: &str, healthy: bool) {
        let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
        if healthy {
            failing.remove(group);
        } else {
            failing.insert(group.to_owned());
        }
    }

    /// Waits for the next request, and returns it unanswered.
    pub(super) fn intercept(&self, limit: Duration) -> Option<Request> {
        let (interceptor, request) = channel();
        self.interceptors.send(interceptor).ok()?;
        request.recv_timeout(limit).ok()
    }
}

fn serve_until(
    stop: &Stop,
    listener: &TcpListener,
    state: &[Arc<AtomicBool>],
    failing: &FailingGroups,
    interceptors: &Receiver<Sender<Request>>,
) {
    while stop.wait(listener, None) == Wake::Readable {
        if let Ok((client, _)) = listener.accept() {
            let healthy = state.iter().all(|one| one.load(Ordering::Relaxed));
            let request = Request {
                client,
                healthy,
                failing: Arc::clone(failing),
            };
            match interceptors.try_recv() {
                Ok(interceptor) => drop(interceptor.send(request)),
                Err(_) => drop(request),
            }
        }
    }
}

fn answer(mut client: &TcpStream, healthy: bool, failing: &FailingGroups) -> io::Result<()> {
    client.set_nonblocking(false)?;
    client.set_read_timeout(Some(Duration::from_millis(500)))?;
    let (mut request, mut block) = (Vec::new(), [0; 1024]);
    while !request.ends_with(b"\r\n\r\n") {
        match client.read(&mut block)? {
            0 => return Ok(()),
            length => request.extend_from_slice(&block[..length]),
        }
    }
    let request = String::from_utf8_lossy(&request);
    let path = request.split(' ').nth(1).unwrap_or_default();
    let group = path.rsplit('/').next().unwrap_or_default();
    let fails = failing
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .contains(group);
    let status = if healthy && !fails {
        "200 OK"
    } else {
        "503 Service Unavailable"
    };
    write!(
        client,
        "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
    )
}
