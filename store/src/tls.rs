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

/// Whom a client trusts and what it shows. Each new connection uses what was last read from the files.
#[derive(Clone)]
pub struct Certificates {
    server: Server,
    files: Arc<Renewable<Files>>,
    config: Arc<ClientConfig>,
}

/// The content of the files, ready for use.
struct Files {
    read: Tls,
    /// `None` if verification is off.
    trust: Option<Trust>,
    identity: Option<Arc<CertifiedKey>>,
}

impl Certificates {
    /// May read the system's trust store.
    ///
    /// # Errors
    /// Says what cannot be used.
    pub fn new(server: Server, tls: &Tls, reread: Option<Reread<Tls>>) -> Result<Self, String> {
        // It reads a file, which the first handshake should not wait for.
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
        // A session that is resumed would go on with the certificates from before a renewal.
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

    /// Does the same if one of the endpoints speaks TLS.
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

    /// Returns the trusted CAs on which the last handshake has rested.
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

    /// Says why a request has failed and what to do, if the cause may lie in TLS. The files are read again then.
    pub fn failed(&self, error: &reqwest::Error) -> Option<Explanation> {
        self.explain(error).inspect(|_| self.files.renew())
    }

    /// Waits for that reading, and returns whether another try would use other certificates.
    pub async fn renewed_after(&self, error: &reqwest::Error) -> bool {
        self.explain(error).is_some() && self.files.renewed().await
    }

    /// Reads the files again because an answer has refused this host, as a proxy does with an old certificate.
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
        // Patroni's members are also asked with the store's CA, which need not have signed theirs.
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

// Without verification, the signatures are not checked either: they would only prove that a stranger has his own key, and his
// certificate may be of a kind that cannot be read.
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

/// Puts the name to verify into the URL, in place of the host. The error is a name that cannot stand there.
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

/// Makes the connections for such a URL still go to the endpoint's address.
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
