//! Pure: tracks which process owns each session, and checks that no process has too many.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::session::SessionId;

use super::{Cause, Violation};
use crate::request::Request;
use crate::schedule::TTL;

/// All sessions that the store has ever created.
#[derive(Debug, Default)]
pub struct Sessions {
    owners: BTreeMap<SessionId, Owner>,
}

/// The process that a session belongs to, and what is known of the session.
#[derive(Clone, Copy, Debug)]
struct Owner {
    host: usize,
    process: u64,
    taken_up: bool,
    /// When the last renewal was sent.
    renewed: Duration,
    ttl: Duration,
    /// Whether Consul created it after the daemon had given up the request, or by carrying out a
    /// request twice.
    orphan: bool,
    /// Whether the session had ended, and was revived by a restore from a snapshot.
    returned: bool,
    /// Whether the session is in the second store, to which hosts are migrated.
    is_moved: bool,
}

impl Sessions {
    /// Records that a session that had ended lives again, because Consul is restored from a
    /// snapshot.
    pub fn returned(&mut self, session: &SessionId) {
        if let Some(owner) = self.owners.get_mut(session) {
            owner.returned = true;
        }
    }

    /// Records that a request sent at `sent` has renewed a session.
    pub fn renewed(&mut self, session: &SessionId, sent: Duration) {
        if let Some(owner) = self.owners.get_mut(session) {
            owner.renewed = owner.renewed.max(sent);
        }
    }

    /// Returns the cause of a session's end that no daemon requested: the daemon's silence if the
    /// TTL had expired, and otherwise `Cause::Other`.
    pub fn forgotten(&self, session: &SessionId, now: Duration) -> Cause {
        let last = self.ran_out(session, now);
        last.map_or(Cause::Other, |last| Cause::silence(last, TTL / 2))
    }

    /// Returns the send time of a session's last renewal, or `None` if its TTL has not expired.
    pub fn ran_out(&self, session: &SessionId, now: Duration) -> Option<Duration> {
        let owner = self.owners.get(session)?;
        (owner.renewed + owner.ttl.mul_f64(0.99) <= now).then_some(owner.renewed)
    }

    /// Returns the host that a session belongs to.
    pub fn owner(&self, session: &SessionId) -> Option<usize> {
        self.owners.get(session).map(|owner| owner.host)
    }

    /// Returns whether `session` is in a different store from the one that `request` is sent to.
    pub fn is_elsewhere(&self, session: &SessionId, request: &Request) -> bool {
        let owner = self.owners.get(session);
        owner.is_some_and(|owner| owner.is_moved != request.plan.is_moved)
    }

    /// Records that the store has created a session. `orphan` means that no process is waiting for
    /// it.
    pub fn made(&mut self, session: &SessionId, request: &Request, ttl: Duration, orphan: bool) {
        let owner = Owner {
            host: request.host,
            process: request.process,
            taken_up: false,
            renewed: request.sent,
            ttl,
            orphan,
            returned: false,
            is_moved: request.plan.is_moved,
        };
        self.owners.insert(session.clone(), owner);
    }

    /// Records that the process `by` uses a session, because it received the session's id or renews
    /// the session.
    pub fn taken_up(&mut self, session: &SessionId, by: u64, live: impl Fn(&SessionId) -> bool) {
        let Some(owner) = self.owners.get_mut(session) else {
            return;
        };
        let was_orphan = std::mem::replace(&mut owner.orphan, false);
        owner.taken_up = true;
        // The process has adopted the session if it belonged to an earlier process.
        owner.process = owner.process.max(by);
        let process = owner.process;
        if was_orphan {
            // Consul has created two sessions for one name. The daemon uses this one, so the other
            // one is the orphan.
            let twin = self
                .owners
                .iter_mut()
                .filter(|(id, _)| live(id))
                .find(|(_, other)| other.process == process && !other.taken_up && !other.orphan);
            if let Some((_, twin)) = twin {
                twin.orphan = true;
            }
        }
    }

    /// Returns a violation if the process that owns the session `of` has more than `most` of the
    /// `live` sessions. `of` must be one of them.
    pub fn too_many<'a>(
        &self,
        of: &SessionId,
        most: usize,
        live: impl Iterator<Item = &'a SessionId>,
    ) -> Option<Violation> {
        let owner = self.owners.get(of)?;
        let siblings: Vec<&str> = live
            .filter(|id| {
                let counts = |other: &Owner| !other.orphan && !other.returned;
                let known = self.owners.get(id).filter(|other| counts(other));
                known.is_some_and(|other| other.process == owner.process)
            })
            .map(SessionId::as_str)
            .collect();
        (siblings.len() > most)
            .then(|| Violation::TooManySessions(owner.host, siblings.join(" and ")))
    }
}
