//! What a daemon needs from its store: each group's access to it, and what concerns the whole host.

use std::collections::BTreeSet;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use vip_core::election::call::Failure;
use vip_core::election::candidate::{AddressesId, Contact};
use vip_core::election::lock::LockProof;
use vip_core::election::note::PreviousSession;
use vip_core::election::voters::MachineId;

use crate::Store;
use crate::reason::NotLeadingReason;

/// A daemon's connection to its store. Clones share it.
pub trait Connection: Clone + Send + Sync + 'static {
    /// How many locks [`prove_abandoned`](Self::prove_abandoned) takes at most.
    const LOCKS_PER_PROOF: usize;

    /// One group's access to the store. Dropping it removes the group.
    type Group: GuardedStore;

    /// The endpoints and credentials of a configuration, ready for use.
    type Access: Send + 'static;

    /// Adds a group, with the session that the previous process has left for it. At the start of the
    /// process, all groups must be added before any of them makes a call, so that several groups can
    /// adopt the same session.
    fn bind(
        &self,
        settings: BindingSettings,
        published: Published,
        previous: &PreviousSession,
    ) -> Self::Group;

    /// Records a proof for each of these locks that is abandoned, before its group runs. A missing key is
    /// first marked as abandoned, unless it is another program's or its last leader has left a list of voters.
    /// After a failure nothing is proven, and the groups find out themselves.
    ///
    /// No other process of this host may be able to run for these groups: it could vouch for the last leader.
    fn prove_abandoned(&self, locks: &[ProvenLock]) -> impl Future<Output = ()> + Send;

    /// Returns the hosts that are drained for all of their groups: at once if `index` is 0, otherwise
    /// when they may have changed since that index, or after `wait`.
    fn watch_host_drains(
        &self,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> impl Future<Output = Result<HostDrains, Failure>> + Send;

    /// Returns the address of the store's own leader; `None` if it has none, or does not name it by an address.
    /// It is the unspecified address if all that is known is that no endpoint says that it leads.
    fn store_leader(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<IpAddr>, Failure>> + Send;

    /// Returns the address that answered the newest consistent read; `None` before the first one, and if
    /// the answer did not come over the network.
    fn answered_from(&self) -> Option<SocketAddr>;

    /// Uses these endpoints and credentials for later requests. Sessions and locks stay.
    fn replace_access(&self, access: Self::Access);

    /// Keeps the credentials the same as in their files, for as long as it is polled.
    fn follow_credentials(self) -> impl Future<Output = ()> + Send + 'static;

    /// Starts a task that makes many requests, on the thread that sends them.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static);
}

/// A group's access to the store that writes nothing new once its key is known to be another program's.
pub trait GuardedStore: Store {
    /// Waits until the key turns out to be another program's, and returns the message for the operator. The
    /// group has to be stopped then.
    fn until_foreign(&self) -> BoxFuture<'static, String>;
}

/// The settings that determine a group's keys, sessions and entries.
#[derive(Clone, Debug)]
pub struct BindingSettings {
    /// The trigger key, without a leading slash.
    pub key: String,
    /// The trigger value.
    pub value: String,
    /// The TTL of the session.
    pub ttl: Duration,
    /// The lock-delay that this host's candidate entry says. Who finds no list of voters waits for it.
    pub lock_delay: Duration,
    /// The lock-delay that the store keeps after the end of a session.
    pub session_lock_delay: Duration,
    /// The id of a check of the node or of one of its services. The session ends when the check
    /// becomes critical.
    pub check_id: Option<String>,
    /// The priority as a candidate; higher is better.
    pub priority: i32,
    /// Where this host listens for heartbeats as a candidate; `None` if it does not. Code that
    /// changes this must also have the candidate registered again.
    pub contact: watch::Receiver<Option<Contact>>,
    /// How long after the last [`PassLivenessCheck`](vip_core::election::call::Call::PassLivenessCheck)
    /// our own check ends the session; `None` if there is no such check.
    pub liveness_ttl: Option<Duration>,
    /// The machine that this host runs on, if it vouches for leaders. The key of a session that ends
    /// stays then, so that its leader can take it again.
    pub machine: Option<MachineId>,
    /// Whether it only does that, and is no candidate.
    pub witness: bool,
}

impl BindingSettings {
    /// Returns whether the sessions of both groups are created with the same settings.
    pub(crate) fn can_share_session(&self, theirs: &Self) -> bool {
        // Names every field, so that the code for a new field does not compile without a decision.
        let BindingSettings {
            key: _,
            value: _,
            ttl,
            lock_delay,
            session_lock_delay,
            check_id,
            priority: _,
            contact: _,
            liveness_ttl,
            machine,
            witness: _,
        } = self;
        (ttl, lock_delay) == (&theirs.ttl, &theirs.lock_delay)
            && *session_lock_delay == theirs.session_lock_delay
            && (check_id, liveness_ttl) == (&theirs.check_id, &theirs.liveness_ttl)
            && *machine == theirs.machine
    }
}

/// Returns why a host would not lead at present.
pub type ReasonSource = Arc<dyn Fn() -> Option<NotLeadingReason> + Send + Sync>;

/// What a group tells the other hosts beside its [`BindingSettings`].
pub struct Published {
    /// The checksum of the virtual IPs that this host would hold, if it manages any.
    pub addresses: Option<AddressesId>,
    /// These addresses themselves.
    pub vips: Arc<[IpAddr]>,
    /// Returns why this host would not lead at present.
    pub reason: ReasonSource,
    /// Returns since when this host has had its present role.
    pub since: Box<dyn Fn() -> SystemTime + Send + Sync>,
}

impl Default for Published {
    /// Describes a host without VIPs that is able to lead, and has just taken on its role.
    fn default() -> Self {
        Self {
            addresses: None,
            vips: Arc::default(),
            reason: Arc::new(|| None),
            since: Box::new(SystemTime::now),
        }
    }
}

/// A lock that is looked at, and what is found.
#[derive(Clone, Debug)]
pub struct ProvenLock {
    /// The trigger key.
    pub key: Arc<str>,
    /// Set if the lock is abandoned.
    pub proof: Arc<OnceLock<LockProof>>,
}

/// The hosts that an operator has drained for all of their groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostDrains {
    /// Their trigger values.
    pub hosts: BTreeSet<String>,
    /// The index from which the next watch goes on.
    pub index: u64,
}
