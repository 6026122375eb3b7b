//! Driver: etcd's leases.

use std::time::Duration;

use ring::rand::{SystemRandom, generate};
use vip_core::election::call::{Failure, FailureKind};

use super::client::Client;
use super::lock::session_of;
use super::txn::LeaseId;
use super::wire;
use crate::explanation::{failure, unavailable};

impl Client {
    /// Creates an etcd lease with a random ID.
    ///
    /// The lease ID serves as the session ID, and a session that has released the lock must never
    /// lead again, so IDs must not repeat. IDs chosen by etcd could, because they depend on its
    /// clock.
    pub(super) async fn grant_new(
        &self,
        ttl: Duration,
        timeout: Duration,
    ) -> Result<LeaseId, Failure> {
        let no_id = |_| unavailable("create a lease", "the kernel provided no random numbers");
        let bytes = generate(&SystemRandom::new()).map_err(no_id)?.expose();
        // etcd forgets a lease with a negative id when it restarts.
        let id = (LeaseId::from_be_bytes(bytes) & LeaseId::MAX).max(1);
        self.grant(id, ttl, timeout).await.map(|()| id)
    }

    /// Creates a lease that lasts for at least `ttl`.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn grant(
        &self,
        id: LeaseId,
        ttl: Duration,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let ttl = ttl
            .as_millis()
            .div_ceil(1000)
            .try_into()
            .unwrap_or(i64::MAX);
        let request = wire::Grant { ttl, id };
        let granted = self.send("create a lease", wire::GRANT, &request, timeout);
        granted.await.map(|_: wire::Empty| ())
    }

    /// Ends a lease, and deletes its keys. It is no failure if it is gone already.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn revoke(&self, id: LeaseId, timeout: Duration) -> Result<(), Failure> {
        let activity = format!("end session {}", session_of(id));
        match self
            .call_idempotent(&activity, wire::REVOKE, &wire::Lease { id }, timeout)
            .await
        {
            Err(failure) if failure.kind != FailureKind::SessionGone => Err(failure),
            Ok(wire::Empty {}) | Err(_) => Ok(()),
        }
    }

    /// Resets the TTL of an etcd lease. Success does not confirm the lock, because a partitioned
    /// raft leader keeps accepting renewals for a while.
    pub(super) async fn keep_alive(&self, id: LeaseId, timeout: Duration) -> Result<(), Failure> {
        let activity = format!("renew session {}", session_of(id));
        let request = wire::Lease { id };
        let answer: wire::LeaseAnswer = self
            .call_idempotent(&activity, wire::KEEP_ALIVE, &request, timeout)
            .await?;
        match answer.ttl > 0 {
            true => Ok(()),
            false => Err(failure(
                FailureKind::SessionGone,
                &activity,
                "the session's etcd lease no longer exists",
            )),
        }
    }

    pub(super) async fn has_lease(&self, id: LeaseId, timeout: Duration) -> Result<bool, Failure> {
        let activity = format!("look up session {}", session_of(id));
        let request = wire::Lease { id };
        let answer: wire::LeaseAnswer = self
            .call_idempotent(&activity, wire::TIME_TO_LIVE, &request, timeout)
            .await?;
        Ok(answer.ttl >= 0)
    }
}
