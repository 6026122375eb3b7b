//! Applier: requests a URL as the probe.

use std::error::Error;
use std::io;
use std::time::Duration;

use reqwest::redirect;
use tokio::task::spawn_blocking;
use url::{Host, Url};
use vip_store::names::NamedHost;

use super::probe::{Ask, ProbeResult, too_late};

/// How much of an answer's body is read, in bytes. A connection is reused for the next try if its
/// answer was read to the end.
const MAX_BODY: usize = 64 * 1024;

/// A URL that answers 2xx if this host is healthy.
pub(super) struct UrlProbe {
    url: Url,
    timeout: Duration,
    /// Created when it is first used, so that a failure to create it is a reason like any other.
    client: Option<reqwest::Client>,
}

impl UrlProbe {
    pub(super) fn new(url: Url, timeout: Duration) -> Self {
        Self {
            url,
            timeout,
            client: None,
        }
    }

    /// Creates the client at once, on this thread.
    pub(super) fn ready(url: Url, timeout: Duration) -> Result<Self, String> {
        let client = Some(client(&url).map_err(no_answer)?);
        Ok(Self {
            url,
            timeout,
            client,
        })
    }

    async fn get(&mut self) -> Result<(), String> {
        let client = match &self.client {
            Some(client) => client,
            None => {
                let url = self.url.clone();
                // On another thread, because it reads the system's trust store, and a lease cannot
                // wait for a disk.
                let making = spawn_blocking(move || client(&url)).await;
                let made = making.map_err(|error| format!("cannot be asked: {error}"))?;
                self.client.insert(made.map_err(no_answer)?)
            }
        };
        let sent = client.get(self.url.clone()).send().await;
        let mut response = sent.map_err(no_answer)?;
        let mut read = 0;
        while let Ok(Some(chunk)) = response.chunk().await {
            read += chunk.len();
            if read > MAX_BODY {
                break;
            }
        }
        let status = response.status();
        if status.is_success() {
            Ok(())
        } else {
            Err(format!("answered {}", status.as_u16()))
        }
    }
}

impl Ask for UrlProbe {
    async fn ask(&mut self) -> ProbeResult {
        let timeout = self.timeout;
        let answer = tokio::time::timeout(timeout, self.get()).await;
        ProbeResult::Answered(answer.unwrap_or_else(|_| Err(too_late(timeout))))
    }
}

fn client(url: &Url) -> Result<reqwest::Client, reqwest::Error> {
    // An error means that a provider is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut builder = reqwest::Client::builder()
        .user_agent(concat!("vip-elector/", env!("CARGO_PKG_VERSION")))
        // The target of a redirect is not what was to be probed.
        .redirect(redirect::Policy::none())
        .no_proxy()
        .http1_only()
        .pool_idle_timeout(None)
        .pool_max_idle_per_host(1)
        .tcp_nodelay(true);
    if let Some(Host::Domain(name)) = url.host() {
        // Keeps earlier addresses: a slow name server says nothing about this host's health.
        builder = builder.dns_resolver(NamedHost::of(name));
    }
    match url.scheme() {
        "https" => builder,
        // There will be no TLS, so the system's trust store is not loaded.
        _ => builder.tls_certs_only([]),
    }
    .build()
}

/// Describes a failed request by its innermost cause, which says the most.
fn no_answer(error: reqwest::Error) -> String {
    let mut innermost: &(dyn Error + 'static) = &error;
    loop {
        // An `io::Error` does not return the error that it wraps from `source`.
        let wrapped = innermost
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        let next = match wrapped {
            Some(wrapped) => Some(wrapped as &(dyn Error + 'static)),
            None => innermost.source(),
        };
        match next {
            Some(cause) => innermost = cause,
            None => return format!("gave no answer: {innermost}"),
        }
    }
}
