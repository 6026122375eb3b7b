//! Driver: reads everything that Consul and this host's daemon say about groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use serde::Deserialize;
use vip_core::election::call::Failure;
use vip_store::consul::agent::Check;
use vip_store::consul::kv::{Consistency, PrefixRead};
use vip_store::consul::service::Instance;
use vip_store::consul::session::Session;
use vip_store::consul::txn::GroupKeys;
use vip_store::consul::{Client, LIVENESS_SERVICE};
use vip_store::entries::{self, HOST_DRAINS, is_trigger_value};
use vip_store::session_name::value_of;

use super::data::GroupData;
use super::local;
use super::survey::{show_host_drains, survey};
use super::view::{GroupView, Note};
use crate::config::Group;
use crate::runtime::RuntimeDirectory;
use crate::status::GroupReport;

/// The timeout of each request.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// Of how many nodes the checks are read at once.
const NODES_AT_ONCE: usize = 8;

/// The note of each host that is drained in all its groups, by trigger value.
pub(super) type HostDrains = Arc<BTreeMap<String, Note>>;

/// Reads the state of groups.
#[derive(Clone)]
pub struct Inspector {
    /// The Consul client.
    pub client: Client,
    /// The directories where the daemons of this host may have their sockets.
    pub directories: Vec<RuntimeDirectory>,
}

/// What is read once for all groups.
struct Common {
    sessions: Result<Arc<Vec<Session>>, String>,
    services: Result<Arc<Vec<Instance>>, String>,
    host_drains: HostDrains,
}

impl Inspector {
    /// Returns the present state of one group.
    ///
    /// # Errors
    /// When Consul does not show the trigger key or the keys below it.
    pub(super) async fn look(&self, group: &Group) -> Result<GroupView, Failure> {
        let mut seen = self.see(group).await?;
        let locks = vec![(group.name(), &mut seen.lock)];
        self.client.mark_foreign(locks, PATIENCE).await?;
        Ok(view(group, seen))
    }

    /// Returns the present state of several groups, and which hosts are drained in all their groups.
    /// Everything that concerns all groups is read once.
    ///
    /// # Errors
    /// When Consul does not show a trigger key or the keys below it.
    pub(super) async fn look_at_all(
        &self,
        groups: &[Arc<Group>],
    ) -> Result<(Vec<GroupView>, HostDrains), Failure> {
        if let [group] = groups {
            return Ok((vec![self.look(group).await?], HostDrains::default()));
        }
        let keys: Vec<&str> = groups.iter().map(|group| group.name()).collect();
        let common = async { Ok(self.common().await) };
        let (read, common) = tokio::try_join!(self.keys(&keys), common)?;
        let mut daemons = local::reports(&self.directories, &keys);
        let host_drains = Arc::clone(&common.host_drains);
        let seen = groups.iter().zip(read).map(|(group, keys)| {
            let daemon = daemons.remove(group.name());
            (group, combine(group.name(), keys, &common, daemon))
        });
        let mut seen: Vec<(&Arc<Group>, GroupData)> = seen.collect();
        let locks = seen
            .iter_mut()
            .map(|(group, seen)| (group.name(), &mut seen.lock));
        self.client.mark_foreign(locks.collect(), PATIENCE).await?;
        self.add_checks(&mut seen).await;
        let views = seen.into_iter().map(|(group, seen)| view(group, seen));
        let mut views: Vec<GroupView> = views.collect();
        show_host_drains(&mut views, &host_drains);
        Ok((views, host_drains))
    }

    /// Reads everything about a group.
    ///
    /// # Errors
    /// When Consul does not show the trigger key or the keys below it.
    pub async fn see(&self, group: &Group) -> Result<GroupData, Failure> {
        let name = group.name();
        let key = &group.trigger_key;
        let key = self.client.read(key, Consistency::Consistent, PATIENCE);
        let key = key.await?;
        let below = self.below(&entries::prefix(name)).await?;
        let common = self.common().await;
        let daemon = local::report(&self.directories, name);
        let mut seen = combine(name, GroupKeys { key, below }, &common, daemon);
        if let Some(id) = &group.session.check_id {
            seen.checks = self.checks(id, nodes(name, &seen)).await;
        }
        Ok(seen)
    }

    /// Reads the keys of several groups.
    ///
    /// # Errors
    /// When Consul does not show a trigger key or the keys below it.
    pub(super) async fn keys(&self, groups: &[&str]) -> Result<Vec<GroupKeys>, Failure> {
        let read = self.client.read_groups(groups, PATIENCE).await?;
        // A transaction does not say that it has hidden keys. A request for the keys of one group does,
        // and each leader has one below its trigger key.
        let bare = |keys: &GroupKeys| {
            let held = keys
                .key
                .entry
                .as_ref()
                .is_some_and(|key| key.session.is_some());
            held && keys.below.entries.is_empty()
        };
        if let Some((group, _)) = groups.iter().zip(&read).find(|(_, keys)| bare(keys)) {
            self.below(&entries::prefix(group)).await?;
        }
        Ok(read)
    }

    async fn common(&self) -> Common {
        let say = |failure: Failure| failure.message;
        let sessions = self.client.sessions(None, PATIENCE).await;
        let services = self.client.instances(LIVENESS_SERVICE, PATIENCE).await;
        Common {
            sessions: sessions.map(Arc::new).map_err(say),
            services: services.map(Arc::new).map_err(say),
            host_drains: Arc::new(self.host_drains().await),
        }
    }

    /// Reads which hosts are drained in all their groups. A token that may not read that may belong to
    /// hosts that do not know these keys.
    async fn host_drains(&self) -> BTreeMap<String, Note> {
        let read = self.below(HOST_DRAINS).await;
        let entries = read.into_iter().flat_map(|read| read.entries);
        let drains = entries.filter_map(|(key, entry)| {
            let value = key.strip_prefix(HOST_DRAINS)?;
            let note = entry.value.as_deref().and_then(note);
            is_trigger_value(value).then(|| (value.to_owned(), note.unwrap_or_default()))
        });
        drains.collect()
    }

    /// Reads the keys with a prefix. If the token may not read them, Consul before 1.11 shows none;
    /// with later versions, this is an error.
    async fn below(&self, prefix: &str) -> Result<PrefixRead, Failure> {
        let now = Duration::ZERO;
        self.client
            .watch_prefix(prefix, 0, now, Consistency::Default, PATIENCE)
            .await
    }

    /// Reads the check of `--check-id` on each node that takes part. Checks that cannot be read are
    /// left out.
    async fn checks(&self, id: &str, nodes: BTreeSet<String>) -> BTreeMap<String, Option<Check>> {
        let mut checks = BTreeMap::new();
        for node in nodes.into_iter().take(entries::MAX_CANDIDATES) {
            if let Ok(check) = self.client.check(id, Some(&node), PATIENCE).await {
                checks.insert(node, check);
            }
        }
        checks
    }

    /// Does the same for several groups, which may all have a check of their own: reads all checks of each
    /// node at once.
    async fn add_checks(&self, seen: &mut [(&Arc<Group>, GroupData)]) {
        let checked = seen
            .iter()
            .filter(|(group, _)| group.session.check_id.is_some());
        let nodes: BTreeSet<String> = checked
            .flat_map(|(group, seen)| nodes(group.name(), seen))
            .collect();
        let read = nodes.into_iter().map(|node| async {
            let (now, node) = (Duration::ZERO, node);
            let read = self
                .client
                .node_checks(&node, 0, now, PATIENCE)
                .await
                .ok()?;
            let checks = read.checks.into_iter();
            let checks = checks.map(|check| (check.id.clone(), check));
            Some((node, checks.collect::<BTreeMap<String, Check>>()))
        });
        let read: Vec<_> = stream::iter(read).buffered(NODES_AT_ONCE).collect().await;
        for (group, seen) in seen {
            if let Some(id) = &group.session.check_id {
                let nodes = read.iter().flatten();
                let checks = nodes.map(|(node, checks)| (node.clone(), checks.get(id).cloned()));
                seen.checks = checks.collect();
            }
        }
    }
}

fn view(group: &Group, seen: GroupData) -> GroupView {
    let (own, check_id) = (&group.trigger_value, group.session.check_id.as_deref());
    survey(group.name(), own, check_id, seen)
}

fn combine(
    group: &str,
    keys: GroupKeys,
    common: &Common,
    daemon: Option<GroupReport>,
) -> GroupData {
    let (since, notes) = (since(group, &keys.below), notes(group, &keys.below));
    let list = each(&keys.below, &entries::voters_key(group), time);
    let (below, _) = keys.below.group(group);
    GroupData {
        lock: keys.key.lock(group).state,
        below,
        since,
        led_since: list.into_values().next(),
        notes,
        host_drains: Arc::clone(&common.host_drains),
        sessions: common.sessions.clone(),
        services: common.services.clone(),
        checks: BTreeMap::new(),
        daemon,
    }
}

/// Returns the nodes whose hosts take part in a group.
fn nodes(group: &str, seen: &GroupData) -> BTreeSet<String> {
    let services = seen.known_services();
    let services = services.filter(|service| service.host_of(group).is_some());
    let sessions = seen.known_sessions();
    let sessions = sessions.filter(|session| value_of(group, &session.name).is_some());
    services
        .map(|service| service.node.clone())
        .chain(sessions.map(|session| session.node.clone()))
        .collect()
}

#[derive(Deserialize)]
struct Since {
    since: String,
}

fn since(group: &str, read: &PrefixRead) -> BTreeMap<String, String> {
    let mut since = each(read, &entries::witness_key(group, ""), time);
    since.extend(each(read, &entries::candidate_key(group, ""), time));
    since
}

/// Returns the time that an entry says.
fn time(entry: &[u8]) -> Option<String> {
    let Since { since } = serde_json::from_slice(entry).ok()?;
    Some(since)
}

/// Returns the notes of the drains. A key without a readable note still drains its host.
fn notes(group: &str, read: &PrefixRead) -> BTreeMap<String, Note> {
    each(read, &entries::drain_key(group, ""), note)
}

fn note(text: &[u8]) -> Option<Note> {
    serde_json::from_slice(text).ok()
}

fn each<T>(
    read: &PrefixRead,
    prefix: &str,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> BTreeMap<String, T> {
    let entries = read.entries.iter().filter_map(|(key, entry)| {
        let value = key.strip_prefix(prefix)?.to_owned();
        Some((value, parse(entry.value.as_deref()?)?))
    });
    entries.collect()
}
