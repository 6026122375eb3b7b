//! Applier: makes a site's CA and the certificates of its machines, with OpenSSL.

use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName,
    SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Name};

/// etcd reads its CA only at the start, so it is made to outlast the site.
const CA_DAYS: u32 = 50 * 365;

/// A certificate and its key.
pub(super) struct KeyPair {
    certificate: X509,
    key: PKey<Private>,
}

impl KeyPair {
    pub(super) fn new_ca(name: &str) -> anyhow::Result<Self> {
        let (mut builder, key) = begin(name, CA_DAYS)?;
        builder.append_extension(BasicConstraints::new().critical().ca().pathlen(0).build()?)?;
        builder.append_extension(
            KeyUsage::new()
                .critical()
                .key_cert_sign()
                .crl_sign()
                .build()?,
        )?;
        builder.sign(&key, MessageDigest::sha256())?;
        Ok(Self {
            certificate: builder.build(),
            key,
        })
    }

    /// Makes the certificate that a machine shows as a server, as a peer and as a client.
    pub(super) fn issue(&self, name: &str, address: IpAddr, days: u32) -> anyhow::Result<Self> {
        let (mut builder, key) = begin(name, days)?;
        builder.set_issuer_name(self.certificate.subject_name())?;
        let context = builder.x509v3_context(Some(&self.certificate), None);
        let extensions = [
            BasicConstraints::new().critical().build()?,
            KeyUsage::new().critical().digital_signature().build()?,
            ExtendedKeyUsage::new()
                .server_auth()
                .client_auth()
                .build()?,
            SubjectAlternativeName::new()
                .ip(&address.to_string())
                .build(&context)?,
            AuthorityKeyIdentifier::new().keyid(true).build(&context)?,
        ];
        for extension in extensions {
            builder.append_extension(extension)?;
        }
        builder.sign(&self.key, MessageDigest::sha256())?;
        Ok(Self {
            certificate: builder.build(),
            key,
        })
    }

    /// Reads a pair, which has to be valid now.
    pub(super) fn from_pem(certificate: &str, key: &str) -> anyhow::Result<Self> {
        let certificate = X509::from_pem(certificate.as_bytes())?;
        let key = PKey::private_key_from_pem(key.as_bytes())?;
        ensure!(
            certificate.public_key()?.public_eq(&key),
            "the key belongs to another certificate"
        );
        let (from, until, now) = (
            certificate.not_before(),
            certificate.not_after(),
            Asn1Time::days_from_now(0)?,
        );
        ensure!(
            from <= now && until > now,
            "it is valid from {from} to {until}, and this machine's clock says {}",
            &*now
        );
        Ok(Self { certificate, key })
    }

    /// Returns the certificate and the key.
    pub(super) fn to_pem(&self) -> anyhow::Result<(String, String)> {
        let key = self.key.private_key_to_pem_pkcs8()?;
        Ok((
            String::from_utf8(self.certificate.to_pem()?)?,
            String::from_utf8(key)?,
        ))
    }
}

/// Begins a certificate for a new key, with itself as the issuer.
fn begin(name: &str, days: u32) -> anyhow::Result<(X509Builder, PKey<Private>)> {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
    let key = PKey::from_ec_key(EcKey::generate(&curve)?)?;
    let mut subject = X509Name::builder()?;
    subject.append_entry_by_nid(Nid::COMMONNAME, name)?;
    let subject = subject.build();
    let mut serial = BigNum::new()?;
    serial.rand(127, MsbOption::ONE, false)?;
    // A machine's clock may be behind.
    let yesterday = SystemTime::now()
        .duration_since(UNIX_EPOCH)?
        .as_secs()
        .saturating_sub(86_400);

    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(&*serial.to_asn1_integer()?)?;
    builder.set_subject_name(&subject)?;
    builder.set_issuer_name(&subject)?;
    builder.set_pubkey(&key)?;
    builder.set_not_before(&*Asn1Time::from_unix(yesterday.try_into()?)?)?;
    builder.set_not_after(&*Asn1Time::days_from_now(days)?)?;
    let identifier = SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?;
    builder.append_extension(identifier)?;
    Ok((builder, key))
}
