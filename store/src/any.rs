//! Driver: dispatches each store call to Consul or etcd, whichever was chosen at run time.

mod history;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either};
use vip_core::election::call::{Call, Failure};
use vip_core::election::lock::{LockRead, LockState};
use vip_core::election::session_record::PreviousSession;

use crate::admin::{
    Admin, Attribution, Check, Edit, Freshness, GroupEntries, GroupState, Instance, Ownership,
    Session, TriggerKey,
};
use crate::connection::{
    BindingSettings, Connection, GuardedStore, HostDrains, LockToConfirm, Published,
};
use crate::follow::{Key, Reader};
use crate::servers::{Servers, StoreHealth};
use crate::{Outcome, Store, consul, etcd};

/// Holds either the Consul or the etcd implementation of a type.
#[derive(Clone, Debug)]
pub enum Any<C, E> {
    Consul(C),
    Etcd(E),
}

pub type AnyConnection = Any<consul::ConsulConnection, etcd::EtcdConnection>;
pub type AnyAdmin = Any<consul::Client, etcd::Client>;

impl AnyConnection {
    /// Returns a client that shares the daemon's connections and credentials.
    pub fn admin(&self) -> AnyAdmin {
        match self {
            Self::Consul(consul) => Any::Consul(consul.client().clone()),
            Self::Etcd(etcd) => Any::Etcd(etcd::Client::clone(&etcd.client)),
        }
    }
}

/// Evaluates the same expression for whichever variant an `Any` holds.
macro_rules! either {
    ($any:expr, $store:ident => $then:expr) => {
        match $any {
            Any::Consul($store) => $then,
            Any::Etcd($store) => $then,
        }
    };
}

/// Implements async methods by delegating to the Consul or etcd variant. The etcd future is boxed,
/// so that it does not enlarge the future used with Consul.
macro_rules! pass_on {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)+) => {$(
        async fn $name(&self, $($argument: $type),*) -> $result {
            match self {
                Any::Consul(consul) => consul.$name($($argument),*).await,
                Any::Etcd(etcd) => Box::pin(etcd.$name($($argument),*)).await,
            }
        }
    )+};
}

impl<C: Store, E: Store> Store for Any<C, E> {
    const NAME: &'static str = "the store";

    fn name(&self) -> &'static str {
        either!(self, store => store.name())
    }

    fn call(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send {
        match self {
            Self::Consul(consul) => Either::Left(consul.call(call, timeout)),
            Self::Etcd(etcd) => Either::Right(etcd.call(call, timeout)),
        }
    }

    fn known(&self, call: &Call, timeout: Duration) -> Option<Outcome> {
        either!(self, store => store.known(call, timeout))
    }
}

impl<C: GuardedStore, E: GuardedStore> GuardedStore for Any<C, E> {
    fn until_foreign(&self) -> BoxFuture<'static, String> {
        either!(self, store => store.until_foreign())
    }
}

impl<C: Connection, E: Connection> Connection for Any<C, E> {
    const LOCKS_PER_CONFIRMATION: usize =
        match C::LOCKS_PER_CONFIRMATION < E::LOCKS_PER_CONFIRMATION {
            true => C::LOCKS_PER_CONFIRMATION,
            false => E::LOCKS_PER_CONFIRMATION,
        };

    type Group = Any<C::Group, E::Group>;
    type Access = Any<C::Access, E::Access>;

    pass_on! {
        confirm_abandoned(locks: &[LockToConfirm]) -> ();
        watch_host_drains(index: u64, wait: Duration, timeout: Duration) -> Result<HostDrains, Failure>;
        store_leader(timeout: Duration) -> Result<Option<IpAddr>, Failure>;
    }

    fn bind(
        &self,
        settings: BindingSettings,
        published: Published,
        previous: &PreviousSession,
    ) -> Self::Group {
        match self {
            Self::Consul(consul) => Any::Consul(consul.bind(settings, published, previous)),
            Self::Etcd(etcd) => Any::Etcd(etcd.bind(settings, published, previous)),
        }
    }

    fn answered_from(&self) -> Option<SocketAddr> {
        either!(self, store => store.answered_from())
    }

    fn replace_access(&self, access: Self::Access) {
        match (self, access) {
            (Self::Consul(consul), Any::Consul(access)) => consul.replace_access(access),
            (Self::Etcd(etcd), Any::Etcd(access)) => etcd.replace_access(access),
            // Unreachable: a reload that changes the kind of store is rejected earlier.
            (_, _) => {}
        }
    }

    fn follow_credentials(self) -> impl Future<Output = ()> + Send + 'static {
        match self {
            Self::Consul(consul) => Either::Left(consul.follow_credentials()),
            Self::Etcd(etcd) => Either::Right(etcd.follow_credentials()),
        }
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        // Box the future, or the binary would contain each task's code once for each store.
        let work: BoxFuture<'static, ()> = Box::pin(work);
        either!(self, store => store.spawn(work));
    }
}

impl<C: Reader, E: Reader> Reader for Any<C, E> {
    pass_on! {
        confirm_key(key: &str, timeout: Duration) -> Result<Option<Key>, Failure>;
        watch_key(key: &str, index: u64, timeout: Duration) -> Result<u64, Failure>;
        read_key(key: &str, timeout: Duration) -> Result<Option<Key>, Failure>;
        read_below(prefix: &str, timeout: Duration) -> Result<Vec<Key>, Failure>;
        follow_token_file() -> ();
    }
}

impl<C: Admin, E: Admin> Admin for Any<C, E> {
    pass_on! {
        read_lock(group: &str, freshness: Freshness, timeout: Duration) -> Result<TriggerKey, Failure>;
        read_groups(groups: &[&str], timeout: Duration) -> Result<Vec<GroupState>, Failure>;
        watch_lock(group: &str, index: u64, wait: Duration, timeout: Duration) -> Result<LockRead, Failure>;
        watch_entries(group: &str, index: u64, wait: Duration, timeout: Duration) -> Result<GroupEntries, Failure>;
        read_host_drains(timeout: Duration) -> Result<BTreeMap<String, Attribution>, Failure>;
        ownership(group: &str, lock: &LockState, timeout: Duration) -> Result<Ownership, Failure>;
        mark_foreign(locks: Vec<(&str, &mut LockState)>, timeout: Duration) -> Result<(), Failure>;
        list_sessions(timeout: Duration) -> Result<Vec<Session>, Failure>;
        list_daemons(timeout: Duration) -> Result<Vec<Instance>, Failure>;
        remove_daemon(daemon: &Instance, timeout: Duration) -> Result<(), Failure>;
        servers(timeout: Duration) -> Result<Servers, Failure>;
        store_health(commit_limit: Duration, timeout: Duration) -> Result<StoreHealth, Failure>;
        own_node(timeout: Duration) -> Option<String>;
        read_check(node: &str, id: &str, timeout: Duration) -> Result<Option<Check>, Failure>;
        list_checks(node: &str, timeout: Duration) -> Result<Vec<Check>, Failure>;
        edit(activity: &str, edits: &[Edit<'_>], timeout: Duration) -> Vec<Result<u64, Failure>>;
        force_failovers(locks: &[(&str, Option<u64>)], timeout: Duration) -> Vec<Result<(), Failure>>;
    }
}
