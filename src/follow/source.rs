//! Driver: finds out which member leads the Patroni cluster, by querying the store and Patroni's
//! REST API.

mod members;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use secrecy::SecretString;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use url::Url;
use vip_base::clock;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::follow::heartbeat::PeerId;
use vip_core::follow::patroni::Answer;
use vip_core::follow::{self, Seen};
use vip_store::any::AnyAdmin;
use vip_store::consul::WATCH_TIMEOUT;
use vip_store::follow::Reader;
use vip_store::patroni::Api;
use vip_store::patroni::documents::{self, Status};

use super::cluster::{Cluster, Member, NOT_IN_V3};
use crate::config::{Config, Follow};
use crate::peers::own::has_address;
use crate::status::verdict::Patroni;

/// The delay between two watch requests. After a failed request, `RETRY_PAUSE` applies instead.
const WATCH_PAUSE: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The clients and settings for finding out who Patroni's leader is. A reload replaces this value.
pub(crate) struct Source {
    /// The store's client; `None` if only Patroni's API is queried.
    store: Option<AnyAdmin>,
    api: Api,
    follow: Follow,
    key: String,
    value: String,
}

/// The parameters for one lookup of Patroni's leader, taken from the daemon's current state.
#[derive(Default)]
pub(super) struct Reading {
    /// The members to skip for a replica VIP, because their daemons would not take it.
    pub(super) unable: Vec<String>,
    pub(super) has_fence: bool,
    /// Whether a stale read is enough, instead of one confirmed by the store's quorum.
    pub(super) allows_stale_read: bool,
}

impl Source {
    /// Creates the clients without connecting. Returns `None` unless in Patroni mode. May block.
    pub(crate) fn of(config: &Config, store: AnyAdmin) -> Option<Self> {
        let (follow, group) = (config.follow.clone()?, config.groups.first()?);
        Some(Self {
            store: (follow.params.source == follow::Source::Key).then_some(store),
            api: Api::new(&follow.patroni_tls, follow.reread_tls.clone()),
            follow,
            key: group.trigger_key.clone(),
            value: group.trigger_value.clone(),
        })
    }

    pub(crate) const fn settings(&self) -> &Follow {
        &self.follow
    }

    pub(crate) const fn store(&self) -> Option<&AnyAdmin> {
        self.store.as_ref()
    }

    /// Queries each member's Patroni API to find out whether that member is eligible for the VIP.
    pub(crate) async fn check_members(&self, cluster: &Cluster) -> Patroni {
        let is_for_replicas = self.follow.is_for_replicas;
        let (path, wanted) = if is_for_replicas {
            (&*self.key, &*self.value)
        } else {
            ("/health", "200")
        };
        let members = cluster.members.iter().map(|member| async move {
            let status = match Some(member.0) == cluster.name.as_ref() {
                true => self.query(cluster.own_api.as_ref(), path).await,
                false => self.query_member(cluster, member, path).await,
            };
            (
                member.0.clone(),
                status
                    .map(|status| status.answer.status.to_string() == wanted)
                    .map_err(|failure| failure.message),
            )
        });
        Patroni {
            name: cluster.name.clone().unwrap_or_default(),
            is_paused: cluster.settings.pause,
            is_for_replicas,
            members: join_all(members).await.into_iter().collect(),
            failover: cluster.times.failover + self.follow.params.lock_delay,
            ..Patroni::default()
        }
    }

    /// Returns whether there is a way to get Patroni's member list. There is none if we watch a
    /// store key other than Patroni's leader key and have no Patroni URL.
    pub(crate) fn has_members(&self) -> bool {
        self.store.is_none() || self.prefix().is_some() || self.follow.patroni_url.is_some()
    }

    pub(super) const fn secret(&self) -> Option<&SecretString> {
        self.follow.secret.as_ref()
    }

    /// Reads who leads.
    pub(crate) async fn read(&self, cluster: &Cluster) -> Result<Seen, Failure> {
        self.read_as(cluster, &Reading::default()).await
    }

    pub(super) async fn read_as(&self, cluster: &Cluster, how: &Reading) -> Result<Seen, Failure> {
        let Some(store) = &self.store else {
            self.check_endpoint().await?;
            let own = self.query(cluster.own_api.as_ref(), &self.key).await?;
            return match self.follow.is_for_replicas {
                true => self.first_that_matches(cluster, &own, &how.unable).await,
                false => own.answer.seen().ok_or_else(|| self.unclear(&own.answer)),
            };
        };
        let timeout = self.follow.params.read_timeout(how.has_fence);
        let key = match how.allows_stale_read {
            true => store.read_key(&self.key, timeout).await?,
            false => store.confirm_key(&self.key, timeout).await?,
        };
        match (
            key.filter(|key| !key.value.is_empty()),
            cluster.other_name(),
        ) {
            (None, _) => Ok(Seen::Vacant),
            (Some(key), _) if key.value != self.value.as_bytes() => {
                Ok(Seen::Other(Some(documents::name(&key.value))))
            }
            (Some(key), None) => {
                // Patroni's leader key contains the member name in our config. But the config may
                // have been copied from another host, so check that this member's IP address is
                // ours. The check is needed only while the local Patroni is down. A running Patroni
                // that is not the leader responds with HTTP 503, which already keeps this host from
                // taking the VIP.
                let member = cluster
                    .members
                    .get(&self.value)
                    .filter(|_| cluster.own_status().is_none());
                match member.and_then(|member| elsewhere(&member.addresses)) {
                    None => Ok(Seen::Own { index: key.index }),
                    Some(address) => Err(refused(format!(
                        "trigger-value is {}, but that member is at {address}, which is not this \
                         host; set trigger-value to this host's member name, or set patroni-url \
                         to this host's Patroni",
                        self.value
                    ))),
                }
            }
            (Some(_), Some(name)) => Err(refused(format!(
                "trigger-value is {}, but this host's Patroni is called {name}; set trigger-value \
                 to that name",
                self.value
            ))),
        }
    }

    /// Reads the current leader, and returns an error message if there is none or the read fails.
    pub(crate) async fn check_leader(&self, cluster: &Cluster) -> Result<(), String> {
        match self
            .read(cluster)
            .await
            .map_err(|failure| failure.message)?
        {
            Seen::Own { .. } | Seen::Other(_) => Ok(()),
            Seen::Vacant if cluster.is_elsewhere() => Err(NOT_IN_V3.to_owned()),
            Seen::Vacant => Err(
                "the leader key is missing; check trigger-key, and that Patroni runs".to_owned(),
            ),
            Seen::Unlocked { .. } => Err("this host's Patroni reports no leader".to_owned()),
        }
    }

    /// Fails if `dcs-endpoints` names another host's Patroni. Hosts that query the same Patroni
    /// would all take the VIP when it leads.
    async fn check_endpoint(&self) -> Result<(), Failure> {
        let endpoint = self
            .follow
            .patroni_url
            .as_ref()
            .filter(|_| self.follow.is_endpoint);
        let Some(host) = endpoint.and_then(Url::host_str) else {
            return Ok(());
        };
        elsewhere(&self.api.addresses(host, self.timeout()).await).map_or(Ok(()), |address| {
            Err(refused(format!(
                "dcs-endpoints points to the Patroni at {address}, which is not this host; use \
                 this host's Patroni. If that is this host's Patroni (in a container, for \
                 example), set patroni-url to its URL under `vip-elector:`"
            )))
        })
    }

    /// Asks this host's Patroni whether it leads, and whether its failsafe mode is active.
    pub(super) async fn query_own(&self, cluster: &Cluster) -> Option<(Answer, bool)> {
        let api = cluster
            .own_api
            .as_ref()
            .filter(|_| !self.follow.is_for_replicas);
        let (status, is_failsafe) = self.query_with_failsafe(api, "/leader").await.ok()?;
        Some((status.answer, is_failsafe))
    }

    /// Asks another member's Patroni whether it leads.
    pub(super) async fn query_other(&self, cluster: &Cluster, id: PeerId) -> Option<Answer> {
        let member = cluster.find(id).filter(|_| !self.follow.is_for_replicas)?;
        Some(
            self.query_member(cluster, member, "/leader")
                .await
                .ok()?
                .answer,
        )
    }

    /// Chooses the member that should have a replica VIP. In name order, it is the first whose
    /// Patroni REST API responds with the HTTP status code configured in `trigger-value`.
    async fn first_that_matches(
        &self,
        cluster: &Cluster,
        own: &Status,
        unable: &[String],
    ) -> Result<Seen, Failure> {
        let matches = |status: &Status| status.answer.status.to_string() == self.value;
        if !matches(own) {
            return Ok(Seen::Other(None));
        }
        // A partitioned replica still reports itself as a replica. Only a recent member list from
        // the store shows that it is still part of the cluster.
        let is_recent = |at| clock::now().since(at) < self.follow.params.lock_delay / 2;
        if !cluster.has_us() || !cluster.listed_at.is_some_and(is_recent) {
            return Err(unavailable(
                "Patroni has not listed this host as a member recently; check \
                that Patroni can reach its store"
                    .to_owned(),
            ));
        }
        let earlier = || {
            cluster
                .others()
                .filter(|(name, _)| Some(*name) < cluster.name.as_ref() && !unable.contains(name))
        };
        let answers =
            join_all(earlier().map(|member| self.query_member(cluster, member, &self.key))).await;
        let mut silent = None;
        for ((name, _), answer) in earlier().zip(answers) {
            match answer {
                Ok(status) if matches(&status) => return Ok(Seen::Other(Some(name.clone()))),
                Ok(_) => {}
                Err(failure) => silent = Some(failure),
            }
        }
        silent.map_or(
            Ok(Seen::Own {
                index: own.answer.run,
            }),
            Err,
        )
    }

    /// Queries a member's Patroni API. Fails if the response has another member's name or another
    /// scope.
    pub(super) async fn query_member(
        &self,
        cluster: &Cluster,
        (name, member): (&String, &Member),
        path: &str,
    ) -> Result<Status, Failure> {
        let status = self.query(member.api.as_ref(), path).await?;
        let is_same_scope = cluster
            .own_status()
            .is_none_or(|own| own.scope == status.scope);
        match is_same_scope && status.name.as_ref().is_none_or(|reported| reported == name) {
            true => Ok(status),
            false => Err(unavailable(format!(
                "a different Patroni responds at the API address of {name}; check that member's \
                 restapi.connect_address"
            ))),
        }
    }

    async fn query(&self, api: Option<&Url>, path: &str) -> Result<Status, Failure> {
        Ok(self.query_with_failsafe(api, path).await?.0)
    }

    async fn query_with_failsafe(
        &self,
        api: Option<&Url>,
        path: &str,
    ) -> Result<(Status, bool), Failure> {
        let api = api.ok_or_else(|| {
            unavailable("the address of Patroni's API is unknown; set patroni-url".to_owned())
        })?;
        let (status, is_failsafe) = self.api.status(api, path, self.timeout()).await?;
        let is_in = |prefix| format!("/{prefix}/").contains(&format!("/{}/", status.scope));
        match self.prefix().is_none_or(is_in) {
            true => Ok((status, is_failsafe)),
            false => Err(unavailable(format!(
                "the Patroni at {api} has the scope {}, which does not match trigger-key; fix \
                 trigger-key, or set patroni-url",
                status.scope
            ))),
        }
    }

    fn unclear(&self, answer: &Answer) -> Failure {
        unavailable(match answer.confirms_leader() {
            true => {
                "Patroni is paused and has no leader, so every primary reports itself as the leader"
                    .to_owned()
            }
            false => format!(
                "Patroni responded to {} with HTTP {}; check trigger-key",
                self.key, answer.status
            ),
        })
    }

    /// Returns the key prefix of Patroni's cluster, if the trigger key is its `leader` key.
    fn prefix(&self) -> Option<&str> {
        self.store.as_ref().and(self.key.strip_suffix("/leader"))
    }

    fn timeout(&self) -> Duration {
        self.follow.params.timeout()
    }

    /// Calls `changed` whenever the key may have changed, for as long as it is polled.
    async fn watch(&self, changed: impl Fn()) {
        let Some(store) = &self.store else {
            return std::future::pending().await;
        };
        let watching = async {
            let mut index = 0;
            loop {
                let next = store
                    .watch_key(&self.key, index, WATCH_TIMEOUT)
                    .await
                    .unwrap_or_default();
                if std::mem::replace(&mut index, next) != next && next != 0 {
                    changed();
                }
                sleep(if next == 0 { RETRY_PAUSE } else { WATCH_PAUSE }).await;
            }
        };
        join(watching, store.follow_token_file()).await.1
    }
}

/// Watches Patroni's leader key and keeps `cluster` up to date. Never returns.
///
/// Notifies `hint` whenever the key may have changed. The caller can notify `refresh` to have the
/// member list reread ahead of schedule. After a reload, continues with the new `Source`.
pub(crate) async fn keep_looking(
    mut sources: watch::Receiver<Arc<Source>>,
    cluster: watch::Sender<Arc<Cluster>>,
    hint: Arc<Notify>,
    refresh: Arc<Notify>,
) {
    loop {
        let source = Arc::clone(&sources.borrow_and_update());
        tokio::select! {
            () = source.watch(|| hint.notify_one()) => {}
            () = source.follow_members(&cluster, &refresh) => {}
            Ok(()) = sources.changed() => {}
        }
    }
}

/// Returns the first of `addresses` if none of them belongs to this host.
fn elsewhere(addresses: &[IpAddr]) -> Option<&IpAddr> {
    addresses.first().filter(|_| !addresses.iter().any(is_own))
}

/// Returns whether `address` belongs to this host. All loopback addresses do, because Debian maps
/// the hostname to 127.0.1.1, which no interface has.
fn is_own(address: &IpAddr) -> bool {
    address.is_loopback() || address.is_unspecified() || has_address(*address)
}

fn refused(message: String) -> Failure {
    Failure::new(FailureKind::Refused, message)
}

fn unavailable(message: String) -> Failure {
    Failure::new(FailureKind::Unavailable, message)
}
