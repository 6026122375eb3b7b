//! Driver: creates and finds the sessions of this host.

use std::time::Duration;

use tokio::time::Instant;
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;
use vip_core::election::check::GRACE;
use vip_core::election::session::SessionId;

use super::ConsulGroup;
use crate::admin::CheckState;
use crate::consul::refused_check::SERF_HEALTH;
use crate::consul::session::{BoundCheck, KeysAtEnd, NewSession};
use crate::deadline::Deadline;
use crate::session_name::process_of;
use crate::text::shorten;

/// The delay between attempts to create a session while the agent syncs the liveness check to the
/// servers, which takes one round trip.
const CHECK_TRAVELS: Duration = Duration::from_millis(20);

/// Session creation is retried only if at least this much of its timeout is left. A later retry
/// would probably time out, which would hide Consul's more useful error.
const LAST_TRY: Duration = Duration::from_millis(100);

impl ConsulGroup {
    pub(super) async fn create(
        &self,
        name: &str,
        liveness: bool,
        timeout: Duration,
    ) -> Result<SessionId, Failure> {
        let deadline = Deadline::within(timeout);
        let liveness = self.liveness.as_ref().filter(|_| liveness);
        let mut home = self.home();
        if let (Some(liveness), None) = (liveness, &home) {
            home = liveness.node(deadline.left()).await;
        }
        let mut checks: Vec<BoundCheck<'_>> = Vec::new();
        let (mut is_visible, mut output) = (false, String::new());
        if let Some(id) = &self.settings.check_id {
            let found = self
                .client
                .check(id, home.as_deref(), deadline.left())
                .await;
            checks.push(match found {
                Ok(Some(check)) => {
                    is_visible = true;
                    // Keep a critical check's output for the error message. The output may be
                    // empty: Consul also reports a check as critical if it has not run since the
                    // agent started.
                    if check.state == CheckState::Critical {
                        output = check.output;
                    }
                    let bound = if check.service.is_some() {
                        BoundCheck::Service(id)
                    } else {
                        BoundCheck::Node(id)
                    };
                    home.get_or_insert(check.node);
                    bound
                }
                // The check may exist but be hidden from the token. If it is really missing, Consul
                // refuses the session.
                Ok(None) => BoundCheck::Service(id),
                Err(failure) if failure.kind == FailureKind::Denied => BoundCheck::Service(id),
                Err(failure) => return Err(failure),
            });
        }
        checks.extend(liveness.map(|liveness| BoundCheck::Service(liveness.check())));
        let new = NewSession {
            name,
            ttl: self.settings.ttl,
            lock_delay: self.settings.session_lock_delay,
            node: home.as_deref(),
            checks: &checks,
            // If the hosts vouch for each other, keep the key, so that the leader can take its lock
            // again. Otherwise delete it, or vip-manager would keep a dead daemon's VIP.
            keys: match self.settings.machine {
                Some(_) => KeysAtEnd::Release,
                None => KeysAtEnd::Delete,
            },
        };
        let mut created = self
            .create_when_alive(new, liveness.is_some(), deadline)
            .await;
        match &mut created {
            Ok(id) => {
                if home.is_none() {
                    // The node name is needed only for the next session, so a failed lookup is
                    // harmless.
                    let session = self.client.session(id, deadline.left()).await;
                    home = session.ok().flatten().map(|session| session.node);
                }
                self.set_session_node(home);
                lock(&self.sessions).insert(id.clone());
                *lock(&self.node_lost_at) = None;
            }
            Err(failure) if failure.has(&Cause::UnknownNode) => {
                *lock(&self.node_lost_at) = Some(Instant::now());
                // Consul does not know the node that the session was requested for. This host's
                // agent may rejoin under another node name, so stop using the cached one.
                self.forget_session_node();
            }
            // Consul refused the session because it considers the session's node dead: the node's
            // `serfHealth` check is critical.
            //
            // If that node's agent does not answer us either, the request went through another
            // node's agent. Stop using the dead node then, so that the next session is created on a
            // reachable one.
            Err(failure) if failure.has(&Cause::CriticalCheck(SERF_HEALTH.to_owned())) => {
                let reached = match liveness {
                    Some(liveness) => liveness.node(deadline.left()).await,
                    None => None,
                };
                if reached.is_none() || reached != home {
                    self.forget_session_node();
                    // The next session will be on another Consul node, which lacks this daemon's
                    // liveness check. Report the check as missing, so that the election registers
                    // it there.
                    failure.kind = FailureKind::CheckMissing;
                }
            }
            Err(_) => {}
        }
        if let Err(failure) = &mut created {
            self.refine(failure, is_visible, &output, deadline).await;
        }
        created
    }

    /// Adds detail to `failure` after Consul has refused to create a session because of a health
    /// check.
    ///
    /// Consul's error does not show whether the check named by the option `check-id` really fails.
    /// It may just not have run yet (`CheckPending`), or may have been removed (`CheckRemoved`). If
    /// it does fail, its output is added to the message.
    ///
    /// `is_visible` is whether the token can read the check. `output` is the check's output if it
    /// is critical.
    async fn refine(
        &self,
        failure: &mut Failure,
        is_visible: bool,
        output: &str,
        deadline: Deadline,
    ) {
        if failure.kind == FailureKind::CheckCritical {
            if output.is_empty() && (is_visible || !self.is_refused_for_illness(failure)) {
                failure.kind = FailureKind::CheckPending;
            } else if !output.is_empty() && self.is_refused_for_check(failure) {
                let quote = shorten(output.as_bytes());
                failure.message += &format!(": {quote}");
                for cause in &mut failure.causes {
                    if let Cause::RefusedCheck { output, .. } = cause {
                        output.clone_from(&quote);
                    }
                }
            }
        } else if failure.kind == FailureKind::CheckMissing
            && self.is_check_removed(failure, deadline).await
        {
            failure.kind = FailureKind::CheckRemoved;
        }
    }

    /// Returns whether Consul refused a session because the health check named by the option
    /// `check-id` was removed. This works even if the token may not read the check.
    ///
    /// Consul's servers also report a check as missing if the agent has just not sent it to them
    /// yet. So this returns false if the agent still lists the check, may be restarting, or has yet
    /// to sync with servers that have lost its node.
    async fn is_check_removed(&self, refusal: &Failure, deadline: Deadline) -> bool {
        let id = self.settings.check_id.as_deref();
        // The servers register `serfHealth` themselves, and no agent lists it.
        let id = id
            .filter(|id| *id != SERF_HEALTH && refusal.has(&Cause::MissingCheck((*id).to_owned())));
        let Some(id) = id else {
            return false;
        };
        let is_unlisted = match self.client.check(id, None, deadline.left()).await {
            Ok(check) => check.is_none(),
            Err(failure) => failure.kind == FailureKind::Denied,
        };
        is_unlisted && !self.may_agent_be_restarting() && !self.awaits_agent_sync()
    }

    /// Returns whether the Consul servers may be missing this node's checks only because the agent
    /// has not synced them yet.
    ///
    /// That happens when the servers lose the node while its agent keeps running, as in a snapshot
    /// restore. The agent's next periodic sync may then be minutes away. An agent that has
    /// restarted syncs at once.
    fn awaits_agent_sync(&self) -> bool {
        let interrupted_at = self.client.interrupted_at();
        let lost_at = *lock(&self.node_lost_at);
        lost_at.is_some_and(|lost_at| interrupted_at.is_none_or(|at| lost_at >= at + GRACE))
    }

    /// Returns whether Consul refused a session because the health check named by the option
    /// `check-id` really fails. If the token cannot read the check, such a refusal is the only sign
    /// of that.
    ///
    /// Returns false if the Consul agent may have just restarted, since a check is then critical
    /// until its first run.
    fn is_refused_for_illness(&self, refusal: &Failure) -> bool {
        self.is_refused_for_check(refusal) && !self.may_agent_be_restarting()
    }

    fn may_agent_be_restarting(&self) -> bool {
        let interrupted_at = self.client.interrupted_at();
        interrupted_at.is_some_and(|at| at.elapsed() < GRACE)
    }

    fn is_refused_for_check(&self, refusal: &Failure) -> bool {
        let id = self.settings.check_id.as_ref();
        id.is_some_and(|id| refusal.has(&Cause::CriticalCheck(id.clone())))
    }

    /// Forgets on which Consul node sessions are created, and which agent has the daemon's liveness
    /// check. The next session is then created on the node of whichever agent handles the request.
    pub(super) fn forget_session_node(&self) {
        self.set_session_node(None);
        if let Some(liveness) = &self.liveness {
            liveness.forget();
        }
    }

    /// Creates a session. If `liveness` is set, retries until the servers know that the liveness
    /// check is passing, or until the deadline is near.
    async fn create_when_alive(
        &self,
        new: NewSession<'_>,
        liveness: bool,
        deadline: Deadline,
    ) -> Result<SessionId, Failure> {
        let liveness = self.liveness.as_ref().filter(|_| liveness);
        loop {
            let created = self.client.create_session(new, deadline.left()).await;
            let (Some(liveness), Err(failure)) = (liveness, &created) else {
                return created;
            };
            let is_critical = failure.has(&Cause::CriticalCheck(liveness.check().to_owned()));
            let is_missing = failure.has(&Cause::MissingCheck(liveness.check().to_owned()));
            if !(is_critical || is_missing) || deadline.left() <= CHECK_TRAVELS + LAST_TRY {
                return created;
            }
            if is_critical {
                liveness
                    .pass_and_update(&self.client, deadline.left())
                    .await?;
            }
            tokio::time::sleep(CHECK_TRAVELS).await;
        }
    }

    pub(super) async fn find(
        &self,
        name: &str,
        id: Option<&SessionId>,
        timeout: Duration,
    ) -> Result<Option<SessionId>, Failure> {
        let found = match id {
            Some(id) => {
                let session = self.client.session(id, timeout).await?;
                session.filter(|session| process_of(&session.name) == process_of(name))
            }
            None => {
                let home = self.home();
                let sessions = self.client.sessions(home.as_deref(), timeout).await?;
                sessions.into_iter().find(|session| session.name == name)
            }
        };
        let Some(session) = found else {
            return Ok(None);
        };
        if let Some(liveness) = &self.liveness {
            liveness.adopt_checks(session.checks);
        }
        self.set_session_node(Some(session.node));
        lock(&self.sessions).insert(session.id.clone());
        Ok(Some(session.id))
    }

    pub(super) fn home(&self) -> Option<String> {
        lock(&self.session_node).clone()
    }

    pub(super) fn set_session_node(&self, home: Option<String>) {
        *lock(&self.session_node) = home;
    }
}
