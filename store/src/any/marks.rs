//! Applier: writes and deletes the keys that say which addresses a group has held, or has removed.

use std::time::Duration;

use vip_core::election::call::Failure;

use super::{Any, AnyAdmin};

/// Gives a key below the trigger key `group` this content, or deletes it for `None`.
pub async fn set_mark(
    store: &AnyAdmin,
    group: &str,
    key: &str,
    content: Option<&[u8]>,
    timeout: Duration,
) -> Result<(), Failure> {
    let doing = &format!("change {key}");
    match store {
        Any::Consul(consul) => consul.set_mark(group, key, content, doing, timeout).await,
        Any::Etcd(etcd) => etcd.set_mark(key, content, doing, timeout).await,
    }
}
