//! Pure: the addresses at which the store is reached.

use std::net::Ipv6Addr;
use std::num::NonZeroU16;

use rustls::pki_types::DnsName;
use url::{Host, ParseError, Url};
use vip_store::access::Endpoint;

use super::super::file::Entry;
use super::super::layers::ConfigLayers;
use super::super::options::{ADDR, ETCD_ENDPOINTS};
use super::super::origin::{Origin, Sourced, Written};
use super::super::report::{Fault, Findings, WarningKind};
use super::switch;

/// The default of Consul's own tools.
const LOCAL_AGENT: &str = "http://127.0.0.1:8500";

/// The default of etcdctl and of vip-manager.
const LOCAL_ETCD: &str = "http://127.0.0.1:2379";
const ETCD_PORT: u16 = 2379;

/// The other program that reads the same setting, and so defines the format of its addresses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// vip-manager, which does not support a path in front of `/v1`.
    VipManager,
    ConsulsClient,
}

/// Returns all usable endpoints of Consul in the order in which they were written. The result is empty only
/// if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
) -> Vec<Sourced<Endpoint>> {
    let (entry, reader) = written(layers, findings);
    // As in Consul's client, this turns TLS on even if the address says http://.
    let force_tls = switch(layers, "CONSUL_HTTP_SSL", "ssl", findings);
    let force_tls = force_tls.is_some_and(|force_tls| force_tls.value);
    let texts: Vec<_> = entry.items.iter().flat_map(split).collect();
    if texts.is_empty() {
        findings.problem_at(ADDR.name, &entry.origin, Fault::NoEndpoint);
    }
    texts
        .iter()
        .filter_map(|text| accept(text, reader, force_tls, findings))
        .collect()
}

/// Does the same for etcd.
pub(super) fn of_etcd(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
) -> Vec<Sourced<Endpoint>> {
    let name = ETCD_ENDPOINTS.name;
    let entry = written_for_etcd(layers, findings);
    let texts: Vec<_> = entry.items.iter().flat_map(split).collect();
    if texts.is_empty() {
        let what = "names no endpoint";
        findings.problem_at(name, &entry.origin, Fault::EtcdEndpoint { what });
    }
    let accept = |text: &Written| {
        // The text may hold a secret, so it is not quoted.
        let fault = if text.value.contains('@') {
            Fault::EtcdCredentials
        } else if text.value.contains(['?', '#']) {
            Fault::UrlTail
        } else {
            let meaning = etcd_endpoint(&text.value).map_err(|what| Fault::EtcdEndpoint { what });
            return findings.accept(name, text, meaning);
        };
        findings.problem_at(name, &text.origin, fault);
        None
    };
    texts.iter().filter_map(accept).collect()
}

fn written_for_etcd(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Entry {
    let name = ETCD_ENDPOINTS.name;
    let typed = layers.filled_flag(&ETCD_ENDPOINTS);
    if let Some(written) = typed.or_else(|| layers.vip_environment("dcs-endpoints", findings)) {
        return Entry::from_value(written);
    }
    let in_files = layers
        .common_entry(name, |file| file.own(name), findings)
        .or_else(|| layers.common_entry(name, |file| file.setting("dcs-endpoints"), findings));
    in_files.cloned().unwrap_or_else(|| {
        let variable = layers.environment("ETCDCTL_ENDPOINTS");
        Entry::from_value(variable.unwrap_or_else(|| Written::default(LOCAL_ETCD.to_owned())))
    })
}

/// Parses an address of etcd's. The error is what is wrong with it.
fn etcd_endpoint(text: &str) -> Result<Endpoint, &'static str> {
    const NO_ADDRESS: &str = "is no host with an optional port";
    let (scheme, rest) = text.split_once("://").unwrap_or(("https", text));
    let scheme = scheme.to_ascii_lowercase();
    if scheme != "http" && scheme != "https" {
        return Err("has another scheme than http:// and https://");
    }
    let authority = rest.trim_end_matches('/');
    if authority.contains('/') {
        return Err("has a path, which etcd does not take");
    }
    let mut url = http(&scheme, authority).map_err(|fault| {
        match matches!(fault, Fault::Ipv6WithoutBrackets) {
            true => "has an IPv6 address without brackets",
            false => NO_ADDRESS,
        }
    })?;
    // `Url` does not tell a missing port from the scheme's own.
    let behind = authority.rsplit_once(':').map(|(_, behind)| behind);
    if behind.is_none_or(|port| port.parse::<u16>().is_err()) {
        url.set_port(Some(ETCD_PORT)).map_err(|()| NO_ADDRESS)?;
    }
    Ok(Endpoint::Http(url))
}

/// Parses where Patroni's API begins.
pub(super) fn of_patroni(
    setting: &str,
    written: &Written,
    findings: &mut Findings,
) -> Option<Sourced<Url>> {
    let (scheme, rest) = written.value.split_once("://").unwrap_or_default();
    let is_http = matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https");
    let is_plain = is_http && !rest.contains(['@', '?', '#']);
    let url = http(scheme, rest).ok().filter(|_| is_plain);
    if url.is_none() {
        // The text may hold a secret, so it is not quoted.
        findings.problem_at(setting, &written.origin, Fault::PatroniUrl);
    }
    url.map(|url| written.with_value(url))
}

/// Formats an endpoint for the operator.
pub(super) fn show(endpoint: &Endpoint) -> String {
    match endpoint {
        Endpoint::Http(url) => url.as_str().trim_end_matches('/').to_owned(),
        Endpoint::Unix(path) => format!("unix://{}", path.display()),
    }
}

fn written(layers: &ConfigLayers<'_>, findings: &mut Findings) -> (Entry, Reader) {
    if let Some(flag) = layers.filled_flag(&ADDR) {
        return (Entry::from_value(flag), Reader::ConsulsClient);
    }
    if let Some(variable) = layers.vip_environment("dcs-endpoints", findings) {
        return (Entry::from_value(variable), Reader::VipManager);
    }
    if let Some(entry) = layers.common_entry(ADDR.name, |file| file.own(ADDR.name), findings) {
        return (entry.clone(), Reader::ConsulsClient);
    }
    if let Some(entry) =
        layers.common_entry(ADDR.name, |file| file.setting("dcs-endpoints"), findings)
    {
        return (entry.clone(), Reader::VipManager);
    }
    let variable = layers.environment("CONSUL_HTTP_ADDR");
    let address = variable.unwrap_or_else(|| Written::new(LOCAL_AGENT.to_owned(), Origin::Default));
    (Entry::from_value(address), Reader::ConsulsClient)
}

pub(super) fn split(written: &Written) -> Vec<Written> {
    let parts = written
        .value
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty());
    parts
        .map(|part| written.with_value(part.to_owned()))
        .collect()
}

fn accept(
    written: &Written,
    reader: Reader,
    force_tls: bool,
    findings: &mut Findings,
) -> Option<Sourced<Endpoint>> {
    let mut endpoint = match endpoint(&written.value, force_tls) {
        // The text may hold a secret, so it is not quoted.
        Err(fault @ (Fault::Credentials | Fault::UrlTail)) => {
            findings.problem_at(ADDR.name, &written.origin, fault);
            None
        }
        meaning => findings.accept(ADDR.name, written, meaning),
    }?;
    if reader == Reader::VipManager && !written.value.contains("://") {
        findings.warning(ADDR.name, written, WarningKind::SchemeMissing);
    }
    if reader == Reader::VipManager
        && let Endpoint::Http(url) = &mut endpoint.value
        && url.path() != "/"
    {
        findings.warning(ADDR.name, written, WarningKind::PathLeftOut);
        url.set_path("/");
    }
    Some(endpoint)
}

fn endpoint(text: &str, force_tls: bool) -> Result<Endpoint, Fault> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let scheme = scheme.to_ascii_lowercase();
    if scheme == "unix" && rest.starts_with('/') {
        return Ok(Endpoint::Unix(rest.into()));
    }
    // This check comes first, because all other messages quote the text, which may hold a password.
    if text.contains('@') {
        return Err(Fault::Credentials);
    }
    if text.contains(['?', '#']) {
        return Err(Fault::UrlTail);
    }
    if text.starts_with('/') && !text.starts_with("//") {
        let right = format!("unix://{text}");
        return Err(Fault::Endpoint { right });
    }
    let spoken = match scheme.as_str() {
        "http" if force_tls => "https",
        "http" => "http",
        "https" => "https",
        "unix" => return Err(Fault::SocketPath),
        _ => return Err(Fault::Scheme),
    };
    if let Some(right) = suggest_address(&scheme, rest) {
        return Err(Fault::Endpoint { right });
    }
    http(spoken, rest).map(Endpoint::Http)
}

/// Guesses the intended address if a port or a scheme was written in place of the host.
fn suggest_address(scheme: &str, rest: &str) -> Option<String> {
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    if let Ok(port) = host.strip_prefix(':').unwrap_or(host).parse::<NonZeroU16>() {
        return Some(format!("{scheme}://127.0.0.1:{port}"));
    }
    if path.is_empty() || !(host.ends_with(':') || path.starts_with('/')) {
        return None;
    }
    let path = path.trim_start_matches('/');
    match host.trim_end_matches(':').to_ascii_lowercase().as_str() {
        "unix" => Some(format!("unix:///{path}")),
        scheme @ ("http" | "https") => Some(format!("{scheme}://{path}")),
        _ => None,
    }
}

/// Parses an `http` or `https` address, and rejects what other programs may read differently.
///
/// `Url` parses like a browser and finds a host in nearly any text. The token must only be sent to
/// the host that other programs find in the same text.
fn http(scheme: &str, rest: &str) -> Result<Url, Fault> {
    let authority = rest.split('/').next().unwrap_or(rest);
    if authority.parse::<Ipv6Addr>().is_ok() {
        return Err(Fault::Ipv6WithoutBrackets);
    }
    if authority.is_empty() {
        return Err(Fault::Url(ParseError::EmptyHost));
    }
    if rest.contains(|letter: char| letter == '\\' || letter.is_control()) {
        return Err(Fault::Url(ParseError::InvalidDomainCharacter));
    }
    let url = Url::parse(&format!("{scheme}://{rest}")).map_err(Fault::Url)?;
    match url.host() {
        Some(Host::Ipv4(address)) if !authority.starts_with(&address.to_string()) => {
            Err(Fault::Ipv4Spelling)
        }
        Some(Host::Domain(name)) if DnsName::try_from(name).is_err() => {
            Err(Fault::Url(ParseError::InvalidDomainCharacter))
        }
        Some(_) if url.port() == Some(0) => Err(Fault::Url(ParseError::InvalidPort)),
        Some(_) | None => Ok(url),
    }
}
