//! Driver: the connections to one server, which are replaced when they are of no use.
//!
//! TCP cannot tell: a balancer acknowledges everything for a server that hangs or has lost its majority, and gives only new
//! connections to another one. So the rule does not ask for the cause. If requests have gone unserved for 2 s,
//! the next one gets a new connection. Those under way keep theirs, so a server that is only slow loses nothing.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::{Client, ClientBuilder, redirect};
use tokio::sync::Notify;
use tokio::time::Instant;
use vip_base::lock::lock;

use crate::tls::Certificates;

/// No call of an election waits for longer.
pub(crate) const USELESS_AFTER: Duration = Duration::from_secs(2);

/// Returns what all clients have in common. Only one with certificates can speak TLS.
pub fn builder(certificates: Option<&Certificates>) -> ClientBuilder {
    let builder = Client::builder()
        .user_agent(concat!("vip-elector/", env!("CARGO_PKG_VERSION")))
        // A token must not follow a redirect, and its target is not what was to be asked.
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

/// The connections of a pool until they are replaced.
#[derive(Clone)]
pub struct Connections {
    pub client: Client,
    /// Whether they have replaced others for this request.
    pub(crate) are_replaced: bool,
    record: Arc<Mutex<Record>>,
}

#[derive(Default)]
struct Record {
    served_at: Option<Instant>,
    unserved_since: Option<Instant>,
    is_useless: bool,
    /// Who is told when connections that have replaced others serve their first request.
    recovery: Option<Arc<Notify>>,
}

/// A request that has gone unserved, unless something was served by the time that this is dropped.
pub struct Waiting(Option<(Instant, Arc<Mutex<Record>>)>);

impl Pool {
    /// Prepares connections without opening one.
    ///
    /// # Errors
    /// When the builder gives no client.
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

    /// Returns the connections for the next request.
    pub fn connections(&self) -> Connections {
        let mut current = lock(&self.current);
        let are_replaced = lock(&current.record).is_useless;
        // The builder has worked before, and uses nothing outside of the process.
        if are_replaced && let Ok(client) = (self.builder)().build() {
            (current.client, current.record) = (client, Arc::default());
            lock(&current.record).recovery = Some(Arc::clone(&self.recovery));
        }
        Connections {
            are_replaced,
            ..current.clone()
        }
    }

    /// Waits until connections that have replaced others serve their first request.
    pub(crate) async fn recovered(&self) {
        self.recovery.notified().await;
    }
}

impl Connections {
    /// Begins a request that a server answers at once if it is of use, and only then.
    pub fn waiting(&self) -> Waiting {
        Waiting(Some((Instant::now(), Arc::clone(&self.record))))
    }

    /// Records that such a request was served, also if nobody waits for it any more.
    pub fn served(&self) {
        let mut record = lock(&self.record);
        record.recovery.take().inspect(|it| it.notify_waiters());
        *record = Record {
            served_at: Some(Instant::now()),
            ..Record::default()
        };
    }
}

impl Waiting {
    /// Ends a request that any server would have refused. It says nothing about this one.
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

    /// Lets each request take a second, and returns those that got new connections.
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
    async fn only_connections_that_serve_nothing_are_replaced() {
        assert_eq!(replaced("served lost lost lost lost lost").await, [3, 5]);
        assert_eq!(replaced("lost refused lost served").await, [3]);
        let useful = "lost served lost late late late refused refused refused";
        assert!(replaced(useful).await.is_empty());
    }
}
