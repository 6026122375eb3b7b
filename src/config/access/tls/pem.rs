//! Pure: checks PEM files and explains what is wrong with them.
//!
//! Files that TLS would reject at the first connection are rejected here, together with all other
//! problems of the configuration.

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use secrecy::SecretString;
use secrecy::zeroize::Zeroizing;
use vip_base::encoding::decode;
use vip_store::access::Identity;
use vip_store::tls::identity::{self, Unusable};

use crate::config::Fault;

/// The line that starts a PEM certificate.
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
/// The PEM headers of two OpenSSL-specific formats: a certificate with trust settings, and a
/// certificate with the legacy `X509` label.
const OPENSSLS: [&str; 2] = [
    "-----BEGIN TRUSTED CERTIFICATE-----",
    "-----BEGIN X509 CERTIFICATE-----",
];
const PRIVATE_KEY: &str = "-----BEGIN PRIVATE KEY-----";
const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
/// A header line in the older format of an encrypted key (RFC 1421, section 4.6.1.1).
const ENCRYPTED_BEFORE: &str = "Proc-Type: 4,ENCRYPTED";
const ANY_PRIVATE_KEY: &str = "PRIVATE KEY-----";

/// Checks that a file holds at least one certificate, and none that is broken or that TLS would
/// skip. Returns the file's content.
pub(super) fn certificates(pem: Vec<u8>) -> Result<Vec<u8>, Fault> {
    // Comments between the certificates may be in any encoding.
    let text = decode(&pem).map(|text| text.into_owned().into_bytes());
    let pem = text.unwrap_or(pem);
    if let Some(line) = find_malformed_begin(&pem, "CERTIFICATE") {
        let kind = "CERTIFICATE";
        return Err(Fault::PemLine { line, kind });
    }
    let chain = chain(&pem)?;
    let openssls = find_line(&pem, |line| OPENSSLS.contains(&line.trim_end()));
    if chain.is_empty() {
        let hint = if has(&pem, ANY_PRIVATE_KEY) {
            "this is a private key, so use the certificate file instead"
        } else if openssls.is_some() {
            "convert each certificate from OpenSSL's own format: openssl x509 -in OLD -out NEW"
        } else {
            "if it is DER, convert it: openssl x509 -inform DER -in OLD -out NEW"
        };
        return Err(Fault::NotPem {
            kind: "certificates",
            wanted: CERTIFICATE,
            hint,
        });
    }
    if let Some(line) = openssls {
        return Err(Fault::OpensslCertificate { line });
    }
    // The root store is discarded; it only serves to check that each certificate parses.
    let mut store = RootCertStore::empty();
    for certificate in chain {
        let added = store.add(certificate);
        added.map_err(|_| Fault::BrokenCertificate)?;
    }
    Ok(pem)
}

/// Checks that a file holds a private key that TLS can use, and returns the file's content.
pub(super) fn private_key(pem: Vec<u8>) -> Result<SecretString, Fault> {
    let file = Zeroizing::new(pem);
    let text = decode(&file).map(|text| Zeroizing::new(text.into_owned()));
    let pem = text.as_ref().map_or(&file[..], |text| text.as_bytes());
    if has(pem, ENCRYPTED) || has(pem, ENCRYPTED_BEFORE) {
        return Err(Fault::EncryptedKey);
    }
    if !has(pem, ANY_PRIVATE_KEY) {
        let hint = match has(pem, CERTIFICATE) {
            true => "this is a certificate, so use the key file instead",
            false => "if it is DER, convert it: openssl pkey -inform DER -in OLD -out NEW",
        };
        return Err(Fault::NotPem {
            kind: "a private key",
            wanted: PRIVATE_KEY,
            hint,
        });
    }
    let text = text.as_ref().ok_or(Fault::BrokenKey)?;
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| {
        match find_malformed_begin(pem, "PRIVATE KEY") {
            Some(line) => Fault::PemLine {
                line,
                kind: "PRIVATE KEY",
            },
            None => Fault::BrokenKey,
        }
    })?;
    identity::signing_key(key).ok_or(Fault::KeyKind)?;
    Ok(SecretString::from(text.as_str()))
}

/// Checks that a certificate and a key, each valid by itself, belong together. `file` is the name
/// of the key's file.
pub(super) fn check_key_pair(identity: &Identity, file: &str) -> Result<(), Fault> {
    identity::load(identity).map(drop).map_err(|why| match why {
        Unusable::Certificate => Fault::BrokenCertificate,
        Unusable::Key => Fault::BrokenKey,
        Unusable::NotAPair => Fault::NotAPair {
            key: file.to_owned(),
        },
    })
}

fn chain(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let certificates: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
    certificates.map_err(|_| Fault::BrokenCertificate)
}

/// Returns the number of the first line with a malformed `-----BEGIN` marker for `kind`, such as an
/// indented one. A PEM parser would silently skip that block.
fn find_malformed_begin(pem: &[u8], kind: &str) -> Option<usize> {
    let last = format!("{kind}-----");
    find_line(pem, |line| {
        let begins = line.find("-----BEGIN ");
        let begins = begins.filter(|at| line[*at..].contains(&last));
        let is_whole = line.trim_end().ends_with(&last) && line.matches("-----").count() == 2;
        let is_comment = line.trim_start().starts_with('#');
        begins.is_some_and(|at| at > 0 || !is_whole) && !is_comment
    })
}

/// Returns the number of the first matching line, counted from 1.
fn find_line(pem: &[u8], is_match: impl Fn(&str) -> bool) -> Option<usize> {
    let text = Zeroizing::new(String::from_utf8_lossy(pem).replace("\r\n", "\n"));
    let line = text.split(['\n', '\r']).position(is_match)?;
    Some(line + 1)
}

fn has(pem: &[u8], words: &str) -> bool {
    pem.windows(words.len()).any(|at| at == words.as_bytes())
}
