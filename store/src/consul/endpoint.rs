//! Driver: one endpoint of Consul, with its own connections.

use std::fmt;
use std::time::Duration;

use tower::util::MapFutureLayer;
use url::Url;

use crate::access::{Endpoint as Address, Tls};
pub use crate::build_error::BuildError;
use crate::consul::connect;
use crate::consul::error;
use crate::consul::request::Request;
use crate::explanation::Explanation;
use crate::names::NamedHost;
use crate::pool::{self, Connections, Pool};
use crate::tls::{Certificates, connecting_to, with_server_name};

/// How long a pooled connection is idle before the kernel checks whether the other side is alive.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_RETRIES: u32 = 3;

/// The address of one Consul agent, and the connections to it.
pub(super) struct Endpoint {
    label: String,
    /// The TLS certificates; `None` if the endpoint does not use TLS.
    pub(super) certificates: Option<Certificates>,
    pub(super) base: Url,
    usual: Pool,
    /// A separate pool for large prefix listings. A connection keeps a buffer of up to 400 KiB
    /// after a long response, so in a shared pool every connection would end up with one.
    for_folders: Pool,
    /// The name of the host and its addresses; `None` if the endpoint is an IP address or a path.
    pub(super) host: Option<NamedHost>,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.label)
    }
}

impl Endpoint {
    /// Prepares connections without opening one.
    pub(super) fn new(
        address: &Address,
        tls: &Tls,
        certificates: Option<&Certificates>,
    ) -> Result<Self, BuildError> {
        let (label, base, host) = match address {
            Address::Unix(path) => {
                // The host is only used for the `Host` header.
                let base = Url::parse("http://localhost").map_err(|_| BuildError::NoEndpoint)?;
                (format!("unix://{}", path.display()), base, None)
            }
            Address::Http(url) => {
                let label = without_credentials(url);
                let Some(name) = url.host_str() else {
                    return Err(BuildError::NoHost(label));
                };
                let base = with_server_name(url, tls).map_err(BuildError::ServerName)?;
                (
                    label,
                    base,
                    address.ip().is_none().then(|| NamedHost::of(name)),
                )
            }
        };
        let certificates = certificates.filter(|_| address.speaks_tls()).cloned();
        let pool = || {
            let (address, base) = (address.clone(), base.clone());
            let (host, certificates) = (host.clone(), certificates.clone());
            let pool = Pool::new(move || {
                let builder = common(host.as_ref(), certificates.as_ref());
                match &address {
                    Address::Unix(path) => builder.unix_socket(path.as_path()),
                    Address::Http(_) => connecting_to(address.ip(), &base, builder),
                }
            });
            let endpoint = label.clone();
            pool.map_err(|source| BuildError::Http { endpoint, source })
        };
        Ok(Self {
            usual: pool()?,
            for_folders: pool()?,
            label,
            certificates,
            base,
            host,
        })
    }

    /// Returns the connections for a request.
    pub(super) fn connections(&self, request: &Request) -> Connections {
        match request.lists_shared_prefix() {
            true => self.for_folders.connections(),
            false => self.usual.connections(),
        }
    }

    /// Explains a connection error for the operator. A TLS error also starts a reload of the
    /// certificates.
    pub(super) fn failed(&self, error: &reqwest::Error) -> Explanation {
        let of_tls = self
            .certificates
            .as_ref()
            .and_then(|certificates| certificates.failed(error));
        of_tls.unwrap_or_else(|| Explanation::foreign(error::explain(error)))
    }
}

fn common(host: Option<&NamedHost>, certificates: Option<&Certificates>) -> reqwest::ClientBuilder {
    let of = host.cloned();
    let bounded = move |connecting| connect::bounded(connecting, of.clone());
    let builder = pool::builder(certificates)
        .http1_only()
        .tcp_keepalive(KEEPALIVE_IDLE)
        .tcp_keepalive_interval(KEEPALIVE_INTERVAL)
        .tcp_keepalive_retries(KEEPALIVE_RETRIES)
        .connector_layer(MapFutureLayer::new(bounded));
    match host {
        Some(host) => builder.dns_resolver(host.clone()),
        None => builder,
    }
}

/// Returns the URL as messages show it, without the password, which is a secret.
fn without_credentials(url: &Url) -> String {
    let mut shown = url.clone();
    // Fails only for URLs that cannot have credentials.
    let _ = shown.set_username("");
    let _ = shown.set_password(None);
    shown.as_str().trim_end_matches('/').to_owned()
}
