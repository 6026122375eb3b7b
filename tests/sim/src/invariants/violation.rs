//! Pure: the ways in which a simulation can fail.

use std::fmt;
use std::time::Duration;

use super::{Excused, Promise};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Split brain: these two hosts have the VIP.
    TwoHolders(usize, usize),
    /// This host has the VIP although its lease ended this long ago.
    NoLease(usize, Duration),
    /// A process on this host has too many live sessions, which the string lists.
    TooManySessions(usize, String),
    /// There is no stable leader this long after the last fault.
    NoLeader(Duration),
    /// No host has taken over this long after a leader's daemon ended.
    SlowTakeover(Duration),
    /// This many healthy leaders were deposed by other hosts, which is more than the schedule's
    /// only fault explains.
    WrongDepose(u32),
    /// A drained host still has the VIP this long after it was drained.
    DrainedLeads(usize, Duration),
    /// This host's state machine is in a busy loop: it keeps asking to be called at the same
    /// instant.
    Spins(usize),
    /// The first host's lease ends this long after a voter list may allow the second host to lead.
    BeyondList(usize, usize, Duration),
    /// This host has acquired the lock while ignoring a voter list that does not name it.
    ListIgnored(usize),
    /// A guarantee of the manual was not met in time for this host.
    Broken(Promise, usize),
    /// The first host added the VIP while the second one had it. The store could not prevent that,
    /// but a probe for the VIP would have detected it.
    Unasked(usize, usize, Excused),
    /// This host became leader only this long after another host replied to its probe for the VIP.
    /// The probe may have coincided with a handover between other hosts.
    TooSoon(usize, Duration),
    /// No host answered for the VIP for this long, although this host could have led.
    VipUnanswered(usize, Duration),
    /// This host's lease ends this much later than its lock confirmations and its voters allow.
    BeyondConfirmation(usize, Duration),
    /// This host leads with a session that has already sent a release or a handover, which may
    /// still take effect.
    SpentSessionLeads(usize),
    /// This host has lost the lead of a group because of a fault that hit another group.
    EndsAnother(usize),
    /// This session is alive, but no group uses it.
    Idle(String),
    /// This key is locked by a session that its group does not use.
    LockedByUnusedSession(String),
    /// This host's process has this many store requests in flight, which exceeds the limit.
    TooManyRequests(usize, usize),
    /// This healthy leader lost the VIP or its leadership because the kernel's rtnl or nftables
    /// lock was held.
    LostToBusyKernel(usize),
    /// This host sent a release or a handover while it still had the VIP, or could still add it.
    EarlyRelease(usize),
    /// This host sent a handover although another program has the VIP on the same host.
    HandoverDespiteCopy(usize),
    /// This host requested the lock as the key's first leader, with this much of its probing period
    /// left.
    FirstWaitCutShort(usize, Duration),
    /// This host added the VIP although another program had already been using it for a while.
    AddedDespiteUnknownHost(usize),
    /// This leader stepped down for another program that has the VIP. That is allowed only during a
    /// first leader's skipped wait.
    LostToUnknownHost(usize),
    /// This switchover target had time to prepare, but did not add the VIP as soon as another
    /// program removed it.
    SlowMigration(usize),
    /// This host was handed the lock although its `prefer` check fails.
    FailingSuccessor(usize),
    /// This host made a second handover for a health check failure that affects all hosts.
    SecondMoveForSharedFailure(usize),
    /// This leader wrote a leader-only voter list without a current quorum warning.
    UnwarnedLeaderOnlyList(usize),
    /// This leader wrote a leader-only voter list that permits a fast takeover.
    DirectLeaderOnlyList(usize),
    /// This leader deleted a quorum warning before it was able to keep the VIP without the store.
    EarlyAnswer(usize),
    /// This leader added a VIP without probing it, or although an unknown host replied to the
    /// probe.
    TakenAddressAdded(usize),
    /// This host tried to reclaim the leadership right after its lease expired, without a
    /// hold-down.
    EarlyReclaim(usize),
    /// After a total network outage, this host requested the lock before the last leader did,
    /// although that leader is a candidate again.
    LastLeaderOvertaken(usize),
    /// This host knew of a pause, but tried to take the lock from the paused leader, or to pass it
    /// on, without an operator's request.
    PauseIgnored(usize),
    /// This paused leader stepped down for its health, or for a better host.
    PausedLeaderLeft(usize),
    /// The VIP moved to this host during a pause, without an operator's request.
    MovedInPause(usize),
    /// This leader wants the VIP, although `before-leader` has not succeeded in this tenure.
    VipBeforeHook(usize),
    /// This host started `before-leader` while another host, whose lease had not ended, ran
    /// `before-standby`.
    HooksOverlap(usize),
    /// This host started a hook without a lease, or while it had the VIP or another hook.
    HookStartedEarly(usize),
    /// This host's daemon lets a hook run on after the end of its lease.
    HookOutlivesLease(usize),
    /// This healthy leader carried out a switchover although `before-standby` had failed.
    MoveAfterFailedHook(usize),
    /// A violation in the group with this number, in a schedule with several groups.
    InGroup(usize, Box<Self>),
}

impl Violation {
    /// The kind name of the violations in which two hosts have the VIP.
    pub const TWO_HOLDERS: &str = "two holders";

    /// Returns the name of the violation's kind.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::TwoHolders(..) | Self::Unasked(..) => Self::TWO_HOLDERS,
            Self::TooSoon(..) => "too soon after an answer",
            Self::VipUnanswered(..) => "nobody answers",
            Self::BeyondConfirmation(..) => "lease beyond its proof",
            Self::SpentSessionLeads(_) => "a spent session leads",
            Self::EndsAnother(_) => "another group's tenure ended",
            Self::LostToBusyKernel(_) => "address lost to a busy kernel",
            Self::EarlyRelease(_) => "a release beside the address",
            Self::HandoverDespiteCopy(_) => "a handover beside a foreign address",
            Self::FirstWaitCutShort(..) => "a first wait cut short",
            Self::AddedDespiteUnknownHost(_) => "address added beside a stranger",
            Self::LostToUnknownHost(_) => "address lost to a stranger",
            Self::SlowMigration(_) => "an outage in a migration",
            Self::FailingSuccessor(_) => "a handover to a failing host",
            Self::SecondMoveForSharedFailure(_) => "a second move for a shared failure",
            Self::UnwarnedLeaderOnlyList(_) => "a lone list without a warning",
            Self::DirectLeaderOnlyList(_) => "a direct lone list",
            Self::EarlyAnswer(_) => "a warning answered too early",
            Self::TakenAddressAdded(_) => "a taken address added",
            Self::EarlyReclaim(_) => "a reclaim without a rest",
            Self::LastLeaderOvertaken(_) => "the last leader overtaken",
            Self::PauseIgnored(_) => "lock taken from a paused leader",
            Self::PausedLeaderLeft(_) => "a paused leader stepped down",
            Self::MovedInPause(_) => "a move during a pause",
            Self::VipBeforeHook(_) => "a VIP before its hook",
            Self::HooksOverlap(_) => "hooks of two hosts overlap",
            Self::HookStartedEarly(_) => "a hook started too early",
            Self::HookOutlivesLease(_) => "a hook outlives its lease",
            Self::MoveAfterFailedHook(_) => "a move after a failed hook",
            Self::Idle(_) => "a session that nobody uses",
            Self::LockedByUnusedSession(_) => "a key locked for nobody",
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
            Self::VipUnanswered(host, since) => write!(
                f,
                "nobody has answered for {:.1} s, although host{host} could",
                since.as_secs_f64()
            ),
            Self::BeyondConfirmation(host, by) => write!(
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
            | Self::VipBeforeHook(host)
            | Self::HooksOverlap(host)
            | Self::HookStartedEarly(host)
            | Self::HookOutlivesLease(host)
            | Self::MoveAfterFailedHook(host)
            | Self::PauseIgnored(host)
            | Self::PausedLeaderLeft(host)
            | Self::MovedInPause(host)
            | Self::LastLeaderOvertaken(host)
            | Self::EarlyRelease(host)
            | Self::HandoverDespiteCopy(host)
            | Self::AddedDespiteUnknownHost(host)
            | Self::LostToUnknownHost(host)
            | Self::SlowMigration(host)
            | Self::UnwarnedLeaderOnlyList(host)
            | Self::DirectLeaderOnlyList(host)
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
            Self::LockedByUnusedSession(key) => write!(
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
