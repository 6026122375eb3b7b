//! Applier: creates a site's CA and its machines' certificates, using OpenSSL.
//!
//! The certificates cannot be revoked, so a stolen key requires a new site. Without the directory
//! `ca`, a site runs until its certificates expire, but cannot renew them, or add or replace a
//! machine.

use std::net::IpAddr;

use anyhow::{Context, anyhow, ensure};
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
use openssl::x509::{X509, X509Builder, X509Name, X509NameRef};

use super::site::JoinFile;
use crate::private_etcd::address_in;
use crate::status::checks::backdated_start;

/// The CA's validity period. etcd loads its CA only at startup, so the CA is made to last longer
/// than any installation.
const CA_DAYS: u32 = 50 * 365;

/// A certificate and its key.
pub(super) struct KeyPair {
    certificate: X509,
    key: PKey<Private>,
}

impl KeyPair {
    pub(super) fn new_ca(name: &str) -> anyhow::Result<Self> {
        Self::ca(name, new_key()?)
    }

    /// Returns this CA re-issued with a start date of 1970. The name and key are unchanged, so
    /// certificates issued by the old and the new CA are valid under both.
    pub(super) fn backdated(self) -> anyhow::Result<Self> {
        if self.certificate.not_before() == Asn1Time::from_unix(0)? {
            return Ok(self);
        }
        Self::ca(&common_name(self.certificate.subject_name())?, self.key)
    }

    fn ca(name: &str, key: PKey<Private>) -> anyhow::Result<Self> {
        let mut builder = begin(name, &key, CA_DAYS)?;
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

    /// Issues a machine's certificate, which it uses as an etcd server, peer and client.
    pub(super) fn issue(&self, name: &str, address: IpAddr, days: u32) -> anyhow::Result<Self> {
        let key = new_key()?;
        let mut builder = begin(name, &key, days)?;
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

    /// Parses a PEM certificate and key, and checks that they match and are currently valid.
    pub(super) fn from_pem(certificate: &str, key: &str) -> anyhow::Result<Self> {
        let certificate = X509::from_pem(certificate.as_bytes())?;
        // Pass an empty passphrase, or OpenSSL would prompt on the terminal for an encrypted key.
        let key = PKey::private_key_from_pem_passphrase(key.as_bytes(), b"")?;
        ensure!(
            certificate.public_key()?.public_eq(&key),
            "the private key does not match the certificate"
        );
        check_dates(&certificate)?;
        Ok(Self { certificate, key })
    }

    /// Returns the certificate and the private key in PEM format.
    pub(super) fn to_pem(&self) -> anyhow::Result<(String, String)> {
        let key = self.key.private_key_to_pem_pkcs8()?;
        Ok((
            String::from_utf8(self.certificate.to_pem()?)?,
            String::from_utf8(key)?,
        ))
    }
}

/// The identity in a machine's certificate: its name, site (the issuing CA) and IP address. Renewal
/// does not change any of these.
#[derive(PartialEq, Eq)]
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) site: String,
    pub(super) address: Option<IpAddr>,
}

impl Subject {
    pub(super) fn of(certificate: &str) -> anyhow::Result<Self> {
        let certificate = X509::from_pem(certificate.as_bytes())?;
        Ok(Self {
            name: common_name(certificate.subject_name())?,
            site: common_name(certificate.issuer_name())?,
            address: address_in(&certificate),
        })
    }
}

/// Checks that a machine's certificate, its key and the CA belong together, and are valid now.
pub(super) fn check(join: &JoinFile) -> anyhow::Result<()> {
    let checked = KeyPair::from_pem(&join.certificate, &join.key).and_then(|own| {
        let ca = X509::from_pem(join.site.ca.as_bytes()).context("invalid CA certificate")?;
        ensure!(
            own.certificate.verify(&*ca.public_key()?)?,
            "it was signed by a different CA"
        );
        check_dates(&ca).context("invalid CA certificate")
    });
    checked.map_err(|why| anyhow!("cannot use the certificate of {}: {why:#}; correct the clock if it is wrong, or join with a new file from `init --update`", join.machine.name))
}

fn check_dates(certificate: &X509) -> anyhow::Result<()> {
    let (from, until) = (certificate.not_before(), certificate.not_after());
    let now = Asn1Time::days_from_now(0)?;
    // Reject unparsable dates first, because the next error message could not format them.
    ensure!(from.diff(until).is_ok(), "its validity dates are malformed");
    ensure!(
        from <= now && until > now,
        "it is valid from {from} to {until}, but this machine's clock shows {}",
        &*now
    );
    Ok(())
}

fn common_name(name: &X509NameRef) -> anyhow::Result<String> {
    let entry = name
        .entries_by_nid(Nid::COMMONNAME)
        .next()
        .context("the certificate has no common name")?;
    Ok(String::from_utf8(entry.data().as_slice().to_vec())?)
}

fn new_key() -> anyhow::Result<PKey<Private>> {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
    Ok(PKey::from_ec_key(EcKey::generate(&curve)?)?)
}

/// Starts building a certificate whose issuer is its own subject. Its validity starts in 1970,
/// because a machine without an RTC battery may boot with a date far in the past, and may need the
/// VIP to reach its time server.
fn begin(name: &str, key: &PKey<Private>, days: u32) -> anyhow::Result<X509Builder> {
    let mut subject = X509Name::builder()?;
    subject.append_entry_by_nid(Nid::COMMONNAME, name)?;
    let subject = subject.build();
    let mut serial = BigNum::new()?;
    serial.rand(127, MsbOption::ONE, false)?;

    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(&*serial.to_asn1_integer()?)?;
    builder.set_subject_name(&subject)?;
    builder.set_issuer_name(&subject)?;
    builder.set_pubkey(key)?;
    builder.set_not_before(&*Asn1Time::from_unix(backdated_start(days).into())?)?;
    builder.set_not_after(&*Asn1Time::days_from_now(days)?)?;
    let identifier = SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?;
    builder.append_extension(identifier)?;
    Ok(builder)
}
