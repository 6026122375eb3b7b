//! Driver: maintains the liveness check, a TTL check that shows Consul that this daemon is alive.
//!
//! The check belongs to a dedicated service. A node check would be enough for the session, but
//! while a node check is critical, Consul removes all of the host's services from discovery.
//!
//! Only the agent that registered the check has it and its timer, and a session can be bound only
//! to checks of its own node. So the service stays with the first agent that accepts it, which must
//! be the agent of the session's node if a session already exists. While that agent is unreachable,
//! the check is not refreshed, and the host is deliberately treated as failed.
//!
//! The agent syncs the check to the servers with the token that the service was registered with,
//! and does not report when the servers reject that token. So the service is registered again
//! whenever the token changes.
//!
//! Until the servers have committed a registration, the agent neither answers it nor refreshes a
//! check. So while the servers are slow, publishing a new role or reason could cost the session,
//! and is postponed. For the same reason, an unanswered registration is looked up before it is
//! repeated.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::future::join;
use reqwest::header::HeaderValue;
use tokio::time::Instant;
use vip_base::calendar::rfc3339;
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};

use crate::admin::{LIVENESS_SERVICE, service_id};
use crate::connection::BindingSettings;
use crate::consul::client::Client;
use crate::consul::service::{LEADER, NewService};
use crate::deadline::Deadline;
use crate::explanation::unavailable;
use crate::reason::{self, NotLeadingReason, ReasonSources};

const NOTES: &str = "passing while this host's vip-elector runs and hears from Consul";

/// How long the check stays critical before Consul removes the service. Consul accepts no shorter
/// time.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The Consul service and TTL check that show that this daemon is alive, and the agent that they
/// are registered with.
pub(super) struct Liveness {
    service: String,
    check: String,
    ttl: Duration,
    agent: Mutex<Option<Client>>,
    /// This host's role (true for leader), and since when it has had it. `None` until the daemon
    /// first tries to register its Consul service.
    since: Mutex<Option<(bool, String)>>,
    pub(super) reason_sources: ReasonSources,
    registered: Mutex<Option<Registered>>,
    /// Whether the last registration got no response, so that the agent may or may not have applied
    /// it.
    is_in_doubt: AtomicBool,
    /// Until this time, the Consul servers are considered slow, and service updates are postponed.
    slow_until: Mutex<Option<Instant>>,
    /// The IDs of additional TTL checks that this process must keep refreshing.
    ///
    /// The previous daemon process registered them under IDs that differ from `check`. This process
    /// has taken over sessions that would end if those checks expired.
    older: Mutex<BTreeSet<String>>,
}

/// What was last registered with the agent.
struct Registered {
    leads: bool,
    /// The token of the registration.
    token: Option<HeaderValue>,
    reason: Option<NotLeadingReason>,
    at: Instant,
}

impl Liveness {
    /// Prepares the Consul service that carries a group's liveness check, without registering it.
    /// Returns `None` if the group has no liveness check.
    pub(super) fn of(settings: &BindingSettings) -> Option<Self> {
        let service = service_id(&settings.key, &settings.value, 1);
        Some(Self {
            check: format!("service:{service}"),
            service,
            ttl: settings.liveness_ttl?,
            agent: Mutex::new(None),
            since: Mutex::new(None),
            reason_sources: ReasonSources::default(),
            registered: Mutex::new(None),
            is_in_doubt: AtomicBool::new(false),
            slow_until: Mutex::new(None),
            older: Mutex::default(),
        })
    }

    /// Puts the sequence number `number` into the IDs of the daemon's Consul service and its check,
    /// so that they differ from those of an earlier service for the same group.
    ///
    /// Nothing is sent to Consul, so call this before the service is registered.
    pub(super) fn rename(&mut self, settings: &BindingSettings, number: usize) {
        self.service = service_id(&settings.key, &settings.value, number);
        self.check = format!("service:{}", self.service);
    }

    /// Records how long a request to the Consul servers took. If it took more than a quarter of the
    /// check's TTL, updates of the service are postponed for ten times that latency. An update
    /// needs several writes, and the check could expire while they are pending.
    pub(super) fn record_answer(&self, took: Duration) {
        if took > self.ttl / 4 {
            let mut until = lock(&self.slow_until);
            *until = (*until).max(Some(Instant::now() + took * 10));
        }
    }

    fn is_slow(&self) -> bool {
        lock(&self.slow_until).is_some_and(|until| Instant::now() < until)
    }

    /// Returns the id of the check.
    pub(super) fn check(&self) -> &str {
        &self.check
    }

    /// Registers the service, or updates its published role, and marks its check as passing. `home`
    /// is the node of the existing session, if any. Returns the agent's node if this call looked it
    /// up.
    ///
    /// A session that is bound to the check survives a re-registration, because the agent restores
    /// the check's old state before it syncs to the servers (tested on Consul 1.8.7: none of 150
    /// tag changes ended a bound session). For the same reason, a critical check stays critical
    /// until it is explicitly passed.
    pub(super) async fn register(
        &self,
        client: &Client,
        leads: bool,
        home: Option<&str>,
        timeout: Duration,
    ) -> Result<Option<String>, Failure> {
        let deadline = Deadline::within(timeout);
        if let Some(agent) = self.agent() {
            let is_new_role =
                |registered: &Registered| registered.leads != leads || self.leads() != Some(leads);
            if self.is_slow() && lock(&self.registered).as_ref().is_some_and(is_new_role) {
                // This host has become or ceased to be the leader. Publishing that means
                // registering the service again, which blocks refreshes of the TTL check until the
                // servers have committed it. They are slow now, so the check could expire. Only
                // refresh the check, and remember the role for a later update.
                self.since(leads);
                match self.pass(&agent, deadline).await {
                    Err(failure) if failure.kind == FailureKind::CheckMissing => {}
                    passed => return passed.map(|()| None),
                }
            }
            return self
                .register_with(&agent, leads, deadline)
                .await
                .map(|()| None);
        }
        let agents = client.clients_per_endpoint();
        let mut first_failure = None;
        for (tried, agent) in agents.iter().enumerate() {
            let share = deadline.left() / u32::try_from(agents.len() - tried).unwrap_or(1);
            match self
                .settle(agent, leads, home, Deadline::within(share))
                .await
            {
                Err(failure) if failure.kind == FailureKind::Unavailable => {
                    first_failure.get_or_insert(failure);
                }
                settled => return settled,
            }
        }
        Err(first_failure.unwrap_or_else(|| {
            let activity = format!("register service '{}'", self.service);
            unavailable(&activity, "no Consul agent is available")
        }))
    }

    /// Refreshes the TTL check, then registers the service again if its content or the token has
    /// changed.
    pub(super) async fn pass_and_update(
        &self,
        client: &Client,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let deadline = Deadline::within(timeout);
        match self.agent() {
            Some(agent) => self.pass_somewhere(client, &agent, deadline).await?,
            None => self.pass(client, deadline).await?,
        }
        self.update_service(deadline).await;
        Ok(())
    }

    /// Takes over refreshing the liveness checks of a session inherited from the previous daemon
    /// process. `checks` are all checks bound to that session; those that are not vip-elector's are
    /// ignored.
    ///
    /// A shared session's check is named after the first group that used it, so its name may differ
    /// from that of this group's own check.
    pub(super) fn adopt_checks(&self, checks: Vec<String>) {
        let ours = |check: &String| {
            check.starts_with(&format!("service:{LIVENESS_SERVICE}/")) && *check != self.check
        };
        lock(&self.older).extend(checks.into_iter().filter(ours));
        // Force the next update to register the services again, because the previous process may
        // have registered them with another ACL token.
        *lock(&self.registered) = None;
    }

    /// Refreshes this daemon's TTL checks at the Consul agent that has them.
    ///
    /// If that agent is unreachable, its address may have changed, so the other endpoints are
    /// tried. Each is first asked to refresh only this group's own check, which succeeds only at
    /// the right agent. The checks taken over from the previous daemon process are refreshed after
    /// that. A wrong agent would report them as missing, and we would stop refreshing them.
    async fn pass_somewhere(
        &self,
        client: &Client,
        agent: &Client,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let mut others = client.clients_per_endpoint();
        others.retain(|other| other.label() != agent.label());
        if others.is_empty() {
            return self.pass(agent, deadline).await;
        }
        let share = Deadline::within(deadline.left() / 2);
        let passed = self.pass(agent, share).await;
        if !matches!(&passed, Err(failure) if failure.kind == FailureKind::Unavailable) {
            return passed;
        }
        for other in others {
            let found = other.pass_check(&self.check, deadline.left()).await;
            if found.is_ok() {
                self.remember(Some(other.clone()));
                return self.pass(&other, deadline).await;
            }
        }
        passed
    }

    async fn pass(&self, agent: &Client, deadline: Deadline) -> Result<(), Failure> {
        let older: Vec<String> = lock(&self.older).iter().cloned().collect();
        for check in older {
            let passed = agent.pass_check(&check, deadline.left() / 2).await;
            if passed.is_err_and(|failure| failure.kind == FailureKind::CheckMissing) {
                lock(&self.older).remove(&check);
            }
        }
        agent.pass_check(&self.check, deadline.left()).await
    }

    /// Registers the daemon's Consul service again if its content or the ACL token has changed. A
    /// change of content is postponed while the Consul servers are slow.
    ///
    /// Gives up by `deadline`. Failures are ignored; a later call may retry.
    pub(super) async fn update_service(&self, deadline: Deadline) {
        let Some(agent) = self.agent() else { return };
        let present = self.reason_sources.reason();
        let is_due = lock(&self.registered).as_ref().is_none_or(|registered| {
            let has_changed = Some(registered.leads) != self.leads()
                || reason::is_due(
                    registered.reason.as_ref(),
                    registered.at.elapsed(),
                    present.as_ref(),
                );
            registered.token != agent.token() || has_changed && !self.is_slow()
        });
        if is_due {
            self.register_again(&agent, deadline).await;
        }
    }

    async fn register_again(&self, agent: &Client, deadline: Deadline) {
        if let Some(leads) = self.leads() {
            let within = Deadline::within(deadline.left() / 2);
            self.record_doubt(&self.register_as(agent, leads, within).await);
        }
    }

    /// Deregisters this group's liveness service, and any services adopted from the previous
    /// process. `home` is the agent's node, if it is known.
    pub(super) async fn deregister(
        &self,
        client: &Client,
        home: Option<&str>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let deadline = Deadline::within(timeout);
        let agent = self.agent();
        let agent = agent.as_ref().unwrap_or(client);
        // If the ACL token has changed, register the service again before removing it. Before
        // Consul 1.15, the agent removes a service from the servers with the token of its
        // registration, and the old token may no longer be valid.
        loop {
            let token = agent.token();
            if lock(&self.registered)
                .as_ref()
                .is_some_and(|previous| previous.token != token)
            {
                self.register_again(agent, deadline).await;
            }
            self.remove_from(agent, home, deadline).await?;
            // A denied request may have caused the token to be reloaded. In that case, repeat both
            // steps with the new token.
            if agent.token() == token {
                break;
            }
        }
        self.remember(None);
        Ok(())
    }

    /// Removes the services from `agent`, and from the catalog's entry for `node`, that agent's
    /// node.
    ///
    /// From Consul 1.15 on, an agent removes a service from the catalog with its own token. Without
    /// one, it reports success, but the catalog keeps the service, and shows its check as passing.
    async fn remove_from(
        &self,
        agent: &Client,
        node: Option<&str>,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        for (service, _) in self.services() {
            agent.deregister_service(&service, deadline.left()).await?;
        }
        let Some(node) = node else { return Ok(()) };
        for (service, check) in self.services() {
            // Look first, because the agent logs an error for the removal of an unknown service.
            let listed = agent.check(&check, Some(node), deadline.left()).await?;
            if listed.is_some() {
                agent
                    .remove_from_catalog(node, &service, deadline.left())
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the node of the agent that has the check, if this agent answers.
    pub(super) async fn node(&self, timeout: Duration) -> Option<String> {
        let check = self.agent()?.check(&self.check, None, timeout).await;
        check.ok().flatten().map(|check| check.node)
    }

    /// Forgets which agent has the service, so that the next registration searches all endpoints.
    /// Used when the agent's node is gone or unreachable.
    pub(super) fn forget(&self) {
        self.remember(None);
    }

    /// Registers the service with an agent for the first time, and remembers that agent. If the
    /// agent's node differs from `home` (the node of the existing session), undoes the registration
    /// and fails.
    async fn settle(
        &self,
        agent: &Client,
        leads: bool,
        home: Option<&str>,
        deadline: Deadline,
    ) -> Result<Option<String>, Failure> {
        self.register_with(agent, leads, deadline).await?;
        let check = agent.check(&self.check, None, deadline.left()).await?;
        let node = check.map(|check| check.node);
        if let (Some(home), Some(node)) = (home, &node)
            && home != node
        {
            self.remove_from(agent, Some(node), deadline).await?;
            return Err(unavailable(
                &format!("register service '{}'", self.service),
                format!(
                    "this agent runs on node '{node}', but the session belongs to node '{home}'"
                ),
            ));
        }
        self.remember(Some(agent.clone()));
        Ok(node)
    }

    async fn register_with(
        &self,
        agent: &Client,
        leads: bool,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let (register, pass) = (
            self.register_as(agent, leads, deadline),
            self.pass(agent, deadline),
        );
        let done = if self.may_have(agent) {
            // Send both requests concurrently, so that the check's TTL does not expire during a
            // slow registration.
            let (registered, passed) = join(register, pass).await;
            registered.and(passed)
        } else {
            async {
                register.await?;
                pass.await
            }
            .await
        };
        self.record_doubt(&done);
        done
    }

    fn record_doubt(&self, result: &Result<(), Failure>) {
        let is_unanswered =
            matches!(result, Err(failure) if failure.kind == FailureKind::Unavailable);
        self.is_in_doubt.store(is_unanswered, Ordering::Relaxed);
    }

    /// Returns whether the agent may already have the registration that is about to be sent,
    /// because the last attempt got no response.
    ///
    /// Returns false if the ACL token has changed. The agent does not reveal which token a
    /// registration used, so the service must then be registered again in any case.
    fn may_have(&self, agent: &Client) -> bool {
        let has_token = |registered: &Registered| registered.token == agent.token();
        self.is_in_doubt.load(Ordering::Relaxed)
            && lock(&self.registered).as_ref().is_some_and(has_token)
    }

    async fn register_as(
        &self,
        agent: &Client,
        leads: bool,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let source = self.reason_sources.reason();
        let updated = Registered {
            leads,
            token: agent.token(),
            reason: source.clone(),
            at: Instant::now(),
        };
        for (service, check) in self.services() {
            let service = NewService {
                id: &service,
                name: LIVENESS_SERVICE,
                tag: if leads { LEADER } else { "standby" },
                since: &self.since(leads),
                not_leading: source.as_ref(),
                check: &check,
                notes: NOTES,
                ttl: self.ttl,
                abandoned_after: ABANDONED_AFTER,
            };
            let is_there = self.may_have(agent)
                && match agent.has_service(service, deadline.left()).await {
                    Err(failure) if failure.kind == FailureKind::Unavailable => {
                        return Err(failure);
                    }
                    found => found.unwrap_or(false),
                };
            if !is_there {
                agent.register_service(service, deadline.left()).await?;
            }
        }
        *lock(&self.registered) = Some(updated);
        Ok(())
    }

    /// Returns the service ID and check ID of this group's liveness service, and of the services
    /// adopted from the previous process.
    fn services(&self) -> Vec<(String, String)> {
        let older = lock(&self.older);
        let checks = [&self.check].into_iter().chain(&*older);
        let of = |check: &String| Some((check.strip_prefix("service:")?.to_owned(), check.clone()));
        checks.filter_map(of).collect()
    }

    /// Returns whether this host was the leader when it last tried to register its Consul service;
    /// `None` if it has not tried yet.
    fn leads(&self) -> Option<bool> {
        let since = lock(&self.since);
        since.as_ref().map(|(leads, _)| *leads)
    }

    /// Records whether this host currently leads, and returns the time at which that last changed.
    /// Registering the service again does not reset that time.
    fn since(&self, leads: bool) -> String {
        let mut since = lock(&self.since);
        match &*since {
            Some((led, at)) if *led == leads => at.clone(),
            Some(_) | None => since.insert((leads, rfc3339(SystemTime::now()))).1.clone(),
        }
    }

    /// Returns the client for the agent that has the check. `None` if the check is not registered
    /// yet, or if the agent's endpoint has been removed from the configuration; the agent must then
    /// be found again, possibly at another address.
    fn agent(&self) -> Option<Client> {
        lock(&self.agent).clone().filter(Client::has_endpoint)
    }

    fn remember(&self, agent: Option<Client>) {
        *lock(&self.agent) = agent;
    }
}
