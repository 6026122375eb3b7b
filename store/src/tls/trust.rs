//! Applier: loads the trusted CAs, and verifies server certificates with webpki and OpenSSL.
//!
//! The aim is to accept the same chains as Go's clients, which neither library does alone. webpki
//! rejects a server certificate with `CA:TRUE` (the default of `openssl req -x509`), one that is
//! itself configured as the CA, and some curves and hashes. OpenSSL rejects some certificates that
//! have the same subject as their CA. So a chain is valid if either library accepts all of it. The
//! host name is always checked by webpki, which ignores the common name, as Go does.
//!
//! webpki checks only the name and the key of a trusted CA. So CAs that Go would reject are
//! filtered out before either library sees them.

use std::sync::{Mutex, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509PurposeId, X509StoreContext, X509VerifyResult};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use vip_base::lock::lock;

use super::authority::{flaw, has_signed};
use super::explain::INVALID;

pub(super) struct Trust {
    roots: Vec<Authority>,
    /// The last chain that was found valid.
    accepted: Mutex<Vec<Vec<u8>>>,
}

/// A trusted CA certificate, or an intermediate certificate sent by the server.
struct Authority {
    der: CertificateDer<'static>,
    for_webpki: Option<TrustAnchor<'static>>,
    /// Parsed lazily, because OpenSSL parses slowly and most of the system's CAs are never needed.
    for_openssl: OnceLock<Option<X509>>,
}

impl Authority {
    fn new(der: CertificateDer<'_>) -> Self {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates([der.clone()]);
        Self {
            der: der.into_owned(),
            for_webpki: store.roots.pop(),
            for_openssl: OnceLock::new(),
        }
    }

    fn parsed(&self) -> Option<&X509> {
        self.for_openssl
            .get_or_init(|| X509::from_der(&self.der).ok())
            .as_ref()
    }

    /// Returns this CA's parsed certificate, but only if the CA could have issued a certificate in
    /// `chain`. As a cheap test, the CA's subject name must occur somewhere in the chain's DER
    /// bytes. This avoids parsing unrelated CAs, which webpki could not use for the chain either.
    fn if_named_in(&self, chain: &[Vec<u8>]) -> Option<&X509> {
        let name: &[u8] = self
            .for_webpki
            .as_ref()
            .map_or(&[], |anchor| anchor.subject.as_ref());
        let has_name = |der: &Vec<u8>| der.windows(name.len()).any(|part| part == name);
        (name.is_empty() || chain.iter().any(has_name)).then(|| self.parsed())?
    }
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
            // An empty system trust store is not an error here: each handshake then fails with
            // advice to configure the CA.
            roots.extend(rustls_native_certs::load_native_certs().certs);
        }
        Ok(Self {
            roots: roots.into_iter().map(Authority::new).collect(),
            accepted: Mutex::default(),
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
            invalid("it is X.509 version 1, has an unknown critical extension, or is malformed")
        })?;
        let chain = Vec::from_iter(
            [leaf]
                .into_iter()
                .chain(intermediates)
                .map(|der| der.to_vec()),
        );
        let shown = Vec::from_iter(intermediates.iter().cloned().map(Authority::new));
        let time = UNIX_EPOCH + Duration::from_secs(now.as_secs());
        let mut unfit = Vec::new();
        let mut is_fit = |authority: &&Authority| {
            // The CA file may contain the server's own certificate. That certificate does not act
            // as an issuer, so skip the CA checks for it.
            let ca = authority
                .if_named_in(&chain)
                .filter(|_| authority.der != *leaf);
            let found = ca.and_then(|ca| Some((flaw(ca, time)?, ca.clone())));
            found.map(|found| unfit.push(found)).is_none()
        };
        let roots = Vec::from_iter(self.roots.iter().filter(&mut is_fit));
        let intermediates = Vec::from_iter(shown.iter().filter(is_fit).map(|ca| ca.der.clone()));
        if verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &roots
                .iter()
                .filter_map(|root| root.for_webpki.clone())
                .collect(),
            &intermediates,
            now,
            ring::default_provider()
                .signature_verification_algorithms
                .all,
        )
        .is_err()
        {
            verify_with_openssl(&roots, leaf, &intermediates)
                .map_err(|_| invalid("its chain cannot be read"))?
                .map_err(|verdict| {
                    let signer = unfit.iter().find(|(_, ca)| has_signed(ca, &chain));
                    refusal(verdict, signer.map(|(flaw, _)| flaw.as_str()))
                })?;
        }
        *lock(&self.accepted) = chain;
        verify_server_name(&parsed, name)
    }

    /// Returns the trusted CAs that signed the most recently accepted server chain.
    pub(super) fn signers(&self) -> Vec<X509> {
        let chain = lock(&self.accepted).clone();
        let named = self
            .roots
            .iter()
            .filter_map(|root| root.if_named_in(&chain));
        named.filter(|ca| has_signed(ca, &chain)).cloned().collect()
    }
}

fn verify_with_openssl(
    roots: &[&Authority],
    leaf: &[u8],
    intermediates: &[CertificateDer<'_>],
) -> Result<Result<(), X509VerifyResult>, ErrorStack> {
    let roots = openssl_store(roots)?;
    let (leaf, mut others) = (X509::from_der(leaf)?, Stack::new()?);
    for certificate in intermediates {
        others.push(X509::from_der(certificate)?)?;
    }
    X509StoreContext::new()?.init(&roots, &leaf, &others, |context| {
        Ok(context.verify_cert()?.then_some(()).ok_or(context.error()))
    })
}

fn openssl_store(roots: &[&Authority]) -> Result<X509Store, ErrorStack> {
    let mut rules = X509VerifyParam::new()?;
    // Accept any configured CA as a trust anchor, even if it is not self-signed.
    rules.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
    rules.set_purpose(X509PurposeId::SSL_SERVER)?;
    // No MD5, no RSA below 1024 bits and, from OpenSSL 3 on, no SHA-1.
    rules.set_auth_level(1);
    let mut store = X509StoreBuilder::new()?;
    store.set_param(&rules)?;
    for root in roots.iter().filter_map(|root| root.parsed()) {
        store.add_cert(root.clone())?;
    }
    Ok(store.build())
}

/// Converts an OpenSSL verification error into a rustls error. The numbers are the `X509_V_ERR_*`
/// constants of OpenSSL's `x509_vfy.h`.
fn refusal(verdict: X509VerifyResult, flaw_of_signer: Option<&str>) -> Error {
    match verdict.as_raw() {
        2 | 18..=21 => flaw_of_signer.map_or(CertificateError::UnknownIssuer.into(), invalid),
        7 => flaw_of_signer.map_or(CertificateError::BadSignature.into(), invalid),
        9 => CertificateError::NotValidYet.into(),
        10 => CertificateError::Expired.into(),
        _ => invalid(verdict.error_string()),
    }
}

fn invalid(why: &str) -> Error {
    Error::General(format!("{INVALID}{why}"))
}
