//! Pure: explains why TLS has failed, and what to do about it. Errors are classified by their
//! message, because the HTTP/2 layer passes on nothing else.

use vip_core::election::cause::Cause;

use super::authority::UNFIT;
use crate::explanation::Explanation;

/// The prefix of rustls's error messages about a server's certificate.
pub(super) const INVALID: &str = "invalid peer certificate: ";

/// The kind of server that a TLS client connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Consul,
    Etcd,
    Patroni,
    HealthUrl,
}

/// The server's name and the related options, as they appear in error messages.
struct ServerNouns {
    name: &'static str,
    ca: &'static str,
    other_name: &'static str,
    certificate: &'static str,
}

impl Server {
    const fn nouns(self) -> ServerNouns {
        match self {
            Self::Consul => ServerNouns {
                name: "Consul",
                ca: "--ca-file (CONSUL_CACERT)",
                other_name: "set --tls-server-name (CONSUL_TLS_SERVER_NAME) to that name",
                certificate: "--client-cert (CONSUL_CLIENT_CERT) and --client-key (CONSUL_CLIENT_KEY)",
            },
            Self::Etcd => ServerNouns {
                name: "etcd",
                ca: "--etcd-ca-file (ETCDCTL_CACERT)",
                other_name: "use that name in dcs-endpoints, or set it with --tls-server-name",
                certificate: "--etcd-cert-file (ETCDCTL_CERT) and --etcd-key-file (ETCDCTL_KEY)",
            },
            Self::Patroni => ServerNouns {
                name: "Patroni",
                ca: "patroni-ca-file",
                other_name: "use that name in patroni-url or dcs-endpoints, and in Patroni's \
                     restapi.connect_address",
                certificate: "patroni-cert-file and patroni-key-file",
            },
            Self::HealthUrl => ServerNouns {
                name: "the service",
                ca: "--health-ca-file, or set --health-ssl-verify=false",
                other_name: "use that name in --health-url, or set --health-ssl-verify=false",
                certificate: "curl in --health-command",
            },
        }
    }

    /// Returns the error message `error_text` with advice added, or `None` if TLS is not the cause.
    /// `has_ended` is whether the connection closed between the handshake and the response.
    pub(super) fn explain(
        self,
        error_text: &str,
        has_ended: bool,
        has_certificate: bool,
    ) -> Option<Explanation> {
        let ServerNouns {
            name,
            ca,
            other_name,
            certificate,
        } = self.nouns();
        let error_text = error_text.trim_start_matches("unexpected error: ");
        let error_text = error_text.split(": Other(").next().unwrap_or(error_text);
        let has = |words: &[&str]| words.iter().any(|word| error_text.contains(word));
        let is_alert = has(&["fatal alert"]);
        let refuses_us = match has_certificate {
            true => format!(
                "{name} rejects this host's client certificate: it must be signed by a CA that \
                 {name} trusts, allow clientAuth, and not have expired; check {certificate}"
            ),
            false => format!("{name} requires a client certificate: provide it with {certificate}"),
        };
        let remedy = if has(&[UNFIT]) {
            format!(
                "if this host's clock is correct, reissue the CA certificate with CA:TRUE and \
                 keyCertSign, and pass it with {ca}"
            )
        } else if is_alert && has(&["CertificateExpired"]) {
            format!(
                "this host's client certificate has expired: renew it, or correct the clock on \
                 {name}'s host"
            )
        } else if is_alert
            && has(&[
                "Certificate",
                "UnknownCA",
                "HandshakeFailure",
                "DecryptError",
            ])
        {
            refuses_us
        } else if has(&["not valid for any names"]) {
            format!(
                "{name}'s certificate has no subjectAltName: reissue it with the server's name or \
                 IP address as subjectAltName"
            )
        } else if has(&["not valid for name", "NotValidForName"]) {
            format!("{name}'s certificate is for another name: {other_name}")
        } else if has(&["UnknownIssuer", "BadSignature"]) {
            // `BadSignature` occurs if a CA was recreated under its old name.
            format!(
                "the CA that signed {name}'s certificate is not trusted: pass the CA file with \
                 {ca}"
            )
        } else if has(&["Expired"]) {
            format!("{name}'s certificate has expired: renew it, or correct this host's clock")
        } else if has(&["NotValidYet"]) {
            format!("{name}'s certificate is not valid yet: correct this host's clock")
        } else if has(&["peer certificate"]) {
            format!(
                "{name}'s certificate cannot be used: reissue it with a subjectAltName, \
                 extendedKeyUsage=serverAuth and SHA-256"
            )
        } else if has(&["InvalidContentType"]) {
            let variable = if self == Self::Consul {
                ", and unset CONSUL_HTTP_SSL"
            } else {
                ""
            };
            format!("this port does not use TLS: start the URL with http://{variable}")
        } else if has(&["handshake eof"]) {
            "if this port does not use TLS, start the URL with http://".to_owned()
        } else if is_alert
            || has(&[
                "peer is",
                "peer mis",
                "peer sent",
                "peer doesn't",
                "crypt",
                " message of type",
                "message:",
                "OpenSSL",
            ])
        {
            format!(
                "read {name}'s log, and check that {name} offers TLS 1.3, or TLS 1.2 with ECDHE \
                 and AES-GCM or ChaCha20"
            )
        } else if (has_ended || has(&["reset", "Broken pipe"]))
            && !has(&["timed out", "unreachable", "No route"])
        {
            // With TLS 1.3, a server refuses a client only after the handshake. Often the client just sees the connection end.
            let error_text = error_text.split(": https://").next().unwrap_or(error_text);
            let text = format!("{error_text}; if this persists, {refuses_us}");
            return Some(Explanation::from(text).with(Cause::TlsSuspected));
        } else {
            return None;
        };
        let text = format!("TLS: {error_text}; {remedy}");
        let mut causes = vec![Cause::Tls { remedy }];
        causes.extend(has(&[UNFIT]).then_some(Cause::UnfitCa));
        Some(Explanation::new(text, causes))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::Error::{AlertReceived, DecryptError, NoCertificatesPresented};
    use rustls::{
        AlertDescription as Alert, CertificateError as Bad, InvalidMessage, OtherError,
        PeerIncompatible, PeerMisbehaved,
    };

    use super::*;

    #[test]
    fn every_tls_error_is_explained_with_advice() {
        let other = Bad::Other(OtherError(Arc::new(std::fmt::Error)));
        for (error, remedy) in [
            (Bad::UnknownIssuer.into(), "pass the CA file with --ca-file"),
            (Bad::BadSignature.into(), "pass the CA file with --ca-file"),
            (Bad::Expired.into(), "Consul's certificate has expired"),
            (Bad::NotValidYet.into(), "correct this host's clock"),
            (Bad::NotValidForName.into(), "--tls-server-name"),
            (Bad::Revoked.into(), "reissue it"),
            (other.into(), "reissue it"),
            (
                InvalidMessage::InvalidContentType.into(),
                "start the URL with http://",
            ),
            (InvalidMessage::MessageTooLarge.into(), "read Consul's log"),
            (PeerIncompatible::Tls12NotOffered.into(), "offers TLS 1.3"),
            (PeerMisbehaved::MissingKeyShare.into(), "read Consul's log"),
            (DecryptError, "read Consul's log"),
            (NoCertificatesPresented, "read Consul's log"),
            (AlertReceived(Alert::BadCertificate), "rejects this host's"),
            (
                AlertReceived(Alert::CertificateExpired),
                "client certificate has expired",
            ),
            (AlertReceived(Alert::InternalError), "read Consul's log"),
        ] {
            let Explanation {
                text: error_text,
                causes,
                ..
            } = Server::Consul
                .explain(&error.to_string(), false, true)
                .unwrap();
            assert!(
                error_text.starts_with("TLS: ") && error_text.contains(remedy),
                "{error_text}"
            );
            assert!(
                matches!(&causes[..], [Cause::Tls { remedy: found }] if found.contains(remedy))
            );
            assert!(!error_text.contains("Other"), "{error_text}");
        }
    }

    #[test]
    fn unreachable_server_is_not_reported_as_tls_error() {
        assert_eq!(
            Server::Etcd.explain("Connection refused", false, true),
            None
        );
        assert_eq!(Server::Etcd.explain("timed out", true, true), None);
        let ended = Server::Etcd
            .explain("connection closed", true, false)
            .unwrap();
        assert!(
            ended
                .text
                .contains("if this persists, etcd requires a client certificate")
        );
        assert_eq!(ended.causes, [Cause::TlsSuspected]);
    }

    #[test]
    fn invalid_ca_certificate_is_reported_as_cause_of_tls_error() {
        let error = format!("{INVALID}{UNFIT}'ca' lacks CA:TRUE");
        let causes = Server::Etcd.explain(&error, false, true).unwrap().causes;
        assert!(matches!(causes[..], [Cause::Tls { .. }, Cause::UnfitCa]));
    }
}
