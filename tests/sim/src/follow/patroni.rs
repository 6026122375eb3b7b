//! Pure: a model of a Patroni cluster and its leader key.
//!
//! A member's API returns 200 from when it learns that it holds the key until it learns otherwise,
//! steps down, or its `ttl` expires. Demotion restarts PostgreSQL. If followers read the key
//! directly, nothing else is assumed: a leader that has lost the store may keep returning 200
//! alongside its successor. In pause mode no member is demoted, a primary without the store returns
//! 200 indefinitely, and a replica takes the key only on a manual failover. A leader in failsafe
//! mode that finds its key gone returns 503, and stays in that mode for the rest of its `ttl`.

use std::time::Duration;

use vip_core::follow::patroni::Answer;
use vip_core::follow::{Seen, Source};

use super::HOSTS;
use super::schedule::Schedule;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) host: usize,
    index: u64,
    expires: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Member {
    leads_until: Duration,
    failsafe_until: Duration,
    is_primary: bool,
    is_unlocked: bool,
    run: u64,
    reached_store: Duration,
    lacks_store: bool,
    is_paused: bool,
}

/// What a Patroni member can reach during one iteration of its main loop.
#[derive(Clone, Copy)]
pub(super) struct Reach {
    pub(super) store: bool,
    pub(super) all_members: bool,
    pub(super) is_paused: bool,
}

/// The store keys that list the members: each member's own key, and the failsafe key.
#[derive(Clone, Copy, Debug, Default)]
struct Names {
    expire: [Option<Duration>; HOSTS],
    failsafe: [bool; HOSTS],
}

#[derive(Debug, Default)]
pub(super) struct Cluster {
    names: Names,
    /// Snapshots of the store, each taken just after a leader was elected.
    snapshots: Vec<(Option<Key>, Names)>,
    pub(super) key: Option<Key>,
    /// The leader key before its last change. A stale read may return it until `old_until`.
    pub(super) old_key: Option<Key>,
    pub(super) old_until: Duration,
    /// The current or most recent holder of the leader key.
    pub(super) leader: usize,
    index: u64,
    members: [Member; HOSTS],
    /// The target of a switchover or manual failover, and until when the other members leave the
    /// leader key to it.
    candidate: Option<(usize, Duration)>,
}

impl Cluster {
    /// Returns the leader key as `host` reads it: the current state, or with `is_old` the state
    /// before its last change.
    pub(super) fn read(&self, host: usize, is_old: bool) -> Seen {
        match if is_old { self.old_key } else { self.key } {
            Some(key) if key.host == host => Seen::Own { index: key.index },
            Some(_) => Seen::Other(None),
            None => Seen::Vacant,
        }
    }

    pub(super) fn listed(&self) -> [bool; HOSTS] {
        std::array::from_fn(|host| self.names.expire[host].is_some() || self.names.failsafe[host])
    }

    /// Returns whether a Patroni member believes that it holds the leader key.
    pub(super) fn has_lock(&self, now: Duration, host: usize) -> bool {
        now < self.members[host].leads_until
    }

    pub(super) fn is_in_failsafe(&self, now: Duration, host: usize) -> bool {
        now < self.members[host].failsafe_until
    }

    /// Simulates a store that returns just long enough to expire its old keys, and to answer one
    /// read of this member.
    pub(super) fn glimpse(&mut self, now: Duration, host: usize) {
        self.expire(now);
        let member = &mut self.members[host];
        member.is_unlocked = self.key.is_none();
        if self.key.is_none_or(|key| key.host != host) {
            member.leads_until = Duration::ZERO;
        }
    }

    pub(super) fn answer(&self, now: Duration, host: usize) -> Answer {
        let member = &self.members[host];
        let leads = if member.is_paused && member.lacks_store {
            member.is_primary
        } else {
            self.has_lock(now, host)
        };
        Answer {
            status: if leads { 200 } else { 503 },
            is_primary: member.is_primary,
            is_paused: member.is_paused,
            is_unlocked: member.is_unlocked,
            run: member.run,
        }
    }

    /// Deletes the keys whose TTL has expired.
    pub(super) fn expire(&mut self, now: Duration) {
        self.key.take_if(|key| key.expires <= now);
        for key in &mut self.names.expire {
            key.take_if(|at| *at <= now);
        }
    }

    /// Restores the snapshot from `back` leaders ago, or an empty store if there is none. The
    /// restored keys expire at `expires`.
    pub(super) fn restore(&mut self, back: usize, expires: Duration) {
        let (key, names) = self
            .snapshots
            .iter()
            .rev()
            .nth(back)
            .copied()
            .unwrap_or_default();
        self.key = key.map(|key| Key { expires, ..key });
        self.names = Names {
            expire: names.expire.map(|expiry| expiry.and(Some(expires))),
            ..names
        };
        (self.leader, self.index) = key.map_or((self.leader, 0), |key| (key.host, key.index));
    }

    /// Requests a manual failover: the member `to` takes the leader key once it is vacant, even in
    /// pause mode.
    pub(super) const fn fail_over(&mut self, to: usize, until: Duration) {
        self.candidate = Some((to, until));
    }

    /// Runs one iteration of a member's main loop. A member that takes the leader key notices that
    /// only in its next iteration.
    pub(super) fn run_loop(
        &mut self,
        now: Duration,
        host: usize,
        reach: Reach,
        schedule: &Schedule,
    ) {
        let says_yes = |other: usize| other != host && now < self.members[other].leads_until;
        let has_other_primary =
            schedule.source == Source::Patroni && schedule.failsafe && (0..HOSTS).any(says_yes);
        let member = &mut self.members[host];
        member.lacks_store = !reach.store;
        if !reach.store {
            member.is_unlocked = true;
            if now < member.leads_until.max(member.failsafe_until)
                && schedule.failsafe
                && reach.all_members
                && !member.is_paused
            {
                (member.leads_until, member.reached_store) = (now + schedule.ttl, now);
                member.failsafe_until = member.leads_until;
            } else if now < member.leads_until
                && now < member.reached_store + schedule.retry_timeout
            {
                member.leads_until = member
                    .leads_until
                    .max(member.reached_store + schedule.retry_timeout);
            } else if !member.is_paused {
                member.demote();
            }
            return;
        }
        (member.reached_store, member.is_unlocked) = (now, self.key.is_none());
        member.is_paused = reach.is_paused;
        self.names.expire[host] = Some(now + schedule.ttl);
        match &mut self.key {
            Some(key) if key.host == host => {
                key.expires = now + schedule.ttl;
                (member.leads_until, member.is_primary) = (key.expires, true);
                member.failsafe_until = Duration::ZERO;
                self.names.failsafe = self
                    .names
                    .expire
                    .map(|expiry| schedule.failsafe && expiry.is_some());
            }
            Some(_) if member.is_paused => member.leads_until = Duration::ZERO,
            Some(_) => member.demote(),
            None => {
                member.leads_until = Duration::ZERO;
                let candidate = self.candidate.filter(|(_, until)| now <= *until);
                let is_wanted = candidate
                    .map_or(member.is_primary || !member.is_paused, |(who, _)| {
                        who == host
                    });
                if is_wanted && !has_other_primary {
                    self.index += 1;
                    let (index, expires) = (self.index, now + schedule.ttl);
                    (self.key, self.leader) = (
                        Some(Key {
                            host,
                            index,
                            expires,
                        }),
                        host,
                    );
                    self.snapshots.push((self.key, self.names));
                }
            }
        }
    }

    /// Performs a switchover: the leader steps down for the member `to`.
    pub(super) fn switch_over(&mut self, now: Duration, to: usize) {
        let member = &mut self.members[self.leader];
        member.demote();
        member.is_unlocked = true;
        (self.key, self.candidate) = (None, Some((to, now + Duration::from_secs(2))));
    }

    /// Kills a host's Patroni, and with `with_database` its PostgreSQL too.
    pub(super) fn kill(&mut self, host: usize, with_database: bool) {
        let member = &mut self.members[host];
        (member.leads_until, member.is_unlocked) = (Duration::ZERO, true);
        member.failsafe_until = Duration::ZERO;
        if with_database {
            member.demote();
        }
    }
}

impl Member {
    fn demote(&mut self) {
        self.run += u64::from(self.is_primary);
        (self.leads_until, self.is_primary) = (Duration::ZERO, false);
        self.failsafe_until = Duration::ZERO;
    }
}
