//! Applier: the health probe that sends an HTTP GET to `health-url`.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use url::Url;
use vip_store::explanation::Explanation;
use vip_store::names::NamedHost;
use vip_store::pool::{self, Pool};
use vip_store::text::innermost;
use vip_store::tls::{Certificates, Server};

use super::probe::{HealthProbe, ProbeResult, too_late};
use crate::config::HealthTls;

/// The maximum number of bytes read from a response body. The connection is only reused if the body
/// was read completely.
const MAX_BODY: usize = 64 * 1024;

/// The TLS settings for `health-url`, which a reload may replace.
pub(crate) type TlsSettings = watch::Receiver<HealthTls>;

/// Returns settings that never change.
pub(super) fn fixed(tls: HealthTls) -> TlsSettings {
    watch::channel(tls).1
}

/// A health probe that passes if a URL returns HTTP 2xx.
pub(super) struct UrlProbe {
    url: Url,
    timeout: Duration,
    tls: TlsSettings,
    /// The HTTP client. It is created lazily, so that a failure to create it is reported as a probe
    /// failure.
    client: Option<Client>,
}

struct Client {
    pool: Pool,
    certificates: Option<Certificates>,
}

impl UrlProbe {
    pub(super) fn new(url: Url, timeout: Duration, tls: TlsSettings) -> Self {
        Self {
            url,
            timeout,
            tls,
            client: None,
        }
    }

    /// Creates the client at once, on this thread.
    pub(super) fn ready(self) -> Result<Self, String> {
        let client = Some(Client::new(&self.url, self.tls.borrow().clone())?);
        Ok(Self { client, ..self })
    }

    async fn get(&mut self) -> Result<(), Explanation> {
        let has_changed = self.tls.has_changed().unwrap_or(false);
        self.client
            .take_if(|client| has_changed && client.certificates.is_some());
        let client = match &self.client {
            Some(client) => client,
            None => {
                let (url, tls) = (self.url.clone(), self.tls.borrow_and_update().clone());
                // Create the client on a blocking thread: it reads the system's trust store, and
                // disk I/O must not delay lease renewals.
                let made = spawn_blocking(move || Client::new(&url, tls)).await;
                self.client.insert(made.map_err(request_error)??)
            }
        };
        client.get(&self.url).await
    }
}

impl HealthProbe for UrlProbe {
    async fn run_probe(&mut self) -> ProbeResult {
        let timeout = self.timeout;
        let answer = tokio::time::timeout(timeout, self.get()).await;
        ProbeResult::Answered(answer.unwrap_or_else(|_| Err(too_late(timeout).into())))
    }
}

impl Client {
    fn new(url: &Url, HealthTls { tls, reread, .. }: HealthTls) -> Result<Self, String> {
        let certificates =
            (url.scheme() == "https").then(|| Certificates::new(Server::HealthUrl, &tls, reread));
        let certificates = certificates.transpose().map_err(request_error)?;
        // `NamedHost` caches resolved addresses, so that a slow DNS server does not make this host
        // unhealthy.
        let (host, trusted) = (url.domain().map(NamedHost::of), certificates.clone());
        let pool = Pool::new(move || {
            let builder = pool::builder(trusted.as_ref())
                .http1_only()
                .pool_max_idle_per_host(1);
            match &host {
                Some(host) => builder.dns_resolver(host.clone()),
                None => builder,
            }
        });
        let pool = pool.map_err(|error| request_error(innermost(&error)))?;
        Ok(Self { pool, certificates })
    }

    async fn get(&self, url: &Url) -> Result<(), Explanation> {
        let connections = self.pool.connections();
        let _waiting = connections.waiting();
        let send = || connections.client.get(url.clone()).send();
        let sent = match (send().await, &self.certificates) {
            // Retry at once if the certificates on disk were renewed, so that a CA rotation causes
            // no failed probe.
            (Err(error), Some(certificates)) if certificates.renewed_after(&error).await => {
                send().await
            }
            (sent, _) => sent,
        };
        let mut response = sent.map_err(|error| {
            let of_tls = self
                .certificates
                .as_ref()
                .and_then(|certificates| certificates.failed(&error));
            let why = of_tls.unwrap_or_else(|| innermost(&error.without_url()).into());
            why.map(|why| format!("did not respond: {why}"))
        })?;
        let mut read = 0;
        while let Ok(Some(chunk)) = response.chunk().await {
            read += chunk.len();
            if read > MAX_BODY {
                break;
            }
        }
        let status = response.status();
        if !status.is_success() {
            return Err(format!("returned HTTP {}", status.as_u16()).into());
        }
        connections.served();
        Ok(())
    }
}

fn request_error(why: impl std::fmt::Display) -> String {
    format!("cannot be requested: {why}")
}
