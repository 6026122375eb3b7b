//! Pure: TLS for connections to Consul: the trusted CAs and the client certificate, read and
//! checked when the configuration is loaded.

mod pem;

use std::io::ErrorKind;
use std::path::Path;

use rustls::pki_types::DnsName;
use url::Host;
use vip_store::access::{Identity, Tls};

use super::super::credentials;
use super::super::describe::Lines;
use super::super::layers::ConfigLayers;
use super::super::options::{
    CA_FILE, CA_PATH, CLIENT_CERT, CLIENT_KEY, SSL_VERIFY, TLS_SERVER_NAME,
};
use super::super::origin::{Sourced, Written};
use super::super::report::{Fault, Findings};
use super::super::resolver::boolean;

/// The TLS settings, as far as they could be read.
pub(super) struct Resolved {
    pub(super) tls: Tls,
    /// The setting that turned verification off, if any did.
    pub(super) unverified: Option<Written>,
}

pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Resolved {
    let unverified = unverified(layers, findings, lines);
    let roots = roots(layers, findings, lines);
    let identity = identity(layers, findings, lines);
    let server_name = server_name(layers, findings);
    lines.add(TLS_SERVER_NAME.name, server_name.as_ref(), Clone::clone);
    let tls = Tls {
        verify: unverified.is_none(),
        roots,
        identity,
        server_name: server_name.map(|name| name.value),
    };
    Resolved { tls, unverified }
}

fn unverified(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Written> {
    // An empty flag is a mistake here, and does not count as a missing one.
    let typed = layers.flag(&SSL_VERIFY);
    let written =
        typed.or_else(|| layers.consul(&SSL_VERIFY, "CONSUL_HTTP_SSL_VERIFY", findings))?;
    let verify = findings.accept(SSL_VERIFY.name, &written, boolean(&written.value));
    lines.add(SSL_VERIFY.name, verify.as_ref(), bool::to_string);
    verify.filter(|verify| !verify.value).map(|_| written)
}

/// Where the trusted CAs are stored.
enum Trusted {
    File(Written),
    Directory(Written),
}

fn roots(layers: &ConfigLayers<'_>, findings: &mut Findings, lines: &mut Lines) -> Vec<Vec<u8>> {
    match trusted(layers, findings) {
        Some(Trusted::File(file)) => {
            lines.add(CA_FILE.name, Some(&file), Clone::clone);
            let pem = read(layers, &file).and_then(pem::certificates);
            let pem = findings.accept(CA_FILE.name, &file, pem);
            pem.map(|pem| pem.value).into_iter().collect()
        }
        Some(Trusted::Directory(directory)) => {
            lines.add(CA_PATH.name, Some(&directory), Clone::clone);
            directory_roots(layers, &directory, findings)
        }
        None => Vec::new(),
    }
}

/// Returns where the trusted CAs are. On the same level, a file wins over a directory, as in
/// Consul's client. A directory from a higher level wins over a file from a lower one.
fn trusted(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Trusted> {
    let file = layers.filled_flag(&CA_FILE).map(Trusted::File);
    file.or_else(|| layers.filled_flag(&CA_PATH).map(Trusted::Directory))
        .or_else(|| layers.environment("CONSUL_CACERT").map(Trusted::File))
        .or_else(|| layers.environment("CONSUL_CAPATH").map(Trusted::Directory))
        .or_else(|| layers.in_files(&CA_FILE, findings).map(Trusted::File))
        .or_else(|| layers.in_files(&CA_PATH, findings).map(Trusted::Directory))
        .or_else(|| layers.credential(credentials::CA).map(Trusted::File))
}

/// Reads the certificates of all files in a directory.
///
/// Files that hold no certificate, such as a README, and links whose target is missing are skipped.
/// A problem is reported if no certificate is left, or if a file could only be read in part.
fn directory_roots(
    layers: &ConfigLayers<'_>,
    directory: &Written,
    findings: &mut Findings,
) -> Vec<Vec<u8>> {
    let mut files = match (layers.sources.list)(Path::new(&directory.value)) {
        Ok(files) => files,
        Err(error) => {
            findings.problem(CA_PATH.name, directory, Fault::Unreadable(error));
            return Vec::new();
        }
    };
    files.sort();
    let mut roots = Vec::new();
    for file in &files {
        let found = (layers.sources.read)(file);
        if found.is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            continue;
        }
        let name = directory.with_value(file.display().to_string());
        let Some(pem) = findings.accept(CA_PATH.name, &name, read(layers, &name)) else {
            continue;
        };
        match pem::certificates(pem.value) {
            Ok(pem) => roots.push(pem),
            Err(fault @ (Fault::PemLine { .. } | Fault::OpensslCertificate { .. })) => {
                findings.problem(CA_PATH.name, &name, fault);
            }
            Err(_) => {}
        }
    }
    if roots.is_empty() {
        findings.problem(CA_PATH.name, directory, Fault::NoCertificates);
    }
    roots
}

fn identity(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Identity> {
    let certificate = layers.consul(&CLIENT_CERT, "CONSUL_CLIENT_CERT", findings);
    let key = layers.consul(&CLIENT_KEY, "CONSUL_CLIENT_KEY", findings);
    // The credentials only apply if neither file is set: a certificate from one source does not fit
    // a key from another.
    let (certificate, key) = match (certificate, key) {
        (None, None) => (
            layers.credential(credentials::CERTIFICATE),
            layers.credential(credentials::KEY),
        ),
        written => written,
    };
    lines.add(CLIENT_CERT.name, certificate.as_ref(), Clone::clone);
    lines.add(CLIENT_KEY.name, key.as_ref(), Clone::clone);
    match (&certificate, &key) {
        (Some(certificate), None) => {
            let missing = "--client-key (CONSUL_CLIENT_KEY)";
            findings.problem(CLIENT_CERT.name, certificate, Fault::Partner { missing });
        }
        (None, Some(key)) => {
            let missing = "--client-cert (CONSUL_CLIENT_CERT)";
            findings.problem(CLIENT_KEY.name, key, Fault::Partner { missing });
        }
        (Some(_), Some(_)) | (None, None) => {}
    }
    let chain = certificate.as_ref().and_then(|file| {
        let pem = read(layers, file).and_then(pem::certificates);
        findings.accept(CLIENT_CERT.name, file, pem)
    });
    let secret = key.as_ref().and_then(|file| {
        let pem = read(layers, file).and_then(pem::private_key);
        findings.accept(CLIENT_KEY.name, file, pem)
    });
    let (chain, secret) = chain.zip(secret)?;
    let identity = Identity {
        certificate: chain.value,
        key: secret.value,
    };
    let (certificate, key) = certificate.zip(key)?;
    let pair = pem::belong_together(&identity, &key.value);
    findings.accept(CLIENT_CERT.name, &certificate, pair)?;
    Some(identity)
}

/// Returns the name to verify. A port is removed from it, as in Consul's client.
fn server_name(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Sourced<String>> {
    let written = layers.consul(&TLS_SERVER_NAME, "CONSUL_TLS_SERVER_NAME", findings)?;
    let name = without_port(&written.value);
    // If the name were an IP address, the client would connect to that instead of the endpoint.
    let is_name =
        DnsName::try_from(name).is_ok() && matches!(Host::parse(name), Ok(Host::Domain(_)));
    let name = is_name.then(|| name.to_owned()).ok_or(Fault::ServerName);
    findings.accept(TLS_SERVER_NAME.name, &written, name)
}

fn read(layers: &ConfigLayers<'_>, file: &Written) -> Result<Vec<u8>, Fault> {
    (layers.sources.read)(Path::new(&file.value)).map_err(Fault::Unreadable)
}

fn without_port(name: &str) -> &str {
    match name.split_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        Some(_) | None => name,
    }
}
