//! Driver: etcd as a daemon's [`Connection`].

use std::future::{Future, pending};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::session_record::PreviousSession;
use vip_core::sharing::OPERATIONS;

use super::client::Client;
use super::group::EtcdGroup;
use super::raft_leader::RaftLeader;
use super::seen::Keys;
use super::transport::Transport;
use crate::connection::{BindingSettings, Connection, HostDrains, LockToConfirm, Published};
use crate::entries::HOST_DRAINS;
use crate::hub::{GroupClient, Hub};
use crate::owner::Guarded;

/// A daemon's connection to etcd: the client, and the request batching that its groups share.
#[derive(Clone)]
pub struct EtcdConnection {
    pub(crate) client: Arc<Client>,
    hub: Hub<Client>,
    raft_leader: Arc<RaftLeader>,
}

impl EtcdConnection {
    /// Returns a connection without groups. Sends nothing yet.
    pub fn new(client: Client) -> Self {
        let hub = Hub::new(client.clone());
        let client = Arc::new(client);
        Self {
            client,
            hub,
            raft_leader: Arc::default(),
        }
    }
}

impl Connection for EtcdConnection {
    const LOCKS_PER_CONFIRMATION: usize = OPERATIONS;

    type Group = Guarded<GroupClient<Client>>;
    type Access = Transport;

    fn bind(
        &self,
        settings: BindingSettings,
        published: Published,
        previous: &PreviousSession,
    ) -> Self::Group {
        let key = settings.key.clone();
        let group = self
            .hub
            .enter(EtcdGroup::new(settings, published), previous);
        Guarded::new(group, &key, &self.client)
    }

    /// Does nothing on etcd, where each group reads its own lock when it starts.
    ///
    /// On Consul, this is an optimisation for startup. A host must wait one lock-delay before it
    /// takes a lock that was not cleanly released, and reading the locks early starts that wait
    /// sooner.
    async fn confirm_abandoned(&self, _: &[LockToConfirm]) {}

    async fn watch_host_drains(
        &self,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<HostDrains, Failure> {
        let drains = Keys::Below(HOST_DRAINS.to_owned());
        let found = self.client.watch(&drains, index, wait, timeout).await?;
        let hosts = found
            .keys
            .iter()
            .filter_map(|entry| entry.key.strip_prefix(HOST_DRAINS));
        Ok(HostDrains {
            hosts: hosts.map(str::to_owned).collect(),
            index: found.index,
        })
    }

    async fn store_leader(&self, timeout: Duration) -> Result<Option<IpAddr>, Failure> {
        self.raft_leader.find(&self.client, timeout).await
    }

    fn answered_from(&self) -> Option<SocketAddr> {
        self.client.answered_from()
    }

    fn replace_access(&self, access: Transport) {
        self.client.replace_transport(access);
        self.raft_leader.forget();
    }

    /// Never completes. etcd's password needs no polling: it is read at startup, at each reload,
    /// and after etcd has rejected it.
    fn follow_credentials(self) -> impl Future<Output = ()> + Send + 'static {
        pending()
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        Client::spawn(&self.client, Box::pin(work));
    }
}
