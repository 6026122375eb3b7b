//! What a follower needs of a store: it only reads.

use std::future::Future;
use std::time::Duration;

use vip_core::election::call::Failure;

/// A key of another program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub name: String,
    pub value: Vec<u8>,
    /// The index of its last change.
    pub index: u64,
}

/// Reads the keys of another program. A missing key is an answer, and one that may not be read is a failure.
pub trait Reader: Sync {
    /// Returns the state that the key had at some instant between the request and the answer.
    fn prove_key(
        &self,
        key: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<Key>, Failure>> + Send;

    /// Returns the index to go on with: at once if `index` is 0, otherwise when the key may have changed, or after some seconds.
    fn watch_key(
        &self,
        key: &str,
        index: u64,
        timeout: Duration,
    ) -> impl Future<Output = Result<u64, Failure>> + Send;

    /// Returns a recent state of the key.
    fn read_key(
        &self,
        key: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<Key>, Failure>> + Send;

    /// Returns the keys with a prefix, which ends with a slash.
    fn read_below(
        &self,
        prefix: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<Key>, Failure>> + Send;

    /// Keeps the token the same as in its file, for as long as it is polled.
    fn follow_token_file(&self) -> impl Future<Output = ()> + Send;
}
