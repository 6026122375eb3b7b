//! Pure: the status that the election's state machine reports to the rest of the daemon.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::election::call::{Failure, FailureKind};
use crate::election::cause::Cause;
use crate::election::explanation::Explanation;
use crate::election::health::Health;
use crate::election::hook::Hook;
use crate::election::lease::Lease;
use crate::election::lock::NotALock;
use crate::election::session::SessionId;
use crate::election::store_nouns::{Sentence, StoreNouns};
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// The election status of one group. The driver compares the status before and after each step, and
/// logs the difference. The default value describes a state machine that has not started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The state machine's current phase.
    pub phase: Phase,
    /// This host's session, if it has one.
    pub session: Option<SessionId>,
    /// The other host's session that held the lock when it was last seen. Never this host's own
    /// session.
    pub holder: Option<Holder>,
    /// The name of a leader whose session has ended, but which keeps the VIP because this host and
    /// other peers keep promising not to take the lock.
    pub vouches_for: Option<String>,
    /// Why this host last stopped leading.
    pub step_down_reason: Option<StepDownReason>,
    /// The problem with the VIP or its interface that keeps this host from trying to lead, if any.
    pub blocker: Option<Blocker>,
    /// Whether `blocker` describes a past problem rather than a current one. This host is then only
    /// backing off before it competes for the lock again.
    pub was_blocked: bool,
    /// Whether this host is ready to take the VIP over from another program on this host, such as
    /// keepalived. It has done the wait that a new trigger key requires, and takes the lock as soon
    /// as that program removes the VIP.
    pub is_prepared: bool,
    /// Why the lock of a failed leader cannot be acquired yet.
    pub lock_delay: Option<LockDelay>,
    /// The most severe current problem with requests to the store, if any.
    pub problem: Option<StoreProblem>,
    /// A description of the trigger key, if the key exists but is not a lock.
    pub not_a_lock: Option<Arc<NotALock>>,
    /// How many times another client overwrote the trigger key while this host held the lock.
    pub overwritten: u64,
    /// Whether this host is fit to lead.
    pub health: Health,
    /// Whether an operator has drained this host, which bars it from leading.
    pub drained: bool,
    /// The hook that is running, or that this leader is about to run. A leader with such a hook
    /// does not hold the VIP.
    pub hook: Option<Hook>,
    /// The pause of the group, if this host knows of one.
    pub pause: Option<PauseStatus>,
    /// Whether this host is registered as a candidate.
    pub candidate: bool,
    /// The optional features that are currently unavailable on this host, each with the reason.
    pub lost: BTreeMap<Feature, String>,
    /// The trigger value of the successor, if this host handed the lock over in the last step.
    pub handed_to: Option<String>,
    /// Whether the wait for vip-manager to remove the VIP timed out in the last step.
    pub is_address_left: bool,
    /// The session of an earlier daemon process on this host, which is to be destroyed. It was
    /// found because it still holds the key that advertises this host as a candidate.
    pub predecessor: Option<SessionId>,
    /// The address of another host that has recently used the same host name in this group, such as
    /// a cloned VM.
    pub twin: Option<SocketAddr>,
    /// Why a switchover request was refused, if that happened in the last step.
    pub refused_request: Option<String>,
    /// Set if this leader cancelled a planned handover in the last step, because vip-manager did
    /// not remove the VIP from this host, or because of `before-standby`. Contains the reason why
    /// the handover was planned.
    pub refused_move: Option<StepDownReason>,
    /// Set if, in the last step, this host ended the session of an unresponsive leader or took its
    /// lock. Contains that leader, and for how long its heartbeats had been missing.
    pub deposed: Option<(Holder, Duration)>,
    /// Whether no machine on the VIP's network answers this host. A host that is cut off is not a
    /// candidate.
    pub cut_off: bool,
    /// Which peers would let this leader keep the VIP if the store became unreachable, by promising
    /// not to take the lock. `None` unless this host leads.
    pub voter_support: Option<VoterSupport>,
    /// The hosts with which heartbeats are failing. A leader lists the candidates that have not
    /// replied for seconds. A standby lists the leader, if its heartbeats do not arrive.
    pub unreachable_hosts: Vec<String>,
    /// Why a failover from this leader would take the long lock-delay instead of the fast takeover.
    /// `None` if the fast takeover is enabled, or if this host does not lead. The value is
    /// meaningful only if the leader has voters, which a fast takeover requires.
    pub long_lease_reason: Option<LongLeaseReason>,
    /// Whether the leader's VIP answers this standby's probes, or `None` if that is unknown.
    pub address_answers: Option<bool>,
    /// How many standbys get no answer from this leader's VIP. `None` if no standby reports that.
    pub unanswered: Option<Unanswered>,
    /// Whether this leader, while it was still a standby, found the VIP unreachable on the previous
    /// leader. If so, the VIP is not moved back automatically; only an operator can do that.
    pub came_unanswered: bool,
    /// Another machine that already answers for the VIP, although the trigger key is new and has
    /// never shown a leader. This host does not take the lock while that machine answers.
    pub occupant: Option<Occupant>,
    /// The machine that still answers for the VIP, and so keeps this host from taking over although
    /// the store would allow it.
    pub old_holder: Option<Occupant>,
    /// The VIPs of this host and of another host of the group, if they have none in common.
    pub mismatch: Option<Mismatch>,
}

/// An operator's pause of the group, as this host knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseStatus {
    /// The index of the last change of the pause's key.
    pub index: u64,
    /// The only host that may take the lock. `None` if any host may, because the paused leader is
    /// unknown or drained.
    pub reserved_for: Option<String>,
    /// Whether this host must leave the lock to the paused leader.
    pub bars_this_host: bool,
    /// Whether this host may lead although its health check fails, because it is the paused leader.
    pub excuses_health: bool,
}

/// A machine that answers for one of the group's VIPs although it should not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Occupant {
    pub address: IpAddr,
    pub mac: [u8; 6],
}

impl fmt::Display for Occupant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mac = self.mac.map(|byte| format!("{byte:02x}")).join(":");
        write!(
            f,
            "the machine with the MAC {mac} has answered for {}",
            self.address
        )
    }
}

/// A configuration conflict: this host and another host of its group have entirely different VIPs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub ours: Arc<[IpAddr]>,
    pub theirs: Arc<[IpAddr]>,
    /// Whether the other host in this conflict is the group's most recent leader.
    pub is_with_leader: bool,
}

/// How many standbys get no answer when they probe the leader's VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unanswered {
    /// How many standbys probe the leader's VIP and get no reply. At least 1.
    pub silent: usize,
    /// The number of standbys that probe the VIP and report the result.
    pub probing: usize,
}

/// Whether the leader could keep the VIP if the store became unreachable. That requires voters:
/// peers that keep promising not to take the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterSupport {
    /// The leader has voters, which reply to its heartbeats with a promise not to take the lock.
    Voters {
        /// The voters' trigger values.
        hosts: Arc<[String]>,
        /// Whether only the voters' promises keep the lease valid now, because the store has not
        /// confirmed the leader's lock for too long.
        needed: bool,
    },
    /// The leader has no voters, for the given reason. Without the store, it loses the VIP within
    /// one lock-delay.
    NoVoters(NoVotersReason),
}

/// Why the leader uses a long lease, which makes a failover slower. With a long lease, standbys
/// cannot use the fast takeover, in which they take a silent leader's lock after only a short wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LongLeaseReason {
    /// Unused: the fence covers every interface.
    Bypassed,
    /// A voter has failed to reply to a heartbeat within the last second.
    MissedVoter,
    /// The leader has not yet recorded in the store that its voters may use the fast takeover.
    NotYet,
    /// A voter answers only some of the heartbeats.
    SparseVoter,
}

/// Why a leader has no voters. Voters are the peers that promise not to take the lock, and so let
/// the leader keep the VIP during a store outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoVotersReason {
    /// Vouching is disabled on this host.
    Off,
    /// The store's ACL does not allow this host to write the voter list.
    NotAllowed,
    /// The candidate with this name cannot give the promise not to take the lock, because it
    /// manages no VIP, has the option `vouch` off, or receives no heartbeats.
    CannotVouch(String),
    /// No other host replies to the leader's heartbeats.
    NoHostReplies,
    /// The voter list is still being written.
    NotYet,
}

impl fmt::Display for NoVotersReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &StoreNouns::CONSUL)
    }
}

impl Sentence for NoVotersReason {
    fn write(&self, f: &mut dyn fmt::Write, nouns: &StoreNouns) -> fmt::Result {
        let account = nouns.account;
        match self {
            Self::Off => f.write_str(
                "vouching is disabled on this host (by --vouch or --peer-watch, a missing machine \
                 ID, or more than 2,000 groups)",
            ),
            Self::NotAllowed => {
                write!(
                    f,
                    "the {account} may not write below the trigger key; grant the permissions \
                     that `vip-elector acl-policy` prints"
                )
            }
            Self::CannotVouch(host) => write!(
                f,
                "{host} cannot vouch for the leader: it lacks --manage-vip, has --vouch=off, or \
                 receives no heartbeats"
            ),
            Self::NoHostReplies => f.write_str("no other host answers"),
            Self::NotYet => f.write_str("this host has just become the leader"),
        }
    }
}

/// The phase of the election's state machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Looking up the previous process's session, in order to keep using it.
    Adopting,
    /// Waiting until a VIP that an earlier process left behind has been removed.
    #[default]
    Clearing,
    /// Checking whether the trigger key is a lock.
    Preflight,
    /// Creating a session.
    Joining,
    /// Watching the lock, and trying to acquire it when it is free.
    Standby,
    /// Holding the lock, and holding the VIP for as long as the lease lasts.
    Leading(Lease),
    /// Stepping down: giving up first the VIP, then the lock, then the session.
    Resigning,
    /// The state machine has finished.
    Stopped(Outcome),
}

/// How the election's state machine finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The daemon was asked to stop, and gave up the VIP, the lock and the session.
    Stopped,
    /// The daemon was asked to stop, but could not reach the store to end its session.
    SessionLeft,
    /// The trigger key is not a lock. Nothing was changed.
    NotALock(Arc<NotALock>),
}

/// The host that holds the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The holder's session.
    pub session: SessionId,
    /// The holder's trigger value.
    pub value: String,
}

/// Why the lock of a failed leader cannot be acquired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockDelay {
    /// The old leader's lease may last until this instant, so this host does not request the lock
    /// before then.
    Until(Timestamp),
    /// This host must wait until this instant, because the old leader may keep the VIP for minutes
    /// without the store, and this host is not among the voters that it depends on. The wait ends
    /// sooner if one of those voters, or an operator, frees the lock.
    Unlisted(Timestamp),
    /// This host has requested the lock, but the store still enforces its own lock-delay.
    Refused,
}

/// Why a leader no longer leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepDownReason {
    /// The lease expired before a new confirmation arrived.
    LeaseExpired,
    /// The store ended the session.
    SessionGone,
    /// The trigger key was deleted while this host held the lock.
    KeyDeleted,
    /// The trigger key was unlocked while this host held the lock.
    Unlocked,
    /// Another session holds the lock.
    TakenBy(Holder),
    /// This host cannot hold the VIP, for the given reason.
    Blocked(Blocker),
    /// This host is not fit to lead, for this reason.
    Unhealthy(Explanation),
    /// An operator has drained this host.
    Drained,
    /// A switchover was requested, to the host with this trigger value.
    Switchover(String),
    /// The host with this trigger value has a higher priority, and has been a candidate for long
    /// enough to preempt the leader.
    Preempted(String),
    /// No standby got an answer from the VIP on this host, so the lock goes to the host with this
    /// trigger value.
    Unanswered(String),
    /// vip-manager is stopped and the VIP is not on this host, so the lock goes to a host that would
    /// add the VIP.
    VipManagerStopped,
    /// The daemon was asked to stop.
    Stopping,
}

impl StepDownReason {
    /// Returns whether the leader stepped down on purpose, because an operator requested or
    /// configured it.
    pub const fn is_intended(&self) -> bool {
        match self {
            Self::Drained | Self::Switchover(_) | Self::Preempted(_) | Self::Stopping => true,
            Self::LeaseExpired
            | Self::SessionGone
            | Self::KeyDeleted
            | Self::Unlocked
            | Self::TakenBy(_)
            | Self::Blocked(_)
            | Self::Unhealthy(_)
            | Self::VipManagerStopped
            | Self::Unanswered(_) => false,
        }
    }
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &StoreNouns::CONSUL)
    }
}

impl Sentence for StepDownReason {
    fn write(&self, f: &mut dyn fmt::Write, nouns: &StoreNouns) -> fmt::Result {
        let store = nouns.store;
        match self {
            Self::LeaseExpired => write!(
                f,
                "the leader's lease expired without a response from {store}"
            ),
            Self::SessionGone => write!(f, "{store} ended the session: {}", nouns.session_ends),
            Self::KeyDeleted => write!(
                f,
                "the trigger key was deleted, either manually or when {store} ended the session"
            ),
            Self::Unlocked => write!(
                f,
                "the trigger key was unlocked, either manually or when {store} ended the session"
            ),
            Self::TakenBy(holder) => write!(f, "{} holds the lock", holder.value),
            Self::Blocked(blocker) => {
                f.write_str("this host cannot hold the VIP: ")?;
                blocker.write(f, nouns)
            }
            Self::Unhealthy(reason) => write!(f, "this host is not healthy: {reason}"),
            Self::Drained => f.write_str("drained"),
            Self::Switchover(to) => write!(f, "a switchover to {to} was requested"),
            Self::Preempted(by) => write!(f, "{by} has a higher priority"),
            Self::Unanswered(to) => write!(
                f,
                "no standby could reach the VIP on this host, so {to} takes over"
            ),
            Self::VipManagerStopped => {
                f.write_str("vip-manager is stopped, and this host does not have the VIP")
            }
            Self::Stopping => f.write_str("stopping"),
        }
    }
}

/// A problem between this daemon and the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreProblem {
    /// The operation that failed.
    pub operation: StoreOperation,
    /// The kind of failure.
    pub kind: FailureKind,
    /// The message of the failure, for the operator.
    pub message: String,
    /// The causes of the failure.
    pub causes: Vec<Cause>,
}

impl StoreProblem {
    /// Converts the failure of an operation into a problem for the status.
    pub fn new(operation: StoreOperation, failure: Failure) -> Self {
        Self {
            operation,
            kind: failure.kind,
            message: failure.message,
            causes: failure.causes,
        }
    }

    /// Returns the message for the operator. If Consul refused to create a session because of a
    /// health check, returns a short message that names only that check and its output.
    pub fn summary(&self) -> Explanation {
        Explanation::new(self.message.clone(), self.causes.clone()).summary()
    }

    /// Returns the severity of this problem. If there are several problems, the status shows the
    /// most severe one.
    pub(crate) fn severity(&self) -> u8 {
        match self.kind {
            FailureKind::Denied => 5,
            FailureKind::Refused => 4,
            FailureKind::CheckMissing | FailureKind::CheckRemoved => 3,
            FailureKind::CheckCritical | FailureKind::CheckPending => 2,
            FailureKind::Unavailable => 1,
            FailureKind::SessionGone
            | FailureKind::Held
            | FailureKind::LockDelayed
            | FailureKind::Changed => 0,
        }
    }
}

/// The operation that a failed store request belonged to. At most one problem is kept per
/// operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreOperation {
    /// Reading the lock consistently.
    Reading,
    /// Watching the key for changes.
    Watching,
    /// Creating or finding the session.
    Joining,
    /// Renewing the session.
    Renewing,
    /// Taking, restoring or giving up the lock.
    Locking,
    /// Destroying the session.
    Leaving,
    /// Registering and refreshing the liveness check.
    Living,
    /// Standing for election: requests that register this host as a candidate, or watch the other
    /// candidates.
    Standing,
    /// Ending the session of a leader whose heartbeats have stopped.
    Deposing,
}

/// An optional feature that improves availability. The election works without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// The keys in which hosts advertise that they are fit to lead. A leader needs them to pick a
    /// successor for a handover.
    Candidates,
    /// The liveness check.
    Liveness,
    /// Ending the session of a leader whose heartbeats have stopped.
    PeerWatch,
    /// Keeping the VIP while the store is unreachable, on the other hosts' promises not to take the
    /// lock.
    Voters,
}

impl Feature {
    /// Returns the category in which the status reports this feature's store errors.
    pub(crate) const fn operation(self) -> StoreOperation {
        match self {
            Self::Candidates => StoreOperation::Standing,
            Self::Liveness => StoreOperation::Living,
            Self::PeerWatch => StoreOperation::Deposing,
            Self::Voters => StoreOperation::Locking,
        }
    }
}
