//! Driver: implements [`Reader`], the read-only store interface for Patroni mode, for etcd.

use std::time::Duration;

use vip_core::election::call::Failure;

use super::client::Client;
use super::events::WATCH_WAIT;
use super::keys::Read;
use super::seen::Keys;
use super::txn::KeyValue;
use crate::follow::{Key, Reader};

impl Reader for Client {
    async fn confirm_key(&self, key: &str, timeout: Duration) -> Result<Option<Key>, Failure> {
        let found = self
            .read_together(&[Keys::One(key.to_owned())], Read::Confirmation, timeout)
            .await?;
        Ok(found
            .into_iter()
            .flat_map(|range| range.keys)
            .next()
            .map(named))
    }

    async fn watch_key(&self, key: &str, index: u64, timeout: Duration) -> Result<u64, Failure> {
        let key = Keys::One(key.to_owned());
        Ok(self.watch(&key, index, WATCH_WAIT, timeout).await?.index)
    }

    async fn read_key(&self, key: &str, timeout: Duration) -> Result<Option<Key>, Failure> {
        let found = self.read(&Keys::One(key.to_owned()), timeout).await?;
        Ok(found.keys.into_iter().next().map(named))
    }

    async fn read_below(&self, prefix: &str, timeout: Duration) -> Result<Vec<Key>, Failure> {
        let found = self.read(&Keys::Below(prefix.to_owned()), timeout).await?;
        Ok(found.keys.into_iter().map(named).collect())
    }

    /// Never completes. etcd has no token file; its password is reloaded when etcd rejects it.
    async fn follow_token_file(&self) {
        std::future::pending().await
    }
}

pub(super) fn named(key: KeyValue) -> Key {
    Key {
        name: key.key,
        value: key.value,
        index: key.changed,
    }
}
