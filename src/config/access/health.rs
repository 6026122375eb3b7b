//! Pure: TLS for `health-url`. Nothing of the store's applies to it.

use vip_store::access::{Access, Tls};
use vip_store::renewal::Reread;

use super::super::describe::Lines;
use super::super::layers::ConfigLayers;
use super::super::options::{HEALTH_CA_FILE, HEALTH_SSL_VERIFY};
use super::super::probe::{Probe, ProbeTarget};
use super::super::report::Findings;
use super::super::resolver::{Reader, Resolver};
use super::{tls, warn_without_tls};

#[derive(Clone, Debug)]
pub struct HealthTls {
    pub(crate) tls: Tls,
    pub(crate) reread: Option<Reread<Tls>>,
}

impl Default for HealthTls {
    fn default() -> Self {
        let tls = Access::plain(Vec::new()).tls;
        Self { tls, reread: None }
    }
}

pub(in crate::config) fn resolve(
    layers: &ConfigLayers<'_>,
    probe: Option<&Probe>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> HealthTls {
    let mut health = HealthTls::default();
    let mut resolver = Resolver { layers, findings };
    let ca = resolver.text(&HEALTH_CA_FILE);
    if let Some(file) = ca {
        health.tls.roots = tls::file_roots(layers, HEALTH_CA_FILE.name, &file, findings, lines);
    }
    let verify = Reader::new(layers, findings, lines).get(&HEALTH_SSL_VERIFY);
    health.tls.verify = verify.unwrap_or(true);
    let mut parts = probe.iter().flat_map(|it| it.what.parts());
    if !parts.any(|it| matches!(it, ProbeTarget::Url(url) if url.scheme() == "https")) {
        let settings = [HEALTH_CA_FILE.name, HEALTH_SSL_VERIFY.name];
        warn_without_tls(&settings, "a health-url with https://", findings, lines);
    }
    health
}
