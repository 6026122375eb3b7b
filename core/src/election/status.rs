//! Pure: the state of the machine, as other parts of the daemon see it.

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
use crate::election::lease::Lease;
use crate::election::lock::NotALock;
use crate::election::session::SessionId;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;
use crate::election::words::{Sentence, StoreWords};

/// The state of one group. The driver compares it before and after each step, and logs the
/// difference. The default is the state of a machine that has not started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The phase that the machine is in.
    pub phase: Phase,
    /// Our session.
    pub session: Option<SessionId>,
    /// The session that holds the lock, as last seen. Never our own session.
    pub holder: Option<Holder>,
    /// The trigger value of a leader that goes on although its session has ended, because this host
    /// and others vouch for it.
    pub vouches_for: Option<String>,
    /// Why this host last lost or gave up the lead.
    pub ending: Option<Ending>,
    /// Why this host does not try to lead, if the reason is its own address.
    pub blocker: Option<Blocker>,
    /// Whether that was the reason a while ago, and this host is not a candidate yet because of it.
    pub was_blocked: bool,
    /// Whether this host takes the lock as soon as another program has taken the address off it.
    pub is_prepared: bool,
    /// Why the lock of a leader that was lost cannot be acquired yet.
    pub lock_delay: Option<LockDelay>,
    /// What currently goes wrong between this daemon and the store.
    pub trouble: Option<StoreProblem>,
    /// What the trigger key holds, if it is not a lock.
    pub not_a_lock: Option<Arc<NotALock>>,
    /// How often somebody overwrote the key while we held the lock.
    pub overwritten: u64,
    /// Whether this host is fit to lead.
    pub health: Health,
    /// Whether somebody has drained this host, so that it is not fit to lead.
    pub drained: bool,
    /// Whether this host is registered as a candidate.
    pub candidate: bool,
    /// The features that this host does without at present, each with the reason.
    pub lost: BTreeMap<Feature, String>,
    /// The trigger value of the host to which we handed the lock over in the last step.
    pub handed_to: Option<String>,
    /// Whether vip-manager's time has run out in the last step, and the address was not seen to go.
    pub is_address_left: bool,
    /// The session of an earlier process that was found by its candidate entry, to be ended.
    pub predecessor: Option<SessionId>,
    /// The address of another host that has lately used our trigger value.
    pub twin: Option<SocketAddr>,
    /// Why a switchover request cannot be followed, if that was found out in the last step.
    pub refused_request: Option<String>,
    /// The planned move that was refused in the last step, because vip-manager left the VIP here.
    pub refused_move: Option<Ending>,
    /// The silent leader whose session we ended or whose lock we took in the last step, and for how
    /// long it had been silent.
    pub deposed: Option<(Holder, Duration)>,
    /// Whether nobody on the network of the address answers this host. It is not a candidate then.
    pub cut_off: bool,
    /// Who keeps this host leading if the store is silent, if it leads.
    pub backing: Option<VoterSupport>,
    /// The candidates that have not answered this leader's heartbeats for seconds, or the leader that this standby does not hear.
    pub silent_hosts: Vec<String>,
    /// Why this leader has no direct list although it has voters, if that is so.
    pub caution: Option<LongLeaseReason>,
    /// Whether the address of the leader answers this standby, if it knows that.
    pub address_answers: Option<bool>,
    /// How many standbys get no answer from the address of this leader, if any does not.
    pub unanswered: Option<Unanswered>,
    /// Whether this host leads, and the address did not answer before it did. Only an operator should
    /// move it back.
    pub came_unanswered: bool,
    /// The machine because of which this host does not become the first leader of its key.
    pub occupant: Option<Occupant>,
    /// The machine because of which this host does not take over, although the store would let it.
    pub old_holder: Option<Occupant>,
    /// The virtual IPs of this host and of others, if they have none in common.
    pub mismatch: Option<Mismatch>,
}

/// A machine that answers for an address of the group, and should not.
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

/// The virtual IPs of two hosts that have none in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub ours: Arc<[IpAddr]>,
    pub theirs: Arc<[IpAddr]>,
    /// Whether the other host is the last leader.
    pub is_with_leader: bool,
}

/// How many standbys get no answer from the address of their leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unanswered {
    /// How many get none. At least one.
    pub silent: usize,
    /// How many ask, and say what they find.
    pub asking: usize,
}

/// Who keeps a leader leading if the store is silent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterSupport {
    /// These hosts vouch for it, by their trigger values.
    Voters {
        /// The hosts.
        hosts: Arc<[String]>,
        /// Whether the leader stands on their word now: the store's last proof is too old.
        needed: bool,
    },
    /// Nobody, for this reason. The leader gives up after a lock-delay.
    Nobody(NoVotersReason),
}

/// Why a leader has no direct list although it has voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LongLeaseReason {
    /// Unused: the fence covers every interface.
    Bypassed,
    /// It has missed an answer of a voter within the last second.
    MissedVoter,
    /// It has not written a direct list yet.
    NotYet,
    /// A voter answers only some of the heartbeats.
    SeldomVoter,
}

/// Why no host vouches for a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoVotersReason {
    /// It is switched off here.
    Off,
    /// The store's ACL does not allow to write the list.
    NotAllowed,
    /// The candidate with this trigger value cannot vouch: it has `vouch` off, or it receives no
    /// heartbeats.
    CannotVouch(String),
    /// No other host answers.
    NobodyAnswers,
    /// The list is being written.
    NotYet,
}

impl fmt::Display for NoVotersReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &StoreWords::CONSUL)
    }
}

impl Sentence for NoVotersReason {
    fn write(&self, f: &mut dyn fmt::Write, words: &StoreWords) -> fmt::Result {
        let account = words.account;
        match self {
            Self::Off => f.write_str(
                "it is off here (--vouch, --peer-watch, no machine id, or more than 2,000 groups)",
            ),
            Self::NotAllowed => {
                write!(
                    f,
                    "the {account} may not write below the trigger key; `vip-elector acl-policy` has the rules"
                )
            }
            Self::CannotVouch(host) => write!(
                f,
                "{host} cannot vouch: it has --vouch=off, or is not reached by heartbeats"
            ),
            Self::NobodyAnswers => f.write_str("no other host answers"),
            Self::NotYet => f.write_str("this host has just begun to lead"),
        }
    }
}

/// The phase that a machine is in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Looking for the session of the previous process, to go on using it.
    Adopting,
    /// Waiting until an address that an earlier process left is off.
    #[default]
    Clearing,
    /// Checking whether the trigger key is a lock.
    Preflight,
    /// Getting a session.
    Joining,
    /// Watching the lock, and trying to acquire it when it is free.
    Standby,
    /// Holding the lock, and the address for as long as the lease lasts.
    Leading(Lease),
    /// Giving everything up: first the address, then the lock, then the session.
    Resigning,
    /// Finished.
    Stopped(Outcome),
}

/// How a machine ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was asked to stop, and gave everything up.
    Stopped,
    /// It was asked to stop, but could not reach the store to end its session.
    SessionLeft,
    /// The trigger key is not a lock. Nothing was changed.
    NotALock(Arc<NotALock>),
}

/// The session that holds the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Its session.
    pub session: SessionId,
    /// Its trigger value.
    pub value: String,
}

/// Why the lock of a leader that was lost cannot be acquired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockDelay {
    /// Until this instant, that leader may act without our knowledge, so we do not ask for the
    /// lock.
    Until(Timestamp),
    /// The same for a host that is not one of that leader's voters. It takes minutes, unless a voter or an
    /// operator frees the lock.
    Unlisted(Timestamp),
    /// We have asked for the lock, and the store refuses it.
    Refused,
}

/// Why a leader no longer leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The lease ran out without a confirm.
    LeaseExpired,
    /// The store ended the session.
    SessionGone,
    /// The key was deleted while we held it.
    KeyDeleted,
    /// The key was unlocked while we held it.
    Unlocked,
    /// Another session holds the lock.
    TakenBy(Holder),
    /// The address cannot be held here.
    Blocked(Blocker),
    /// This host is not fit to lead, for this reason.
    Unhealthy(Explanation),
    /// Somebody has drained this host.
    Drained,
    /// Somebody asked for another leader: the host with this trigger value.
    Switchover(String),
    /// A better candidate has been there for long enough: the host with this trigger value.
    Preempted(String),
    /// The address answered no standby. The host with this trigger value gets the lock.
    Unanswered(String),
    /// We were asked to stop.
    Stopping,
}

impl Ending {
    /// Returns whether this is what an operator has asked for, or has set up.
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
            | Self::Unanswered(_) => false,
        }
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &StoreWords::CONSUL)
    }
}

impl Sentence for Ending {
    fn write(&self, f: &mut dyn fmt::Write, words: &StoreWords) -> fmt::Result {
        let store = words.store;
        match self {
            Self::LeaseExpired => write!(f, "the lease ran out without an answer from {store}"),
            Self::SessionGone => write!(f, "{store} ended the session: {}", words.session_ends),
            Self::KeyDeleted => write!(
                f,
                "the trigger key is gone: {store} ended the session and deleted it, or somebody did"
            ),
            Self::Unlocked => write!(
                f,
                "the trigger key is no longer locked: {store} ended the session, or somebody unlocked it"
            ),
            Self::TakenBy(holder) => write!(f, "{} holds the lock", holder.value),
            Self::Blocked(blocker) => {
                f.write_str("the address cannot be held here: ")?;
                blocker.write(f, words)
            }
            Self::Unhealthy(reason) => write!(f, "this host is not healthy: {reason}"),
            Self::Drained => f.write_str("drained"),
            Self::Switchover(to) => write!(f, "switchover to {to} was asked for"),
            Self::Preempted(by) => write!(f, "{by} has a higher priority"),
            Self::Unanswered(to) => write!(
                f,
                "no standby got an answer from the address here, so {to} has its turn"
            ),
            Self::Stopping => f.write_str("stopping"),
        }
    }
}

/// A problem between this daemon and the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreProblem {
    /// What we were doing.
    pub doing: StoreOperation,
    /// The kind of failure.
    pub kind: FailureKind,
    /// The message of the failure, for the operator.
    pub message: String,
    /// The causes of the failure.
    pub causes: Vec<Cause>,
}

impl StoreProblem {
    /// Returns the problem of an operation that has failed.
    pub fn new(doing: StoreOperation, failure: Failure) -> Self {
        Self {
            doing,
            kind: failure.kind,
            message: failure.message,
            causes: failure.causes,
        }
    }

    /// Returns the message, or its short form if Consul refused a session for a check.
    pub fn summary(&self) -> Explanation {
        Explanation::summary_of(&self.message, &self.causes)
    }

    /// Returns the rank of this trouble. If there are several, the one with the highest rank is
    /// shown.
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

/// What the machine was doing when a request failed. There is at most one trouble for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreOperation {
    /// Reading the key to prove its state.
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
    /// Registering and passing the liveness check.
    Living,
    /// Registering as a candidate, and watching the other candidates.
    Standing,
    /// Ending a silent leader's session.
    Deposing,
}

/// A feature that makes a takeover faster, but is not necessary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// Candidates, and with them handovers.
    Candidates,
    /// The liveness check.
    Liveness,
    /// Ending a silent leader's session.
    PeerWatch,
    /// Going on while the store is silent, on the word of other hosts.
    Voters,
}

impl Feature {
    /// Returns what the machine is doing when it sends requests for this feature.
    pub(crate) const fn doing(self) -> StoreOperation {
        match self {
            Self::Candidates => StoreOperation::Standing,
            Self::Liveness => StoreOperation::Living,
            Self::PeerWatch => StoreOperation::Deposing,
            Self::Voters => StoreOperation::Locking,
        }
    }
}
