//! Pure: the TLS settings of an HTTP client.

use std::net::{IpAddr, SocketAddr};

use reqwest::{Certificate, Identity};
use secrecy::ExposeSecret;
use secrecy::zeroize::Zeroizing;
use url::{Host, Url};

use crate::access::Tls;

/// What cannot be used. Each store names its own settings for it.
pub(crate) enum Unusable {
    Roots(reqwest::Error),
    NoRoots,
    ServerName(String),
    Identity(reqwest::Error),
}

pub(crate) fn with_tls(
    builder: reqwest::ClientBuilder,
    tls: &Tls,
) -> Result<reqwest::ClientBuilder, Unusable> {
    match roots(tls)? {
        roots if roots.is_empty() => with_identity(builder, tls),
        roots => with_identity(builder.tls_certs_only(roots), tls),
    }
}

/// Does the same, and trusts the system's CAs beside the configured ones.
pub(crate) fn with_tls_and_system(
    builder: reqwest::ClientBuilder,
    tls: &Tls,
) -> Result<reqwest::ClientBuilder, Unusable> {
    with_identity(builder.tls_certs_merge(roots(tls)?), tls)
}

fn roots(tls: &Tls) -> Result<Vec<Certificate>, Unusable> {
    let mut roots = Vec::new();
    for pem in &tls.roots {
        roots.extend(Certificate::from_pem_bundle(pem).map_err(Unusable::Roots)?);
    }
    match roots.is_empty() && !tls.roots.is_empty() {
        true => Err(Unusable::NoRoots),
        false => Ok(roots),
    }
}

fn with_identity(
    mut builder: reqwest::ClientBuilder,
    tls: &Tls,
) -> Result<reqwest::ClientBuilder, Unusable> {
    if let Some(identity) = &tls.identity {
        let key = identity.key.expose_secret().as_bytes();
        // The vector has its full size from the beginning: if it had to grow, the old copy of the
        // key would stay in memory without being zeroed.
        let room = identity.certificate.len() + 1 + key.len();
        let mut pem = Zeroizing::new(Vec::with_capacity(room));
        pem.extend_from_slice(&identity.certificate);
        pem.push(b'\n');
        pem.extend_from_slice(key);
        builder = builder.identity(Identity::from_pem(&pem).map_err(Unusable::Identity)?);
    }
    Ok(if tls.verify {
        builder
    } else {
        builder.tls_danger_accept_invalid_certs(true)
    })
}

/// Puts the name to verify into the URL, in place of the host. The connection still goes to the
/// original host.
pub(crate) fn over_tcp(
    url: &Url,
    ip: Option<IpAddr>,
    builder: reqwest::ClientBuilder,
    tls: &Tls,
) -> Result<(Url, reqwest::ClientBuilder), Unusable> {
    let Some(name) = tls
        .server_name
        .as_deref()
        .filter(|_| url.scheme() == "https")
    else {
        return Ok((url.clone(), builder));
    };
    let refused = || Unusable::ServerName(name.to_owned());
    // If the name were an IP address, the client would connect to that address and ignore the
    // resolver.
    match Host::parse(name).map_err(|_| refused())? {
        Host::Domain(_) => {}
        Host::Ipv4(_) | Host::Ipv6(_) => return Err(refused()),
    }
    let mut base = url.clone();
    base.set_host(Some(name)).map_err(|_| refused())?;
    let builder = match ip {
        // Port 0 means the port of the URL.
        Some(ip) => builder.resolve(name, SocketAddr::new(ip, 0)),
        None => builder,
    };
    Ok((base, builder))
}
