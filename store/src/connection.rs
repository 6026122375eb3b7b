//! The store interface for the daemon: creates a client for each group, and makes host-wide
//! requests.

use std::collections::BTreeSet;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use vip_core::election::call::Failure;
use vip_core::election::candidate::{AddressesId, Contact};
use vip_core::election::lock::ConfirmedLock;
use vip_core::election::session_record::PreviousSession;
use vip_core::election::voters::MachineId;

use crate::Store;
use crate::reason::ReasonSource;

/// A daemon's connection to its store. Clones share the same connection.
pub trait Connection: Clone + Send + Sync + 'static {
    /// The maximum number of locks in one call of [`confirm_abandoned`](Self::confirm_abandoned).
    const LOCKS_PER_CONFIRMATION: usize;

    /// The store client of one group. Dropping it removes the group from the connection.
    type Group: GuardedStore;

    /// The endpoints and credentials of a configuration, ready for use.
    type Access: Send + 'static;

    /// Registers a group with this connection, and returns the group's store client.
    ///
    /// `previous` is the session that the previous daemon process used for this group. Several
    /// groups may have shared that session. For all of them to take it over, register every group
    /// at startup before any of them makes a call.
    fn bind(
        &self,
        settings: BindingSettings,
        published: Published,
        previous: &PreviousSession,
    ) -> Self::Group;

    /// Reads these locks at startup, before their groups run, so that the lock-delay can already
    /// elapse while the groups start. Stores the result in `confirmation` for each lock that is
    /// abandoned (free, but not cleanly released).
    ///
    /// A missing key is first created as an abandoned lock, unless it belongs to another program or
    /// its last leader has left a `voters` key. After a failure no result is stored, and each group
    /// reads its lock itself.
    ///
    /// The caller must ensure that no other process on this host can run these groups, since such a
    /// process could still extend the last leader's lease.
    fn confirm_abandoned(&self, locks: &[LockToConfirm]) -> impl Future<Output = ()> + Send;

    /// Returns the hosts that are drained in all their groups. Returns immediately if `index` is 0;
    /// otherwise blocks until the drains may have changed since `index`, or until `wait` has
    /// elapsed.
    fn watch_host_drains(
        &self,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> impl Future<Output = Result<HostDrains, Failure>> + Send;

    /// Returns the IP address of the store's raft leader.
    ///
    /// Returns `None` if there is no leader, or it is not identified by an IP address. Returns
    /// `0.0.0.0` if the leader's address is unknown, and no configured endpoint reports being the
    /// leader.
    fn store_leader(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<IpAddr>, Failure>> + Send;

    /// Returns the server address that answered the latest consistent read; `None` before the first
    /// such read, or if the response came through a Unix socket.
    fn answered_from(&self) -> Option<SocketAddr>;

    /// Uses these endpoints and credentials for later requests. Existing sessions and locks are
    /// kept.
    fn replace_access(&self, access: Self::Access);

    /// Reloads the credentials whenever their files change, for as long as the future is polled.
    fn follow_credentials(self) -> impl Future<Output = ()> + Send + 'static;

    /// Spawns a request-heavy task on the thread that sends the requests to the store.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static);
}

/// A group's store client that protects other programs' data. Once the key that the group competes
/// for turns out to belong to another program, such as Patroni, the client allows only writes that
/// undo its own earlier ones.
pub trait GuardedStore: Store {
    /// Waits until the trigger key turns out to belong to another program, and returns the error
    /// message for the operator. The caller must then stop the group.
    fn until_foreign(&self) -> BoxFuture<'static, String>;
}

/// The settings that determine which keys and sessions a group creates in the store, and what it
/// writes to those keys.
#[derive(Clone, Debug)]
pub struct BindingSettings {
    /// The trigger key, without a leading slash.
    pub key: String,
    /// The trigger value: this host's name in the group.
    pub value: String,
    /// The TTL of the session.
    pub ttl: Duration,
    /// How long the other hosts should wait before taking over if this host fails as leader.
    ///
    /// As leader, this host can override the value, by publishing a different delay in the group's
    /// `voters` key.
    pub lock_delay: Duration,
    /// The lock-delay that the store itself enforces after the session is invalidated.
    pub session_lock_delay: Duration,
    /// The id of a check of the node or of one of its services. The session ends when the check
    /// becomes critical.
    pub check_id: Option<String>,
    /// The priority as a candidate; higher is better.
    pub priority: i32,
    /// The address at which this host receives the leader's heartbeats, or `None` if it receives
    /// none.
    ///
    /// Other hosts learn the address from the key in which this host registers as a candidate. So
    /// code that changes the address must also have that key rewritten.
    pub contact: watch::Receiver<Option<Contact>>,
    /// The TTL of the daemon's liveness check: the session ends this long after the last
    /// [`PassLivenessCheck`](vip_core::election::call::Call::PassLivenessCheck). `None` if there is
    /// no liveness check.
    pub liveness_ttl: Option<Duration>,
    /// This host's machine ID. It is set only if vouching is enabled, by which peers let a leader
    /// keep the VIP while the store is unreachable.
    ///
    /// Setting it also changes how sessions are created: Consul keeps their keys when they end,
    /// instead of deleting them. A leader that has kept the VIP through an outage may have lost its
    /// session, and needs the lock's key to reacquire the lock.
    pub machine: Option<MachineId>,
    /// Whether this host is a witness, which only extends the leader's lease and never leads.
    pub witness: bool,
    /// Whether one stream of heartbeats serves this group and others. Peers expect one stream for
    /// each session, so a group that sends its own heartbeats gets a different session.
    pub shares_heartbeats: bool,
}

impl BindingSettings {
    /// Returns whether the sessions of both groups are created with the same settings.
    pub(crate) fn can_share_session(&self, theirs: &Self) -> bool {
        // Destructure every field, so that adding a field forces a decision about whether it
        // affects session sharing.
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
            shares_heartbeats,
        } = self;
        (ttl, lock_delay) == (&theirs.ttl, &theirs.lock_delay)
            && *session_lock_delay == theirs.session_lock_delay
            && (check_id, liveness_ttl) == (&theirs.check_id, &theirs.liveness_ttl)
            && *machine == theirs.machine
            && *shares_heartbeats == theirs.shares_heartbeats
    }
}

/// The information that a group publishes to the other hosts, in addition to its
/// [`BindingSettings`].
pub struct Published {
    /// The checksum of the VIPs that this host would hold as leader, if it manages any.
    pub addresses: Option<AddressesId>,
    /// The VIPs that this host would hold as leader.
    pub vips: Arc<[IpAddr]>,
    /// Returns why this host currently cannot lead.
    pub reason: ReasonSource,
    /// Returns when this host took on its current role.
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

/// A request to `Connection::confirm_abandoned` to read one group's leader lock from the store. The
/// result is returned in the field `confirmation`.
#[derive(Clone, Debug)]
pub struct LockToConfirm {
    /// The trigger key.
    pub key: Arc<str>,
    /// The output of the request, which `confirm_abandoned` fills in: the lock's state, and when it
    /// was read.
    ///
    /// It stays empty unless the lock is abandoned, which means free but not cleanly released.
    pub confirmation: Arc<OnceLock<ConfirmedLock>>,
}

/// The hosts that an operator has drained for all of their groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostDrains {
    /// The names (`trigger-value`) of the drained hosts.
    pub hosts: BTreeSet<String>,
    /// The index to pass to the next watch.
    pub index: u64,
}
