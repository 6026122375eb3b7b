//! Driver: reads and writes the leader histories of many groups in batches, in Consul or etcd.

use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::sharing::OPERATIONS;

use super::AnyAdmin;
use crate::admin::Attribution;
use crate::entries::{drain_key, host_drain_key, requester_key};
use crate::etcd::lock::index_at;
use crate::follow::Key;
use crate::history::{Event, History, PauseEvent, Requesters, key};

const TIMEOUT: Duration = Duration::from_secs(3);

/// How often a pause is written to a history that hosts keep changing at the same time.
const PAUSE_ATTEMPTS: usize = 5;

impl AnyAdmin {
    /// Returns the history of each group: empty if its history key is missing, and `None` if the
    /// key's content cannot be parsed.
    pub async fn read_histories(&self, groups: &[&str]) -> Vec<Result<Option<History>, Failure>> {
        let parse = |found: Option<Key>| {
            found.map_or(Some(History::default()), |key| History::parse(&key.value))
        };
        let mut all = Vec::new();
        for some in groups.chunks(OPERATIONS) {
            let keys = some.iter().map(|group| key(group)).collect();
            let found = self.look_up(keys).await;
            all.extend(found.into_iter().map(|found| found.map(parse)));
            // Do not wait for an unreachable store once for each batch.
            if let Some(Err(failure)) = all.last().cloned()
                && !failure.is_final()
            {
                all.resize(groups.len(), Err(failure));
                break;
            }
        }
        all
    }

    /// Adds events, such as becoming the leader, to the leader histories of up to [`OPERATIONS`]
    /// groups.
    ///
    /// Each item of `updates` is `(group name, host name, events)`. `groups` is the total number of
    /// groups in this process; the more there are, the shorter each history is kept.
    ///
    /// Returns the updated history for each item. An item fails with `Changed` if another host
    /// wrote that history at the same time.
    pub async fn add_to_histories(
        &self,
        updates: &[(&str, &str, &[Event])],
        groups: usize,
    ) -> Vec<Result<History, Failure>> {
        let mut drainers = self.drainers(updates).await.into_iter();
        let mut switchovers = self.switchover_requesters(updates).await.into_iter();
        let found = self
            .look_up(updates.iter().map(|(group, ..)| key(group)).collect())
            .await;
        let (mut results, mut places, mut writes) = (Vec::new(), Vec::new(), Vec::new());
        for (position, (&(group, host, events), found)) in updates.iter().zip(found).enumerate() {
            let requesters = Requesters {
                drain: drainers.next().flatten(),
                switchover: switchovers.next().flatten(),
            };
            results.push(found.map(|found| {
                let before = found
                    .as_ref()
                    .and_then(|entry| History::parse(&entry.value))
                    .unwrap_or_default();
                let mut history = before.clone();
                history.add(host, events, &requesters);
                if history != before {
                    let (value, index) = (
                        history.to_bytes(groups),
                        found.map_or(0, |entry| entry.index),
                    );
                    places.push(position);
                    writes.push((
                        group,
                        Key {
                            name: key(group),
                            value,
                            index,
                        },
                    ));
                }
                history
            }));
        }
        let written = match self {
            Self::Consul(client) => client.replace_histories(&writes, TIMEOUT).await,
            Self::Etcd(client) => client.replace_histories(&writes, TIMEOUT).await,
        };
        for (position, written) in places.into_iter().zip(written) {
            if let Err(failure) = written {
                results[position] = Err(failure);
            }
        }
        results
    }

    /// Adds `event` to the history of each group in `affected`. `groups` is as in
    /// [`add_to_histories`](Self::add_to_histories).
    ///
    /// # Errors
    ///
    /// Returns the first failure. Some of the histories may have been written.
    pub async fn record_pause(
        &self,
        affected: &[&str],
        event: PauseEvent,
        groups: usize,
    ) -> Result<(), Failure> {
        let events = [Event::Pause(event)];
        for some in affected.chunks(OPERATIONS) {
            let updates = Vec::from_iter(some.iter().map(|group| (*group, "", &events[..])));
            for attempt in 1..=PAUSE_ATTEMPTS {
                // A history that already has the event is not written again.
                let results = self.add_to_histories(&updates, groups).await;
                match results.into_iter().find_map(Result::err) {
                    None => break,
                    Some(failure)
                        if failure.kind == FailureKind::Changed && attempt < PAUSE_ATTEMPTS => {}
                    Some(failure) => return Err(failure),
                }
            }
        }
        Ok(())
    }

    /// Looks up which user drained each host, so that the history can name that user.
    ///
    /// Each item of `updates` is a group, a host, and the events to record for them. The result has
    /// one user name per item, or `None` where no user is known. It is empty if none of the items
    /// has a `Drained` event.
    async fn drainers(&self, updates: &[(&str, &str, &[Event])]) -> Vec<Option<String>> {
        let Some((_, drained, _)) = updates
            .iter()
            .find(|(.., events)| events.contains(&Event::Drained))
        else {
            return Vec::new();
        };
        let by = |found: Result<Option<Key>, Failure>| author(&found.ok()??);
        let everywhere = self
            .look_up(vec![host_drain_key(drained)])
            .await
            .pop()
            .and_then(by);
        let keys = updates
            .iter()
            .map(|(group, host, _)| drain_key(group, host))
            .collect();
        let each = self.look_up(keys).await.into_iter().zip(updates);
        each.map(|(found, (_, host, _))| {
            by(found).or(everywhere.clone().filter(|_| host == drained))
        })
        .collect()
    }

    /// Returns the index and the author of each group's last switchover request. Returns an empty
    /// list if no event is a switchover.
    async fn switchover_requesters(
        &self,
        updates: &[(&str, &str, &[Event])],
    ) -> Vec<Option<(u64, String)>> {
        let mut events = updates.iter().flat_map(|(.., events)| *events);
        if !events.any(|event| matches!(event, Event::Switchover(_))) {
            return Vec::new();
        }
        let keys = updates.iter().map(|(group, ..)| requester_key(group));
        let requester = |found: Result<Option<Key>, Failure>| {
            let key = found.ok()??;
            let index = match self {
                Self::Consul(_) => key.index,
                Self::Etcd(_) => index_at(key.index),
            };
            Some((index, author(&key)?))
        };
        let found = self.look_up(keys.collect()).await;
        found.into_iter().map(requester).collect()
    }

    async fn look_up(&self, keys: Vec<String>) -> Vec<Result<Option<Key>, Failure>> {
        match self {
            Self::Consul(client) => client.read_keys(&keys, TIMEOUT).await,
            Self::Etcd(client) => client.read_keys(&keys, TIMEOUT).await,
        }
    }
}

/// Returns the user who requested a drain or a switchover. `key` is the key that records this, as
/// an [`Attribution`] in JSON.
fn author(key: &Key) -> Option<String> {
    let attribution: Attribution = serde_json::from_slice(&key.value).ok()?;
    Some(attribution.by).filter(|by| !by.is_empty())
}
