//! Driver: reads the state of groups from the store and from this host's daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use vip_core::election::call::Failure;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_store::admin::{
    Admin, Attribution, Check, Freshness, GroupEntries, GroupState, Instance, Session, TriggerKey,
};
use vip_store::servers::StoreHealth;
use vip_store::session_name::value_of;

use super::build_view::{build_view, show_host_drains};
use super::data::GroupData;
use super::view::GroupView;
use crate::config::Group;
use crate::daemon::checks;
use crate::operate::local;
use crate::runtime::RuntimeDirectory;
use crate::status::GroupReport;
use crate::status::verdict::State;
use crate::status::verdict::servers::ServerFaults;

/// The timeout of each request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of Consul nodes whose health checks are read concurrently.
const MAX_CONCURRENT_NODES: usize = 8;

/// How many groups are examined at once.
const MAX_CONCURRENT_GROUPS: usize = 16;

/// The hosts that are drained in all of their groups, each with who drained it and when.
pub(crate) type HostDrains = Arc<BTreeMap<String, Attribution>>;

/// Reads the state of groups.
#[derive(Clone)]
pub struct Inspector<S> {
    /// The store client.
    pub client: S,
    /// The directories where the daemons of this host may have their sockets.
    pub directories: Vec<RuntimeDirectory>,
}

/// The results of reading one group for `doctor`. Each read can fail separately.
pub(crate) struct Examined {
    pub(crate) key: Result<TriggerKey, Failure>,
    pub(crate) entries: Result<GroupEntries, Failure>,
    pub(crate) daemon: Option<GroupReport>,
    /// The group as `status` shows it; `None` unless both `key` and `entries` could be read.
    pub(crate) view: Option<GroupView>,
}

/// The store data that is read only once and shared by all groups.
struct Common {
    sessions: Result<Arc<Vec<Session>>, String>,
    services: Result<Arc<Vec<Instance>>, String>,
    host_drains: HostDrains,
}

impl<S: Admin> Inspector<S> {
    /// Creates an inspector that reads from `client` and from the daemons on this host.
    pub(crate) fn new(client: S) -> Self {
        Self {
            client,
            directories: local::control::directories(),
        }
    }

    /// Returns the current state of `groups`, and the hosts that are drained in all of their
    /// groups. Data that the groups share is read only once.
    ///
    /// # Errors
    ///
    /// Fails if a trigger key or the keys below it cannot be read.
    pub(crate) async fn read_views(
        &self,
        groups: &[Arc<Group>],
    ) -> Result<(Vec<GroupView>, HostDrains), Failure> {
        Ok(views(groups, self.read_groups(groups).await?, None))
    }

    /// Returns the current state of `groups`, and the keys below each trigger key from which that
    /// state was built.
    pub(crate) async fn read_views_and_entries(
        &self,
        groups: &[Arc<Group>],
    ) -> Result<(Vec<GroupView>, Vec<GroupRead>), Failure> {
        let seen = self.read_groups(groups).await?;
        let entries = Vec::from_iter(seen.0.iter().map(|data| data.entries.clone()));
        Ok((views(groups, seen, None).0, entries))
    }

    /// Reads the current state of `groups` and the host-wide drains, and also checks the health of
    /// the Consul or etcd servers. That check is needed to report a group as ready for failover. An
    /// unreachable server delays the result.
    pub(crate) async fn read_views_with_servers(
        &self,
        groups: &[Arc<Group>],
    ) -> Result<(Vec<GroupView>, HostDrains), Failure> {
        let (seen, mut servers) =
            tokio::try_join!(self.read_groups(groups), async { Ok(self.servers().await) })?;
        let has_waited = servers
            .as_ref()
            .is_ok_and(|health| !ServerFaults::of(health, None).all_commit());
        // If our check found a faulty store server but the local daemon reports none, check once
        // more. Our connections are new, and a few lost packets can make them time out.
        if servers
            .as_ref()
            .is_ok_and(|health| has_unreported_fault(health, &seen.0))
            && let Ok(again) = self.servers_within(checks::TIMEOUT / 2).await
            && ServerFaults::of(&again, None).all_commit()
        {
            servers = Ok(again);
        }
        let first = views(groups, seen, Some(&servers));
        if !has_waited || first.0.iter().all(|view| view.verdict.state != State::Down) {
            return Ok(first);
        }
        // A group appears to be down, but that data may be stale: the server check was slow because
        // a server did not respond, and a failover may have completed meanwhile. Read the groups
        // again.
        match tokio::time::timeout(checks::TIMEOUT / 3, self.read_groups(groups)).await {
            Ok(Ok(seen)) => Ok(views(groups, seen, Some(&servers))),
            Ok(Err(_)) | Err(_) => Ok(first),
        }
    }

    pub(crate) async fn servers(&self) -> Result<StoreHealth, String> {
        self.servers_within(checks::TIMEOUT).await
    }

    async fn servers_within(&self, timeout: Duration) -> Result<StoreHealth, String> {
        self.client
            .store_health(crate::wording::store().commit_limit, timeout)
            .await
            .map_err(|failure| failure.message)
    }

    async fn read_groups(
        &self,
        groups: &[Arc<Group>],
    ) -> Result<(Vec<GroupData>, HostDrains), Failure> {
        if let [group] = groups {
            let mut seen = self.read_group(group).await?;
            let locks = vec![(group.name(), &mut seen.lock)];
            self.client.mark_foreign(locks, REQUEST_TIMEOUT).await?;
            return Ok((vec![seen], HostDrains::default()));
        }
        let keys: Vec<&str> = groups.iter().map(|group| group.name()).collect();
        let common = async { Ok(self.common(REQUEST_TIMEOUT).await) };
        let (read, common) = tokio::try_join!(self.states(&keys), common)?;
        let mut daemons = local::reports(&self.directories, &keys);
        let host_drains = Arc::clone(&common.host_drains);
        let seen = groups.iter().zip(read).map(|(group, state)| {
            let daemon = daemons.remove(group.name());
            (&**group, combine(state, &common, daemon))
        });
        let mut seen: Vec<_> = seen.collect();
        let locks = seen
            .iter_mut()
            .map(|(group, seen)| (group.name(), &mut seen.lock));
        self.client
            .mark_foreign(locks.collect(), REQUEST_TIMEOUT)
            .await?;
        self.add_checks(&mut seen).await;
        Ok((
            seen.into_iter().map(|(_, seen)| seen).collect(),
            host_drains,
        ))
    }

    /// Reads all data about one group.
    ///
    /// # Errors
    ///
    /// Fails if the trigger key or the keys below it cannot be read.
    pub async fn read_group(&self, group: &Group) -> Result<GroupData, Failure> {
        let name = group.name();
        let key = self.key(name, REQUEST_TIMEOUT).await?;
        let entries = self.client.read_entries(name, REQUEST_TIMEOUT).await?;
        let lock = self
            .matching_key(name, key, &entries, REQUEST_TIMEOUT)
            .await?
            .lock;
        let common = self.common(REQUEST_TIMEOUT).await;
        let daemon = local::report(&self.directories, name);
        let mut seen = [(
            group,
            combine(GroupState { lock, entries }, &common, daemon),
        )];
        self.add_checks(&mut seen).await;
        let [(_, seen)] = seen;
        Ok(seen)
    }

    async fn key(&self, group: &str, timeout: Duration) -> Result<TriggerKey, Failure> {
        self.client
            .read_lock(group, Freshness::Confirmed, timeout)
            .await
    }

    /// Returns `key`, the group's lock, after reading it again if it no longer matches `entries`.
    /// Those are the group's other keys, which were read after the lock.
    ///
    /// The lock refers by number to the leader's list of supporting peers (voters). If `entries`
    /// does not contain that list, the leader has replaced the list between the two reads.
    async fn matching_key(
        &self,
        group: &str,
        key: TriggerKey,
        entries: &GroupEntries,
        timeout: Duration,
    ) -> Result<TriggerKey, Failure> {
        let listed = entries.read.voters.as_ref().map(|read| read.voters.number);
        match key.lock.list() {
            Some(list) if Some(list) != listed => self.key(group, timeout).await,
            Some(_) | None => Ok(key),
        }
    }

    /// Reads each group for `doctor`, and also returns all sessions. The caller must check whether
    /// another program owns the trigger keys.
    ///
    /// Each group is read with separate requests, so that a denial shows which permission is
    /// missing and does not hide the other groups. Many groups are first read in batches, which
    /// suffices for those that have a leader.
    pub(crate) async fn examine(
        &self,
        groups: &[Arc<Group>],
        timeout: Duration,
    ) -> (Vec<Examined>, Arc<Vec<Session>>) {
        let names = Vec::from_iter(groups.iter().map(|group| group.name()));
        let (states, mut daemons) = match names.len() > MAX_CONCURRENT_GROUPS {
            true => (
                self.client
                    .read_groups(&names, timeout)
                    .await
                    .unwrap_or_default(),
                local::reports(&self.directories, &names),
            ),
            false => Default::default(),
        };
        let mut states = states.into_iter();
        let reads = names.into_iter().map(|name| {
            let (batched, daemon) = (states.next().and_then(if_led), daemons.remove(name));
            async move {
                let (key, entries) = match batched {
                    Some((key, entries)) => (Ok(key), Ok(entries)),
                    None => self.read_separately(name, timeout).await,
                };
                Examined {
                    key,
                    entries,
                    daemon: daemon.or_else(|| local::report(&self.directories, name)),
                    view: None,
                }
            }
        });
        let mut all: Vec<_> = stream::iter(reads)
            .buffered(MAX_CONCURRENT_GROUPS)
            .collect()
            .await;
        let common = self.common(timeout).await;
        let readable = groups.iter().zip(&mut all).filter_map(|(group, read)| {
            let (lock, entries) = (read.key.clone().ok()?.lock, read.entries.clone().ok()?);
            let seen = combine(GroupState { lock, entries }, &common, read.daemon.clone());
            Some(((&**group, seen), &mut read.view))
        });
        let (mut seen, locations): (Vec<_>, Vec<_>) = readable.unzip();
        if !seen.is_empty() {
            let (servers, ()) = tokio::join!(self.servers(), self.add_checks(&mut seen));
            for ((group, seen), location) in seen.into_iter().zip(locations) {
                *location = Some(view(group, seen, Some(&servers)));
            }
        }
        (all, common.sessions.unwrap_or_default())
    }

    /// Reads a group's trigger key and the keys below it, with one request each.
    async fn read_separately(
        &self,
        group: &str,
        timeout: Duration,
    ) -> (Result<TriggerKey, Failure>, Result<GroupEntries, Failure>) {
        let key = self.key(group, timeout).await;
        let entries = self.client.read_entries(group, timeout).await;
        let key = match (key, &entries) {
            (Ok(key), Ok(entries)) => self.matching_key(group, key, entries, timeout).await,
            (key, _) => key,
        };
        (key, entries)
    }

    /// Reads the lock and the keys below the trigger key for each of `groups`.
    ///
    /// # Errors
    ///
    /// Fails if any of these keys cannot be read.
    pub(crate) async fn states(&self, groups: &[&str]) -> Result<Vec<GroupState>, Failure> {
        self.client.read_groups(groups, REQUEST_TIMEOUT).await
    }

    async fn common(&self, timeout: Duration) -> Common {
        let message_of = |failure: Failure| failure.message;
        let sessions = self.client.list_sessions(timeout).await;
        let services = self.client.list_daemons(timeout).await;
        // Treat a failed read as "no host-wide drains": if this token may not read them, the
        // daemons probably cannot either.
        let host_drains = self.client.read_host_drains(timeout).await;
        Common {
            sessions: sessions.map(Arc::new).map_err(message_of),
            services: services.map(Arc::new).map_err(message_of),
            host_drains: Arc::new(host_drains.unwrap_or_default()),
        }
    }

    /// Reads the `--check-id` health check on each host's Consul node. Checks that cannot be read
    /// are omitted.
    ///
    /// Groups can use different checks, so all checks of a node are fetched in one request.
    async fn add_checks(&self, seen: &mut [(&Group, GroupData)]) {
        let checked = seen
            .iter()
            .filter(|(group, _)| group.session.check_id.is_some());
        let nodes: BTreeSet<String> = checked
            .flat_map(|(group, seen)| nodes(group.name(), seen))
            .collect();
        let read = nodes.into_iter().map(|node| async move {
            let checks = self
                .client
                .list_checks(&node, REQUEST_TIMEOUT)
                .await
                .ok()?
                .into_iter();
            let checks = checks.map(|check| (check.id.clone(), check));
            Some((node, checks.collect::<BTreeMap<String, Check>>()))
        });
        let read: Vec<_> = stream::iter(read)
            .buffered(MAX_CONCURRENT_NODES)
            .collect()
            .await;
        for (group, seen) in seen {
            if let Some(id) = &group.session.check_id {
                let nodes = read.iter().flatten();
                let checks = nodes.map(|(node, checks)| (node.clone(), checks.get(id).cloned()));
                seen.checks = checks.collect();
            }
        }
    }
}

/// Converts the result of a batched read, if it shows an intact lock that is held, and a candidate.
///
/// Returns `None` for any other group. A batched read does not describe a damaged trigger key, and
/// on Consul it omits keys that the token may not read.
fn if_led(GroupState { lock, entries }: GroupState) -> Option<(TriggerKey, GroupEntries)> {
    let LockState::Held {
        value,
        is_marked: true,
        is_leaving: false,
        ..
    } = &lock
    else {
        return None;
    };
    let key = TriggerKey {
        value: value.clone(),
        regular: None,
        lock,
    };
    (!entries.read.candidates.is_empty()).then_some((key, entries))
}

/// Returns whether `health` shows a fault in the store's servers although the local daemon reports
/// none.
fn has_unreported_fault(health: &StoreHealth, seen: &[GroupData]) -> bool {
    let mut reports = seen.iter().flat_map(|seen| &seen.daemon);
    let daemon = reports.find_map(|daemon| daemon.host_report.as_ref()?.server_faults.as_ref());
    daemon.is_some_and(ServerFaults::all_commit) && !ServerFaults::of(health, daemon).all_commit()
}

fn views(
    groups: &[Arc<Group>],
    (seen, drains): (Vec<GroupData>, HostDrains),
    servers: Option<&Result<StoreHealth, String>>,
) -> (Vec<GroupView>, HostDrains) {
    let all = groups.iter().zip(seen);
    let mut views = Vec::from_iter(all.map(|(group, seen)| view(group, seen, servers)));
    show_host_drains(&mut views, &drains);
    (views, drains)
}

fn view(
    group: &Group,
    seen: GroupData,
    servers: Option<&Result<StoreHealth, String>>,
) -> GroupView {
    let (own, check_id) = (&group.trigger_value, group.session.check_id.as_deref());
    let times = (group.session.ttl, checks::time_of_day());
    build_view(group.name(), own, check_id, seen, servers, times)
}

fn combine(state: GroupState, common: &Common, daemon: Option<GroupReport>) -> GroupData {
    let GroupState { lock, entries } = state;
    GroupData {
        lock,
        entries: entries.read,
        since: entries.since,
        led_since: entries.led_since,
        attributions: entries.attributions,
        last_move: entries.last_move,
        host_drains: Arc::clone(&common.host_drains),
        sessions: common.sessions.clone(),
        services: common.services.clone(),
        checks: BTreeMap::new(),
        daemon,
    }
}

/// Returns the Consul nodes of a group's hosts.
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
