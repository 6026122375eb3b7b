//! Pure: whether a certificate may act as a CA, by the rules of Go's `crypto/x509`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::x509::{X509, X509KeyUsage};
use vip_base::calendar::rfc3339;

use crate::text::shorten;

/// The prefix of the error message for an unusable CA. The error is recognized by this text,
/// because the HTTP/2 layer passes on only the message.
pub(super) const UNFIT: &str = "its CA ";

/// Returns a message with the CA's name and defect if the CA is not valid for signing certificates
/// at `now`.
pub(super) fn flaw(ca: &X509, now: SystemTime) -> Option<String> {
    let day = |time| String::from_iter(rfc3339(time).chars().take("2000-01-01".len()));
    let may_sign =
        |usage: X509KeyUsage| usage.is_empty() || usage.contains(X509KeyUsage::KEY_CERT_SIGN);
    let why = match (time(ca.not_before()), time(ca.not_after())) {
        (_, Some(until)) if until < now => format!("expired on {}", day(until)),
        (Some(from), _) if now < from => format!("is not valid before {}", day(from)),
        _ if !is_ca(ca) => "lacks CA:TRUE".to_owned(),
        _ if !ca.key_usage().is_none_or(may_sign) => "lacks keyCertSign".to_owned(),
        _ => return None,
    };
    // Name the CA by the last part of its subject, which is the most specific. Replace semicolons
    // in the name, because error messages use a semicolon to separate the problem from the advice.
    let name = ca.subject_name().entries().last();
    let name = name.map(|part| shorten(part.data().as_slice()).replace(';', ","));
    Some(format!("{UNFIT}'{}' {why}", name.unwrap_or_default()))
}

fn is_ca(certificate: &X509) -> bool {
    // Accept X.509 v1 and v2 certificates (`version()` is zero-based), since they have no
    // extensions. For v3, search the text dump for `CA:TRUE`, because the `openssl` crate has no
    // accessor for basicConstraints.
    certificate.version() < 2
        || String::from_utf8_lossy(&certificate.to_text().unwrap_or_default())
            .lines()
            .any(|line| line.trim_start().starts_with("CA:TRUE"))
}

/// Returns whether `ca` has signed any certificate in `chain`.
pub(super) fn has_signed(ca: &X509, chain: &[impl AsRef<[u8]>]) -> bool {
    let mut chain = chain.iter().flat_map(|der| X509::from_der(der.as_ref()));
    ca.public_key()
        .is_ok_and(|key| chain.any(|certificate| certificate.verify(&key).unwrap_or_default()))
}

pub(crate) fn time(time: &Asn1TimeRef) -> Option<SystemTime> {
    let since = Asn1Time::from_unix(0).ok()?.diff(time).ok()?;
    let seconds = i64::from(since.days) * 86_400 + i64::from(since.secs);
    Some(UNIX_EPOCH + Duration::from_secs(seconds.try_into().ok()?))
}
