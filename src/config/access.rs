//! Pure: resolves the settings for connecting to the store. For Consul, the endpoints, token and
//! TLS settings come from the same places that the Consul CLI and vip-manager use; `etcd.rs` does
//! the same for etcd.
//!
//! Consul's environment variables are documented at
//! <https://developer.hashicorp.com/consul/commands#environment-variables>.
//!
//! A token or password in a flag overrides a file that another flag names, and both override a
//! password given as `user:password` in `etcd-user`. `CONSUL_HTTP_TOKEN` overrides
//! `CONSUL_HTTP_TOKEN_FILE`, although Consul's own client prefers the file.

mod endpoint;
mod etcd;
pub(super) mod health;
pub(super) mod patroni;
pub(super) mod renewal;
mod tls;

use std::path::{Path, PathBuf};

use secrecy::{ExposeSecret, SecretString};
use vip_core::follow;
use vip_store::access::{Access, Endpoint, StoreKind};
use vip_store::secret::{self, TokenFileError};

use super::describe::MASK;
use super::file::File;
use super::layers::Reader;
use super::options::{
    ADDR, CA_FILE, CA_PATH, CLIENT_CERT, HTTP_AUTH_FILE, NAMESPACE, PARTITION, SSL_VERIFY,
    TLS_SERVER_NAME, TOKEN, TOKEN_FILE,
};
use super::origin::{Sourced, Written};
use super::report::{Fault, WarningKind};

/// Resolves everything that is needed to talk to the store. Returns `None` only if a problem was
/// reported.
pub(super) fn resolve(reader: &mut Reader<'_>) -> Option<Access> {
    match reader.store {
        _ if reader.follows == Some(follow::Source::Patroni) => patroni::resolve(reader),
        StoreKind::Consul => consul(reader),
        StoreKind::Etcd => etcd::resolve(reader),
    }
}

fn consul(reader: &mut Reader<'_>) -> Option<Access> {
    let endpoints = endpoint::of_consul(reader);
    let endpoints = endpoint::described(reader, ADDR.name, endpoints);
    let (token, token_file) = token(reader);
    let token = token.map(|token| masked(reader, TOKEN.name, token));
    let http_auth = http_auth(reader).map(|auth| masked(reader, "http-auth", auth));
    let (tls, unverified) = tls::resolve(reader);
    let scopes = [
        (NAMESPACE, "CONSUL_NAMESPACE"),
        (PARTITION, "CONSUL_PARTITION"),
    ];
    let [namespace, partition] = scopes.map(|(option, variable)| {
        let written = reader.with_variable(&option, variable)?;
        reader.lines.add(option.name, Some(&written));
        Some(written.value)
    });
    if !endpoints.iter().any(Endpoint::speaks_tls) {
        let options = [CA_FILE, CA_PATH, CLIENT_CERT, TLS_SERVER_NAME].map(|option| option.name);
        warn_without_tls(reader, &options, "https:// in Consul's address");
    } else if let Some(written) = &unverified {
        let (store, flag) = ("Consul", CA_FILE.flag);
        let caution = WarningKind::Unverified { store, flag };
        reader.findings.warning(SSL_VERIFY.name, written, caution);
    }
    (!endpoints.is_empty()).then_some(Access {
        endpoints,
        token,
        token_file,
        http_auth,
        tls,
        namespace,
        partition,
    })
}

/// Records a secret for the `check-config` output, with its origin but a masked value, and returns
/// the secret.
fn masked(
    reader: &mut Reader<'_>,
    name: &'static str,
    secret: Sourced<SecretString>,
) -> SecretString {
    reader.lines.add(name, Some(&secret.with_value(MASK)));
    secret.value
}

/// Warns about each of the TLS `settings` that is set. Called when the connection is not encrypted,
/// because an operator who sets them expects TLS.
fn warn_without_tls(reader: &mut Reader<'_>, settings: &[&str], without: &'static str) {
    for setting in settings {
        if let Some(origin) = reader.lines.origin(setting) {
            let caution = WarningKind::NoEffect { without };
            reader.findings.warning_at(setting, origin, caution);
        }
    }
}

/// Returns the token, and the file that it was read from, if any.
fn token(reader: &mut Reader<'_>) -> (Option<Sourced<SecretString>>, Option<PathBuf>) {
    if !reader.reads_secrets {
        return (None, None);
    }
    match written_token(reader) {
        Some(Source::Value(token)) => (secret(reader, TOKEN.name, &token, secret::check), None),
        Some(Source::File(file)) => {
            let token = secret_file(reader, TOKEN_FILE.name, &file, secret::parse);
            (token, Some(PathBuf::from(file.value)))
        }
        None => (None, None),
    }
}

/// A token or password as configured: either the value itself or the path of a file that contains
/// it.
enum Source {
    Value(Written),
    File(Written),
}

fn written_token(reader: &mut Reader<'_>) -> Option<Source> {
    let key = "consul-token";
    if let Some(token) = reader.other_flag(&TOKEN) {
        let flag = TOKEN_FILE.flag;
        let caution = WarningKind::InProcessList { flag };
        reader
            .findings
            .warning_at(TOKEN.name, &token.origin, caution);
        return Some(Source::Value(token));
    }
    let file = reader.filled_flag(&TOKEN_FILE).map(Source::File);
    // Try the token's sources in order of precedence. In Patroni mode, the `consul-token` setting
    // overrides the `CONSUL_*` variables, as it does in vip-manager.
    file.or_else(|| reader.for_follower(key).map(Source::Value))
        .or_else(|| token_from_environment(reader))
        .or_else(|| reader.vip_environment(key).map(Source::Value))
        .or_else(|| reader.in_files(&TOKEN_FILE).map(Source::File))
        .or_else(|| reader.credential(key).map(Source::File))
        .or_else(|| {
            // The file's `consul-token` comes last: it is meant for vip-manager, and is often
            // read-only.
            let entry = reader.common_entry(key, File::setting)?;
            entry.single_value().map(Source::Value)
        })
}

/// Returns the token from `CONSUL_HTTP_TOKEN`, or else from `CONSUL_HTTP_TOKEN_FILE`. Warns if both
/// are set and differ, because the Consul CLI prefers the file.
fn token_from_environment(reader: &mut Reader<'_>) -> Option<Source> {
    let file = reader.environment("CONSUL_HTTP_TOKEN_FILE");
    let Some(token) = reader.environment("CONSUL_HTTP_TOKEN") else {
        return file.map(Source::File);
    };
    let bytes = file.and_then(|file| (reader.sources.read)(Path::new(&file.value)).ok());
    let other = bytes.and_then(|bytes| secret::parse(&bytes).ok());
    if other.is_some_and(|other| other.expose_secret() != token.value.trim()) {
        let findings = &mut reader.findings;
        findings.warning_at(TOKEN.name, &token.origin, WarningKind::TokenFileDiffers);
    }
    Some(Source::Value(token))
}

/// Returns the credentials for HTTP basic authentication. No flag takes the password itself,
/// because every user of the host could read it in the process list.
fn http_auth(reader: &mut Reader<'_>) -> Option<Sourced<SecretString>> {
    if reader.filled_flag(&HTTP_AUTH_FILE).is_none()
        && let Some(auth) = reader.environment("CONSUL_HTTP_AUTH")
    {
        return secret(reader, "http-auth", &auth, secret::check_http_auth);
    }
    let file = reader.written(&HTTP_AUTH_FILE)?;
    secret_file(reader, HTTP_AUTH_FILE.name, &file, secret::parse_http_auth)
}

fn secret_file(
    reader: &mut Reader<'_>,
    setting: &'static str,
    file: &Written,
    parse: fn(&[u8]) -> Result<SecretString, TokenFileError>,
) -> Option<Sourced<SecretString>> {
    reader.lines.add_file(setting, file);
    let bytes = (reader.sources.read)(Path::new(&file.value)).map_err(TokenFileError::Unreadable);
    let secret = bytes.and_then(|bytes| parse(&bytes)).map_err(Fault::Secret);
    reader.findings.accept(setting, file, secret)
}

/// Validates a secret that was given inline rather than in a file. Error messages never include its
/// value.
fn secret(
    reader: &mut Reader<'_>,
    setting: &str,
    written: &Written,
    check: fn(&str) -> Result<(), TokenFileError>,
) -> Option<Sourced<SecretString>> {
    if let Err(fault) = check(&written.value).map_err(Fault::Secret) {
        reader.findings.problem_at(setting, &written.origin, fault);
        return None;
    }
    Some(written.with_value(SecretString::from(written.value.as_str())))
}
