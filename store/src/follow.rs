//! The read-only store interface for Patroni mode, in which the daemon follows Patroni's leader
//! key.

use std::future::Future;
use std::time::Duration;

use vip_core::election::call::Failure;

/// A key read from the store, such as one of Patroni's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub name: String,
    pub value: Vec<u8>,
    /// The store index of the key's last modification.
    pub index: u64,
}

/// Read-only access to the keys of another program, such as Patroni.
///
/// A missing key yields `Ok(None)`. A key that the client may not read yields an error, so the two
/// cases cannot be confused.
pub trait Reader: Sync {
    /// Reads a key linearizably: returns the state that it had at some instant between the request
    /// and the response.
    fn confirm_key(
        &self,
        key: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<Key>, Failure>> + Send;

    /// Blocks until the key may have changed since `index`, or for a few seconds, and returns the
    /// index for the next watch. Returns immediately if `index` is 0.
    fn watch_key(
        &self,
        key: &str,
        index: u64,
        timeout: Duration,
    ) -> impl Future<Output = Result<u64, Failure>> + Send;

    /// Reads `key` for a caller that can tolerate a slightly outdated value. Use `confirm_key` if
    /// the value must be current.
    fn read_key(
        &self,
        key: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<Key>, Failure>> + Send;

    /// Returns all keys that start with `prefix`, which must end with a slash.
    fn read_below(
        &self,
        prefix: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<Key>, Failure>> + Send;

    /// Reloads the token whenever its file changes, for as long as the future is polled.
    fn follow_token_file(&self) -> impl Future<Output = ()> + Send;
}
