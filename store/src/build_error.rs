//! Pure: why the endpoints or credentials of a configuration cannot be used.

use crate::etcd;

/// Why a configuration cannot be turned into a client.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// There is no endpoint.
    #[error("no Consul endpoint is configured")]
    NoEndpoint,
    /// The token cannot be sent as a header.
    #[error("the Consul token contains characters that are not allowed in an HTTP header")]
    Token(#[source] reqwest::header::InvalidHeaderValue),
    /// The URL has no host to connect to.
    #[error("Consul endpoint {0} has no host name")]
    NoHost(String),
    /// The name to verify cannot replace the host in the URL.
    #[error("'{0}' is not a valid TLS server name (CONSUL_TLS_SERVER_NAME)")]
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
    /// The CAs, the client certificate or its key cannot be used.
    #[error("{0} (CONSUL_CACERT, CONSUL_CAPATH, CONSUL_CLIENT_CERT, CONSUL_CLIENT_KEY)")]
    Certificates(String),
    /// An error in the etcd settings. All other variants apply to Consul.
    #[error(transparent)]
    Etcd(#[from] etcd::BuildError),
}
