//! Pure: the configured endpoints, credentials and TLS settings for connecting to the store.

use std::net::IpAddr;
use std::path::PathBuf;

use secrecy::SecretString;
use url::{Host, Url};

/// The kind of store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreKind {
    /// Consul.
    #[default]
    Consul,
    /// etcd, through its v3 API.
    Etcd,
}

impl StoreKind {
    /// Returns the store's name, as used in messages and as the value of the option `dcs-type`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consul => "consul",
            Self::Etcd => "etcd",
        }
    }
}

/// The address at which a Consul agent or a member of etcd listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// `http://` or `https://`, with an optional path in front of `/v1`.
    Http(Url),
    /// `unix:///path/to/socket`.
    Unix(PathBuf),
}

impl Endpoint {
    pub fn speaks_tls(&self) -> bool {
        matches!(self, Self::Http(url) if url.scheme() == "https")
    }

    /// Returns the endpoint's IP address; `None` for a host name or a Unix socket.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Http(url) => match url.host()? {
                Host::Ipv4(v4) => Some(v4.into()),
                Host::Ipv6(v6) => Some(v6.into()),
                Host::Domain(_) => None,
            },
            Self::Unix(_) => None,
        }
    }
}

/// Everything needed to talk to the store.
#[derive(Clone, Debug)]
pub struct Access {
    /// The endpoints, in the order in which they are tried; at least one.
    pub endpoints: Vec<Endpoint>,
    /// The ACL token, sent as `X-Consul-Token`.
    pub token: Option<SecretString>,
    /// The file that `token` was read from, if any. The file may change at any time.
    pub token_file: Option<PathBuf>,
    /// `user[:password]`, for HTTP basic authentication with Consul or for logging in to etcd.
    pub http_auth: Option<SecretString>,
    /// The TLS settings for `https://` endpoints.
    pub tls: Tls,
    /// The Consul Enterprise namespace, sent as `?ns=`.
    pub namespace: Option<String>,
    /// The Consul Enterprise partition, sent as `?partition=`.
    pub partition: Option<String>,
}

impl Access {
    /// Returns settings for these endpoints with no credentials, which use the system's trust
    /// store.
    pub fn plain(endpoints: Vec<Endpoint>) -> Self {
        Self {
            endpoints,
            token: None,
            token_file: None,
            http_auth: None,
            tls: Tls {
                verify: true,
                roots: Vec::new(),
                identity: None,
                server_name: None,
            },
            namespace: None,
            partition: None,
        }
    }
}

/// The TLS settings for connections to the store.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Whether the server's certificate is verified.
    pub verify: bool,
    /// The trusted root certificates, PEM. If there are any, no others are trusted; if there are
    /// none, the system's trust store is used.
    pub roots: Vec<Vec<u8>>,
    /// The client certificate chain and its key, both PEM.
    pub identity: Option<Identity>,
    /// The name to verify and to send as SNI, instead of the endpoint's host.
    pub server_name: Option<String>,
}

/// A client certificate and its key.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The certificate chain, PEM.
    pub certificate: Vec<u8>,
    /// The private key, PEM.
    pub key: SecretString,
}
