//! Pure: TLS for connections to the store: the trusted CAs and the client certificate, read and
//! checked when the configuration is loaded.
//!
//! The CA file may contain a root certificate, an intermediate one, or the server's own
//! certificate.

mod pem;

use std::io::ErrorKind;
use std::path::Path;

use rustls::pki_types::DnsName;
use url::Host;
use vip_store::access::{Identity, StoreKind, Tls};

use crate::config::file::File;
use crate::config::layers::Reader;
use crate::config::options::{
    CA_FILE, CA_PATH, CLIENT_CERT, CLIENT_KEY, ETCD_CA_FILE, ETCD_CERT_FILE, ETCD_KEY_FILE,
    OwnOption, SSL_VERIFY, TLS_SERVER_NAME,
};
use crate::config::origin::Written;
use crate::config::parse::boolean;
use crate::config::report::Fault;

/// Returns the option, environment variable and systemd credential that can name the client
/// certificate, followed by the same three for its key.
const fn identity_sources(store: StoreKind) -> [(OwnOption, &'static str, &'static str); 2] {
    match store {
        StoreKind::Consul => [
            (CLIENT_CERT, "CONSUL_CLIENT_CERT", "consul-cert.pem"),
            (CLIENT_KEY, "CONSUL_CLIENT_KEY", "consul-key.pem"),
        ],
        StoreKind::Etcd => [
            (ETCD_CERT_FILE, "ETCDCTL_CERT", "etcd-cert.pem"),
            (ETCD_KEY_FILE, "ETCDCTL_KEY", "etcd-key.pem"),
        ],
    }
}

/// Looks up a TLS option that applies to both Consul and etcd. On Consul, it can also be set by the
/// environment variable named in `consuls`.
fn of_both<T>(reader: &mut Reader<'_>, option: &OwnOption<T>, consuls: &str) -> Option<Written> {
    match reader.store {
        StoreKind::Consul => reader.with_variable(option, consuls),
        StoreKind::Etcd => reader.written(option),
    }
}

/// Returns the TLS settings, omitting any part that is invalid, and the setting that disabled
/// certificate verification, if there is one.
pub(super) fn resolve(reader: &mut Reader<'_>) -> (Tls, Option<Written>) {
    let unverified = unverified(reader);
    let tls = Tls {
        verify: unverified.is_none(),
        roots: trusted(reader).map_or_else(Vec::new, |trusted| roots(reader, &trusted)),
        identity: identity(reader),
        server_name: server_name(reader),
    };
    (tls, unverified)
}

fn unverified(reader: &mut Reader<'_>) -> Option<Written> {
    // An empty `--ssl-verify` is reported as an error, rather than treated as unset.
    let typed = reader.flag(&SSL_VERIFY);
    let written = typed.or_else(|| of_both(reader, &SSL_VERIFY, "CONSUL_HTTP_SSL_VERIFY"))?;
    let verify = reader.parse(SSL_VERIFY.name, &written, boolean)?;
    reader.lines.add(SSL_VERIFY.name, Some(&verify));
    (!verify.value).then_some(written)
}

/// Reads the trusted CAs from the file or directory that an option names.
pub(super) fn roots(
    reader: &mut Reader<'_>,
    (name, path): &(&'static str, Written),
) -> Vec<Vec<u8>> {
    reader.lines.add(name, Some(path));
    reader.lines.add_file(name, path);
    if *name == CA_PATH.name {
        return directory_roots(reader, path);
    }
    let pem = reader.parse_file(name, path, pem::certificates);
    Vec::from_iter(pem.map(|pem| pem.value))
}

/// Returns the path of the CA file or directory for the store, with the name of the option that set
/// it.
///
/// On Consul, flags take precedence over the environment, and the environment over config files. If
/// one of these sets both a file and a directory, the file wins, as in Consul's client. On etcd,
/// only a file can be set, and `etcd_ca` gives the precedence.
fn trusted(reader: &mut Reader<'_>) -> Option<(&'static str, Written)> {
    if reader.store == StoreKind::Etcd {
        return Some((ETCD_CA_FILE.name, etcd_ca(reader)?));
    }
    let (file, directory) = (|path| (CA_FILE.name, path), |path| (CA_PATH.name, path));
    let typed = reader.filled_flag(&CA_FILE).map(file);
    typed
        .or_else(|| reader.filled_flag(&CA_PATH).map(directory))
        .or_else(|| reader.environment("CONSUL_CACERT").map(file))
        .or_else(|| reader.environment("CONSUL_CAPATH").map(directory))
        .or_else(|| reader.in_files(&CA_FILE).map(file))
        .or_else(|| reader.in_files(&CA_PATH).map(directory))
        .or_else(|| reader.credential("consul-ca.pem").map(file))
}

/// Returns the path of the CA file for verifying etcd's certificate.
///
/// The `etcd-ca-file` in vip-manager's config is one of the fallbacks. Borrowing it is safe
/// because, unlike a password or client key, it gives this daemon none of vip-manager's access
/// rights. `ETCDCTL_CACERT` has the lowest precedence, as in the Go vip-elector.
fn etcd_ca(reader: &mut Reader<'_>) -> Option<Written> {
    let name = ETCD_CA_FILE.name;
    reader
        .filled_flag(&ETCD_CA_FILE)
        .or_else(|| reader.for_follower(name))
        .or_else(|| reader.vip_environment(name))
        .or_else(|| reader.in_files(&ETCD_CA_FILE))
        .or_else(|| reader.credential("etcd-ca.pem"))
        .or_else(|| reader.common_entry(name, File::unchecked)?.single_value())
        .or_else(|| reader.environment("ETCDCTL_CACERT"))
}

/// Reads the certificates of all files in a directory.
///
/// Files that hold no certificate, such as a README, and links whose target is missing are skipped.
/// A problem is reported if no certificate is left, or if a file could only be read in part.
fn directory_roots(reader: &mut Reader<'_>, directory: &Written) -> Vec<Vec<u8>> {
    let (sources, findings) = (&reader.sources, &mut reader.findings);
    let files = (sources.list)(Path::new(&directory.value)).map_err(Fault::Unreadable);
    let Some(mut files) = findings.accept(CA_PATH.name, directory, files) else {
        return Vec::new();
    };
    files.value.sort();
    let mut roots = Vec::new();
    for file in &files.value {
        let fault = match (sources.read)(file).map(pem::certificates) {
            Ok(Ok(pem)) => {
                roots.push(pem);
                continue;
            }
            Ok(Err(fault @ (Fault::PemLine { .. } | Fault::OpensslCertificate { .. }))) => fault,
            Err(error) if error.kind() != ErrorKind::NotFound => Fault::Unreadable(error),
            Ok(Err(_)) | Err(_) => continue,
        };
        findings.problem(CA_PATH.name, &directory.with_value(file.display()), fault);
    }
    if roots.is_empty() {
        findings.problem(CA_PATH.name, directory, Fault::NoCertificates);
    }
    roots
}

fn identity(reader: &mut Reader<'_>) -> Option<Identity> {
    let identity_sources = identity_sources(reader.store);
    let mut files = identity_sources.each_ref().map(|(option, variable, _)| {
        let is_vip_managers =
            reader.store == StoreKind::Etcd && reader.filled_flag(option).is_none();
        let theirs = is_vip_managers.then(|| reader.for_follower(option.name));
        let ours = || reader.with_variable(option, variable);
        (option.name, theirs.flatten().or_else(ours))
    });
    // Fall back to systemd credentials only if neither file is set, because a certificate and a key
    // from different sources would not match.
    if files.iter().all(|(_, file)| file.is_none()) {
        for ((_, file), (.., credential)) in files.iter_mut().zip(&identity_sources) {
            *file = reader.credential(credential);
        }
    }
    let names =
        identity_sources.map(|(option, variable, _)| format!("{} ({variable})", option.flag));
    pair(reader, files, names)
}

/// Reads a client certificate and its private key. Both arrays describe the certificate first and
/// the key second.
///
/// `files` has the option's name and the path, if one is set. If only one path is set, an error
/// tells the operator to set the other, and `names` says what to call that setting.
pub(super) fn pair(
    reader: &mut Reader<'_>,
    files: [(&'static str, Option<Written>); 2],
    names: [String; 2],
) -> Option<Identity> {
    let [(certificate_option, certificate), (key_option, key)] = files;
    reader.lines.add(certificate_option, certificate.as_ref());
    reader.lines.add(key_option, key.as_ref());
    let findings = &mut reader.findings;
    match (&certificate, &key, names) {
        (Some(file), None, [_, missing]) => findings.problem(
            certificate_option,
            file,
            Fault::MissingCounterpart { missing },
        ),
        (None, Some(file), [missing, _]) => {
            findings.problem(key_option, file, Fault::MissingCounterpart { missing })
        }
        (Some(_), Some(_), _) | (None, None, _) => {}
    }
    let read = |file| reader.parse_file(certificate_option, file, pem::certificates);
    let chain = certificate.as_ref().and_then(read);
    let key = key?;
    let identity = Identity {
        key: reader.parse_file(key_option, &key, pem::private_key)?.value,
        certificate: chain?.value,
    };
    let certificate = certificate?;
    reader.lines.add_file(certificate_option, &certificate);
    reader.lines.add_file(key_option, &key);
    let check = |_: &str| pem::check_key_pair(&identity, &key.value);
    reader.parse(certificate_option, &certificate, check)?;
    Some(identity)
}

/// Returns `tls-server-name`, the name that the store's certificate must have. A trailing port is
/// stripped, as in Consul's client.
fn server_name(reader: &mut Reader<'_>) -> Option<String> {
    let written = of_both(reader, &TLS_SERVER_NAME, "CONSUL_TLS_SERVER_NAME")?;
    let name = without_port(&written.value);
    // Accept only a DNS name. The HTTP client would connect directly to an IP address given here,
    // instead of to the configured endpoint.
    let is_name =
        DnsName::try_from(name).is_ok() && matches!(Host::parse(name), Ok(Host::Domain(_)));
    let name = is_name.then(|| name.to_owned()).ok_or(match reader.store {
        StoreKind::Consul => Fault::ServerName,
        StoreKind::Etcd => Fault::EtcdServerName,
    });
    let name = reader.parse(TLS_SERVER_NAME.name, &written, |_| name)?;
    reader.lines.add(TLS_SERVER_NAME.name, Some(&name));
    Some(name.value)
}

fn without_port(name: &str) -> &str {
    match name.split_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        Some(_) | None => name,
    }
}
