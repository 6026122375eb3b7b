//! Applier: runs a supervisor for each group in the latest configuration, and stops the groups that
//! were removed from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinSet, consume_budget};
use tokio::time::timeout;
use tracing::{info, warn};
use vip_base::clock;
use vip_store::connection::{Connection, LockToConfirm};

use super::common::ProcessContext;
use super::stop::Stop;
use super::store::StoreConnection;
use super::supervisor::{GroupSupervisor, about};
use super::{Error, stop};
use crate::config::{Config, Group, Hooks};
use crate::hooks::before::BeforeHooks;
use crate::hooks::{self, FirstReport};
use crate::status::Role;
use crate::status::registry::GroupSnapshots;
use crate::status::snapshot::Snapshot;
use crate::status::totals::Totals;

/// How long the other groups wait at startup for the first group to get a session, which they can
/// then share. Applies only to a process with more than 100 groups.
const FIRST_SESSION: Duration = Duration::from_millis(500);

/// The maximum number of concurrent reads of the groups' locks at startup. Each read needs its own
/// connection, and without a limit they would pile up faster than Consul responds.
const MAX_LOCK_READS: usize = 6;

/// The groups of this process.
pub(super) struct Groups {
    common: Arc<ProcessContext>,
    /// The configured groups in configuration order, followed by removed groups that are still
    /// stopping.
    groups: Vec<GroupHandle>,
    supervisors: JoinSet<(String, Result<(), Error>)>,
    hooks: JoinSet<()>,
    snapshots: watch::Sender<GroupSnapshots>,
    /// The summed metric counters of groups that have been removed.
    gone: Arc<Totals>,
    /// Limits the number of concurrent lock reads to [`MAX_LOCK_READS`].
    lock_reads: Arc<Semaphore>,
    /// Whether the groups of the initial configuration have yet to be prepared.
    is_starting: bool,
    /// Whether all groups were asked to stop.
    is_stopping: bool,
}

/// A running group, with the channel that sends its supervisor a new configuration, or `None` to
/// stop it.
struct GroupHandle {
    name: String,
    wanted: watch::Sender<Option<Arc<Group>>>,
    snapshot: watch::Receiver<Snapshot>,
    /// Sends the group's hooks to the task that runs them. `None` until the group has had a hook.
    hooks: Option<watch::Sender<Hooks>>,
    before_hooks: BeforeHooks,
    /// The settings with which to start the group again once it has stopped, if this host is
    /// becoming its witness.
    as_witness: Option<Arc<Group>>,
}

impl Groups {
    /// Creates an empty set of groups, whose status will be published through `snapshots`.
    pub(super) fn new(
        common: Arc<ProcessContext>,
        snapshots: watch::Sender<GroupSnapshots>,
    ) -> Self {
        Self {
            common,
            groups: Vec::new(),
            supervisors: JoinSet::new(),
            hooks: JoinSet::new(),
            snapshots,
            gone: Arc::default(),
            lock_reads: Arc::new(Semaphore::new(MAX_LOCK_READS)),
            is_starting: true,
            is_stopping: false,
        }
    }

    /// Applies a new list of groups: starts new groups, restarts changed ones, and stops removed
    /// ones. Unchanged groups are not touched.
    ///
    /// # Errors
    ///
    /// Fails if a group fails and is the only one.
    pub(super) async fn take(&mut self, config: &Config) -> Result<(), Error> {
        let groups = &config.groups;
        self.common.peer_network.set_vips(groups);
        self.common.prober.set_groups(groups);
        self.common.expect_groups(config);
        let before = std::mem::take(&mut self.groups).into_iter();
        let mut before: BTreeMap<String, GroupHandle> =
            before.map(|handle| (handle.name.clone(), handle)).collect();
        let mut new = Vec::new();
        for group in groups {
            consume_budget().await;
            if let Some(mut handle) = before.remove(group.name()) {
                if !handle.becomes_witness(group) {
                    handle.set_hooks(&group.hooks, &mut self.hooks, FirstReport::NowOn);
                    handle.wants(group);
                }
                self.groups.push(handle);
            } else {
                new.push(self.begin(group));
            }
        }
        let prepared = self.prepare(&mut new).await;
        for mut gone in before.into_values() {
            gone.as_witness = None;
            gone.wants_none();
            self.groups.push(gone);
        }
        self.publish();
        prepared?;
        // Start the groups only after all are prepared, so that they can batch their requests.
        //
        // With many groups, start one before the others, so that it creates the session that they
        // will share. But start all at once if a group is resuming the previous process's session:
        // that group may still hold its VIP, and must not wait.
        let is_adopting = new.iter().any(GroupSupervisor::is_adopting);
        let mut new = new.into_iter();
        if self.common.pacing().staggers_start
            && !is_adopting
            && new.len() > 1
            && let Some(first) = new.next()
        {
            self.spawn_first(first).await;
        }
        for supervisor in new {
            self.spawn(supervisor);
        }
        Ok(())
    }

    /// Prepares the new groups in order. At startup, fails if other processes already run all of
    /// the groups, because this process is then a duplicate.
    async fn prepare(&mut self, new: &mut [GroupSupervisor]) -> Result<(), Error> {
        let is_starting = std::mem::take(&mut self.is_starting);
        let mut taken = Vec::new();
        for some in new.chunks_mut(StoreConnection::LOCKS_PER_CONFIRMATION) {
            let mut locks = Vec::new();
            for supervisor in some {
                taken.extend(supervisor.prepare().await?);
                locks.extend(supervisor.lock());
            }
            self.read_locks(locks);
        }
        let is_second = is_starting && taken.len() == new.len();
        taken
            .into_iter()
            .next()
            .filter(|_| is_second)
            .map_or(Ok(()), Err)
    }

    /// Starts the first of many groups, and waits briefly for it to get a session. The other groups
    /// can then share that session instead of all requesting one at once.
    async fn spawn_first(&mut self, supervisor: GroupSupervisor) {
        let mut groups = self.groups.iter();
        let first = groups.find(|handle| handle.name == supervisor.name());
        let snapshot = first.map(|handle| handle.snapshot.clone());
        self.spawn(supervisor);
        if let Some(mut snapshot) = snapshot {
            let joined = snapshot.wait_for(|seen| seen.status.session.is_some());
            let _ = timeout(FIRST_SESSION, joined).await;
        }
    }

    /// Reads `locks` in the background while the remaining groups are being prepared. Does nothing
    /// in a process with few groups, where they start soon enough to read their own locks.
    fn read_locks(&self, locks: Vec<LockToConfirm>) {
        if !self.common.pacing().staggers_start {
            return;
        }
        let (store, lock_reads) = (self.common.store.clone(), Arc::clone(&self.lock_reads));
        self.common.store.spawn(async move {
            let _permit = lock_reads.acquire().await;
            // This task reads the locks in advance for groups that are waiting to start. Skip the
            // request if all of them have started meanwhile. A started group drops its `Arc` of
            // `confirmation`, and reads its lock itself.
            if locks
                .iter()
                .any(|lock| Arc::strong_count(&lock.confirmation) > 1)
            {
                store.confirm_abandoned(&locks).await;
            }
        });
    }

    /// Asks all groups to stop, the leaders last.
    pub(super) fn stop(&mut self) -> Stop {
        self.is_stopping = true;
        let (mut leaders, mut others) = (Vec::new(), Vec::new());
        for handle in &self.groups {
            match handle.snapshot.borrow().role == Role::Leader {
                true => leaders.push(handle.wanted.clone()),
                false => others.push(handle.wanted.clone()),
            }
        }
        tokio::spawn(async move { stop::in_order(&leaders, &others).await });
        Stop::of(
            self.groups.len(),
            self.hook_timeout(),
            self.common.prober.longest_removal(),
        )
        .with_before_standby(self.before_standby_timeout())
    }

    /// Returns whether any group still runs.
    pub(super) fn are_there(&self) -> bool {
        !self.supervisors.is_empty()
    }

    /// Waits until a group has ended, and returns its name. Returns `None` if no group is running.
    /// Cancel safe.
    ///
    /// # Errors
    ///
    /// Fails if the group failed and is the only one.
    pub(super) async fn ended(&mut self) -> Option<Result<String, Error>> {
        Some(match self.supervisors.join_next().await? {
            Ok((name, result)) => result.map(|()| name),
            // The task was cancelled. It cannot have panicked, because a panic aborts the process.
            Err(_) => Err(Error::Crashed("a group".to_owned())),
        })
    }

    /// Removes a group that has ended. Starts it again if a reload added it back while it was
    /// stopping.
    ///
    /// # Errors
    ///
    /// Fails if the group cannot be restarted and is the only one.
    pub(super) async fn remove_or_restart(&mut self, name: &str) -> Result<(), Error> {
        while self.hooks.try_join_next().is_some() {}
        if self.is_stopping {
            return Ok(());
        }
        let Some(number) = self.groups.iter().position(|handle| handle.name == name) else {
            return Ok(());
        };
        let ended = self.groups.remove(number);
        let counted = Totals::of([self.gone.counted(), ended.snapshot.borrow().counted()]);
        self.gone = Arc::new(counted);
        let wanted = ended.wanted.borrow().clone();
        if let Some(group) = wanted.or(ended.as_witness) {
            let mut supervisor = self.begin(&group);
            supervisor.prepare().await?;
            self.spawn(supervisor);
        }
        self.publish();
        Ok(())
    }

    /// Waits until the last hook has ended.
    pub(super) async fn finish_hooks(&mut self) {
        while self.hooks.join_next().await.is_some() {}
    }

    /// Returns the longest timeout of any group's hooks.
    fn hook_timeout(&self) -> Duration {
        let hooks = self.groups.iter().flat_map(|handle| &handle.hooks);
        hooks
            .map(|hooks| hooks.borrow().timeout)
            .max()
            .unwrap_or_default()
    }

    /// Returns the longest timeout of any group's `before-standby`, or `None` if no group has one.
    fn before_standby_timeout(&self) -> Option<Duration> {
        let hooks = self
            .groups
            .iter()
            .map(|group| group.before_hooks.commands());
        let waiting = hooks.filter(|hooks| hooks.before_standby.is_some());
        waiting.map(|hooks| hooks.timeout).max()
    }

    /// Adds a group, and returns its supervisor, which does not run yet.
    fn begin(&mut self, group: &Arc<Group>) -> GroupSupervisor {
        let common = Arc::clone(&self.common);
        let plan = common.plan(group);
        let begun = Snapshot::new(about(&common, &plan), SystemTime::now(), clock::now());
        let (snapshot_tx, seen) = watch::channel(begun);
        let (wanted, newest) = watch::channel(Some(Arc::clone(group)));
        let before_hooks = BeforeHooks::new(&group.hooks, Arc::clone(&common.report_due));
        let mut handle = GroupHandle {
            name: group.name().to_owned(),
            wanted,
            snapshot: seen,
            hooks: None,
            before_hooks: before_hooks.clone(),
            as_witness: None,
        };
        handle.set_hooks(&group.hooks, &mut self.hooks, FirstReport::TheBeginning);
        self.groups.push(handle);
        GroupSupervisor::new(common, plan, newest, snapshot_tx, before_hooks)
    }

    fn spawn(&mut self, mut supervisor: GroupSupervisor) {
        self.supervisors.spawn(async move {
            let ended = supervisor.run().await;
            (supervisor.name().to_owned(), ended)
        });
    }

    fn publish(&self) {
        let present = self.groups.iter().map(|handle| handle.snapshot.clone());
        self.snapshots.send_replace(GroupSnapshots {
            present: present.collect(),
            gone: Arc::clone(&self.gone),
        });
    }
}

impl GroupHandle {
    /// Makes `hooks` the group's hooks. Starts a task for them if the group needs its first one.
    fn set_hooks(&mut self, hooks: &Arc<Hooks>, tasks: &mut JoinSet<()>, from: FirstReport) {
        self.before_hooks.set(hooks);
        if let Some(sender) = &self.hooks {
            sender.send_replace(Hooks::clone(hooks));
        } else if hooks.has_any() {
            let sender = self.hooks.insert(watch::Sender::new(Hooks::clone(hooks)));
            tasks.spawn(hooks::run_hooks(
                sender.subscribe(),
                self.snapshot.clone(),
                from,
            ));
        }
    }

    /// Stops the group if `group` makes this host its witness, and returns whether it does.
    ///
    /// A witness has neither the check nor the hooks. So the group stops at once, as a removed one
    /// does, and still runs `on-standby` with its old settings.
    fn becomes_witness(&mut self, group: &Arc<Group>) -> bool {
        let could_lead = self
            .wanted
            .borrow()
            .as_ref()
            .is_none_or(|before| !before.is_witness);
        self.as_witness = (could_lead && group.is_witness).then(|| Arc::clone(group));
        if self.as_witness.is_some() && self.wanted.send_replace(None).is_some() {
            info!(
                group = self.name,
                "this group is turned off on this host, which from now on only supports its leader"
            );
        }
        self.as_witness.is_some()
    }

    fn wants(&self, group: &Arc<Group>) {
        let before = self.wanted.borrow().clone();
        let changes = before.map(|before| before.changes_needing_restart(group));
        match changes {
            Some(changes) if changes.is_empty() => return,
            Some(changes) => {
                for change in changes {
                    warn!(
                        group = self.name,
                        "restarting this group to change {change}"
                    );
                }
            }
            None => info!(group = self.name, "this group is back in the configuration"),
        }
        self.wanted.send_replace(Some(Arc::clone(group)));
    }

    fn wants_none(&self) {
        if self.wanted.send_replace(None).is_some() {
            info!(
                group = self.name,
                "this group was removed from the configuration; stopping it"
            );
        }
    }
}
