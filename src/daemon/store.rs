//! Chooses the store. The rest of the daemon uses it only through [`Connection`].

use vip_base::runtime_thread::RuntimeThread;
use vip_store::connection::Connection;
use vip_store::consul::{BuildError, Client, ConsulConnection, Transport};

use crate::config::Config;

/// The connection to the store that the configuration names.
pub(super) type StoreConnection = ConsulConnection;

/// One group's access to that store.
pub(super) type GroupStore = <StoreConnection as Connection>::Group;

/// The endpoints and credentials of a configuration, ready for use.
pub(super) type StoreAccess = <StoreConnection as Connection>::Access;

/// The same store for a command, which uses it through [`Admin`](vip_store::admin::Admin).
pub(crate) type AdminClient = Client;

/// Why the endpoints or credentials of a configuration cannot be used.
pub(crate) type AccessError = BuildError;

/// Returns the daemon's connection, which has sent nothing yet. `thread` sends its requests, if there is one.
pub(super) fn connect(
    config: &Config,
    thread: Option<RuntimeThread>,
) -> Result<StoreConnection, AccessError> {
    Ok(ConsulConnection::new(Client::of(access(config)?, thread)))
}

/// Returns a client for a command, which takes part in no election.
pub(crate) fn client(config: &Config) -> Result<AdminClient, AccessError> {
    Ok(Client::of(access(config)?, None))
}

/// Prepares what requests to the store need, without connecting. May block.
pub(super) fn access(config: &Config) -> Result<StoreAccess, AccessError> {
    let keys = config.groups.iter().map(|group| group.trigger_key.clone());
    let keys = config.borrows_token().then(|| keys.collect());
    Transport::of(&config.access, keys)
}
