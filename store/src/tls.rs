//! Driver: TLS for every client of the program: Consul, etcd, Patroni's API and `health-url`.

pub(crate) mod authority;
mod explain;
pub mod identity;
mod trust;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use openssl::x509::X509;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::{ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls_openssl::SUPPORTED_SIG_ALGS;
use secrecy::ExposeSecret;
use url::{Host, Url};

pub use self::explain::Server;
use self::trust::Trust;
use crate::access::{Endpoint, Tls};
use crate::explanation::Explanation;
use crate::renewal::{Renewable, Reread};
use crate::text::innermost;

/// The trusted CAs and the client certificate of a TLS client. Each new connection uses the most
/// recently loaded files.
#[derive(Clone)]
pub struct Certificates {
    server: Server,
    files: Arc<Renewable<Files>>,
    config: Arc<ClientConfig>,
}

/// The parsed CA certificates and client certificate.
struct Files {
    read: Tls,
    /// `None` if verification is off.
    trust: Option<Trust>,
    identity: Option<Arc<CertifiedKey>>,
}

impl Certificates {
    /// Loads the certificates, and builds the TLS client configuration. May read the system's trust
    /// store.
    ///
    /// # Errors
    /// Returns a message that names the unusable certificate or key.
    pub fn new(server: Server, tls: &Tls, reread: Option<Reread<Tls>>) -> Result<Self, String> {
        // Initialize OpenSSL now: it reads a file, which would otherwise delay the first handshake.
        openssl::init();
        let first = Files::new(server, tls.clone())?;
        let files = Renewable::new("certificates", first, reread, move |old, new| {
            let has_changed = content(&old.read) != content(&new);
            has_changed.then(|| Files::new(server, new)).transpose()
        });
        let mut config = ClientConfig::builder_with_provider(ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&files) as _)
            .with_client_cert_resolver(Arc::clone(&files) as _);
        // A resumed TLS session would keep using the certificates from before a renewal.
        config.resumption = Resumption::disabled();
        let protocol = if server == Server::Etcd {
            "h2"
        } else {
            "http/1.1"
        };
        config.alpn_protocols = vec![protocol.into()];
        Ok(Self {
            server,
            files,
            config: Arc::new(config),
        })
    }

    /// Calls `new` if any endpoint uses TLS, and otherwise returns `None`.
    pub(crate) fn if_needed(
        server: Server,
        endpoints: &[Endpoint],
        tls: &Tls,
        reread: Option<Reread<Tls>>,
    ) -> Result<Option<Self>, String> {
        let is_needed = endpoints.iter().any(Endpoint::speaks_tls);
        is_needed
            .then(|| Self::new(server, tls, reread))
            .transpose()
    }

    /// Returns the trusted CAs that signed the most recently accepted server chain.
    pub(crate) fn signers(&self) -> Vec<X509> {
        self.files
            .current()
            .trust
            .iter()
            .flat_map(Trust::signers)
            .collect()
    }

    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::clone(&self.config)
    }

    /// Returns an explanation with advice if a request may have failed because of TLS. In that
    /// case, also starts a reload of the certificate files.
    pub fn failed(&self, error: &reqwest::Error) -> Option<Explanation> {
        self.explain(error).inspect(|_| self.files.renew())
    }

    /// Reloads the certificate files if `error` may be caused by TLS. Returns whether they have
    /// changed, so that a retry could succeed.
    pub async fn renewed_after(&self, error: &reqwest::Error) -> bool {
        self.explain(error).is_some() && self.files.renewed().await
    }

    /// Starts a reload of the certificate files. Called after an HTTP-level rejection, which is how
    /// a proxy refuses an outdated client certificate.
    pub(crate) fn refused(&self) {
        self.files.renew();
    }

    pub(crate) fn explain(&self, error: &reqwest::Error) -> Option<Explanation> {
        let has_certificate = self.files.has_certs();
        self.server.explain(
            &innermost(error),
            error.is_request() && !error.is_connect(),
            has_certificate,
        )
    }
}

impl Files {
    fn new(server: Server, read: Tls) -> Result<Self, String> {
        // Trust the system's CAs if none are configured. For Patroni, trust them in any case,
        // because the configured CA may be the store's, which need not have signed Patroni's
        // certificates.
        let with_system = read.roots.is_empty() || server == Server::Patroni;
        let trust = read.verify.then(|| Trust::new(&read.roots, with_system));
        let identity = read.identity.as_ref().map(identity::load).transpose();
        Ok(Self {
            trust: trust.transpose()?,
            identity: identity.map_err(|error| error.to_string())?.map(Arc::new),
            read,
        })
    }
}

fn content(tls: &Tls) -> impl PartialEq {
    let identity = tls.identity.as_ref();
    (
        &tls.roots,
        identity.map(|identity| (&identity.certificate, identity.key.expose_secret())),
    )
}

impl fmt::Debug for Renewable<Files> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("certificates")
    }
}

impl ResolvesClientCert for Renewable<Files> {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.current().identity.clone()
    }

    fn has_certs(&self) -> bool {
        self.current().identity.is_some()
    }
}

// If verification is off, handshake signatures are not checked either. They would only prove that
// an unauthenticated server has the key for its own certificate, whose format may be unsupported.
impl ServerCertVerifier for Renewable<Files> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trust) = &self.current().trust {
            trust.verify(leaf, intermediates, name, now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.current().trust {
            Some(_) => verify_tls12_signature(message, leaf, signature, &SUPPORTED_SIG_ALGS),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.current().trust {
            Some(_) => verify_tls13_signature(message, leaf, signature, &SUPPORTED_SIG_ALGS),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SUPPORTED_SIG_ALGS.supported_schemes()
    }
}

/// Replaces the host of an HTTPS URL with the configured TLS server name, if any. Returns that name
/// as the error if it is not a valid domain name.
pub(crate) fn with_server_name(url: &Url, tls: &Tls) -> Result<Url, String> {
    let mut base = url.clone();
    if let Some(name) = tls.server_name.as_ref().filter(|_| url.scheme() == "https") {
        // If the name were an IP address, the client would connect to that address and ignore the resolver.
        if !matches!(Host::parse(name), Ok(Host::Domain(_))) || base.set_host(Some(name)).is_err() {
            return Err(name.clone());
        }
    }
    Ok(base)
}

/// Makes the client connect to the endpoint's original IP address `ip`. This is needed when the
/// host in the URL `base` has been replaced by the configured TLS server name, which must not be
/// resolved through DNS.
pub(crate) fn connecting_to(
    ip: Option<IpAddr>,
    base: &Url,
    builder: reqwest::ClientBuilder,
) -> reqwest::ClientBuilder {
    match base.domain().zip(ip) {
        // Port 0 means the port of the URL.
        Some((name, ip)) => builder.resolve(name, SocketAddr::new(ip, 0)),
        None => builder,
    }
}
