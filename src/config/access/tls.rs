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
use super::super::layers::{ConfigLayers, filled_flag, flag};
use super::super::option::boolean;
use super::super::origin::{Sourced, Written};
use super::super::report::{Fault, Findings};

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
    lines.add("tls-server-name", server_name.as_ref(), Clone::clone);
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
    let written = layers.consul(
        flag("--ssl-verify", layers.flags.ssl_verify.as_ref()),
        "CONSUL_HTTP_SSL_VERIFY",
        "ssl-verify",
        findings,
    )?;
    let verify = findings.accept("ssl-verify", &written, boolean(&written.value));
    lines.add("ssl-verify", verify.as_ref(), bool::to_string);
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
            lines.add("ca-file", Some(&file), Clone::clone);
            let pem = read(layers, &file).and_then(pem::certificates);
            let pem = findings.accept("ca-file", &file, pem);
            pem.map(|pem| pem.value).into_iter().collect()
        }
        Some(Trusted::Directory(directory)) => {
            lines.add("ca-path", Some(&directory), Clone::clone);
            directory_roots(layers, &directory, findings)
        }
        None => Vec::new(),
    }
}

/// Returns where the trusted CAs are. On the same level, a file wins over a directory, as in
/// Consul's client. A directory from a higher level wins over a file from a lower one.
fn trusted(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Trusted> {
    let flags = layers.flags;
    let file = filled_flag("--ca-file", flags.ca_file.as_ref()).map(Trusted::File);
    file.or_else(|| filled_flag("--ca-path", flags.ca_path.as_ref()).map(Trusted::Directory))
        .or_else(|| layers.environment("CONSUL_CACERT").map(Trusted::File))
        .or_else(|| layers.environment("CONSUL_CAPATH").map(Trusted::Directory))
        .or_else(|| layers.option(None, "ca-file", findings).map(Trusted::File))
        .or_else(|| {
            let directory = layers.option(None, "ca-path", findings);
            directory.map(Trusted::Directory)
        })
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
            findings.problem("ca-path", directory, Fault::Unreadable(error));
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
        let Some(pem) = findings.accept("ca-path", &name, read(layers, &name)) else {
            continue;
        };
        match pem::certificates(pem.value) {
            Ok(pem) => roots.push(pem),
            Err(fault @ (Fault::PemLine { .. } | Fault::OpensslCertificate { .. })) => {
                findings.problem("ca-path", &name, fault);
            }
            Err(_) => {}
        }
    }
    if roots.is_empty() {
        findings.problem("ca-path", directory, Fault::NoCertificates);
    }
    roots
}

fn identity(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Identity> {
    let flags = layers.flags;
    let certificate = layers.consul(
        filled_flag("--client-cert", flags.client_cert.as_ref()),
        "CONSUL_CLIENT_CERT",
        "client-cert",
        findings,
    );
    let key = layers.consul(
        filled_flag("--client-key", flags.client_key.as_ref()),
        "CONSUL_CLIENT_KEY",
        "client-key",
        findings,
    );
    // The credentials only apply if neither file is set: a certificate from one source does not fit
    // a key from another.
    let (certificate, key) = match (certificate, key) {
        (None, None) => (
            layers.credential(credentials::CERTIFICATE),
            layers.credential(credentials::KEY),
        ),
        written => written,
    };
    lines.add("client-cert", certificate.as_ref(), Clone::clone);
    lines.add("client-key", key.as_ref(), Clone::clone);
    match (&certificate, &key) {
        (Some(certificate), None) => {
            let missing = "--client-key (CONSUL_CLIENT_KEY)";
            findings.problem("client-cert", certificate, Fault::Partner { missing });
        }
        (None, Some(key)) => {
            let missing = "--client-cert (CONSUL_CLIENT_CERT)";
            findings.problem("client-key", key, Fault::Partner { missing });
        }
        (Some(_), Some(_)) | (None, None) => {}
    }
    let chain = certificate.as_ref().and_then(|file| {
        let pem = read(layers, file).and_then(pem::certificates);
        findings.accept("client-cert", file, pem)
    });
    let secret = key.as_ref().and_then(|file| {
        let pem = read(layers, file).and_then(pem::private_key);
        findings.accept("client-key", file, pem)
    });
    let (chain, secret) = chain.zip(secret)?;
    let identity = Identity {
        certificate: chain.value,
        key: secret.value,
    };
    let (certificate, key) = certificate.zip(key)?;
    let pair = pem::belong_together(&identity, &key.value);
    findings.accept("client-cert", &certificate, pair)?;
    Some(identity)
}

/// Returns the name to verify. A port is removed from it, as in Consul's client.
fn server_name(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Sourced<String>> {
    let written = layers.consul(
        filled_flag("--tls-server-name", layers.flags.tls_server_name.as_ref()),
        "CONSUL_TLS_SERVER_NAME",
        "tls-server-name",
        findings,
    )?;
    let name = without_port(&written.value);
    // If the name were an IP address, the client would connect to that instead of the endpoint.
    let is_name =
        DnsName::try_from(name).is_ok() && matches!(Host::parse(name), Ok(Host::Domain(_)));
    let name = is_name.then(|| name.to_owned()).ok_or(Fault::ServerName);
    findings.accept("tls-server-name", &written, name)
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
