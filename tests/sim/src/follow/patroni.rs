//! Pure: a model of a Patroni cluster, and of its leader key.
//!
//! A member says 200 from when it has learnt that it has the key until it learns otherwise, gives up, or its ttl is over. It
//! restarts PostgreSQL to demote it. Where followers read the key, nothing else is assumed: a leader that has lost the store
//! may go on saying 200 beside the next one.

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
    is_primary: bool,
    is_unlocked: bool,
    run: u64,
    reached_store: Duration,
}

/// What a member reaches in one run of its loop.
#[derive(Clone, Copy)]
pub(super) struct Reach {
    pub(super) store: bool,
    pub(super) all_members: bool,
    pub(super) is_paused: bool,
}

#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) key: Option<Key>,
    /// The host that has the key, or has last had it.
    pub(super) leader: usize,
    index: u64,
    members: [Member; HOSTS],
    /// Who is to lead after a switchover, and until when the others leave the key to it.
    candidate: Option<(usize, Duration)>,
}

impl Cluster {
    pub(super) fn read(&self, host: usize) -> Seen {
        match self.key {
            Some(key) if key.host == host => Seen::Own { index: key.index },
            Some(_) => Seen::Other(None),
            None => Seen::Vacant,
        }
    }

    pub(super) fn answer(&self, now: Duration, host: usize, is_paused: bool) -> Answer {
        let member = &self.members[host];
        Answer {
            status: if now < member.leads_until { 200 } else { 503 },
            is_primary: member.is_primary,
            is_paused,
            is_unlocked: member.is_unlocked,
            run: member.run,
        }
    }

    /// Deletes the key if its ttl is over.
    pub(super) fn expire(&mut self, now: Duration) {
        self.key.take_if(|key| key.expires <= now);
    }

    /// Runs the loop of a member once. It learns only in its next run that it has got the key.
    pub(super) fn run_loop(
        &mut self,
        now: Duration,
        host: usize,
        reach: Reach,
        schedule: &Schedule,
    ) {
        let says_yes = |other: usize| other != host && now < self.members[other].leads_until;
        let has_rival = schedule.source == Source::Patroni && (0..HOSTS).any(says_yes);
        let member = &mut self.members[host];
        if !reach.store {
            member.is_unlocked = true;
            if now < member.leads_until && schedule.failsafe && reach.all_members {
                (member.leads_until, member.reached_store) = (now + schedule.ttl, now);
            } else if now < member.leads_until
                && now < member.reached_store + schedule.retry_timeout
            {
                member.leads_until = member
                    .leads_until
                    .max(member.reached_store + schedule.retry_timeout);
            } else if !reach.is_paused {
                member.demote();
            }
            return;
        }
        (member.reached_store, member.is_unlocked) = (now, self.key.is_none());
        match &mut self.key {
            Some(key) if key.host == host => {
                key.expires = now + schedule.ttl;
                (member.leads_until, member.is_primary) = (key.expires, true);
            }
            Some(_) => member.demote(),
            None => {
                member.leads_until = Duration::ZERO;
                let is_wanted = self
                    .candidate
                    .is_none_or(|(who, until)| who == host || until < now);
                if is_wanted && !has_rival && (member.is_primary || !reach.is_paused) {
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
                }
            }
        }
    }

    /// Has the leader step down for another member.
    pub(super) fn switch_over(&mut self, now: Duration, to: usize) {
        let member = &mut self.members[self.leader];
        member.demote();
        member.is_unlocked = true;
        (self.key, self.candidate) = (None, Some((to, now + Duration::from_secs(2))));
    }

    /// Ends a Patroni, and its PostgreSQL with it if the host goes down.
    pub(super) fn kill(&mut self, host: usize, with_database: bool) {
        let member = &mut self.members[host];
        (member.leads_until, member.is_unlocked) = (Duration::ZERO, true);
        if with_database {
            member.demote();
        }
    }
}

impl Member {
    fn demote(&mut self) {
        self.run += u64::from(self.is_primary);
        (self.leads_until, self.is_primary) = (Duration::ZERO, false);
    }
}
