//! Pure: finds and parses the store's endpoint URLs.

use std::net::Ipv6Addr;
use std::num::NonZeroU16;

use rustls::pki_types::DnsName;
use url::{Host, ParseError, Url};
use vip_store::access::Endpoint;

use crate::config::file::{Entry, File};
use crate::config::layers::Reader;
use crate::config::options::{ADDR, ETCD_ENDPOINTS, OwnOption};
use crate::config::origin::{Sourced, Written};
use crate::config::parse::boolean;
use crate::config::report::{Fault, Findings, WarningKind};

/// The default endpoint of the Consul CLI.
const LOCAL_AGENT: &str = "http://127.0.0.1:8500";

/// The default endpoint of etcdctl and vip-manager.
const LOCAL_ETCD: &str = "http://127.0.0.1:2379";
const ETCD_PORT: u16 = 2379;

/// Returns all valid Consul endpoints, in the configured order. The result is empty only if a
/// problem was reported.
pub(super) fn of_consul(reader: &mut Reader<'_>) -> Vec<Sourced<Endpoint>> {
    let (entry, is_vip_managers) = written(reader, &ADDR, "CONSUL_HTTP_ADDR", LOCAL_AGENT);
    // As in Consul's Go client, `CONSUL_HTTP_SSL` enables TLS even for an `http://` endpoint.
    let force_tls = reader.environment("CONSUL_HTTP_SSL");
    let force_tls = force_tls.and_then(|written| reader.parse("ssl", &written, boolean));
    let force_tls = force_tls.is_some_and(|force_tls| force_tls.value);
    let (texts, findings) = (split(&entry), &mut reader.findings);
    if texts.is_empty() {
        findings.problem_at(ADDR.name, &entry.origin, Fault::NoEndpoint);
    }
    let accept = |text| accept(text, is_vip_managers, force_tls, findings);
    texts.iter().filter_map(accept).collect()
}

/// Returns all valid etcd endpoints in the configured order. The result is empty only if a problem
/// was reported.
pub(super) fn of_etcd(reader: &mut Reader<'_>) -> Vec<Sourced<Endpoint>> {
    let (entry, _) = written(reader, &ETCD_ENDPOINTS, "ETCDCTL_ENDPOINTS", LOCAL_ETCD);
    let (name, texts, findings) = (ETCD_ENDPOINTS.name, split(&entry), &mut reader.findings);
    if texts.is_empty() {
        let what = "has no endpoint";
        findings.problem_at(name, &entry.origin, Fault::EtcdEndpoint { what });
    }
    let accept = |text: &Written| {
        // An endpoint with user information or a query may contain a secret, so the error omits it.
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

/// Parses an etcd endpoint; the scheme defaults to `https` and the port to 2379. The error is a
/// message fragment that describes the mistake.
fn etcd_endpoint(text: &str) -> Result<Endpoint, &'static str> {
    const NO_ADDRESS: &str = "is not a valid host or host:port";
    let (scheme, rest) = text.split_once("://").unwrap_or(("https", text));
    let scheme = scheme.to_ascii_lowercase();
    if scheme != "http" && scheme != "https" {
        return Err("has a scheme other than http:// or https://");
    }
    let authority = rest.trim_end_matches('/');
    if authority.contains('/') {
        return Err("has a path, which etcd does not support");
    }
    let mut url = http(&scheme, authority).map_err(|fault| {
        match matches!(fault, Fault::Ipv6WithoutBrackets) {
            true => "has an IPv6 address without brackets",
            false => NO_ADDRESS,
        }
    })?;
    // Check the raw text for a port, because `Url` cannot distinguish a missing port from the
    // scheme's default port.
    let behind = authority.rsplit_once(':').map(|(_, behind)| behind);
    if behind.is_none_or(|port| port.parse::<u16>().is_err()) {
        url.set_port(Some(ETCD_PORT)).map_err(|()| NO_ADDRESS)?;
    }
    Ok(Endpoint::Http(url))
}

/// Parses the base URL of Patroni's REST API.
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
        // The URL may contain a secret, so the error omits it.
        findings.problem_at(setting, &written.origin, Fault::PatroniUrl);
    }
    url.map(|url| written.with_value(url))
}

/// Adds each endpoint to the `check-config` output, together with the flag, variable or file that
/// set it. Returns the bare endpoints.
pub(super) fn described(
    reader: &mut Reader<'_>,
    name: &'static str,
    endpoints: impl IntoIterator<Item = Sourced<Endpoint>>,
) -> Vec<Endpoint> {
    let show = |endpoint: &Endpoint| match endpoint {
        Endpoint::Http(url) => url.as_str().trim_end_matches('/').to_owned(),
        Endpoint::Unix(path) => format!("unix://{}", path.display()),
    };
    Vec::from_iter(endpoints.into_iter().map(|endpoint| {
        reader.lines.add_with(name, Some(&endpoint), show);
        endpoint.value
    }))
}

/// Looks up the store's configured endpoints. `variable` is the environment variable that the
/// store's own CLI reads, such as `CONSUL_HTTP_ADDR`.
///
/// The returned flag is `true` if the endpoints come from vip-manager's `dcs-endpoints` setting,
/// whose syntax differs: it requires a scheme, and ignores any path.
fn written(
    reader: &mut Reader<'_>,
    option: &OwnOption,
    variable: &str,
    default: &str,
) -> (Entry, bool) {
    let (name, key) = (option.name, "dcs-endpoints");
    if let Some(flag) = reader.filled_flag(option) {
        (Entry::from_value(flag), false)
    } else if let Some(variable) = reader.vip_environment(key) {
        (Entry::from_value(variable), true)
    } else if let Some(entry) = reader.common_entry(name, File::own) {
        (entry.clone(), false)
    } else if let Some(entry) = reader.common_entry(name, |file, _| file.setting(key)) {
        (entry.clone(), true)
    } else {
        let default = || Written::default(default.to_owned());
        let address = reader.environment(variable).unwrap_or_else(default);
        (Entry::from_value(address), false)
    }
}

/// Splits a config entry into individual endpoints. Each of its items may be a comma-separated
/// list.
pub(super) fn split(entry: &Entry) -> Vec<Written> {
    let parts = entry.items.iter().flat_map(|item| {
        let parts = item.value.split(',');
        parts.map(|part| item.with_value(part.trim().to_owned()))
    });
    parts.filter(|part| !part.value.is_empty()).collect()
}

fn accept(
    written: &Written,
    is_vip_managers: bool,
    force_tls: bool,
    findings: &mut Findings,
) -> Option<Sourced<Endpoint>> {
    let mut endpoint = match endpoint(&written.value, force_tls) {
        // An endpoint with user information or a query may contain a secret, so the error omits it.
        Err(fault @ (Fault::Credentials | Fault::UrlTail)) => {
            findings.problem_at(ADDR.name, &written.origin, fault);
            None
        }
        meaning => findings.accept(ADDR.name, written, meaning),
    }?;
    if is_vip_managers && !written.value.contains("://") {
        findings.warning(ADDR.name, written, WarningKind::SchemeMissing);
    }
    if is_vip_managers
        && let Endpoint::Http(url) = &mut endpoint.value
        && url.path() != "/"
    {
        findings.warning(ADDR.name, written, WarningKind::PathIgnored);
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
    let effective_scheme = match scheme.as_str() {
        "http" if force_tls => "https",
        "http" => "http",
        "https" => "https",
        "unix" => return Err(Fault::SocketPath),
        _ => return Err(Fault::Scheme),
    };
    if let Some(right) = suggest_address(&scheme, rest) {
        return Err(Fault::Endpoint { right });
    }
    http(effective_scheme, rest).map(Endpoint::Http)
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

/// Parses an `http` or `https` URL, and rejects spellings that other programs might interpret
/// differently.
///
/// `Url` parses as leniently as a browser and finds a host in nearly any text. The token must never
/// be sent to a different host than the one that other programs would read from the same text.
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
