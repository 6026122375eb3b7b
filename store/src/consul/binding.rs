//! Driver: carries out the calls of one group's election in Consul.

pub(super) mod change;
mod liveness;
mod membership;

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;
use vip_base::lock::lock;
use vip_core::election::call::{Answer, Call, Failure, FailureKind};
use vip_core::election::candidate::GroupRead;
use vip_core::election::session::SessionId;

use self::liveness::Liveness;
use crate::connection::{BindingSettings, Published};
use crate::consul::blocking::WATCH_WAIT;
use crate::consul::client::Client;
use crate::consul::kv::{Consistency, PrefixRead};
use crate::deadline::Deadline;
use crate::entries;
use crate::explanation::unavailable;

/// Carries out the calls of one group in Consul.
pub struct ConsulGroup {
    client: Client,
    settings: BindingSettings,
    liveness: Option<Liveness>,
    published: Published,
    /// The name of the Consul node on which this group creates its sessions. It is learned from an
    /// existing session, or from the daemon's liveness check.
    ///
    /// By default, Consul creates a session on the node of the agent that receives the request. If
    /// a request went to another host's agent, the session would end whenever that host fails.
    /// Naming the node prevents that.
    ///
    /// The name is cleared only if Consul reports the node as unknown or failed, or if its agent is
    /// unreachable while this group has no session.
    session_node: Mutex<Option<String>>,
    /// When Consul last refused a session for an unknown node; `None` once a session was created.
    node_lost_at: Mutex<Option<Instant>>,
    /// The sessions in use. While there are any, the liveness check must stay on their node.
    sessions: Mutex<BTreeSet<SessionId>>,
}

impl ConsulGroup {
    /// Creates the state for one group, whose calls are sent through `client`.
    pub fn new(client: Client, settings: BindingSettings, published: Published) -> Self {
        let liveness = Liveness::of(&settings);
        if let Some(liveness) = &liveness {
            liveness
                .reason_sources
                .add(&settings.key, &published.reason);
        }
        Self {
            client,
            settings,
            liveness,
            published,
            session_node: Mutex::new(None),
            node_lost_at: Mutex::default(),
            sessions: Mutex::default(),
        }
    }

    /// Carries out one call. `timeout` limits all of it, including the opening of a connection.
    ///
    /// Cancel safe: a cancelled call leaves nothing behind in this process. A request that was
    /// already sent may still take effect.
    ///
    /// # Errors
    /// See [`Failure`]. An operation on a key that is no longer ours fails with
    /// [`FailureKind::Changed`].
    pub async fn call(&self, call: Call, timeout: Duration) -> Result<Answer, Failure> {
        let is_for_servers = matches!(call, Call::Read | Call::Change(_));
        let sent = tokio::time::Instant::now();
        let outcome = self.execute(call, timeout).await;
        if let Some(liveness) = self.liveness.as_ref().filter(|_| is_for_servers) {
            liveness.record_answer(sent.elapsed());
        }
        outcome
    }

    async fn execute(&self, call: Call, timeout: Duration) -> Result<Answer, Failure> {
        match call {
            Call::CreateSession { name, liveness } => {
                let deadline = Deadline::within(timeout);
                let created = self.create(&name, liveness, timeout).await;
                if let (Err(_), Some(liveness)) = (&created, &self.liveness) {
                    // Publish why this host cannot lead, by updating the daemon's Consul service.
                    // Normally that happens whenever the service's TTL check is refreshed. But
                    // there are no refreshes without a session, and creating one has just failed.
                    liveness.update_service(deadline).await;
                }
                created.map(Answer::Created)
            }
            Call::FindSession { name, id } => {
                let found = self.find(&name, id.as_ref(), timeout).await;
                found.map(Answer::Found)
            }
            Call::RenewSession(id) => {
                let renewed = self.client.renew_session(&id, timeout).await;
                let is_gone = |failure: &Failure| failure.kind == FailureKind::SessionGone;
                if renewed.as_ref().is_err_and(is_gone) {
                    lock(&self.sessions).remove(&id);
                }
                renewed.map(done)
            }
            Call::DestroySession(id) => {
                lock(&self.sessions).remove(&id);
                self.client.destroy_session(&id, timeout).await.map(done)
            }
            Call::SessionLockDelay(id) => {
                let session = self.client.session(&id, timeout).await?;
                Ok(Answer::LockDelay(session.map(|session| session.lock_delay)))
            }
            Call::Read => self
                .client
                .read(&self.settings.key, Consistency::Consistent, timeout)
                .await
                .map(|read| Answer::Lock(read.lock(&self.settings.key))),
            Call::Watch { index } => self.watch(index, Consistency::Stale, timeout).await,
            Call::WatchThroughLeader { index } => {
                self.watch(index, Consistency::Default, timeout).await
            }
            Call::Change(change) => {
                let changes = [(self, &change)];
                let mut results = change::execute(&self.client, &changes, timeout).await;
                let lost = || {
                    let what = change.to_string();
                    Err(unavailable(&what, "the request ended without a result"))
                };
                results.pop().unwrap_or_else(lost)
            }
            Call::RegisterLivenessCheck { leads } => {
                let (home, liveness) = (self.home(), self.liveness()?);
                let registered = liveness
                    .register(&self.client, leads, home.as_deref(), timeout)
                    .await;
                match registered {
                    Ok(node) => self.set_session_node(home.or(node)),
                    Err(failure) => {
                        if failure.kind == FailureKind::Unavailable
                            && lock(&self.sessions).is_empty()
                        {
                            self.forget_session_node();
                        }
                        return Err(failure);
                    }
                }
                Ok(Answer::Done)
            }
            Call::PassLivenessCheck => self
                .liveness()?
                .pass_and_update(&self.client, timeout)
                .await
                .map(done),
            Call::DeregisterLivenessCheck => {
                let (home, liveness) = (self.home(), self.liveness()?);
                let removed = liveness.deregister(&self.client, home.as_deref(), timeout);
                removed.await.map(done)
            }
            Call::WatchGroup { index } => self.watch_group(index, timeout).await.map(Answer::Group),
            Call::Depose(id) => self.client.depose_session(&id, timeout).await.map(done),
        }
    }

    fn liveness(&self) -> Result<&Liveness, Failure> {
        self.liveness.as_ref().ok_or_else(|| {
            Failure::new(
                FailureKind::Refused,
                "the liveness check is disabled (no liveness-ttl)",
            )
        })
    }

    /// Parses the keys under `<group>/`, such as candidates and drains, and logs each invalid key
    /// that is ignored.
    pub(super) fn group(&self, read: PrefixRead) -> GroupRead {
        let key = &self.settings.key;
        let (group, ignored) = read.group(key);
        for entry in ignored {
            debug!(
                key,
                entry, "ignoring an invalid entry below the trigger key"
            );
        }
        group
    }

    async fn watch_group(&self, index: u64, timeout: Duration) -> Result<GroupRead, Failure> {
        let below = entries::prefix(&self.settings.key);
        // The first answer decides whether the session may lead, so it must not come from a server
        // that lags behind.
        let consistency = match index {
            0 => Consistency::Default,
            _ => Consistency::Stale,
        };
        let read = self
            .client
            .watch_prefix(&below, index, WATCH_WAIT, consistency, timeout);
        Ok(self.group(read.await?))
    }

    async fn watch(
        &self,
        index: u64,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let key = &self.settings.key;
        self.client
            .watch(key, index, WATCH_WAIT, consistency, timeout)
            .await
            .map(|read| Answer::Lock(read.lock(key)))
    }
}

impl crate::Group for ConsulGroup {
    fn key(&self) -> &str {
        &self.settings.key
    }

    fn can_share_session(&self, other: &Self) -> bool {
        self.settings.can_share_session(&other.settings)
    }

    /// Makes the ID of this group's Consul service unique. Called when the group cannot share an
    /// existing session, and so needs its own service and TTL check.
    ///
    /// A group of the same name may have run in this process before, with other session settings.
    /// Other groups may still use its session, which depends on its service. `earlier` counts such
    /// predecessors. If there are any, the ID gets a sequence number.
    fn begins_class(&mut self, earlier: usize) {
        if let Some(liveness) = self.liveness.as_mut().filter(|_| earlier > 0) {
            liveness.rename(&self.settings, earlier + 1);
        }
    }

    fn add_to_class(&self, other: &Self) {
        if let Some(liveness) = &self.liveness {
            liveness
                .reason_sources
                .add(&other.settings.key, &other.published.reason);
        }
    }

    fn remove_from_class(&self, other: &Self) {
        if let Some(liveness) = &self.liveness {
            liveness.reason_sources.remove(&other.published.reason);
        }
    }
}

fn done((): ()) -> Answer {
    Answer::Done
}

#[cfg(test)]
mod tests;
