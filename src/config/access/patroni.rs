//! Pure: the settings for connecting to Patroni's REST API in Patroni mode.
//!
//! A follower never sends the store's token or password to Patroni.

use url::Url;
use vip_store::access::{Access, Endpoint, Tls};

use super::{endpoint, tls};
use crate::config::file::Entry;
use crate::config::layers::Reader;
use crate::config::options::{PATRONI_CA_FILE, PATRONI_CERT_FILE, PATRONI_KEY_FILE, PATRONI_URL};
use crate::config::origin::Written;
use crate::config::report::WarningKind;

/// Where Patroni listens by default.
pub(crate) const LOCAL_API: &str = "http://127.0.0.1:8008";

/// Resolves the connection settings for `dcs-type: patroni`, where Patroni's API takes the place of
/// the store. Returns `None` only if a problem was reported.
pub(super) fn resolve(reader: &mut Reader<'_>) -> Option<Access> {
    const NAME: &str = "dcs-endpoints";
    let variable = reader.vip_environment(NAME).map(Entry::from_value);
    let in_file = reader.files.iter().find_map(|file| file.setting(NAME));
    let texts = variable.as_ref().or(in_file).map(endpoint::split);
    let (mut texts, findings) = (texts.into_iter().flatten(), &mut reader.findings);
    let default = Written::default(LOCAL_API.to_owned());
    let first = texts.next().unwrap_or(default);
    for other in texts {
        findings.warning_at(NAME, &other.origin, WarningKind::OtherPatroni);
    }
    let url = endpoint::of_patroni(NAME, &first, findings);
    let endpoint = url.map(|url| url.with_value(Endpoint::Http(url.value.clone())));
    let mut access = Access::plain(endpoint::described(reader, NAME, endpoint));
    (access.tls, _) = tls::resolve(reader);
    (!access.endpoints.is_empty()).then_some(access)
}

/// Returns `patroni-url`, the base URL of the local Patroni's REST API, if it is set.
pub(in crate::config) fn url(reader: &mut Reader<'_>) -> Option<Url> {
    let written = reader.in_files(&PATRONI_URL)?;
    let url = endpoint::of_patroni(PATRONI_URL.name, &written, &mut reader.findings)?;
    reader.lines.add(PATRONI_URL.name, Some(&url));
    Some(url.value)
}

/// Returns the TLS settings for Patroni's API. The store's CA and client certificate are used
/// unless the `patroni-*-file` options override them.
pub(in crate::config) fn with_own_files(of_store: Tls, reader: &mut Reader<'_>) -> Tls {
    let ca = reader.in_files(&PATRONI_CA_FILE);
    let roots = ca.map(|file| tls::roots(reader, &(PATRONI_CA_FILE.name, file)));
    let files =
        [PATRONI_CERT_FILE, PATRONI_KEY_FILE].map(|option| (option.name, reader.in_files(&option)));
    let names = [PATRONI_CERT_FILE.name, PATRONI_KEY_FILE.name].map(str::to_owned);
    Tls {
        verify: of_store.verify,
        roots: roots.unwrap_or(of_store.roots),
        identity: tls::pair(reader, files, names).or(of_store.identity),
        server_name: None,
    }
}
