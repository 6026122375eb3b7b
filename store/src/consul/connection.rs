//! Driver: Consul as a daemon's [`Connection`].

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::session_record::PreviousSession;

use crate::connection::{BindingSettings, Connection, HostDrains, LockToConfirm, Published};
use crate::consul::backend::ConsulBackend;
use crate::consul::binding::ConsulGroup;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::consul::owner::SharedChecks;
use crate::consul::transport::Transport;
use crate::consul::{preread, token};
use crate::entries::HOST_DRAINS;
use crate::hub::{GroupClient, Hub};
use crate::owner::Guarded;

/// A daemon's connection to Consul: the client, and the request batching that its groups share.
#[derive(Clone)]
pub struct ConsulConnection {
    client: Client,
    hub: Hub<ConsulBackend>,
    owner_checks: Arc<SharedChecks>,
}

impl ConsulConnection {
    /// Returns a connection without groups. Sends nothing yet.
    pub fn new(client: Client) -> Self {
        Self {
            hub: Hub::new(ConsulBackend::new(client.clone())),
            owner_checks: SharedChecks::new(client.clone()),
            client,
        }
    }

    /// Returns the underlying client, for Consul-specific requests.
    pub const fn client(&self) -> &Client {
        &self.client
    }
}

impl Connection for ConsulConnection {
    const LOCKS_PER_CONFIRMATION: usize = preread::LOCKS;

    type Group = Guarded<GroupClient<ConsulBackend>>;
    type Access = Transport;

    fn bind(
        &self,
        settings: BindingSettings,
        published: Published,
        previous: &PreviousSession,
    ) -> Self::Group {
        let key = settings.key.clone();
        let binding = ConsulGroup::new(self.client.clone(), settings, published);
        Guarded::new(self.hub.enter(binding, previous), &key, &self.owner_checks)
    }

    async fn confirm_abandoned(&self, locks: &[LockToConfirm]) {
        preread::confirm(&self.client, locks).await;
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
