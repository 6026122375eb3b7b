//! Driver: finds out whether a trigger key is Patroni's.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use vip_core::election::call::Failure;
use vip_core::election::cause::Cause;
use vip_core::election::session::SessionId;

use super::client::Client;
use super::keys::Read;
use super::lock::delete_command;
use super::seen::Keys;
use crate::owner::{Owner, OwnerChecks, patroni_siblings};

impl Client {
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
