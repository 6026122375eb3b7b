//! Pure: the timers for the TTLs of sessions, which the raft leader keeps in its memory.
//!
//! The timers are not replicated: a new raft leader starts all of them again. Consul promises that
//! a session lives for at least its TTL after a renewal, and may let it live for up to twice that
//! (<https://developer.hashicorp.com/consul/docs/dynamic-app-config/sessions>). Here, the exact
//! time is drawn at random.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;

use super::Store;

/// When each session's TTL is over, on the raft leader's clock.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    due: BTreeMap<SessionId, Duration>,
}

impl Timers {
    /// Returns the timers of a server that becomes raft leader at `now`.
    pub fn take_over(now: Duration, store: &Store, draw: &mut Rng) -> Self {
        let mut timers = Self::default();
        for (id, session) in store.sessions() {
            timers.arm(now, id, session.ttl, draw);
        }
        timers
    }

    /// Starts the timer of a session, or starts it again.
    pub fn arm(&mut self, now: Duration, id: &SessionId, ttl: Duration, draw: &mut Rng) {
        let life = ttl.mul_f64(1.0 + draw.f64());
        self.set(id, now + life);
    }

    /// Sets when the TTL of a session is over.
    pub fn set(&mut self, id: &SessionId, due: Duration) {
        self.due.insert(id.clone(), due);
    }

    /// Renews a session. The raft leader checks neither whether it still leads, nor whether the
    /// command that ends the session is already on its way through the log.
    ///
    /// # Errors
    /// `SessionGone` if `store`, the state of this server, has no such session.
    pub fn renew(
        &mut self,
        now: Duration,
        store: &Store,
        id: &SessionId,
        draw: &mut Rng,
    ) -> Result<(), FailureKind> {
        let session = store.session(id).ok_or(FailureKind::SessionGone)?;
        self.arm(now, id, session.ttl, draw);
        Ok(())
    }

    /// Removes the timer of a session that has ended.
    pub fn disarm(&mut self, id: &SessionId) {
        self.due.remove(id);
    }

    /// Returns when the next TTL is over.
    pub fn next(&self) -> Option<Duration> {
        self.due.values().min().copied()
    }

    /// Removes and returns the sessions whose TTL is over. The raft leader must then destroy them.
    pub fn expired(&mut self, now: Duration) -> Vec<SessionId> {
        let over = |due: Duration| due <= now;
        let ids = self.due.iter().filter(|(_, due)| over(**due));
        let ids: Vec<SessionId> = ids.map(|(id, _)| id.clone()).collect();
        self.due.retain(|_, due| !over(*due));
        ids
    }
}
