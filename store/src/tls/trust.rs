//! Applier: loads the trusted CAs, and has libraries judge a server's certificate.
//!
//! Go's clients take chains that each of two libraries refuses. webpki refuses a server certificate with `CA:TRUE`, which is the
//! default of `openssl req -x509`, one that is itself named as the CA, and some curves and hashes. OpenSSL refuses some that have the
//! same subject as their CA. So a chain is valid if either finds it so as a whole. The name is always checked by webpki, which
//! ignores the common name as Go does.

use std::sync::OnceLock;

use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509PurposeId, X509StoreContext, X509VerifyResult};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

use super::explain::INVALID;

pub(super) struct Trust {
    roots: Vec<CertificateDer<'static>>,
    for_webpki: RootCertStore,
    /// Most sites never need it.
    for_openssl: OnceLock<Result<X509Store, ErrorStack>>,
}

impl Trust {
    pub(super) fn new(files: &[Vec<u8>], with_system: bool) -> Result<Self, String> {
        let roots = files
            .iter()
            .flat_map(|pem| CertificateDer::pem_slice_iter(pem));
        let roots: Result<Vec<_>, _> = roots.collect();
        let mut roots = roots.map_err(|_| "cannot read the CA certificates as PEM")?;
        if roots.is_empty() && !files.is_empty() {
            return Err("the CA certificates contain no PEM block \"CERTIFICATE\"".to_owned());
        }
        if with_system {
            // If there are none, each handshake says that the CA has to be named.
            roots.extend(rustls_native_certs::load_native_certs().certs);
        }
        let mut for_webpki = RootCertStore::empty();
        for_webpki.add_parsable_certificates(roots.iter().cloned());
        Ok(Self {
            roots,
            for_webpki,
            for_openssl: OnceLock::new(),
        })
    }

    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(leaf).map_err(|_| {
            invalid("it is of version 1, has an unknown critical extension, or is broken")
        })?;
        let (roots, algorithms) = (
            &self.for_webpki,
            ring::default_provider().signature_verification_algorithms,
        );
        if verify_server_cert_signed_by_trust_anchor(
            &parsed,
            roots,
            intermediates,
            now,
            algorithms.all,
        )
        .is_err()
        {
            let verdict = self.ask_openssl(leaf, intermediates);
            verdict
                .map_err(|_| invalid("its chain cannot be read"))?
                .map_err(refusal)?;
        }
        verify_server_name(&parsed, name)
    }

    fn ask_openssl(
        &self,
        leaf: &[u8],
        intermediates: &[CertificateDer<'_>],
    ) -> Result<Result<(), X509VerifyResult>, ErrorStack> {
        let roots = self.for_openssl.get_or_init(|| openssl_store(&self.roots));
        let roots = roots.as_ref().map_err(Clone::clone)?;
        let (leaf, mut others) = (X509::from_der(leaf)?, Stack::new()?);
        for certificate in intermediates {
            others.push(X509::from_der(certificate)?)?;
        }
        X509StoreContext::new()?.init(roots, &leaf, &others, |context| {
            Ok(context.verify_cert()?.then_some(()).ok_or(context.error()))
        })
    }
}

fn openssl_store(roots: &[CertificateDer<'_>]) -> Result<X509Store, ErrorStack> {
    let mut rules = X509VerifyParam::new()?;
    // Whatever is named as the CA ends a chain, also if it has not signed itself.
    rules.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
    rules.set_purpose(X509PurposeId::SSL_SERVER)?;
    // No MD5, no RSA below 1024 bits and, from OpenSSL 3 on, no SHA-1.
    rules.set_auth_level(1);
    let mut store = X509StoreBuilder::new()?;
    store.set_param(&rules)?;
    for root in roots.iter().flat_map(|root| X509::from_der(root)) {
        store.add_cert(root)?;
    }
    Ok(store.build())
}

/// The numbers are the `X509_V_ERR_*` of OpenSSL's `x509_vfy.h`.
fn refusal(verdict: X509VerifyResult) -> Error {
    match verdict.as_raw() {
        2 | 18..=21 => CertificateError::UnknownIssuer.into(),
        7 => CertificateError::BadSignature.into(),
        9 => CertificateError::NotValidYet.into(),
        10 => CertificateError::Expired.into(),
        _ => invalid(verdict.error_string()),
    }
}

fn invalid(why: &str) -> Error {
    Error::General(format!("{INVALID}{why}"))
}
