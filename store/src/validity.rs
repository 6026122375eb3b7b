//! Driver: determines the validity periods of a connection's client, CA and server certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use openssl::x509::X509;
use reqwest::tls::TlsInfo;

use crate::access::{Endpoint, Tls};
use crate::names::NamedHost;
use crate::pool;
use crate::tls::authority::time;
use crate::tls::{Certificates, connecting_to, with_server_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Validity {
    pub until: SystemTime,
    pub from: SystemTime,
}

impl Validity {
    /// Returns the validity period of the certificate in the client's chain that expires first.
    pub fn of_client(tls: &Tls) -> Option<Self> {
        all_in(&tls.identity.as_ref()?.certificate).min()
    }

    /// Returns the validity period of the configured CA that expires last, since a bundle may
    /// contain both an old CA and its replacement. `None` if verification is off.
    pub fn of_ca(tls: &Tls) -> Option<Self> {
        tls.roots
            .iter()
            .flat_map(|pem| all_in(pem))
            .max()
            .filter(|_| tls.verify)
    }

    /// Returns the validity period of the CA that signed the most recently accepted server chain.
    /// Other CAs in the same file may expire later.
    pub fn of_ca_in_use(certificates: &Certificates) -> Option<Self> {
        certificates.signers().iter().filter_map(Self::of).max()
    }

    /// Returns the validity period of the certificate that the server currently presents. Opens a
    /// new connection, because an existing one may outlive its certificate. Sends no token or
    /// password.
    ///
    /// # Errors
    /// Returns an explanation if the connection fails because of TLS.
    pub async fn of_server(
        endpoint: &Endpoint,
        tls: &Tls,
        certificates: &Certificates,
        timeout: Duration,
    ) -> Result<Option<Self>, String> {
        let Endpoint::Http(url) = endpoint else {
            return Ok(None);
        };
        let base = with_server_name(url, tls)?;
        let builder = pool::builder(Some(certificates))
            .tls_info(true)
            .timeout(timeout);
        let builder = match url.domain() {
            Some(name) => builder.dns_resolver(NamedHost::of(name)),
            None => connecting_to(endpoint.ip(), &base, builder),
        };
        match async { builder.build()?.head(base).send().await }.await {
            Ok(answer) => {
                let shown = answer
                    .extensions()
                    .get()
                    .and_then(TlsInfo::peer_certificate);
                Ok(shown.and_then(|der| Self::of(&X509::from_der(der).ok()?)))
            }
            Err(error) if error.is_connect() => certificates
                .explain(&error)
                .map_or(Ok(None), |why| Err(why.text)),
            Err(_) => Ok(None),
        }
    }

    fn of(certificate: &X509) -> Option<Self> {
        Some(Self {
            until: time(certificate.not_after())?,
            from: time(certificate.not_before()).unwrap_or(UNIX_EPOCH),
        })
    }
}

fn all_in(pem: &[u8]) -> impl Iterator<Item = Validity> + use<> {
    X509::stack_from_pem(pem)
        .into_iter()
        .flatten()
        .filter_map(|certificate| Validity::of(&certificate))
}
