//! Driver: looks at the certificates that the next connection to the store would use.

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
use crate::status::verdict::{State, code};

/// For how long a server is not asked again, unless its certificate is near its end.
const REMEMBERED: Duration = Duration::from_secs(600);

/// How a configuration reaches its store.
#[derive(Clone)]
pub(crate) struct Reach {
    server: Server,
    pub(super) endpoints: Vec<Endpoint>,
    tls: Tls,
    reread: Option<Reread<Tls>>,
    shown: BTreeMap<String, (Instant, Certificate)>,
}

impl Reach {
    pub(crate) fn of(config: &Config) -> Self {
        let patroni = config
            .follow
            .as_ref()
            .filter(|it| it.terms.source == vip_core::follow::Source::Patroni);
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

    /// Returns the certificates, with the reasons that follow from them.
    pub(crate) async fn check(&mut self, timeout: Duration) -> Checks {
        let (mut checks, now) = (Checks::default(), SystemTime::now());
        if !self.endpoints.iter().any(Endpoint::speaks_tls) {
            return checks;
        }
        // The files are read again when a connection fails, so one that has been renewed is as good as in use.
        if let Some(reread) = self.reread.clone()
            && let Ok(Ok(read)) = spawn_blocking(move || reread.0()).await
        {
            (self.tls.roots, self.tls.identity) = (read.roots, read.identity);
        }
        let files = [
            ("client", Validity::of_client(&self.tls)),
            ("ca", Validity::of_ca(&self.tls)),
        ];
        let files = files.into_iter().filter_map(|(name, it)| {
            Some(Certificate {
                name: name.to_owned(),
                validity: it?,
            })
        });
        self.shown
            .retain(|_, (at, it)| at.elapsed() < REMEMBERED && it.judge(now).is_none());
        for endpoint in self
            .endpoints
            .iter()
            .filter(|it| it.speaks_tls() && self.tls.verify)
        {
            let Endpoint::Http(url) = endpoint else {
                continue;
            };
            let name = url.origin().ascii_serialization();
            if self.shown.contains_key(&name) {
                continue;
            }
            match self.ask(endpoint, timeout).await {
                Ok(Some(validity)) => drop(self.shown.insert(
                    name.clone(),
                    (Instant::now(), Certificate { name, validity }),
                )),
                Ok(None) => checks
                    .unchecked
                    .push(format!("the certificate of {name}: no answer")),
                Err(why) => checks.reasons.push(State::AtRisk.because(
                    code::CERTIFICATE,
                    format!("a new connection to {name} fails"),
                    why,
                )),
            }
        }
        let shown = self.shown.values().map(|(_, certificate)| certificate);
        checks.of_servers = Vec::from_iter(shown.clone().filter_map(|shown| shown.judge(now)));
        checks.certificates = files.chain(shown.cloned()).collect();
        checks
            .reasons
            .extend(checks.certificates.iter().filter_map(|it| it.judge(now)));
        checks
    }

    async fn ask(
        &self,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> Result<Option<Validity>, String> {
        let (server, tls) = (self.server, self.tls.clone());
        let certificates = spawn_blocking(move || Certificates::new(server, &tls, None)).await;
        Validity::of_server(
            endpoint,
            &self.tls,
            &certificates.map_err(|it| it.to_string())??,
            timeout,
        )
        .await
    }
}
