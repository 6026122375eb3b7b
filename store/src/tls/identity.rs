//! Pure: loads a client certificate and its key. Validating the certificate is left to the server,
//! so even X.509 v1 is accepted here.

use std::sync::Arc;

use openssl::pkey::PKey;
use openssl::x509::X509;
use rustls::crypto::KeyProvider as _;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls_openssl::{KeyProvider, SUPPORTED_SIG_ALGS};
use secrecy::ExposeSecret;

use crate::access::Identity;

#[derive(Debug, thiserror::Error)]
pub enum Unusable {
    #[error("cannot read the client certificate as PEM")]
    Certificate,
    #[error("cannot read the client certificate's key as PEM")]
    Key,
    #[error("the client certificate does not match the private key")]
    NotAPair,
}

/// Converts a private key into a signing key; `None` if it cannot sign a TLS handshake.
pub fn signing_key(key: PrivateKeyDer<'static>) -> Option<Arc<dyn SigningKey>> {
    any_supported_type(&key).ok().or_else(|| {
        let key = KeyProvider.load_private_key(key).ok()?;
        // OpenSSL loads more kinds of keys than TLS can use.
        let signer = key.choose_scheme(&SUPPORTED_SIG_ALGS.supported_schemes())?;
        signer.sign(b"trial").is_ok().then_some(key)
    })
}

/// Parses the client certificate chain and its private key for use in a handshake.
///
/// # Errors
/// When the certificate or the key cannot be parsed, or they do not match.
pub fn load(identity: &Identity) -> Result<CertifiedKey, Unusable> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&identity.certificate).collect();
    let chain = chain.map_err(|_| Unusable::Certificate)?;
    let leaf = X509::from_der(chain.first().ok_or(Unusable::Certificate)?);
    let certified = leaf.and_then(|leaf| leaf.public_key());
    let certified = certified.map_err(|_| Unusable::Certificate)?;
    let key = PrivateKeyDer::from_pem_slice(identity.key.expose_secret().as_bytes());
    let key = key.ok().and_then(signing_key).ok_or(Unusable::Key)?;
    let public = PKey::public_key_from_der(&key.public_key().ok_or(Unusable::Key)?);
    match public.is_ok_and(|public| public.public_eq(&certified)) {
        true => Ok(CertifiedKey::new(chain, key)),
        false => Err(Unusable::NotAPair),
    }
}
