//! Driver: one endpoint of Consul, with its own connections.

use std::fmt;
use std::time::Duration;

use reqwest::redirect;
use tower::util::MapFutureLayer;
use url::Url;

use crate::access::{Endpoint as Address, Tls};
pub use crate::build_error::BuildError;
use crate::consul::connect;
use crate::consul::error::PresentedIdentity;
use crate::consul::request::Request;
use crate::names::NamedHost;
use crate::tls::{over_tcp, with_tls};

/// How long a pooled connection is idle before the kernel checks whether the other side is alive.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_RETRIES: u32 = 3;

/// The address of one Consul agent, and the connections to it.
pub(super) struct Endpoint {
    label: String,
    pub(super) shown: PresentedIdentity,
    pub(super) base: Url,
    usual: reqwest::Client,
    /// A connection keeps a buffer of up to 400 KiB after a long answer. In one pool, all would have one in the end.
    for_folders: reqwest::Client,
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
    pub(super) fn new(address: &Address, tls: &Tls) -> Result<Self, BuildError> {
        // An error only means that a provider is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();

        let (label, host) = match address {
            Address::Unix(path) => (format!("unix://{}", path.display()), None),
            Address::Http(url) => {
                let label = without_credentials(url);
                let Some(name) = url.host_str() else {
                    return Err(BuildError::NoHost(label));
                };
                (label, address.ip().is_none().then(|| NamedHost::of(name)))
            }
        };
        let (base, usual) = pool(address, &label, host.as_ref(), tls)?;
        let (_, for_folders) = pool(address, &label, host.as_ref(), tls)?;
        let shown = match tls.identity {
            Some(_) => PresentedIdentity::Certificate,
            None => PresentedIdentity::Nothing,
        };
        Ok(Self {
            label,
            shown,
            base,
            usual,
            for_folders,
            host,
        })
    }

    /// Returns the pool of connections for a request.
    pub(super) fn http(&self, request: &Request) -> &reqwest::Client {
        match request.lists_folder() {
            true => &self.for_folders,
            false => &self.usual,
        }
    }
}

/// Returns the URL that requests begin with, and a client with connections of its own.
fn pool(
    address: &Address,
    label: &str,
    host: Option<&NamedHost>,
    tls: &Tls,
) -> Result<(Url, reqwest::Client), BuildError> {
    let (base, builder) = match address {
        Address::Unix(path) => {
            // The host is only used for the `Host` header.
            let base = Url::parse("http://localhost").map_err(|_| BuildError::NoEndpoint)?;
            (base, common(None).unix_socket(path.as_path()))
        }
        Address::Http(url) => over_tcp(url, address.ip(), common(host), tls)?,
    };
    let builder = if base.scheme() == "https" {
        with_tls(builder, tls)?
    } else {
        // There is no TLS on this endpoint, so the system's trust store need not be loaded.
        builder.tls_certs_only([])
    };
    let http = builder.build().map_err(|source| BuildError::Http {
        endpoint: label.to_owned(),
        source,
    })?;
    Ok((base, http))
}

fn common(host: Option<&NamedHost>) -> reqwest::ClientBuilder {
    let of = host.cloned();
    let bounded = move |connecting| connect::bounded(connecting, of.clone());
    let builder = reqwest::Client::builder()
        .user_agent(concat!("vip-elector/", env!("CARGO_PKG_VERSION")))
        // A token must not follow a redirect, and Consul's API does not redirect.
        .redirect(redirect::Policy::none())
        .no_proxy()
        .http1_only()
        // Connections stay open until one side closes them, so that the hot path does not have to
        // open one.
        .pool_idle_timeout(None)
        .tcp_nodelay(true)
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
