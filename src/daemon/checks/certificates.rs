//! Driver: checks the TLS certificates that the next connection to the store would use.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use tokio::task::spawn_blocking;
use tokio::time::Instant;
use vip_store::access::{Endpoint, StoreKind, Tls};
use vip_store::renewal::Reread;
use vip_store::tls::{Certificates, Server};
use vip_store::validity::Validity;

use crate::config::Config;
use crate::status::checks::{Certificate, Checks};
use crate::status::verdict::{Kind, State};
use crate::wording;

/// How long a server's certificate is cached. A certificate that is close to expiry is fetched
/// again at every check.
const REMEMBERED: Duration = Duration::from_secs(600);

/// The endpoints and TLS settings for connecting to the store, with a cache of the servers'
/// certificates.
#[derive(Clone)]
pub(crate) struct Reach {
    server: Server,
    pub(in crate::daemon) endpoints: Vec<Endpoint>,
    tls: Tls,
    reread: Option<Reread<Tls>>,
    shown: BTreeMap<String, Shown>,
}

/// The cached result of a TLS handshake with a server.
#[derive(Clone)]
struct Shown {
    at: Instant,
    server: Certificate,
    ca: Option<Validity>,
}

impl Reach {
    pub(crate) fn of(config: &Config) -> Self {
        let patroni = config
            .follow
            .as_ref()
            .filter(|follow| follow.params.source == vip_core::follow::Source::Patroni);
        let (server, tls, reread) = match (patroni, config.store) {
            (Some(follow), _) => (Server::Patroni, &follow.patroni_tls, &follow.reread_tls),
            (None, StoreKind::Consul) => (Server::Consul, &config.access.tls, &config.renewal.tls),
            (None, StoreKind::Etcd) => (Server::Etcd, &config.access.tls, &config.renewal.tls),
        };
        Self {
            server,
            endpoints: config.access.endpoints.clone(),
            tls: tls.clone(),
            reread: reread.clone(),
            shown: BTreeMap::new(),
        }
    }

    /// Checks the client, CA and server certificates. Returns them together with any problems, such
    /// as an approaching expiry.
    pub(crate) async fn check(&mut self, timeout: Duration) -> Checks {
        let (mut checks, now) = (Checks::default(), SystemTime::now());
        if !self.endpoints.iter().any(Endpoint::speaks_tls) {
            return checks;
        }
        // Check the files as they are on disk now. The store client rereads them when a connection
        // fails, so it would pick up a renewed certificate.
        if let Some(reread) = self.reread.clone()
            && let Ok(Ok(read)) = spawn_blocking(move || reread.0()).await
        {
            if self.tls.roots != read.roots {
                self.shown.clear();
            }
            (self.tls.roots, self.tls.identity) = (read.roots, read.identity);
        }
        self.shown.retain(|_, shown| {
            let ca = named("ca", shown.ca);
            let mut both = ca.iter().chain([&shown.server]);
            shown.at.elapsed() < REMEMBERED
                && both
                    .all(|certificate| certificate.expiry_warning(wording::store(), now).is_none())
        });
        for endpoint in self
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.speaks_tls() && self.tls.verify)
        {
            let Endpoint::Http(url) = endpoint else {
                continue;
            };
            let name = url.origin().ascii_serialization();
            if self.shown.contains_key(&name) {
                continue;
            }
            match self.check_server(endpoint, &name, timeout).await {
                Ok(Some(shown)) => drop(self.shown.insert(name, shown)),
                Ok(None) => checks
                    .unchecked
                    .push(format!("the certificate of {name}: no response")),
                Err(why) => checks.reasons.push(State::AtRisk.because(
                    Kind::Certificate,
                    format!("a new connection to {name} fails"),
                    why,
                )),
            }
        }
        let in_use = self.shown.values().filter_map(|shown| shown.ca).min();
        let ca = Validity::of_ca(&self.tls).map(|longest| in_use.unwrap_or(longest));
        let client = named("client", Validity::of_client(&self.tls));
        let files = client.into_iter().chain(named("ca", ca));
        let shown = self.shown.values().map(|shown| &shown.server);
        checks.of_servers = Vec::from_iter(
            shown
                .clone()
                .filter_map(|shown| shown.expiry_warning(wording::store(), now)),
        );
        checks.certificates = files.chain(shown.cloned()).collect();
        checks.reasons.extend(
            checks
                .certificates
                .iter()
                .filter_map(|certificate| certificate.expiry_warning(wording::store(), now)),
        );
        checks
    }

    async fn check_server(
        &self,
        endpoint: &Endpoint,
        name: &str,
        timeout: Duration,
    ) -> Result<Option<Shown>, String> {
        let (server, tls) = (self.server, self.tls.clone());
        let certificates = spawn_blocking(move || Certificates::new(server, &tls, None)).await;
        let certificates = certificates.map_err(|error| error.to_string())??;
        let validity = Validity::of_server(endpoint, &self.tls, &certificates, timeout).await?;
        Ok(named(name, validity).map(|server| Shown {
            at: Instant::now(),
            server,
            ca: Validity::of_ca_in_use(&certificates),
        }))
    }
}

fn named(name: &str, validity: Option<Validity>) -> Option<Certificate> {
    Some(Certificate {
        name: name.to_owned(),
        validity: validity?,
    })
}
