//! Driver: the connection pool for one server, which is replaced when requests stop succeeding.
//!
//! TCP cannot detect the problem: a load balancer keeps acknowledging data for a server that hangs
//! or has lost its quorum, and routes only new connections to another server. So, whatever the
//! cause, once requests have failed for 2 s, the next request gets a new connection. Requests in
//! flight keep their connections, so a server that is merely slow can still answer them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::{Client, ClientBuilder, redirect};
use tokio::sync::Notify;
use tokio::time::Instant;
use vip_base::lock::lock;

use crate::tls::Certificates;

/// How long requests may keep failing before their connections are replaced. The election never
/// waits longer than this for a response, so a slower connection is of no use to it.
pub(crate) const USELESS_AFTER: Duration = Duration::from_secs(2);

/// Returns an HTTP client builder with the settings common to all clients. The client can use TLS
/// only if `certificates` is given.
pub fn builder(certificates: Option<&Certificates>) -> ClientBuilder {
    let builder = Client::builder()
        .user_agent(concat!("vip-elector/", env!("CARGO_PKG_VERSION")))
        // Never follow redirects: they could leak the token, and their target is not the configured
        // server.
        .redirect(redirect::Policy::none())
        .no_proxy()
        // Connections stay open until one side closes them, so that a takeover does not have to open one.
        .pool_idle_timeout(None)
        .tcp_nodelay(true);
    if let Some(certificates) = certificates {
        return builder.tls_backend_preconfigured(certificates.config());
    }
    // An error only means that a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Without this, the system's trust store would be loaded.
    builder.tls_certs_only([])
}

pub struct Pool {
    builder: Box<dyn Fn() -> ClientBuilder + Send + Sync>,
    current: Mutex<Connections>,
    recovery: Arc<Notify>,
}

/// An HTTP client with its open connections, and a record of whether its requests succeed. The pool
/// replaces this value as a whole when requests keep failing.
#[derive(Clone)]
pub struct Connections {
    pub client: Client,
    /// Whether the pool has just created this HTTP client, because requests on the previous one
    /// kept failing.
    ///
    /// It is true only for the one caller of `Pool::connections` that triggered the switch.
    pub(crate) are_replaced: bool,
    record: Arc<Mutex<Record>>,
}

#[derive(Default)]
struct Record {
    served_at: Option<Instant>,
    unserved_since: Option<Instant>,
    is_useless: bool,
    /// Set if the pool created this HTTP client to replace a failing one. Notified when the new
    /// client's first request succeeds.
    recovery: Option<Arc<Notify>>,
}

/// A drop guard for one request in flight, by which the pool detects a broken HTTP client.
///
/// Dropping the guard counts as a failed request, unless any request on the same client has
/// succeeded since the guard was created. So report a success with `Connections::served` before
/// dropping the guard.
pub struct Waiting(Option<(Instant, Arc<Mutex<Record>>)>);

impl Pool {
    /// Creates the pool without opening a connection.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn new(
        builder: impl Fn() -> ClientBuilder + Send + Sync + 'static,
    ) -> reqwest::Result<Self> {
        Ok(Self {
            current: Mutex::new(Connections {
                client: builder().build()?,
                are_replaced: false,
                record: Arc::default(),
            }),
            builder: Box::new(builder),
            recovery: Arc::default(),
        })
    }

    /// Returns the HTTP client to use for the next request. If requests have kept failing, first
    /// replaces it with a new client, which opens new connections.
    pub fn connections(&self) -> Connections {
        let mut current = lock(&self.current);
        let are_replaced = lock(&current.record).is_useless;
        // This should not fail: the same builder has succeeded before, and depends on nothing
        // outside the process.
        if are_replaced && let Ok(client) = (self.builder)().build() {
            (current.client, current.record) = (client, Arc::default());
            lock(&current.record).recovery = Some(Arc::clone(&self.recovery));
        }
        Connections {
            are_replaced,
            ..current.clone()
        }
    }

    /// Waits until the pool has recovered: a request has succeeded on a new HTTP client that
    /// replaced a failing one.
    pub(crate) async fn recovered(&self) {
        self.recovery.notified().await;
    }
}

impl Connections {
    /// Starts tracking a request, so that the pool can replace this HTTP client if requests keep
    /// failing.
    ///
    /// Track only requests that show the server's health: a healthy server must answer them
    /// immediately, and an unhealthy one must fail them.
    pub fn waiting(&self) -> Waiting {
        Waiting(Some((Instant::now(), Arc::clone(&self.record))))
    }

    /// Records that a tracked request has succeeded, even if its caller has stopped waiting.
    pub fn served(&self) {
        let mut record = lock(&self.record);
        record
            .recovery
            .take()
            .inspect(|recovery| recovery.notify_waiters());
        *record = Record {
            served_at: Some(Instant::now()),
            ..Record::default()
        };
    }
}

impl Waiting {
    /// Stops tracking a request without recording a failure. Used for errors that any server would
    /// return, such as a denied permission.
    pub(crate) fn refused(mut self) {
        self.0 = None;
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let Some((sent_at, record)) = &self.0 else {
            return;
        };
        let mut record = lock(record);
        if record.served_at.is_none_or(|at| at < *sent_at) {
            let since = record.unserved_since.get_or_insert(*sent_at);
            record.is_useless = since.elapsed() >= USELESS_AFTER;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Simulates requests of one second each with the space-separated `outcomes`, and returns the
    /// indexes of those that got new connections.
    async fn replaced(outcomes: &str) -> Vec<usize> {
        let (pool, mut replaced) = (Pool::new(|| builder(None)).unwrap(), Vec::new());
        for (number, outcome) in outcomes.split(' ').enumerate() {
            advance(Duration::from_millis(1)).await;
            let connections = pool.connections();
            replaced.extend(connections.are_replaced.then_some(number));
            let waiting = connections.waiting();
            advance(USELESS_AFTER / 2).await;
            match outcome {
                "served" => connections.served(),
                "refused" => waiting.refused(),
                "late" => {
                    drop(waiting);
                    connections.served();
                }
                _ => {}
            }
        }
        replaced
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_replaced_only_after_sustained_failures() {
        assert_eq!(replaced("served lost lost lost lost lost").await, [3, 5]);
        assert_eq!(replaced("lost refused lost served").await, [3]);
        let useful = "lost served lost late late late refused refused refused";
        assert!(replaced(useful).await.is_empty());
    }
}
