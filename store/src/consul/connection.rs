//! Driver: Consul as a daemon's [`Connection`].

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use vip_core::election::call::Failure;
use vip_core::election::note::PreviousSession;

use crate::Store;
use crate::connection::{
    BindingSettings, Connection, GuardedStore, HostDrains, ProvenLock, Published,
};
use crate::consul::backend::ConsulBackend;
use crate::consul::binding::ConsulGroup;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::consul::owner::{Guarded, SharedLooks};
use crate::consul::service::Instance;
use crate::consul::transport::Transport;
use crate::consul::{LIVENESS_SERVICE, head_start, token};
use crate::entries::HOST_DRAINS;
use crate::hub::{GroupClient, Hub};
use crate::reason::{HostReason, ListedHosts};

/// A client, and the requests that the groups of a process share through it.
#[derive(Clone)]
pub struct ConsulConnection {
    client: Client,
    hub: Hub<ConsulBackend>,
    owner_looks: Arc<SharedLooks>,
}

impl ConsulConnection {
    /// Returns a connection without groups. Sends nothing yet.
    pub fn new(client: Client) -> Self {
        Self {
            hub: Hub::new(ConsulBackend::new(client.clone())),
            owner_looks: SharedLooks::new(client.clone()),
            client,
        }
    }

    /// Returns the client, for what only Consul has.
    pub const fn client(&self) -> &Client {
        &self.client
    }
}

impl Connection for ConsulConnection {
    const LOCKS_PER_PROOF: usize = head_start::LOCKS;

    type Group = Guarded<GroupClient<ConsulBackend>>;
    type Access = Transport;

    fn bind(
        &self,
        settings: BindingSettings,
        published: Published,
        previous: &PreviousSession,
    ) -> Self::Group {
        let key = settings.key.clone();
        let binding = ConsulGroup::new(self.client.clone(), settings)
            .with_reason_source(published.reason)
            .with_since_source(published.since)
            .with_addresses(published.addresses)
            .with_vips(published.vips);
        Guarded::new(self.hub.enter(binding, previous), &key, &self.owner_looks)
    }

    async fn prove_abandoned(&self, locks: &[ProvenLock]) {
        head_start::prove(&self.client, locks).await;
    }

    async fn watch_host_drains(
        &self,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<HostDrains, Failure> {
        let read = self
            .client
            .watch_prefix(HOST_DRAINS, index, wait, Consistency::Default, timeout)
            .await?;
        let entries = read.entries.iter();
        let hosts = entries.filter_map(|(key, _)| key.strip_prefix(HOST_DRAINS));
        Ok(HostDrains {
            hosts: hosts.map(str::to_owned).collect(),
            index: read.index,
        })
    }

    async fn list_hosts(&self, timeout: Duration) -> Result<ListedHosts, Failure> {
        let instances = self.client.instances(LIVENESS_SERVICE, timeout).await?;
        Ok(ListedHosts {
            records: instances.len(),
            words: instances.into_iter().filter_map(word).collect(),
        })
    }

    async fn request_switchover(
        &self,
        key: &str,
        to: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let asked = self.client.ask_for_switchover(key, Some(to), timeout);
        asked.await.map(drop)
    }

    async fn store_leader(&self, timeout: Duration) -> Result<Option<IpAddr>, Failure> {
        let leader = self.client.raft_leader(timeout).await?;
        let leader = leader.and_then(|leader| leader.parse::<SocketAddr>().ok());
        Ok(leader.map(|leader| leader.ip()))
    }

    fn answered_from(&self) -> Option<SocketAddr> {
        self.client.answered_from()
    }

    fn replace_access(&self, access: Transport) {
        self.client.replace_transport(access);
    }

    fn follow_credentials(self) -> impl Future<Output = ()> + Send + 'static {
        token::follow(self.client)
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.client.spawn(work);
    }
}

impl<S: Store> GuardedStore for Guarded<S> {
    fn until_foreign(&self) -> BoxFuture<'static, String> {
        Self::until_foreign(self).boxed()
    }
}

fn word(instance: Instance) -> Option<HostReason> {
    let (group, host) = place(&instance.id)?;
    Some(HostReason {
        host: host.to_owned(),
        group: group.to_owned(),
        is_alive: instance.alive,
        why: instance.not_leading.map(|said| said.why),
    })
}

/// Returns the group and the host that the id of a service names.
fn place(id: &str) -> Option<(&str, &str)> {
    let rest = id.strip_prefix(LIVENESS_SERVICE)?.strip_prefix('/')?;
    let (group, host) = rest.rsplit_once('/')?;
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let numbered = group.rsplit_once('#').filter(|(_, end)| is_number(end));
    Some((numbered.map_or(group, |(group, _)| group), host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_names_its_group_and_its_host() {
        assert_eq!(place("vip-elector/a/b/web1"), Some(("a/b", "web1")));
        assert_eq!(place("vip-elector/a/b#2/web1"), Some(("a/b", "web1")));
        assert_eq!(place("vip-elector/a#b/web1"), Some(("a#b", "web1")));
        assert_eq!(place("postgres"), None);
    }
}
