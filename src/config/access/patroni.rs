//! Pure: how a follower reaches Patroni's REST API.

use url::Url;
use vip_store::access::{Access, Endpoint, Tls};

use super::super::describe::Lines;
use super::super::file::Entry;
use super::super::layers::ConfigLayers;
use super::super::options::{PATRONI_CA_FILE, PATRONI_CERT_FILE, PATRONI_KEY_FILE, PATRONI_URL};
use super::super::origin::Written;
use super::super::report::{Findings, WarningKind};
use super::{endpoint, tls};

/// Where Patroni listens by default.
pub(crate) const LOCAL_API: &str = "http://127.0.0.1:8008";

/// Returns the API in place of a store. Returns `None` only if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Access> {
    const NAME: &str = "dcs-endpoints";
    let in_file = || {
        layers
            .files
            .iter()
            .find_map(|file| file.setting(NAME))
            .cloned()
    };
    let entry = layers
        .vip_environment(NAME, findings)
        .map(Entry::from_value)
        .or_else(in_file);
    let mut texts = entry
        .iter()
        .flat_map(|it| &it.items)
        .flat_map(endpoint::split);
    let first = texts
        .next()
        .unwrap_or_else(|| Written::default(LOCAL_API.to_owned()));
    for other in texts {
        findings.warning_at(NAME, &other.origin, WarningKind::OtherPatroni);
    }
    let url = endpoint::of_patroni(NAME, &first, findings);
    let endpoint = url.map(|url| url.with_value(Endpoint::Http(url.value.clone())));
    lines.add(NAME, endpoint.as_ref(), endpoint::show);
    let tls = tls::resolve(layers, findings, lines).tls;
    Some(Access {
        tls,
        ..Access::plain(vec![endpoint?.value])
    })
}

/// Returns where the API of this host's Patroni begins, if that is set.
pub(in crate::config) fn url(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Url> {
    let written = layers.in_files(&PATRONI_URL, findings)?;
    let url = endpoint::of_patroni(PATRONI_URL.name, &written, findings);
    lines.add(PATRONI_URL.name, url.as_ref(), Url::to_string);
    url.map(|url| url.value)
}

/// Returns the settings of TLS for the API. Where it has no files of its own, it uses those of the store.
pub(in crate::config) fn with_own_files(
    of_store: Tls,
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Tls {
    let ca = layers.in_files(&PATRONI_CA_FILE, findings);
    let roots =
        ca.map(|file| tls::file_roots(layers, PATRONI_CA_FILE.name, &file, findings, lines));
    let files = [PATRONI_CERT_FILE, PATRONI_KEY_FILE]
        .map(|it| (it.name, it.name, layers.in_files(&it, findings)));
    Tls {
        verify: of_store.verify,
        roots: roots.unwrap_or(of_store.roots),
        identity: tls::pair(layers, files, findings, lines).or(of_store.identity),
        server_name: None,
    }
}
