//! Driver: a client of Patroni's REST API (<https://patroni.readthedocs.io/en/latest/rest_api.html>). It only reads, and
//! sends no password or token.

pub mod documents;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::dns::{Name, Resolve, Resolving};
use url::Url;
use vip_base::lock::lock;
use vip_core::election::call::Failure;
use vip_core::follow::heartbeat::Times;

use self::documents::{Cluster, Status};
use crate::access::Tls;
use crate::explanation::{self, Explanation};
use crate::names::NamedHost;
use crate::pool;
use crate::renewal::Reread;
use crate::text::innermost;
use crate::tls::{Certificates, Server};

/// The longest answer that is read, in bytes.
const MAX_ANSWER: usize = 1 << 20;

/// The maximum number of host names in the DNS cache.
const MAX_NAMES: usize = 256;

/// Caches the addresses of the Patroni members, because DNS may fail at the same time as the store.
#[derive(Clone, Default)]
struct Names(Arc<Mutex<BTreeMap<String, NamedHost>>>);

impl Resolve for Names {
    fn resolve(&self, name: Name) -> Resolving {
        let mut known = lock(&self.0);
        if known.len() > MAX_NAMES {
            known.clear();
        }
        let host = known.entry(name.as_str().to_owned());
        host.or_insert_with_key(|name| NamedHost::of(name))
            .resolve(name)
    }
}

/// An HTTP client for the REST API of any Patroni member.
#[derive(Clone)]
pub struct Api {
    names: Names,
    client: Result<(reqwest::Client, Certificates), String>,
}

impl Api {
    /// Prepares the client without connecting. Reads the system's trust store.
    ///
    /// `reread`, if given, reloads the certificates so that they can be renewed without a restart.
    pub fn new(tls: &Tls, reread: Option<Reread<Tls>>) -> Self {
        let names = Names::default();
        let client = Certificates::new(Server::Patroni, tls, reread).and_then(|certificates| {
            let builder = pool::builder(Some(&certificates))
                .http1_only()
                // Patroni closes every connection. One that a proxy keeps open would only go stale.
                .pool_max_idle_per_host(0)
                .dns_resolver(names.clone());
            Ok((
                builder.build().map_err(|error| innermost(&error))?,
                certificates,
            ))
        });
        Self { names, client }
    }

    /// Resolves `host`, which may also be an IP address literal. Returns an empty list if the
    /// lookup fails or times out.
    pub async fn addresses(&self, host: &str, timeout: Duration) -> Vec<IpAddr> {
        if let Ok(address) = host.trim_matches(['[', ']']).parse() {
            return vec![address];
        }
        let Ok(name) = host.parse() else {
            return Vec::new();
        };
        let found = tokio::time::timeout(timeout, self.names.resolve(name)).await;
        found
            .into_iter()
            .flatten()
            .flatten()
            .map(|address| address.ip())
            .collect()
    }

    /// Requests a health check, such as `/leader`, from the API at `base`. Returns the member's
    /// status, and whether failsafe mode is active.
    pub async fn status(
        &self,
        base: &Url,
        path: &str,
        timeout: Duration,
    ) -> Result<(Status, bool), Failure> {
        self.get(base, path, timeout, Status::parse).await
    }

    /// Fetches the member list from `/cluster`. Patroni may answer from its cache; while the store
    /// is unreachable, the request ties up one of Patroni's threads.
    pub async fn cluster(&self, base: &Url, timeout: Duration) -> Result<Cluster, Failure> {
        let parse = |status, body: &[u8]| Cluster::parse(body).filter(|_| status == 200);
        self.get(base, "/cluster", timeout, parse).await
    }

    /// Fetches the cluster's `ttl` and `loop_wait` from `/config`.
    pub async fn times(&self, base: &Url, timeout: Duration) -> Result<Times, Failure> {
        let parse = |status, body: &[u8]| documents::times(body).filter(|_| status == 200);
        self.get(base, "/config", timeout, parse).await
    }

    async fn get<T>(
        &self,
        base: &Url,
        path: &str,
        timeout: Duration,
        parse: impl FnOnce(u16, &[u8]) -> Option<T>,
    ) -> Result<T, Failure> {
        let url = format!("{}{path}", base.as_str().trim_end_matches('/'));
        let late = |_| format!("no response within {} ms", timeout.as_millis()).into();
        let answer = tokio::time::timeout(timeout, self.fetch(base, &url)).await;
        let answer = answer.map_err(late).flatten().and_then(|(status, body)| {
            parse(status, &body).ok_or_else(|| {
                format!("the response (HTTP {status}) is not from Patroni's API").into()
            })
        });
        answer.map_err(|why| explanation::unavailable(&format!("query Patroni at {url}"), why))
    }

    async fn fetch(&self, base: &Url, url: &str) -> Result<(u16, Vec<u8>), Explanation> {
        let (client, certificates) = self.client.as_ref().map_err(String::as_str)?;
        let mut response = client.get(url).send().await.map_err(|error| {
            let of_tls = (base.scheme() == "https").then(|| certificates.failed(&error));
            of_tls.flatten().unwrap_or_else(|| innermost(&error).into())
        })?;
        let mut body = Vec::new();
        // Ignore read errors: Patroni ends a response by closing the connection without a TLS
        // `close_notify`. JSON parsing detects a truncated body.
        while let Ok(Some(chunk)) = response.chunk().await {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_ANSWER {
                return Err("the response is too long".into());
            }
        }
        Ok((response.status().as_u16(), body))
    }
}
