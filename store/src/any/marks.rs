//! Applier: writes and deletes the keys that say which addresses a group serves, or has removed.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::call::Failure;

use super::{Any, AnyAdmin};
use crate::entries::internal::held_key;

/// A store in which such keys can be changed.
#[expect(
    async_fn_in_trait,
    reason = "no caller is generic over it on another thread"
)]
pub trait Marks {
    /// Gives a key below the trigger key `group` this content, or deletes it for `None`.
    async fn set_mark(
        &self,
        group: &str,
        key: &str,
        content: Option<&[u8]>,
        timeout: Duration,
    ) -> Result<(), Failure>;

    /// Records that a group serves an address, or takes that back.
    async fn set_held(
        &self,
        group: &str,
        address: IpAddr,
        is_held: bool,
        timeout: Duration,
    ) -> Result<(), Failure> {
        // The key stays, because a group without any has no new address.
        let content: &[u8] = if is_held { b"held" } else { b"" };
        let key = held_key(group, address);
        self.set_mark(group, &key, Some(content), timeout).await
    }
}

impl Marks for AnyAdmin {
    async fn set_mark(
        &self,
        group: &str,
        key: &str,
        content: Option<&[u8]>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let doing = &format!("change {key}");
        match self {
            Any::Consul(consul) => consul.set_mark(group, key, content, doing, timeout).await,
            Any::Etcd(etcd) => etcd.set_mark(key, content, doing, timeout).await,
        }
    }
}
