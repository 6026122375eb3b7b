//! Driver: finds out whether a trigger key is Patroni's.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use vip_core::election::call::Failure;
use vip_core::election::cause::Cause;
use vip_core::election::session::SessionId;
use vip_core::sharing::OPERATIONS;

use super::client::Client;
use super::keys::Read;
use super::lock::delete_command;
use super::seen::Keys;
use crate::owner::{Owner, OwnerChecks, patroni_siblings};

impl Client {
    /// Returns those of `keys` that belong to Patroni, as far as this client can see. Only keys that
    /// end with `/leader` cause a request.
    pub(super) async fn patroni_keys<'a>(
        &self,
        keys: &[&'a str],
        timeout: Duration,
    ) -> Result<BTreeSet<&'a str>, Failure> {
        let suspects = keys.iter().filter_map(|key| {
            let [initialize, _] = patroni_siblings(key)?;
            Some((*key, Keys::One(initialize)))
        });
        let mut patronis = BTreeSet::new();
        for some in Vec::from_iter(suspects).chunks(OPERATIONS) {
            let (keys, siblings): (Vec<_>, Vec<_>) = some.iter().cloned().unzip();
            let found = self.read_each(&siblings, Read::Linearizable, timeout).await;
            for (key, found) in keys.into_iter().zip(found) {
                let is_initialized = match found {
                    Ok(found) => !found.keys.is_empty(),
                    Err(failure) if failure.has(&Cause::NoPermission) => false,
                    Err(failure) => return Err(failure),
                };
                if is_initialized && self.has_patronis_siblings(key, timeout).await? == Some(true) {
                    patronis.insert(key);
                }
            }
        }
        Ok(patronis)
    }

    /// Returns whether Patroni's `initialize` and `config` keys exist next to `key`; `None` if this
    /// client may not read them.
    pub(super) async fn has_patronis_siblings(
        &self,
        key: &str,
        timeout: Duration,
    ) -> Result<Option<bool>, Failure> {
        let Some(siblings) = patroni_siblings(key) else {
            return Ok(Some(false));
        };
        match self
            .read_together(&siblings.map(Keys::One), Read::Linearizable, timeout)
            .await
        {
            Ok(found) => Ok(Some(found.iter().all(|range| !range.keys.is_empty()))),
            // Only a missing permission yields `None`. A wrong password is an error, since the keys
            // may be readable once it is corrected.
            Err(failure) if failure.has(&Cause::NoPermission) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

impl OwnerChecks for Client {
    fn is_patronis(
        self: Arc<Self>,
        key: &str,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<bool, Failure>> {
        async move { Ok(self.has_patronis_siblings(key, timeout).await? == Some(true)) }.boxed()
    }

    /// Always returns `None` on etcd, meaning that `holder` is not another program's session.
    ///
    /// This is called when a held lock does not look as vip-elector wrote it. On etcd, that happens
    /// only if someone has edited the keys of a lock that a vip-elector host holds.
    fn foreign_holder<'a>(
        &'a self,
        _: &'a str,
        _: &'a SessionId,
        _: Duration,
    ) -> BoxFuture<'a, Result<Option<Owner>, Failure>> {
        ready(Ok(None)).boxed()
    }

    fn delete_command(&self, key: &str) -> String {
        delete_command(key)
    }
}
