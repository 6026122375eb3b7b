//! Driver: one endpoint of Consul, with its own connections.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use reqwest::{Certificate, Identity, redirect};
use secrecy::ExposeSecret;
use secrecy::zeroize::Zeroizing;
use tower::util::MapFutureLayer;
use url::{Host, Url};

use crate::access::{Endpoint as Address, Tls};
use crate::consul::connect;
use crate::consul::error::PresentedIdentity;
use crate::consul::request::Request;
use crate::names::NamedHost;

/// How long a pooled connection is idle before the kernel checks whether the other side is alive.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_RETRIES: u32 = 3;

/// Why a configuration cannot be turned into a client.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// There is no endpoint.
    #[error("no consul endpoint is configured")]
    NoEndpoint,
    /// The token cannot be sent as a header.
    #[error("the consul token contains characters that no HTTP header can carry")]
    Token(#[source] reqwest::header::InvalidHeaderValue),
    /// The URL has no host to connect to.
    #[error("consul endpoint {0} names no host")]
    NoHost(String),
    /// A CA certificate is not usable.
    #[error("cannot read the CA certificates (CONSUL_CACERT, CONSUL_CAPATH) as PEM")]
    Roots(#[source] reqwest::Error),
    /// CA certificates are configured, but the files contain none. To trust no CA at all is never
    /// intended.
    #[error(
        "the CA certificates (CONSUL_CACERT, CONSUL_CAPATH) contain no PEM block \"CERTIFICATE\""
    )]
    NoRoots,
    /// The client certificate or its key is not usable.
    #[error(
        "cannot read the client certificate and its key (CONSUL_CLIENT_CERT, CONSUL_CLIENT_KEY) as PEM"
    )]
    Identity(#[source] reqwest::Error),
    /// The name to verify cannot replace the host in the URL.
    #[error("'{0}' is no host name that TLS can verify (CONSUL_TLS_SERVER_NAME)")]
    ServerName(String),
    /// The HTTP client could not be created, most often because there is no usable certificate.
    #[error("cannot prepare connections to {endpoint}")]
    Http {
        /// The endpoint.
        endpoint: String,
        /// The cause.
        #[source]
        source: reqwest::Error,
    },
}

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

/// Puts the name to verify into the URL, in place of the host. The connection still goes to the
/// original host.
fn over_tcp(
    url: &Url,
    ip: Option<IpAddr>,
    builder: reqwest::ClientBuilder,
    tls: &Tls,
) -> Result<(Url, reqwest::ClientBuilder), BuildError> {
    let Some(name) = tls
        .server_name
        .as_deref()
        .filter(|_| url.scheme() == "https")
    else {
        return Ok((url.clone(), builder));
    };
    let refused = || BuildError::ServerName(name.to_owned());
    // If the name were an IP address, the client would connect to that address and ignore the
    // resolver.
    match Host::parse(name).map_err(|_| refused())? {
        Host::Domain(_) => {}
        Host::Ipv4(_) | Host::Ipv6(_) => return Err(refused()),
    }
    let mut base = url.clone();
    base.set_host(Some(name)).map_err(|_| refused())?;
    let builder = match ip {
        // Port 0 means the port of the URL.
        Some(ip) => builder.resolve(name, SocketAddr::new(ip, 0)),
        None => builder,
    };
    Ok((base, builder))
}

fn with_tls(
    mut builder: reqwest::ClientBuilder,
    tls: &Tls,
) -> Result<reqwest::ClientBuilder, BuildError> {
    if !tls.roots.is_empty() {
        let mut roots = Vec::new();
        for pem in &tls.roots {
            roots.extend(Certificate::from_pem_bundle(pem).map_err(BuildError::Roots)?);
        }
        if roots.is_empty() {
            return Err(BuildError::NoRoots);
        }
        builder = builder.tls_certs_only(roots);
    }
    if let Some(identity) = &tls.identity {
        let key = identity.key.expose_secret().as_bytes();
        // The vector has its full size from the beginning: if it had to grow, the old copy of the
        // key would stay in memory without being zeroed.
        let room = identity.certificate.len() + 1 + key.len();
        let mut pem = Zeroizing::new(Vec::with_capacity(room));
        pem.extend_from_slice(&identity.certificate);
        pem.push(b'\n');
        pem.extend_from_slice(key);
        builder = builder.identity(Identity::from_pem(&pem).map_err(BuildError::Identity)?);
    }
    Ok(if tls.verify {
        builder
    } else {
        builder.tls_danger_accept_invalid_certs(true)
    })
}

/// Returns the URL as messages show it, without the password, which is a secret.
fn without_credentials(url: &Url) -> String {
    let mut shown = url.clone();
    // Fails only for URLs that cannot have credentials.
    let _ = shown.set_username("");
    let _ = shown.set_password(None);
    shown.as_str().trim_end_matches('/').to_owned()
}
