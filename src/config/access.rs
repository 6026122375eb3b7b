//! Pure: how to reach the store. For Consul, endpoints, token and TLS are looked up where its own tools
//! and vip-manager look; `etcd.rs` does the same for etcd.
//!
//! Consul's variables are documented at
//! <https://developer.hashicorp.com/consul/commands#environment-variables>.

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

use super::credentials;
use super::describe::{Lines, MASK};
use super::file::Entry;
use super::layers::ConfigLayers;
use super::options::{
    ADDR, CA_FILE, CA_PATH, CLIENT_CERT, HTTP_AUTH_FILE, NAMESPACE, PARTITION, SSL_VERIFY,
    TLS_SERVER_NAME, TOKEN, TOKEN_FILE,
};
use super::origin::{Sourced, Written};
use super::parse::boolean;
use super::report::{Fault, Findings, WarningKind};

/// Resolves everything that is needed to talk to the store. Returns `None` only if a problem was
/// reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Access> {
    match layers.store {
        _ if layers.follows == Some(follow::Source::Patroni) => {
            patroni::resolve(layers, findings, lines)
        }
        StoreKind::Consul => consul(layers, findings, lines),
        StoreKind::Etcd => etcd::resolve(layers, findings, lines),
    }
}

fn consul(layers: &ConfigLayers<'_>, findings: &mut Findings, lines: &mut Lines) -> Option<Access> {
    let endpoints = endpoint::resolve(layers, findings);
    for endpoint in &endpoints {
        lines.add(ADDR.name, Some(endpoint), endpoint::show);
    }
    let (token, token_file) = token(layers, findings, lines);
    lines.add(TOKEN.name, token.as_ref(), |_| MASK.to_owned());
    let http_auth = http_auth(layers, findings, lines);
    lines.add("http-auth", http_auth.as_ref(), |_| MASK.to_owned());
    let tls = tls::resolve(layers, findings, lines);
    let namespace = layers.with_variable(&NAMESPACE, "CONSUL_NAMESPACE", findings);
    lines.add(NAMESPACE.name, namespace.as_ref(), Clone::clone);
    let partition = layers.with_variable(&PARTITION, "CONSUL_PARTITION", findings);
    lines.add(PARTITION.name, partition.as_ref(), Clone::clone);

    let endpoints: Vec<_> = endpoints
        .into_iter()
        .map(|endpoint| endpoint.value)
        .collect();
    if endpoints.iter().any(Endpoint::speaks_tls) {
        if let Some(unverified) = &tls.unverified {
            findings.warning(SSL_VERIFY.name, unverified, WarningKind::Unverified);
        }
    } else {
        let settings = [
            CA_FILE.name,
            CA_PATH.name,
            CLIENT_CERT.name,
            TLS_SERVER_NAME.name,
        ];
        let without = "https:// in front of Consul's address";
        warn_without_tls(&settings, without, findings, lines);
    }
    let usable = !endpoints.is_empty();
    usable.then(|| Access {
        endpoints,
        token: token.map(|token| token.value),
        token_file,
        http_auth: http_auth.map(|auth| auth.value),
        tls: tls.tls,
        namespace: namespace.map(|namespace| namespace.value),
        partition: partition.map(|partition| partition.value),
    })
}

/// An operator who sets one of these expects that the connection uses TLS.
fn warn_without_tls(
    settings: &[&str],
    without: &'static str,
    findings: &mut Findings,
    lines: &Lines,
) {
    for setting in settings {
        if let Some(origin) = lines.origin(setting) {
            findings.warning_at(setting, origin, WarningKind::Idle { without });
        }
    }
}

/// Reads a boolean variable in the format of Go's `strconv.ParseBool`. Returns `None` if it is not
/// set or invalid.
fn switch(
    layers: &ConfigLayers<'_>,
    name: &'static str,
    setting: &str,
    findings: &mut Findings,
) -> Option<Sourced<bool>> {
    let written = layers.environment(name)?;
    findings.accept(setting, &written, boolean(&written.value))
}

/// Returns the token, and the file that it was read from, if any.
fn token(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> (Option<Sourced<SecretString>>, Option<PathBuf>) {
    if !layers.reads_secrets {
        return (None, None);
    }
    match written_token(layers, findings) {
        Some(Source::Value(token)) => {
            let fits = secret::check(&token.value);
            (secret(&token, TOKEN.name, fits, findings), None)
        }
        Some(Source::File(file)) => {
            lines.add_file(TOKEN_FILE.name, &file);
            let token = secret_file(layers, &file, TOKEN_FILE.name, secret::parse, findings);
            (token, Some(PathBuf::from(file.value)))
        }
        None => (None, None),
    }
}

/// Where a token or a password was found.
enum Source {
    Value(Written),
    File(Written),
}

fn written_token(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Source> {
    if let Some(token) = layers.other_flag(&TOKEN) {
        findings.warning_at(TOKEN.name, &token.origin, WarningKind::InProcessList);
        return Some(Source::Value(token));
    }
    if let Some(file) = layers.filled_flag(&TOKEN_FILE) {
        return Some(Source::File(file));
    }
    // vip-manager prefers its own token to Consul's variables.
    if let Some(token) = layers.for_follower("consul-token", findings) {
        return Some(Source::Value(token));
    }
    if let Some(token) = layers.environment("CONSUL_HTTP_TOKEN") {
        if token_file_differs(layers, &token.value) {
            findings.warning_at(TOKEN.name, &token.origin, WarningKind::TokenFileDiffers);
        }
        return Some(Source::Value(token));
    }
    if let Some(file) = layers.environment("CONSUL_HTTP_TOKEN_FILE") {
        return Some(Source::File(file));
    }
    if let Some(token) = layers.vip_environment("consul-token", findings) {
        return Some(Source::Value(token));
    }
    if let Some(file) = layers.in_files(&TOKEN_FILE, findings) {
        return Some(Source::File(file));
    }
    if let Some(file) = layers.credential(credentials::TOKEN) {
        return Some(Source::File(file));
    }
    // This one is vip-manager's, and often may only read.
    let key = "consul-token";
    let by_file = layers.common_entry(key, |file| file.setting(key), findings);
    by_file.and_then(Entry::single_value).map(Source::Value)
}

/// Returns whether Consul's own tools, which prefer `CONSUL_HTTP_TOKEN_FILE`, would not use this token.
fn token_file_differs(layers: &ConfigLayers<'_>, token: &str) -> bool {
    let Some(file) = layers.environment("CONSUL_HTTP_TOKEN_FILE") else {
        return false;
    };
    let bytes = (layers.sources.read)(Path::new(&file.value)).ok();
    let other = bytes.and_then(|bytes| secret::parse(&bytes).ok());
    other.is_some_and(|other| other.expose_secret() != token.trim())
}

/// Returns the credentials for HTTP basic authentication. No flag takes the password itself,
/// because every user of the host could read it in the process list.
fn http_auth(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Sourced<SecretString>> {
    let file = layers.filled_flag(&HTTP_AUTH_FILE);
    if file.is_none()
        && let Some(auth) = layers.environment("CONSUL_HTTP_AUTH")
    {
        let fits = secret::check_http_auth(&auth.value);
        return secret(&auth, "http-auth", fits, findings);
    }
    let file = file.or_else(|| layers.in_files(&HTTP_AUTH_FILE, findings))?;
    lines.add_file(HTTP_AUTH_FILE.name, &file);
    let parse = secret::parse_http_auth;
    secret_file(layers, &file, HTTP_AUTH_FILE.name, parse, findings)
}

fn secret_file(
    layers: &ConfigLayers<'_>,
    file: &Written,
    setting: &'static str,
    parse: fn(&[u8]) -> Result<SecretString, TokenFileError>,
    findings: &mut Findings,
) -> Option<Sourced<SecretString>> {
    let bytes = (layers.sources.read)(Path::new(&file.value)).map_err(TokenFileError::Unreadable);
    let secret = bytes.and_then(|bytes| parse(&bytes));
    findings.accept(setting, file, secret.map_err(Fault::Secret))
}

/// Accepts a secret that was written directly, not in a file. Its value is never reported.
fn secret(
    written: &Written,
    setting: &str,
    fits: Result<(), TokenFileError>,
    findings: &mut Findings,
) -> Option<Sourced<SecretString>> {
    if let Err(error) = fits {
        findings.problem_at(setting, &written.origin, Fault::Secret(error));
        return None;
    }
    Some(written.with_value(SecretString::from(written.value.as_str())))
}
