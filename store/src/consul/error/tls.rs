//! Pure: explains why TLS fails before the first request, and what to do about it.

use rustls::{AlertDescription, CertificateError, InvalidMessage};

/// What this host shows to the server when it connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::consul) enum PresentedIdentity {
    Nothing,
    /// A client certificate, if the server asks for one.
    Certificate,
}

/// Returns the error in one sentence, with advice where there is any.
pub(super) fn explain(error: &rustls::Error, shown: PresentedIdentity) -> String {
    let advice = if let rustls::Error::InvalidCertificate(why) = error {
        about_certificate(why)
    } else if matches!(
        error,
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)
    ) {
        Some(
            "this port does not speak TLS: write http:// in front of it, and leave CONSUL_HTTP_SSL out",
        )
    } else if let rustls::Error::AlertReceived(alert) = error {
        about_alert(*alert, shown)
    } else {
        None
    };
    match advice {
        Some(advice) => format!("TLS: {error}; {advice}"),
        None => format!("TLS: {error}"),
    }
}

fn about_certificate(error: &CertificateError) -> Option<&'static str> {
    if matches!(
        error,
        // The latter happens if a CA was created again under its old name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature
    ) {
        Some(
            "the CA that signed consul's certificate is not trusted: name it with --ca-file \
             (CONSUL_CACERT)",
        )
    } else if matches!(
        error,
        CertificateError::Expired | CertificateError::ExpiredContext { .. }
    ) {
        Some("consul's certificate has expired: renew it, or set this host's clock right")
    } else if matches!(
        error,
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }
    ) {
        Some("consul's certificate is not valid yet: set this host's clock right")
    } else if matches!(
        error,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
    ) {
        Some(
            "consul's certificate is for another name: give that one with --tls-server-name \
             (CONSUL_TLS_SERVER_NAME)",
        )
    } else {
        None
    }
}

/// Returns advice for an alert about the client certificate. Older versions of Consul send
/// `BadCertificate` for all of these problems.
fn about_alert(alert: AlertDescription, shown: PresentedIdentity) -> Option<&'static str> {
    if matches!(alert, AlertDescription::CertificateExpired) {
        return Some(
            "this host's client certificate has expired: renew it, or set the clock of consul's host right",
        );
    }
    let refused = matches!(
        alert,
        AlertDescription::BadCertificate
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateUnknown
            | AlertDescription::HandshakeFailure
            | AlertDescription::UnknownCA
    );
    refused.then_some(match shown {
        PresentedIdentity::Nothing => {
            "consul wants a client certificate: give one with --client-cert (CONSUL_CLIENT_CERT) and \
             --client-key (CONSUL_CLIENT_KEY)"
        }
        PresentedIdentity::Certificate => {
            "consul does not take this host's client certificate: it must be of a CA that consul \
             trusts, and must not have expired (--client-cert, CONSUL_CLIENT_CERT)"
        }
    })
}
