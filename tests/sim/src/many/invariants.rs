//! Pure: what must be true of several groups at every instant. It is checked from outside, not on
//! what a daemon believes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use vip_core::election::session::SessionId;

use crate::schedule::UNLISTED_WAIT;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Two hosts have the address of this group.
    TwoHolders(usize, [usize; 2]),
    /// The lease that a host has for a group ends this long after the time that its last proof
    /// allows.
    BeyondProof(usize, usize, Duration),
    /// A host leads a group with a session that has sent a release or a handover of its lock. That may still take effect.
    SpentSessionLeads(usize, usize),
    /// A group has no stable leader this long after the last fault.
    NoLeader(usize, Duration),
    /// A group has lost its leader because of a fault that hit another group.
    EndsAnother(usize, usize),
    /// A session lives that no group uses.
    Idle(SessionId),
    /// A key is locked by a session that its group does not use.
    LockedForNobody(String),
    /// A process has more sessions than it has groups, plus one.
    Sessions(usize, usize),
    /// A process has too many requests under way.
    Errands(usize, usize),
    /// The machines of a host ask again and again to be called at the same instant.
    Spins(usize),
}

impl Violation {
    /// Returns the name of the violation's kind.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::TwoHolders(..) => "two holders",
            Self::BeyondProof(..) => "lease beyond its proof",
            Self::SpentSessionLeads(..) => "a spent session leads",
            Self::NoLeader(..) => "no leader within the bound",
            Self::EndsAnother(..) => "another group's tenure ended",
            Self::Idle(_) => "a session that nobody uses",
            Self::LockedForNobody(_) => "a key locked for nobody",
            Self::Sessions(..) => "too many sessions",
            Self::Errands(..) => "too many requests under way",
            Self::Spins(_) => "machines that spin",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TwoHolders(group, [a, b]) => {
                write!(f, "host{a} and host{b} both have the address of g{group}")
            }
            Self::BeyondProof(group, host, by) => write!(
                f,
                "host{host} has a lease of g{group} that ends {:.4} s after its proof has run out",
                by.as_secs_f64()
            ),
            Self::SpentSessionLeads(group, host) => write!(
                f,
                "host{host} leads g{group} with a session that has given it up"
            ),
            Self::NoLeader(group, since) => write!(
                f,
                "g{group} has no leader that stays {:.1} s after the last fault was over",
                since.as_secs_f64()
            ),
            Self::EndsAnother(group, host) => write!(
                f,
                "host{host} no longer leads g{group}, to which nothing has happened"
            ),
            Self::Idle(session) => write!(f, "session {session} lives, and nobody uses it"),
            Self::LockedForNobody(key) => {
                write!(
                    f,
                    "'{key}' is locked by a session that its group does not use"
                )
            }
            Self::Sessions(host, count) => {
                write!(f, "the process of host{host} has {count} sessions")
            }
            Self::Errands(host, count) => {
                write!(f, "host{host} has {count} requests under way")
            }
            Self::Spins(host) => write!(f, "host{host} spins"),
        }
    }
}

/// What can be seen of the groups' addresses from outside the daemons.
#[derive(Debug, Default)]
pub(super) struct Observer {
    /// Until when a host can have a group's address: until the end of its last lease. There is no
    /// entry after the address was taken off.
    up: BTreeMap<(usize, usize), Duration>,
    /// For a group and a session: when the last request was sent whose answer showed that the
    /// session holds the group's key.
    proven: BTreeMap<(usize, SessionId), Duration>,
    /// For a host and a group: when the last request was sent whose answer showed that the host held
    /// the group's key, with whatever session.
    held: BTreeMap<(usize, usize), Duration>,
    /// For a host and a group: when the newest question was sent that another host has answered by
    /// vouching.
    vouched: BTreeMap<(usize, usize), Duration>,
    /// The groups and sessions for which a release or a handover was sent.
    pub(super) spent: BTreeSet<(usize, SessionId)>,
    /// Who leads each group, and since when.
    led: BTreeMap<usize, (usize, Duration)>,
}

impl Observer {
    /// Records that a host has a lease of a group until `until`. Returns a violation if another
    /// host has one too.
    pub(super) fn up(
        &mut self,
        now: Duration,
        host: usize,
        group: usize,
        until: Duration,
    ) -> Option<Violation> {
        self.up.insert((host, group), until);
        if until <= now {
            return None;
        }
        let mut all = self.up.iter();
        let other =
            all.find(|((other, of), until)| *of == group && *other != host && **until > now);
        other.map(|((other, _), _)| Violation::TwoHolders(group, [*other, host]))
    }

    /// Records that a host has removed the address of a group.
    pub(super) fn off(&mut self, host: usize, group: usize) {
        self.up.remove(&(host, group));
    }

    /// Returns the host that has the address of a group, if there is one.
    pub(super) fn holder(&self, now: Duration, group: usize) -> Option<usize> {
        let mut all = self.up.iter();
        let holder = all.find(|((_, of), until)| *of == group && **until > now);
        holder.map(|((host, _), _)| *host)
    }

    /// Records that the answer to a request that this host sent at `sent` has shown that the session
    /// holds the group's key. `own` says whether the session is the host's.
    pub(super) fn proven(
        &mut self,
        (host, group): (usize, usize),
        session: &SessionId,
        own: bool,
        sent: Duration,
    ) {
        let last = self.proven.entry((group, session.clone())).or_default();
        *last = sent.max(*last);
        if own {
            let last = self.held.entry((host, group)).or_default();
            *last = sent.max(*last);
        }
    }

    /// Records that another host has vouched for this one, in answer to a question sent at `asked`.
    pub(super) fn vouched(&mut self, host: usize, group: usize, asked: Duration) {
        let last = self.vouched.entry((host, group)).or_default();
        *last = asked.max(*last);
    }

    /// Returns by how much a lease ends later than its proof allows, if it does.
    pub(super) fn beyond(
        &self,
        (host, group): (usize, usize),
        session: Option<SessionId>,
        until: Duration,
        lock_delay: Duration,
    ) -> Option<Duration> {
        let sent = session.and_then(|session| self.proven.get(&(group, session)));
        let proven = sent.map_or(Duration::ZERO, |sent| *sent + lock_delay);
        let last = |times: &BTreeMap<(usize, usize), Duration>| times.get(&(host, group)).copied();
        let vouched = match (last(&self.vouched), last(&self.held)) {
            (Some(asked), Some(held)) => (asked + lock_delay).min(held + UNLISTED_WAIT),
            (_, _) => Duration::ZERO,
        };
        let latest = proven.max(vouched);
        (until > latest).then(|| until.saturating_sub(latest))
    }

    /// Updates who leads each group.
    pub(super) fn look(&mut self, now: Duration, groups: usize) {
        for group in 0..groups {
            match self.holder(now, group) {
                None => {
                    self.led.remove(&group);
                }
                Some(host) => {
                    let led = self.led.entry(group).or_insert((host, now));
                    if led.0 != host {
                        *led = (host, now);
                    }
                }
            }
        }
    }

    /// Returns since when a group has had its current leader, if it has one.
    pub(super) fn led_since(&self, group: usize) -> Option<Duration> {
        self.led.get(&group).map(|(_, since)| *since)
    }
}
