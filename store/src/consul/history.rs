//! Driver: reads and writes the groups' leader histories in Consul.

use std::time::Duration;

use vip_core::election::call::Failure;

use crate::admin::Edit;
use crate::consul::client::Client;
use crate::consul::follow::named;
use crate::consul::txn::KeyLookup;
use crate::follow::{Key, Reader};

impl Client {
    /// Reads the keys in one transaction, so their number must not exceed the operation limit.
    pub(crate) async fn read_keys(
        &self,
        keys: &[String],
        timeout: Duration,
    ) -> Vec<Result<Option<Key>, Failure>> {
        let names = Vec::from_iter(keys.iter().map(String::as_str));
        let found = match self.read_together(&names, timeout).await {
            Ok(found) => found,
            Err(failure) => return vec![Err(failure); keys.len()],
        };
        let mut results = Vec::new();
        for (key, found) in keys.iter().zip(found) {
            results.push(match found {
                KeyLookup::Key(entry) => Ok(Some(named((key.clone(), entry)))),
                KeyLookup::Missing => Ok(None),
                KeyLookup::Refused(failure) => Err(failure),
                // The transaction omitted this key because the token may not read it. Read it
                // separately, to get an error that names the missing permission.
                KeyLookup::Hidden => self.read_key(key, timeout).await,
            });
        }
        results
    }

    /// Writes each group's history key with compare-and-swap on the index at which it was read.
    pub(crate) async fn replace_histories(
        &self,
        writes: &[(&str, Key)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>> {
        let edits =
            Vec::from_iter(writes.iter().map(|(group, key)| {
                Edit::put(group, key.name.clone(), &*key.value).if_at(key.index)
            }));
        let done = self.send_edits("write the history", &edits, timeout).await;
        done.into_iter().map(|done| done.map(drop)).collect()
    }
}
