//! Pure: the TLS settings for `health-url`, which are independent of the store's TLS settings.

use std::hash::{Hash, Hasher};

use vip_store::access::{Access, Tls};
use vip_store::renewal::Reread;

use super::{tls, warn_without_tls};
use crate::config::layers::Reader;
use crate::config::options::{HEALTH_CA_FILE, HEALTH_SSL_VERIFY};
use crate::config::origin::Origin;
use crate::config::probe::{Probe, ProbeTarget};

/// The TLS settings of a group's `health-url`.
#[derive(Clone, Debug)]
pub struct HealthTls {
    pub(crate) tls: Tls,
    /// The path in `health-ca-file`, and where that option is set.
    pub(super) ca_file: Option<(String, Origin)>,
    pub(crate) reread: Option<Reread<Tls>>,
}

impl Default for HealthTls {
    fn default() -> Self {
        let tls = Access::plain(Vec::new()).tls;
        Self {
            tls,
            ca_file: None,
            reread: None,
        }
    }
}

impl HealthTls {
    /// Returns what decides which certificates are trusted, now and after the file is renewed.
    fn trust(&self) -> impl Hash + Eq {
        let path = self.ca_file.as_ref().map(|(path, _)| path);
        (self.tls.verify, &self.tls.roots, path)
    }
}

impl PartialEq for HealthTls {
    fn eq(&self, other: &Self) -> bool {
        self.trust() == other.trust()
    }
}

impl Eq for HealthTls {}

impl Hash for HealthTls {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.trust().hash(state);
    }
}

pub(in crate::config) fn resolve(reader: &mut Reader<'_>, probe: Option<&Probe>) -> HealthTls {
    let mut health = HealthTls::default();
    if let Some(file) = reader.text(&HEALTH_CA_FILE) {
        health.ca_file = Some((file.value.clone(), file.origin.clone()));
        health.tls.roots = tls::roots(reader, &(HEALTH_CA_FILE.name, file));
    }
    health.tls.verify = reader.get(&HEALTH_SSL_VERIFY).unwrap_or(true);
    let mut parts = probe.iter().flat_map(|probe| probe.what.parts());
    if !parts.any(|part| matches!(part, ProbeTarget::Url(url) if url.scheme() == "https")) {
        let settings = [HEALTH_CA_FILE.name, HEALTH_SSL_VERIFY.name];
        warn_without_tls(reader, &settings, "a health-url with https://");
    }
    health
}
