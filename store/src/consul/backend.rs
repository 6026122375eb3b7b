//! Driver: implements `Backend` for Consul, serving all groups of a process.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change};

use crate::consul::binding::{ConsulGroup, change};
use crate::consul::client::Client;
use crate::consul::watches::PrefixWatches;
use crate::{Backend, Group, Outcome};

/// The Consul client and the key watches that all groups of a process share.
#[derive(Clone)]
pub struct ConsulBackend {
    client: Client,
    watches: Arc<PrefixWatches>,
}

impl ConsulBackend {
    /// Returns a backend without groups.
    pub fn new(client: Client) -> Self {
        Self {
            watches: Arc::new(PrefixWatches::new(client.clone())),
            client,
        }
    }
}

impl Backend for ConsulBackend {
    const NAME: &'static str = "consul";

    type Group = ConsulGroup;

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.client.spawn(work);
    }

    fn has_own_thread(&self) -> bool {
        self.client.has_own_thread()
    }

    fn enter(&self, group: &ConsulGroup) {
        self.watches.enter(group.key());
    }

    fn leave(&self, group: &ConsulGroup) {
        self.watches.depart(group.key());
    }

    async fn read(&self, groups: &[Arc<ConsulGroup>], timeout: Duration) -> Vec<Outcome> {
        if let [group] = groups {
            return vec![group.call(Call::Read, timeout).await];
        }
        let keys: Vec<&str> = groups.iter().map(|group| group.key()).collect();
        let found = match self.client.read_together(&keys, timeout).await {
            Ok(found) => found,
            Err(failure) => return groups.iter().map(|_| Err(failure.clone())).collect(),
        };
        let mut results = Vec::new();
        for (group, shown) in groups.iter().zip(found) {
            results.push(match shown.into_read() {
                Ok(Some(read)) => Ok(Answer::Lock(read.lock(group.key()))),
                Err(failure) => Err(failure),
                Ok(None) => group.call(Call::Read, timeout).await,
            });
        }
        results
    }

    async fn change(
        &self,
        changes: &[(Arc<ConsulGroup>, Change)],
        timeout: Duration,
    ) -> Vec<Outcome> {
        let changes: Vec<(&ConsulGroup, &Change)> = changes
            .iter()
            .map(|(group, change)| (&**group, change))
            .collect();
        change::execute(&self.client, &changes, timeout).await
    }

    async fn call(&self, group: &ConsulGroup, call: Call, timeout: Duration) -> Outcome {
        group.call(call, timeout).await
    }

    fn watch<'a>(
        &'a self,
        group: &'a ConsulGroup,
        call: Call,
        timeout: Duration,
    ) -> impl Future<Output = Outcome> + Send + 'a {
        self.watches.watch(group, call, timeout)
    }
}
