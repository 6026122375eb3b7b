//! Driver: implements [`Reader`], the read-only store interface for Patroni mode, for Consul.

use std::time::Duration;

use vip_core::election::call::Failure;

use crate::consul::blocking::WATCH_WAIT;
use crate::consul::client::Client;
use crate::consul::kv::{Consistency, Entry};
use crate::consul::token;
use crate::follow::{Key, Reader};

impl Reader for Client {
    async fn confirm_key(&self, key: &str, timeout: Duration) -> Result<Option<Key>, Failure> {
        let read = self.read(key, Consistency::Consistent, timeout).await?;
        Ok(read.entry.map(|entry| named((key.to_owned(), entry))))
    }

    async fn watch_key(&self, key: &str, index: u64, timeout: Duration) -> Result<u64, Failure> {
        let read = match index {
            0 => self.read(key, Consistency::Default, timeout).await,
            _ => {
                self.watch(key, index, WATCH_WAIT, Consistency::Default, timeout)
                    .await
            }
        };
        Ok(read?.index)
    }

    async fn read_key(&self, key: &str, timeout: Duration) -> Result<Option<Key>, Failure> {
        self.confirm_key(key, timeout).await
    }

    async fn read_below(&self, prefix: &str, timeout: Duration) -> Result<Vec<Key>, Failure> {
        let read = self.watch_prefix(prefix, 0, Duration::ZERO, Consistency::Consistent, timeout);
        Ok(read.await?.entries.into_iter().map(named).collect())
    }

    async fn follow_token_file(&self) {
        token::follow(self.clone()).await;
    }
}

pub(super) fn named((name, entry): (String, Entry)) -> Key {
    Key {
        name,
        value: entry.value.unwrap_or_default(),
        index: entry.modify_index,
    }
}
