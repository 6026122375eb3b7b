//! Driver: holds one group's settings, and executes its session calls on etcd, where a session is
//! an etcd lease.

use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind};

use super::client::Client;
use super::liveness::Liveness;
use super::lock::{lease_of, session_of};
use super::txn::LeaseId;
use crate::connection::{BindingSettings, Published};
use crate::explanation::failure;
use crate::writer::Writer;
use crate::{Group, Outcome};

/// What the backend knows about a group.
pub struct EtcdGroup {
    settings: BindingSettings,
    published: Published,
    liveness: Option<Liveness>,
}

impl EtcdGroup {
    pub(super) fn new(settings: BindingSettings, published: Published) -> Self {
        Self {
            liveness: Liveness::of(&settings, &published.reason),
            settings,
            published,
        }
    }

    pub(super) fn writer(&self, change: &Change) -> Writer<'_> {
        Writer::of(&self.settings, &self.published, change)
    }

    /// Carries out a call that does not read, change or watch keys.
    pub(super) async fn call(&self, client: &Client, call: Call, timeout: Duration) -> Outcome {
        let refused = |kind, why| failure(kind, "use the session or its liveness check", why);
        let liveness = self.liveness.as_ref();
        let check = || {
            liveness.ok_or_else(|| {
                refused(
                    FailureKind::Refused,
                    "the liveness check is disabled (no liveness-ttl)",
                )
            })
        };
        let keep = |lease: LeaseId| {
            liveness.inspect(|liveness| liveness.keep(lease));
            session_of(lease)
        };
        match call {
            Call::CreateSession {
                liveness: is_bound, ..
            } => {
                let ttl = liveness
                    .filter(|_| is_bound)
                    .map_or(Duration::MAX, |liveness| liveness.ttl);
                let lease = client
                    .grant_new(ttl.min(self.settings.ttl), timeout)
                    .await?;
                return Ok(Answer::Created(keep(lease)));
            }
            // Look up a session by its ID only, because etcd leases have no names. So a lease whose
            // grant response was lost is never found. That is harmless: it holds no keys, and
            // expires by itself.
            Call::FindSession { id, .. } => {
                return Ok(Answer::Found(match id.as_ref().and_then(lease_of) {
                    Some(lease) => client.has_lease(lease, timeout).await?.then(|| keep(lease)),
                    None => None,
                }));
            }
            // etcd enforces no lock-delay after a lease expires.
            Call::SessionLockDelay(_) => return Ok(Answer::LockDelay(Some(Duration::ZERO))),
            Call::RenewSession(id) => {
                let lease = lease_of(&id).ok_or_else(|| {
                    refused(
                        FailureKind::SessionGone,
                        "the session ID is not an etcd lease",
                    )
                })?;
                client.keep_alive(lease, timeout).await?;
                keep(lease);
            }
            Call::DestroySession(id) | Call::Depose(id) => {
                if let Some(lease) = lease_of(&id) {
                    liveness.inspect(|liveness| liveness.forget(lease));
                    client.revoke(lease, timeout).await?;
                }
            }
            Call::RegisterLivenessCheck { leads } => {
                check()?.pass(client, Some(leads), timeout).await?
            }
            Call::PassLivenessCheck => check()?.pass(client, None, timeout).await?,
            Call::DeregisterLivenessCheck => check()?.deregister(client, timeout).await?,
            Call::Read
            | Call::Watch { .. }
            | Call::WatchThroughLeader { .. }
            | Call::WatchGroup { .. }
            | Call::Change(_) => {
                return Err(refused(
                    FailureKind::Refused,
                    "internal error: unexpected request for keys",
                ));
            }
        }
        Ok(Answer::Done)
    }
}

impl Group for EtcdGroup {
    fn key(&self) -> &str {
        &self.settings.key
    }

    fn can_share_session(&self, other: &Self) -> bool {
        self.settings.can_share_session(&other.settings)
    }

    /// Does nothing on etcd.
    ///
    /// On Consul, this hook gives the group's TTL check a unique ID, because older sessions may
    /// still depend on a check with the default ID. An etcd session is just a lease, and depends on
    /// no named check.
    fn begins_class(&mut self, _: usize) {}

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
