//! Selects the store backend, Consul or etcd. The rest of the daemon uses it only through
//! [`Connection`].

use tokio::task::spawn_blocking;
use vip_base::error_chain::Chain;
use vip_base::runtime_thread::RuntimeThread;
use vip_store::access::StoreKind;
use vip_store::any::{Any, AnyAdmin, AnyConnection};
use vip_store::connection::Connection;
use vip_store::consul::{self, BuildError, ConsulConnection};
use vip_store::etcd::{self, EtcdConnection};

use crate::config::Config;
use crate::follow::Source;

/// The daemon's connection to the configured store.
pub(super) type StoreConnection = AnyConnection;

/// One group's handle on the store connection.
pub(super) type GroupStore = <StoreConnection as Connection>::Group;

/// The store's endpoints and credentials, ready for use.
pub(super) type StoreAccess = <StoreConnection as Connection>::Access;

/// The store client for commands and background tasks, which use it through
/// [`Admin`](vip_store::admin::Admin).
pub(crate) type AdminClient = AnyAdmin;

/// Why the endpoints or credentials of a configuration cannot be used.
pub(crate) type AccessError = BuildError;

/// Creates the daemon's store connection, without sending anything yet. If `thread` is given, the
/// requests run on that thread.
pub(super) fn connect(
    config: &Config,
    thread: Option<RuntimeThread>,
) -> Result<StoreConnection, AccessError> {
    Ok(match client_on(config, thread)? {
        Any::Consul(client) => Any::Consul(ConsulConnection::new(client)),
        Any::Etcd(client) => Any::Etcd(EtcdConnection::new(client)),
    })
}

/// Returns a store client that takes no part in elections. CLI commands such as `status` use it, as
/// do Patroni mode and the test of a reload's health checks.
pub(crate) fn client(config: &Config) -> Result<AdminClient, AccessError> {
    client_on(config, None)
}

/// Like [`client`], but builds the client on another thread, because that may read the system's
/// trust store. The error is a message.
pub(super) async fn client_in_background(config: &Config) -> Result<AdminClient, String> {
    let config = config.clone();
    let built = spawn_blocking(move || client(&config).map_err(|error| Chain(&error).to_string()));
    built.await.unwrap_or_else(|error| Err(error.to_string()))
}

/// Returns the client through which a daemon in Patroni mode learns who Patroni's leader is.
pub(crate) fn source(config: &Config) -> Result<Source, AccessError> {
    Source::of(config, client(config)?).ok_or(BuildError::NoEndpoint)
}

fn client_on(config: &Config, thread: Option<RuntimeThread>) -> Result<AdminClient, AccessError> {
    Ok(match access(config)? {
        Any::Consul(transport) => Any::Consul(consul::Client::of(transport, thread)),
        Any::Etcd(transport) => Any::Etcd(etcd::Client::new(transport, thread)),
    })
}

/// Prepares the store's endpoints, TLS settings and credentials, without connecting. May block.
pub(super) fn access(config: &Config) -> Result<StoreAccess, AccessError> {
    Ok(match config.store {
        StoreKind::Consul => {
            let keys = config.groups.iter().map(|group| group.trigger_key.clone());
            let keys = config.borrows_token().then(|| keys.collect());
            Any::Consul(consul::Transport::new(
                &config.access,
                keys,
                &config.renewal,
            )?)
        }
        StoreKind::Etcd => {
            let transport = etcd::Transport::new(&config.access, &config.renewal)?;
            if config.follow.is_some() {
                transport.follow_majority();
            }
            Any::Etcd(transport)
        }
    })
}
