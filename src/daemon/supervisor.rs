//! Applier: runs one group according to the latest configuration.
//!
//! `groups` spawns one such task per group. When the configuration changes, the running
//! `GroupRuntime` is stopped cleanly and a new one is started; if the group was removed, the task
//! ends. A runtime that fails is restarted with exponential backoff, without affecting other
//! groups. Aborting the task has the same effect as killing the process: the VIP expires in the
//! kernel, except with `--kernel-lease=off`, and the session expires in the store.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::error;
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_core::election::session_record::PreviousSession;
use vip_store::connection::{GuardedStore, LockToConfirm};

use super::Error;
use super::common::ProcessContext;
use super::group_runtime::GroupRuntime;
use super::ownership::{Claim, Ownership};
use super::plan::GroupPlan;
use super::reservations::AddressReservation;
use crate::config::Group;
use crate::hooks::before::BeforeHooks;
use crate::status::Role;
use crate::status::counters::{AddressCounters, HookRuns};
use crate::status::snapshot::{About, Snapshot};
use crate::status::takeover::{self, Obstacles};

/// The delay before restarting a group after its first failure. Each further failure doubles it.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// The maximum restart delay. The backoff is reset if a group has run for longer than this.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// How long a leader waits before restarting its group after a configuration change, so that the
/// standbys can restart first. If none of them is back by then, it waits up to `STANDBYS_LATE`
/// longer, because a standby with thousands of groups restarts slowly.
const STANDBYS_FIRST: Duration = Duration::from_secs(2);
const STANDBYS_LATE: Duration = Duration::from_secs(20);

/// Runs and restarts one group until it is removed from the configuration.
pub(super) struct GroupSupervisor {
    name: String,
    common: Arc<ProcessContext>,
    wanted: watch::Receiver<Option<Arc<Group>>>,
    snapshot_tx: watch::Sender<Snapshot>,
    hooks: BeforeHooks,
    /// The pending first attempt to take the group's lock file. `None` once it has been awaited.
    claim: Option<Claim>,
    ownership: Option<Ownership>,
    /// The plan for the first runtime, until `prepare` consumes it.
    first_plan: Option<Box<GroupPlan>>,
    /// The first runtime, which `prepare` creates before any group starts and `run` consumes.
    first: Option<Box<GroupRuntime>>,
}

impl GroupSupervisor {
    /// Creates the supervisor, and starts taking the group's lock file in the background.
    pub(super) fn new(
        common: Arc<ProcessContext>,
        plan: GroupPlan,
        wanted: watch::Receiver<Option<Arc<Group>>>,
        snapshot_tx: watch::Sender<Snapshot>,
        hooks: BeforeHooks,
    ) -> Self {
        let name = snapshot_tx.borrow().about.group.clone();
        Self {
            claim: Some(Ownership::claim(&common, &name)),
            name,
            common,
            wanted,
            snapshot_tx,
            hooks,
            ownership: None,
            first_plan: Some(Box::new(plan)),
            first: None,
        }
    }

    /// Sets up the group without starting it. Groups that start together are all set up before any
    /// of them runs.
    ///
    /// Returns `Ok(Some(error))` if another process already runs the group. Returns `Ok(None)` on
    /// success, and also after any other setup error, because `run` retries the setup.
    ///
    /// # Errors
    ///
    /// If the group is the only one, every setup error is returned as `Err` instead.
    pub(super) async fn prepare(&mut self) -> Result<Option<Error>, Error> {
        if let Some(plan) = self.first_plan.take()
            && let Some(reservation) = self.common.reservations.take(&plan.group.addresses())
        {
            match self.create_runtime(*plan, reservation).await {
                Ok(member) => self.first = Some(Box::new(member)),
                Err(error) if self.is_alone() => return Err(error),
                Err(taken @ Error::AlreadyRunning(_)) => return Ok(Some(taken)),
                // Ignore the error here: it will recur in `run`, which logs it.
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Returns what the caller needs to read this group's lock from the store in advance, while the
    /// group is still waiting to start.
    ///
    /// Returns `None` if the group's setup has not succeeded, or if another process on this host
    /// might run the same group.
    pub(super) fn lock(&self) -> Option<LockToConfirm> {
        self.ownership
            .as_ref()
            .filter(|ownership| ownership.is_exclusive())?;
        Some(self.first.as_ref()?.lock.clone())
    }

    /// Returns whether the group will adopt the previous process's session.
    pub(super) fn is_adopting(&self) -> bool {
        let before = self.first.as_ref().map(|first| &first.previous_session);
        matches!(before, Some(PreviousSession::Adoptable { .. }))
    }

    /// Returns whether the process exists only for this group, and so exits if the group fails.
    /// Otherwise a failed group is started again.
    fn is_alone(&self) -> bool {
        let config = self.common.newest.borrow();
        !config.has_many_groups() && config.groups.iter().all(|group| group.name() == self.name)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Runs the group until it is removed from the configuration.
    ///
    /// # Errors
    ///
    /// Fails if the group fails and is the only one.
    pub(super) async fn run(&mut self) -> Result<(), Error> {
        let mut pause = FIRST_PAUSE;
        loop {
            let group = self.wanted.borrow_and_update().clone();
            let Some(group) = group else { return Ok(()) };
            let begun = Instant::now();
            let Err(failure) = self.run_until_changed(&group).await else {
                pause = FIRST_PAUSE;
                continue;
            };
            if self.is_alone() {
                return Err(failure);
            }
            if begun.elapsed() > LONGEST_PAUSE {
                pause = FIRST_PAUSE;
            }
            self.log_failure(&failure, pause);
            tokio::select! {
                () = Box::pin(sleep(pause)) => pause = (pause * 2).min(LONGEST_PAUSE),
                // A configuration change restarts the group at once and resets the backoff.
                _ = self.wanted.changed() => pause = FIRST_PAUSE,
            }
        }
    }

    /// Runs the group until its configuration changes.
    async fn run_until_changed(&mut self, group: &Arc<Group>) -> Result<(), Error> {
        // Box the large futures, because a task permanently occupies the size of its largest state.
        let member = match self.first.take() {
            Some(member) => *member,
            None => {
                let Some(reservation) = Box::pin(self.reservation(group)).await else {
                    return Ok(());
                };
                Box::pin(self.begin_again(group, reservation)).await?
            }
        };
        let (stop, stopping) = oneshot::channel();
        let foreign = GuardedStore::until_foreign(&member.store);
        let mut running = Box::pin(member.run(self.hooks.clone(), stopping));
        tokio::select! {
            ended = &mut running => {
                ended?;
                // The runtime ended without being asked to stop.
                Err(Error::Crashed(self.name.clone()))
            }
            whose = foreign => {
                let _ = stop.send(());
                running.await?;
                Err(Error::NotALock(whose))
            }
            () = Self::changed(&mut self.wanted, &self.snapshot_tx) => {
                let _ = stop.send(());
                running.await
            }
        }
    }

    /// Waits until the configuration of the group changes. A leader then waits for the standbys: they may be
    /// restarted by the same change, and one of them should be ready when the leader hands over.
    async fn changed(
        wanted: &mut watch::Receiver<Option<Arc<Group>>>,
        snapshot_tx: &watch::Sender<Snapshot>,
    ) {
        let _ = wanted.changed().await;
        let mut snapshot = snapshot_tx.subscribe();
        let mut still_leads = snapshot_tx.subscribe();
        let standbys = async {
            let has_standby = snapshot.borrow().has_standby();
            sleep(STANDBYS_FIRST).await;
            if has_standby {
                let _ = timeout(STANDBYS_LATE, snapshot.wait_for(Snapshot::has_standby)).await;
            }
        };
        tokio::select! {
            () = standbys => {}
            _ = still_leads.wait_for(|seen| seen.role != Role::Leader) => {}
            _ = wanted.wait_for(Option::is_none) => {}
        }
    }

    async fn create_runtime(
        &mut self,
        plan: GroupPlan,
        mut reservation: AddressReservation,
    ) -> Result<GroupRuntime, Error> {
        let Self {
            name,
            common,
            snapshot_tx,
            ..
        } = self;
        let ownership = match &mut self.ownership {
            Some(ownership) => ownership,
            none => {
                let claim = self.claim.take();
                none.insert(
                    claim
                        .unwrap_or_else(|| Ownership::claim(common, name))
                        .await?,
                )
            }
        };
        if let Some(presence) = &common.presence {
            reservation
                .hold(presence, &plan.configured, &common.config.access)
                .await?;
        }
        let last = ownership.last_record(common, name).await;
        common
            .create_group_runtime(plan, reservation, last, snapshot_tx)
            .await
    }

    /// Reserves the group's VIPs, waiting for other groups to release them. Returns `None` if the
    /// configuration changes meanwhile.
    async fn reservation(&mut self, group: &Group) -> Option<AddressReservation> {
        let addresses = group.addresses();
        if let Some(reservation) = self.common.reservations.take(&addresses) {
            return Some(reservation);
        }
        self.fail("it is waiting for another group of this daemon to release a VIP");
        tokio::select! {
            reservation = self.common.reservations.wait(&addresses) => Some(reservation),
            _ = self.wanted.changed() => None,
        }
    }

    /// Sets the group up again after a failure or a configuration change. Recomputes its timing
    /// parameters, resets its published status, and returns the group ready to run.
    async fn begin_again(
        &mut self,
        group: &Arc<Group>,
        reservation: AddressReservation,
    ) -> Result<GroupRuntime, Error> {
        let plan = self.common.plan(group);
        let before = self.snapshot_tx.borrow().about.clone();
        let about = About {
            address_counters: before.address_counters,
            hooks: before.hooks,
            ..about(&self.common, &plan)
        };
        self.snapshot_tx
            .send_modify(|snapshot_tx| snapshot_tx.restart(about, SystemTime::now(), clock::now()));
        self.create_runtime(plan, reservation).await
    }

    fn fail(&self, why: &str) {
        self.snapshot_tx
            .send_modify(|snapshot_tx| snapshot_tx.fail(why.to_owned(), SystemTime::now()));
    }

    fn log_failure(&self, failure: &Error, pause: Duration) {
        let why = Chain(failure).to_string();
        self.fail(&why);
        error!(
            group = self.name,
            again_in_s = pause.as_secs(),
            "this group has stopped, and will be restarted: {why}"
        );
    }
}

/// Returns the static description of a group for its status snapshot.
pub(super) fn about(common: &ProcessContext, plan: &GroupPlan) -> About {
    let group = &plan.configured;
    About {
        group: group.name().to_owned(),
        is_witness: group.is_witness,
        value: group.trigger_value.clone(),
        priority: group.priority,
        lease_params: plan.lease_params,
        vips: group.vips.clone(),
        address_counters: Arc::new(AddressCounters::default()),
        hooks: Arc::new(HookRuns::default()),
        obstacles: match &common.kernel {
            Some(kernel) => Obstacles {
                setting: plan.obstacle.map(takeover::name_setting),
                no_fence: kernel.no_fence.clone(),
                hosts_raft_leader: common.peer_network.hosts_raft_leader(),
            },
            None => Obstacles::default(),
        },
    }
}
