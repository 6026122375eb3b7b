//! Pure: the ways in which a simulation can fail.

use std::fmt;
use std::time::Duration;

use super::{Excused, Promise};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Two hosts have the address.
    TwoHolders(usize, usize),
    /// A host has the address without a lease, which ended this long ago.
    NoLease(usize, Duration),
    /// A process of this host has these live sessions.
    TooManySessions(usize, String),
    /// There is no stable leader this long after the last fault.
    NoLeader(Duration),
    /// No host has taken over this long after a leader's daemon ended.
    SlowTakeover(Duration),
    /// Other hosts have ended the sessions of this many healthy leaders. That is more than the
    /// schedule's only fault explains.
    WrongDepose(u32),
    /// A drained host has the address this long after it was drained.
    DrainedLeads(usize, Duration),
    /// The machine of this host asks again and again to be called at the same instant.
    Spins(usize),
    /// The lease of the first host ends this long after a list of voters may let the second one lead.
    BeyondList(usize, usize, Duration),
    /// This host has taken the lock as if there were no list of voters, beside one that it is not on.
    ListIgnored(usize),
    /// A promise about this host was not kept in time.
    Broken(Promise, usize),
    /// The first host has added the address beside the second one. The store could not prevent that, but the network would
    /// have shown it.
    Unasked(usize, usize, Excused),
    /// This host leads so soon after another one has answered for the address. It may have met a handover between others.
    TooSoon(usize, Duration),
    /// No client was answered for this long, although this host could have done it.
    NobodyAnswers(usize, Duration),
    /// The lease of this host ends this long after what its proofs and its voters allow.
    BeyondProof(usize, Duration),
    /// This host leads with a session that has sent a release or a handover. That may still take effect.
    SpentSessionLeads(usize),
    /// This host has lost the lead of a group because of a fault that hit another group.
    EndsAnother(usize),
    /// This session lives, and no group uses it.
    Idle(String),
    /// This key is locked by a session that its group does not use.
    LockedForNobody(String),
    /// The process of this host has so many requests under way.
    TooManyRequests(usize, usize),
    /// This healthy leader has lost the address or the lead to a held lock of its kernel.
    LostToBusyKernel(usize),
    /// This host has sent a release or a handover while its address may be up.
    EarlyRelease(usize),
    /// This host has sent a handover although another program has the address on it.
    HandoverBesideCopy(usize),
    /// This host asks for the lock as a first leader, with so much of its wait left.
    FirstWaitCutShort(usize, Duration),
    /// This host has added the address although another program has had it for a while.
    BesideStranger(usize),
    /// This leader has given way to another program outside a skipped wait.
    LostToStranger(usize),
    /// This host had the time to prepare, and has not added the address as soon as another program took it off.
    SlowMigration(usize),
    /// This host was handed the lock although its preferred check fails.
    FailingSuccessor(usize),
    /// This host has handed over for a failure that all hosts share, and was not the first to do so.
    SecondMoveForSharedFailure(usize),
    /// This leader lists only itself, although no warning counts.
    UnwarnedLoneList(usize),
    /// This leader lists only itself, in a direct list.
    DirectLoneList(usize),
    /// This leader deletes a warning before it can do without the store.
    EarlyAnswer(usize),
    /// This leader has added an address for which a stranger has answered, or for which it has not asked.
    TakenAddressAdded(usize),
    /// This host asks for the lead right after its lease has run out.
    EarlyReclaim(usize),
    /// After an outage of the whole network, this host asks for the lock before the last leader, which is a candidate again.
    LastLeaderOvertaken(usize),
    /// A violation in this one of several groups.
    InGroup(usize, Box<Self>),
}

impl Violation {
    /// The kind of the violations in which two hosts have the address.
    pub const TWO_HOLDERS: &str = "two holders";

    /// Returns the name of the violation's kind.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::TwoHolders(..) | Self::Unasked(..) => Self::TWO_HOLDERS,
            Self::TooSoon(..) => "too soon after an answer",
            Self::NobodyAnswers(..) => "nobody answers",
            Self::BeyondProof(..) => "lease beyond its proof",
            Self::SpentSessionLeads(_) => "a spent session leads",
            Self::EndsAnother(_) => "another group's tenure ended",
            Self::LostToBusyKernel(_) => "address lost to a busy kernel",
            Self::EarlyRelease(_) => "a release beside the address",
            Self::HandoverBesideCopy(_) => "a handover beside a foreign address",
            Self::FirstWaitCutShort(..) => "a first wait cut short",
            Self::BesideStranger(_) => "address added beside a stranger",
            Self::LostToStranger(_) => "address lost to a stranger",
            Self::SlowMigration(_) => "an outage in a migration",
            Self::FailingSuccessor(_) => "a handover to a failing host",
            Self::SecondMoveForSharedFailure(_) => "a second move for a shared failure",
            Self::UnwarnedLoneList(_) => "a lone list without a warning",
            Self::DirectLoneList(_) => "a direct lone list",
            Self::EarlyAnswer(_) => "a warning answered too early",
            Self::TakenAddressAdded(_) => "a taken address added",
            Self::EarlyReclaim(_) => "a reclaim without a rest",
            Self::LastLeaderOvertaken(_) => "the last leader overtaken",
            Self::Idle(_) => "a session that nobody uses",
            Self::LockedForNobody(_) => "a key locked for nobody",
            Self::TooManyRequests(..) => "too many requests under way",
            Self::InGroup(_, violation) => violation.kind(),
            Self::NoLease(..) => "address without a lease",
            Self::TooManySessions(..) => "too many sessions",
            Self::NoLeader(_) => "no leader within the bound",
            Self::SlowTakeover(_) => "no takeover within the bound",
            Self::WrongDepose(_) => "a leader that is well deposed",
            Self::DrainedLeads(..) => "a drained host with the address",
            Self::Spins(_) => "a machine that spins",
            Self::BeyondList(..) => "lease beyond a list",
            Self::ListIgnored(_) => "lock taken past a list",
            Self::Broken(promise, _) => promise.breach(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TwoHolders(a, b) => write!(f, "host{a} and host{b} both have the address"),
            Self::NoLease(host, over) => write!(
                f,
                "host{host} has the address {:.4} s after its lease",
                over.as_secs_f64()
            ),
            Self::TooManySessions(host, sessions) => {
                write!(f, "one process of host{host} has the sessions {sessions}")
            }
            Self::NoLeader(since) => write!(
                f,
                "no leader {:.1} s after the last fault was over",
                since.as_secs_f64()
            ),
            Self::SlowTakeover(since) => write!(
                f,
                "nobody has taken over {:.3} s after the leader's daemon ended",
                since.as_secs_f64()
            ),
            Self::WrongDepose(times) => {
                write!(f, "{times} leaders deposed, which were well")
            }
            Self::DrainedLeads(host, over) => write!(
                f,
                "host{host} has the address {:.3} s after it was drained",
                over.as_secs_f64()
            ),
            Self::Unasked(taker, other, cause) => write!(
                f,
                "host{taker} answers beside host{other} ({}), which the network would have shown",
                cause.name()
            ),
            Self::TooSoon(host, since) => write!(
                f,
                "host{host} leads {:.3} s after another host has answered it",
                since.as_secs_f64()
            ),
            Self::NobodyAnswers(host, since) => write!(
                f,
                "nobody has answered for {:.1} s, although host{host} could",
                since.as_secs_f64()
            ),
            Self::BeyondProof(host, by) => write!(
                f,
                "the lease of host{host} ends {:.4} s after its proof has run out",
                by.as_secs_f64()
            ),
            Self::SpentSessionLeads(host) => write!(
                f,
                "host{host} leads with a session that has given the lock up"
            ),
            Self::EndsAnother(host) => write!(
                f,
                "host{host} no longer leads a group to which nothing has happened"
            ),
            Self::LostToBusyKernel(host)
            | Self::TakenAddressAdded(host)
            | Self::EarlyReclaim(host)
            | Self::LastLeaderOvertaken(host)
            | Self::EarlyRelease(host)
            | Self::HandoverBesideCopy(host)
            | Self::BesideStranger(host)
            | Self::LostToStranger(host)
            | Self::SlowMigration(host)
            | Self::UnwarnedLoneList(host)
            | Self::DirectLoneList(host)
            | Self::EarlyAnswer(host)
            | Self::SecondMoveForSharedFailure(host)
            | Self::FailingSuccessor(host) => {
                write!(f, "{} (host{host})", self.kind())
            }
            Self::FirstWaitCutShort(host, early) => write!(
                f,
                "host{host} asks for the lock {:.3} s before a first leader may",
                early.as_secs_f64()
            ),
            Self::Idle(session) => write!(f, "session {session} lives, and nobody uses it"),
            Self::LockedForNobody(key) => write!(
                f,
                "'{key}' is locked by a session that its group does not use"
            ),
            Self::TooManyRequests(host, count) => {
                write!(f, "host{host} has {count} requests under way")
            }
            Self::InGroup(group, violation) => write!(f, "g{group}: {violation}"),
            Self::Spins(host) => write!(f, "the machine of host{host} spins"),
            Self::ListIgnored(host) => write!(
                f,
                "host{host} has taken the lock past a list that it is not on"
            ),
            Self::BeyondList(host, other, by) => write!(
                f,
                "the lease of host{host} ends {:.4} s after a list may let host{other} lead",
                by.as_secs_f64()
            ),
            Self::Broken(promise, host) => write!(
                f,
                "{} for more than {:?} (host{host})",
                promise.breach(),
                promise.bound()
            ),
        }
    }
}
