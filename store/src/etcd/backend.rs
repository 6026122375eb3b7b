//! Driver: implements `Backend` for etcd, serving all groups of a process.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use tracing::debug;
use vip_base::lock::lock;
use vip_core::election::call::{Answer, Call, Change};

use super::changes::Transaction;
use super::client::Client;
use super::events::WATCH_WAIT;
use super::group::EtcdGroup;
use super::keys::Read;
use super::seen::Keys;
use crate::{Backend, Group, Outcome, entries};

impl Backend for Client {
    const NAME: &'static str = "etcd";

    type Group = EtcdGroup;

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        Self::spawn(self, work.boxed());
    }

    fn has_own_thread(&self) -> bool {
        Self::has_own_thread(self)
    }

    /// Subscribes to the group's keys in advance, so that the watch streams are opened once for all
    /// groups instead of being reopened for each.
    fn enter(&self, group: &EtcdGroup) {
        for keys in Keys::of_group(group.key()) {
            lock(self.events()).subscribe(&keys);
        }
    }

    fn leave(&self, group: &EtcdGroup) {
        for keys in Keys::of_group(group.key()) {
            lock(self.seen()).remove(&keys);
            lock(self.events()).forget(&keys);
        }
    }

    async fn read(&self, groups: &[Arc<EtcdGroup>], timeout: Duration) -> Vec<Outcome> {
        let locks = groups
            .iter()
            .map(|group| Keys::Lock(group.key().to_owned()));
        let found = self
            .read_each(&Vec::from_iter(locks), Read::Confirmation, timeout)
            .await;
        let found = groups.iter().zip(found);
        let reads = found.map(|(group, found)| Ok(Answer::Lock(found?.lock(group.key()))));
        reads.collect()
    }

    async fn change(
        &self,
        changes: &[(Arc<EtcdGroup>, Change)],
        timeout: Duration,
    ) -> Vec<Outcome> {
        let now = SystemTime::now();
        let changes = changes.iter();
        let changes = Vec::from_iter(
            changes.map(|(group, change)| Transaction::new(group.writer(change), change, now)),
        );
        let parts = Vec::from_iter(
            changes
                .iter()
                .flatten()
                .map(|change| (&*change.activity, &change.txn)),
        );
        let mut answers = self.transact_each(&parts, timeout).await.into_iter();
        let outcomes = changes.iter().filter_map(|change| match change {
            Ok(change) => Some(change.outcome(answers.next()?.map(|revision| revision.is_some()))),
            Err(failure) => Some(Err(failure.clone())),
        });
        outcomes.collect()
    }

    async fn call(&self, group: &EtcdGroup, call: Call, timeout: Duration) -> Outcome {
        group.call(self, call, timeout).await
    }

    fn watch<'a>(
        &'a self,
        group: &'a EtcdGroup,
        call: Call,
        timeout: Duration,
    ) -> impl Future<Output = Outcome> + Send + 'a {
        // Box the future, so that it does not enlarge the watch futures of groups that use Consul.
        watch(self, group, call, timeout).boxed()
    }
}

async fn watch(client: &Client, group: &EtcdGroup, call: Call, timeout: Duration) -> Outcome {
    let key = group.key();
    if let Call::WatchGroup { index } = call {
        let entries = Keys::Entries(key.to_owned());
        let found = client.watch(&entries, index, WATCH_WAIT, timeout).await?;
        let (read, ignored) = entries::read(key, found.index, found.into_entries());
        for entry in ignored {
            debug!(
                key,
                entry, "ignoring an invalid entry below the trigger key"
            );
        }
        return Ok(Answer::Group(read));
    }
    let (Call::Watch { index } | Call::WatchThroughLeader { index }) = call else {
        return group.call(client, call, timeout).await;
    };
    let lock = Keys::Lock(key.to_owned());
    let found = client.watch(&lock, index, WATCH_WAIT, timeout).await?;
    Ok(Answer::Lock(found.lock(key)))
}
