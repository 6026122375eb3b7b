//! Pure: TLS for connections to the store: the trusted CAs and the client certificate, read and
//! checked when the configuration is loaded.

mod pem;

use std::io::ErrorKind;
use std::path::Path;

use rustls::pki_types::DnsName;
use url::Host;
use vip_store::access::{Identity, StoreKind, Tls};

use super::super::credentials;
use super::super::describe::Lines;
use super::super::layers::ConfigLayers;
use super::super::options::{
    CA_FILE, CA_PATH, CLIENT_CERT, CLIENT_KEY, ETCD_CA_FILE, ETCD_CERT_FILE, ETCD_KEY_FILE,
    OwnOption, SSL_VERIFY, TLS_SERVER_NAME,
};
use super::super::origin::{Sourced, Written};
use super::super::parse::boolean;
use super::super::report::{Fault, Findings};

/// Where one file of a client certificate may be named.
struct Place {
    option: OwnOption,
    variable: &'static str,
    credential: &'static str,
    /// The flag and the variable, as a message names them.
    both: &'static str,
}

/// Returns the places of the client certificate and of its key.
const fn places(store: StoreKind) -> [Place; 2] {
    match store {
        StoreKind::Consul => [
            Place {
                option: CLIENT_CERT,
                variable: "CONSUL_CLIENT_CERT",
                credential: credentials::CERTIFICATE,
                both: "--client-cert (CONSUL_CLIENT_CERT)",
            },
            Place {
                option: CLIENT_KEY,
                variable: "CONSUL_CLIENT_KEY",
                credential: credentials::KEY,
                both: "--client-key (CONSUL_CLIENT_KEY)",
            },
        ],
        StoreKind::Etcd => [
            Place {
                option: ETCD_CERT_FILE,
                variable: "ETCDCTL_CERT",
                credential: credentials::ETCD_CERTIFICATE,
                both: "--etcd-cert-file (ETCDCTL_CERT)",
            },
            Place {
                option: ETCD_KEY_FILE,
                variable: "ETCDCTL_KEY",
                credential: credentials::ETCD_KEY,
                both: "--etcd-key-file (ETCDCTL_KEY)",
            },
        ],
    }
}

/// Looks up an option that both stores have, and for which only Consul has a variable.
fn of_both<T>(
    layers: &ConfigLayers<'_>,
    option: &OwnOption<T>,
    consuls: &str,
    findings: &mut Findings,
) -> Option<Written> {
    match layers.store {
        StoreKind::Consul => layers.with_variable(option, consuls, findings),
        StoreKind::Etcd => layers
            .filled_flag(option)
            .or_else(|| layers.in_files(option, findings)),
    }
}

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
        typed.or_else(|| of_both(layers, &SSL_VERIFY, "CONSUL_HTTP_SSL_VERIFY", findings))?;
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
    let (name, trusted) = match layers.store {
        StoreKind::Consul => (CA_FILE.name, trusted(layers, findings)),
        StoreKind::Etcd => (
            ETCD_CA_FILE.name,
            etcd_ca(layers, findings).map(Trusted::File),
        ),
    };
    match trusted {
        Some(Trusted::File(file)) => file_roots(layers, name, &file, findings, lines),
        Some(Trusted::Directory(directory)) => {
            lines.add(CA_PATH.name, Some(&directory), Clone::clone);
            lines.add_file(CA_PATH.name, &directory);
            directory_roots(layers, &directory, findings)
        }
        None => Vec::new(),
    }
}

pub(super) fn file_roots(
    layers: &ConfigLayers<'_>,
    name: &'static str,
    file: &Written,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Vec<Vec<u8>> {
    lines.add(name, Some(file), Clone::clone);
    lines.add_file(name, file);
    let pem = read(layers, file).and_then(pem::certificates);
    Vec::from_iter(findings.accept(name, file, pem).map(|pem| pem.value))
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

/// Returns the file with etcd's CA. vip-manager's counts, too: it gives no rights. As in the Go tool, etcdctl's comes last.
fn etcd_ca(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Written> {
    let name = ETCD_CA_FILE.name;
    layers
        .filled_flag(&ETCD_CA_FILE)
        .or_else(|| layers.for_follower(name, findings))
        .or_else(|| layers.vip_environment(name, findings))
        .or_else(|| layers.in_files(&ETCD_CA_FILE, findings))
        .or_else(|| layers.credential(credentials::ETCD_CA))
        .or_else(|| {
            let entry = layers.common_entry(name, |file| file.unchecked(name), findings);
            entry?.single_value()
        })
        .or_else(|| layers.environment("ETCDCTL_CACERT"))
}

/// Reads the certificates of all files in a directory.
///
/// Files that hold no certificate, such as a README, and links whose target is missing are skipped.
/// A problem is reported if no certificate is left, or if a file could only be read in part.
pub(super) fn directory_roots(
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
    let [of_certificate, of_key] = places(layers.store);
    let [certificate, key] = [&of_certificate, &of_key].map(
        |Place {
             option, variable, ..
         }| {
            let is_vip_managers =
                layers.store == StoreKind::Etcd && layers.filled_flag(option).is_none();
            let theirs = is_vip_managers.then(|| layers.for_follower(option.name, findings));
            theirs
                .flatten()
                .or_else(|| layers.with_variable(option, variable, findings))
        },
    );
    // The credentials only apply if neither file is set: a certificate from one source does not fit
    // a key from another.
    let (certificate, key) = match (certificate, key) {
        (None, None) => (
            layers.credential(of_certificate.credential),
            layers.credential(of_key.credential),
        ),
        written => written,
    };
    let of_certificate = (of_certificate.option.name, of_certificate.both, certificate);
    pair(
        layers,
        [of_certificate, (of_key.option.name, of_key.both, key)],
        findings,
        lines,
    )
}

/// Reads a client certificate and its key. Each comes with its option, with how a message names that, and with its file.
pub(super) fn pair(
    layers: &ConfigLayers<'_>,
    files: [(&'static str, &'static str, Option<Written>); 2],
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Identity> {
    let [
        (certificate_option, certificate_named, certificate),
        (key_option, key_named, key),
    ] = files;
    lines.add(certificate_option, certificate.as_ref(), Clone::clone);
    lines.add(key_option, key.as_ref(), Clone::clone);
    match (&certificate, &key) {
        (Some(certificate), None) => {
            let missing = key_named;
            findings.problem(certificate_option, certificate, Fault::Partner { missing });
        }
        (None, Some(key)) => {
            let missing = certificate_named;
            findings.problem(key_option, key, Fault::Partner { missing });
        }
        (Some(_), Some(_)) | (None, None) => {}
    }
    let chain = certificate.as_ref().and_then(|file| {
        let pem = read(layers, file).and_then(pem::certificates);
        findings.accept(certificate_option, file, pem)
    });
    let secret = key.as_ref().and_then(|file| {
        let pem = read(layers, file).and_then(pem::private_key);
        findings.accept(key_option, file, pem)
    });
    let (chain, secret) = chain.zip(secret)?;
    let identity = Identity {
        certificate: chain.value,
        key: secret.value,
    };
    let (certificate, key) = certificate.zip(key)?;
    lines.add_file(certificate_option, &certificate);
    lines.add_file(key_option, &key);
    let pair = pem::belong_together(&identity, &key.value);
    findings.accept(certificate_option, &certificate, pair)?;
    Some(identity)
}

/// Returns the name to verify. A port is removed from it, as in Consul's client.
fn server_name(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Sourced<String>> {
    let written = of_both(layers, &TLS_SERVER_NAME, "CONSUL_TLS_SERVER_NAME", findings)?;
    let name = without_port(&written.value);
    // If the name were an IP address, the client would connect to that instead of the endpoint.
    let is_name =
        DnsName::try_from(name).is_ok() && matches!(Host::parse(name), Ok(Host::Domain(_)));
    let name = is_name.then(|| name.to_owned()).ok_or(match layers.store {
        StoreKind::Consul => Fault::ServerName,
        StoreKind::Etcd => Fault::EtcdServerName,
    });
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
