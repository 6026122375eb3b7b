//! Applier: serves HTTP requests for the daemon's status.
//!
//! `daemon` spawns one task per listener, which can be aborted at any point without losing
//! anything. The tasks share a thread with the elections, so the load from clients is bounded:
//!
//! - Each connection serves one request, within a timeout.
//! - The number of concurrent connections is limited; the oldest is closed to make room.
//! - The number of new connections per 100 ms is limited; further clients wait in the listen
//!   backlog.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tracing::{info, warn};
use vip_base::clock;

use crate::status::http::{self, MAX_HEAD, Request, Response};
use crate::status::registry::StatusRegistry;
use crate::status::{page, routes};

/// How long a connection may last in total.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// How many connections may be open at once.
const CONNECTIONS: usize = 32;

/// The maximum number of socket reads for one request.
const READS: usize = 16;

/// How many connections are accepted in each [`WINDOW`]. Serving that many delays an election by
/// less than a millisecond.
const ACCEPTS_PER_WINDOW: usize = 16;

const WINDOW: Duration = Duration::from_millis(100);

/// The delay before retrying a failed `bind`.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Serves HTTP over TCP at the latest address in `listen`, rebinding when it changes. Returns when
/// the sender of `listen` is dropped.
pub async fn serve_tcp(mut listen: watch::Receiver<Option<SocketAddr>>, registry: StatusRegistry) {
    loop {
        let address = *listen.borrow_and_update();
        let serving = async {
            match address {
                Some(address) => serve(&bound(address).await, &registry).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = serving => {}
            // Rebind only for a different address, because that closes the open connections.
            changed = listen.wait_for(|newest| *newest != address) => if changed.is_err() { return },
        }
    }
}

/// Binds the address, and retries until it exists on this host and no other program uses it.
async fn bound(address: SocketAddr) -> TcpListener {
    let mut logged_error = None;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                info!(%address, "serving status over HTTP");
                return listener;
            }
            Err(error) => {
                let error = error.to_string();
                if logged_error.as_ref() != Some(&error) {
                    warn!(
                        %address,
                        error,
                        "cannot open the HTTP status port, retrying; free the port, or set \
                         --listen to a local IP address and a port of 1024 or higher"
                    );
                }
                logged_error = Some(error);
                tokio::time::sleep(BIND_RETRY_DELAY).await;
            }
        }
    }
}

pub(super) trait Listener {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    fn next(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Returns how many connections are accepted in each [`WINDOW`].
    fn accepts(&self, _: &StatusRegistry) -> usize {
        ACCEPTS_PER_WINDOW
    }
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn next(&self) -> io::Result<TcpStream> {
        Ok(self.accept().await?.0)
    }
}

impl Listener for UnixListener {
    type Stream = UnixStream;

    async fn next(&self) -> io::Result<UnixStream> {
        Ok(self.accept().await?.0)
    }

    /// Scales the limit with the number of groups, because commands query the Unix socket once per
    /// group.
    fn accepts(&self, registry: &StatusRegistry) -> usize {
        ACCEPTS_PER_WINDOW * registry.groups().borrow().present.len().max(1)
    }
}

pub(super) async fn serve<L: Listener>(listener: &L, registry: &StatusRegistry) {
    let mut tasks = JoinSet::new();
    let mut open: VecDeque<AbortHandle> = VecDeque::new();
    let mut window = (Instant::now(), 0);
    loop {
        if window.1 >= listener.accepts(registry) {
            tokio::time::sleep_until(window.0 + WINDOW).await;
        }
        let accepted = listener.next().await;
        if window.0.elapsed() >= WINDOW {
            window = (Instant::now(), 0);
        }
        window.1 += 1;
        while tasks.try_join_next().is_some() {}
        open.retain(|task| !task.is_finished());
        let Ok(stream) = accepted else {
            // The process has probably run out of file descriptors, so wait for some to be closed.
            tokio::time::sleep(WINDOW).await;
            continue;
        };
        if open.len() == CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        let registry = registry.clone();
        open.push_back(tasks.spawn(async move {
            // An error or a timeout is ignored: it only means that the client is slow or gone.
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, answer(stream, &registry)).await;
        }));
    }
}

/// Returns the response to a request.
pub fn respond(registry: &StatusRegistry, request: &Request) -> Response {
    if request.path == "/" && request.html {
        return page::page();
    }
    if request.path == page::DATA {
        let (list, group) = (request.list.as_deref(), request.group.as_deref());
        return Response::json(&registry.overview(SystemTime::now(), list, group));
    }
    // Without a name, `/leader` refers to the top-level group, so that adding an entry to the file
    // does not break the clients that poll it.
    let top_level = registry
        .top_level_group()
        .filter(|_| request.path == "/leader");
    let view = registry.view(routes::group_of(request).or(top_level.as_deref()));
    routes::answer(view, clock::now(), request)
}

async fn answer<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: S,
    registry: &StatusRegistry,
) -> io::Result<()> {
    let mut head = Vec::new();
    let mut request = None;
    for _ in 0..READS {
        let capacity = MAX_HEAD - head.len();
        if (&mut stream)
            .take(capacity as u64)
            .read_buf(&mut head)
            .await?
            == 0
        {
            return Ok(());
        }
        request = http::parse(&head);
        if request.is_some() {
            break;
        }
    }
    let Some(request) = request else {
        return Ok(());
    };
    let response = match request {
        Ok(request) => {
            let response = respond(registry, &request);
            if request.body {
                response.whole()
            } else {
                response.head()
            }
        }
        Err(refusal) => refusal.whole(),
    };
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Drain what the client is still sending. Closing a socket with unread data makes the kernel
    // reset the connection, and the client could lose the response.
    let mut rest = [0; 512];
    for _ in 0..READS {
        if stream.read(&mut rest).await? == 0 {
            break;
        }
    }
    Ok(())
}
