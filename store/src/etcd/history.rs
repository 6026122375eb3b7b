//! Driver: reads and writes the groups' leader histories in etcd.

use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};

use super::client::Client;
use super::follow::named;
use super::keys::Read;
use super::seen::Keys;
use super::txn::{Compare, NO_LEASE, Op, Txn};
use crate::explanation::failure;
use crate::follow::Key;

impl Client {
    pub(crate) async fn read_keys(
        &self,
        keys: &[String],
        timeout: Duration,
    ) -> Vec<Result<Option<Key>, Failure>> {
        let keys = Vec::from_iter(keys.iter().cloned().map(Keys::One));
        let found = self.read_each(&keys, Read::Linearizable, timeout).await;
        found
            .into_iter()
            .map(|range| Ok(range?.keys.pop().map(named)))
            .collect()
    }

    /// Writes each group's history key with compare-and-swap on the revision at which it was read.
    pub(crate) async fn replace_histories(
        &self,
        writes: &[(&str, Key)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>> {
        let activity = "write the history";
        let txns = Vec::from_iter(writes.iter().map(|(_, key)| {
            let unchanged = Compare::ChangedAt(key.name.clone(), key.index);
            Txn::new(
                vec![unchanged],
                vec![Op::put(&key.name, &*key.value, NO_LEASE)],
            )
        }));
        let parts = Vec::from_iter(txns.iter().map(|txn| (activity, txn)));
        let changed = || {
            failure(
                FailureKind::Changed,
                activity,
                "another host changed the history at the same time",
            )
        };
        let done = self.transact_each(&parts, timeout).await;
        done.into_iter()
            .map(|result| result?.map(drop).ok_or_else(changed))
            .collect()
    }
}
