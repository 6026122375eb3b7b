//! Driver: finds Patroni's members, and which of them this host is.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all, join3};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use url::Url;
use vip_base::clock;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::time::Timestamp;
use vip_store::any::AnyAdmin;
use vip_store::explanation::Explanation;
use vip_store::follow::{Key, Reader};
use vip_store::patroni::documents::{self, Members, Settings};

use super::{Source, is_own};
use crate::config::LOCAL_API;
use crate::follow::cluster::{Cluster, Member};

/// The pauses between reads of Patroni's member list: the minimum, the usual one when reading from
/// the store, and the usual one when reading from Patroni's `/cluster` endpoint. The last is
/// longest because each such request makes Patroni query the store.
const MIN_PAUSE: Duration = Duration::from_millis(500);
const STORE_PAUSE: Duration = Duration::from_secs(5);
const CLUSTER_PAUSE: Duration = Duration::from_secs(30);

/// How long a daemon waits for `/cluster`. Giving up earlier and asking again would tie up another of Patroni's threads.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum number of Patroni members. A longer list is rejected.
const MAX_MEMBERS: usize = 64;

impl Source {
    /// Returns the initial cluster view, based only on the configuration.
    pub(crate) fn first_cluster(&self) -> Cluster {
        Cluster {
            name: self.store.as_ref().map(|_| self.value.clone()),
            own_api: self.own_api(&Cluster::default()),
            ..Cluster::default()
        }
    }

    /// Reads the cluster's state once, for a CLI command.
    pub(crate) async fn cluster(&self) -> Cluster {
        let (cluster, _) = watch::channel(Arc::new(self.first_cluster()));
        self.read_cluster(&cluster, self.timeout()).await;
        Cluster::clone(&cluster.borrow())
    }

    /// Keeps `cluster` up to date for as long as it is polled.
    pub(super) async fn follow_members(
        &self,
        cluster: &watch::Sender<Arc<Cluster>>,
        refresh: &Notify,
    ) {
        loop {
            let pause = self.read_cluster(cluster, CLUSTER_TIMEOUT).await;
            sleep(MIN_PAUSE).await;
            if !self.follow.is_for_replicas && cluster.borrow().has_us() {
                let _ = timeout(pause, refresh.notified()).await;
            } else {
                sleep(MIN_PAUSE).await;
            }
        }
    }

    /// Reads the cluster's state, and returns the delay until the next read. Partial results are
    /// published early, because `/cluster` may be slow.
    async fn read_cluster(
        &self,
        published: &watch::Sender<Arc<Cluster>>,
        request_timeout: Duration,
    ) -> Duration {
        let mut cluster = Cluster::clone(&published.borrow());
        let is_listed = match (&self.store, self.prefix()) {
            (Some(store), Some(prefix)) => self.list_in_store(store, prefix, &mut cluster).await,
            (_, _) => false,
        };
        cluster.is_settled |= self.store.is_some() && self.prefix().is_none();
        cluster.own_api = self.own_api(&cluster);
        if let Some(api) = &cluster.own_api {
            let own = self.query(Some(api), "/leader").await;
            // Also take the pause state from the API: Patroni's `config` key may be missing or
            // outdated.
            cluster.settings.pause |= own.as_ref().is_ok_and(|status| status.answer.is_paused);
            cluster.own = Some(own.map_err(|failure| Explanation::from(&failure)));
        }
        published.send_replace(Arc::new(cluster.clone()));
        let Some(api) = cluster.own_api.clone().filter(|_| !is_listed) else {
            return STORE_PAUSE;
        };
        let sent_at = clock::now();
        let listed = match cluster.own.clone() {
            Some(Err(why)) => Err(why),
            Some(Ok(_)) | None => self
                .api
                .cluster(&api, request_timeout)
                .await
                .map_err(|failure| Explanation::from(&failure)),
        };
        cluster.unlisted = listed.as_ref().err().cloned();
        if let Ok(listed) = listed {
            (cluster.leader, cluster.settings.pause) = (listed.leader, listed.is_paused);
            cluster.times = self
                .api
                .times(&api, self.timeout())
                .await
                .unwrap_or(cluster.times);
            self.record(listed.members, sent_at, &mut cluster).await;
        }
        if self.store.is_none() {
            cluster.name = own_name(&cluster, &api).or(cluster.name);
        }
        let pause = if cluster.unlisted.is_some() {
            STORE_PAUSE
        } else {
            CLUSTER_PAUSE
        };
        published.send_replace(Arc::new(cluster));
        pause
    }

    /// Lists the members from the store. Returns `false` if the store denies access.
    async fn list_in_store(&self, store: &AnyAdmin, prefix: &str, cluster: &mut Cluster) -> bool {
        let [members, failsafe, config] =
            ["members/", "failsafe", "config"].map(|suffix| format!("{prefix}/{suffix}"));
        // Always allow the longer timeout, since no lease depends on this request and a late
        // response is still useful.
        let (sent_at, timeout) = (clock::now(), self.follow.params.read_timeout(true));
        let (keys, failsafe, config) = join3(
            store.read_below(&members, timeout),
            store.read_key(&failsafe, timeout),
            store.read_key(&config, timeout),
        )
        .await;
        let value = |key: Result<Option<Key>, Failure>| {
            Ok::<_, Failure>(key?.map(|entry| entry.value).unwrap_or_default())
        };
        let (keys, failsafe, config) =
            match (|| Ok::<_, Failure>((keys?, value(failsafe)?, value(config)?)))() {
                Ok(all) => all,
                Err(failure) => {
                    let is_denied = failure.kind == FailureKind::Denied;
                    cluster.is_settled |= is_denied;
                    cluster.unlisted = Some(Explanation::from(&failure));
                    return !is_denied;
                }
            };
        // Keep the old settings if the `config` key is missing: `patronictl remove` deletes it
        // without ending a pause.
        if let Some(times) = documents::times(&config) {
            (cluster.settings, cluster.times) = (Settings::parse(&config), times);
        }
        // Patroni keeps a member list in its `failsafe` key. Use that list only while Patroni's
        // `failsafe_mode` is on. When the mode is turned off, the key is neither updated nor
        // deleted.
        let mut all = match cluster.settings.failsafe_mode {
            true => documents::failsafe(&failsafe),
            false => Members::new(),
        };
        for key in keys {
            let name = key.name.strip_prefix(&members).unwrap_or(&key.name);
            all.insert(
                documents::name(name.as_bytes()),
                documents::member(&key.value),
            );
        }
        cluster.unlisted = None;
        self.record(all, sent_at, cluster).await;
        true
    }

    async fn record(&self, members: Members, sent_at: Timestamp, cluster: &mut Cluster) {
        if members.len() > MAX_MEMBERS {
            cluster.unlisted = Some(format!("Patroni has more than {MAX_MEMBERS} members").into());
            // Clear the list, so that an incomplete one is not mistaken for the full membership.
            return cluster.members.clear();
        }
        let addresses = async |host: Option<&str>| match host {
            Some(host) => self.api.addresses(host, self.timeout()).await,
            None => Vec::new(),
        };
        let members =
            members
                .into_iter()
                .map(async |(name, documents::Member { api, database })| {
                    let of_api = addresses(api.as_ref().and_then(Url::host_str));
                    let (addresses, database) = join(of_api, addresses(database.as_deref())).await;
                    (
                        name,
                        Member {
                            api,
                            addresses,
                            database,
                        },
                    )
                });
        cluster.replace_members(join_all(members).await.into_iter().collect());
        (cluster.listed_at, cluster.is_settled) = (Some(sent_at), true);
    }

    pub(crate) fn own_api(&self, cluster: &Cluster) -> Option<Url> {
        let listed = cluster
            .members
            .get(&self.value)
            .filter(|member| is_here(member));
        let usual = || self.prefix().and(LOCAL_API.parse().ok());
        // If this host is missing from the member list, fall back on the last known URL of its
        // Patroni API. A member drops off the list while its Patroni cannot reach the store,
        // although the API may still work.
        let known = || listed.map_or(cluster.own_api.clone(), |member| member.api.clone());
        self.follow
            .patroni_url
            .clone()
            .or_else(known)
            .or_else(usual)
    }
}

/// Returns this host's member name. Patroni before 3.2 does not report it, so fall back to the
/// member with a local address and the same API port.
fn own_name(cluster: &Cluster, api: &Url) -> Option<String> {
    let has_port = |member: &Member| {
        member
            .api
            .as_ref()
            .is_some_and(|address| address.port() == api.port())
    };
    let found = cluster
        .members
        .iter()
        .find(|(_, member)| is_here(member) && has_port(member));
    cluster
        .own_status()?
        .name
        .clone()
        .or(found.map(|(name, _)| name.clone()))
}

fn is_here(member: &Member) -> bool {
    member.addresses.iter().any(is_own)
}
