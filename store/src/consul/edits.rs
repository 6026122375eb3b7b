//! Driver: builds and sends the Consul transactions for the writes of operator commands.

use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::lock::FORCED;
use vip_core::sharing::OPERATIONS;

use crate::admin::Edit;
use crate::consul::client::Client;
use crate::consul::lock::LOCK_FLAG;
use crate::consul::request::Operation;
use crate::consul::txn::{Keys, Op, Part, Write};

impl Client {
    /// Returns the keys that each edit has written. A failed edit does not stop the others.
    pub(super) async fn send_edits(
        &self,
        activity: &str,
        edits: &[Edit<'_>],
        timeout: Duration,
    ) -> Vec<Result<Keys, Failure>> {
        let parts = Vec::from_iter(edits.iter().map(|edit| Part {
            operation: Operation::TransactGroup,
            key: edit.scope,
            activity,
            operations: operations(edit),
        }));
        self.transact_in_batches(&parts, timeout).await
    }

    /// Packs the parts into as few transactions as the operation limit allows, and sends them.
    /// Returns one result for each part.
    pub(super) async fn transact_in_batches(
        &self,
        parts: &[Part<'_>],
        timeout: Duration,
    ) -> Vec<Result<Keys, Failure>> {
        let longest = parts.iter().map(|part| part.operations.len()).max();
        let mut results = Vec::new();
        for batch in parts.chunks((OPERATIONS / longest.unwrap_or(1)).max(1)) {
            results.extend(self.transact_together(batch, timeout).await);
        }
        results
    }
}

/// Returns the transaction for `vip-elector failover --force`, which lets any host take over after
/// just the lock-delay.
///
/// Hosts may otherwise have to wait much longer, because a leader that has lost its lock can keep
/// the VIP while its peers extend its lease. Those peers are listed in the group's `voters` key,
/// and the lock's `Flags` field holds the ID of that list. The transaction deletes the `voters`
/// key, and removes the ID from the lock.
///
/// `key` is the lock's key, and `list` is the `voters` key. `index` is the index at which the lock
/// was read, or `None` if the lock was missing.
pub(super) fn forced_failover<'a>(key: &'a str, index: Option<u64>, list: &'a str) -> Part<'a> {
    let operations = vec![
        index.map_or(Op::CheckNotExists(key), |index| Op::CheckIndex(key, index)),
        Op::Delete(list),
        Op::Set(Write {
            key,
            value: FORCED.as_bytes(),
            flags: LOCK_FLAG,
        }),
    ];
    Part {
        operation: Operation::TransactGroup,
        key,
        activity: "end the wait for the previous leader",
        operations,
    }
}

fn operations<'a>(edit: &'a Edit<'_>) -> Vec<Op<'a>> {
    let key = edit.key.as_str();
    let missing = edit.missing.iter().take(OPERATIONS - 1);
    let mut operations = Vec::from_iter(missing.map(|key| Op::CheckNotExists(key)));
    if let Some((key, value)) = &edit.annotation {
        operations.push(Op::Set(Write::plain(key, value)));
    }
    match (edit.content.as_deref(), edit.index) {
        (Some(value), Some(index)) => operations.push(Op::Cas(Write::plain(key, value), index)),
        (Some(value), None) => operations.push(Op::Set(Write::plain(key, value))),
        (None, Some(index)) => operations.extend([Op::CheckIndex(key, index), Op::Delete(key)]),
        (None, None) => operations.push(Op::Delete(key)),
    }
    operations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditional_writes_and_deletes_translate_to_consul_transaction_operations() {
        let write = Write::plain("g/a", b"x");
        let mut put = Edit::put("g", "g/a".to_owned(), "x");
        assert_eq!(operations(&put.clone().if_at(0)), [Op::Cas(write, 0)]);
        put.missing = vec!["g/b".to_owned()];
        assert_eq!(
            operations(&put),
            [Op::CheckNotExists("g/b"), Op::Set(write)]
        );
        put.missing.clear();
        put.annotation = Some(("g/by".to_owned(), b"me".to_vec()));
        assert_eq!(
            operations(&put.if_at(0)),
            [Op::Set(Write::plain("g/by", b"me")), Op::Cas(write, 0)]
        );
        let delete = Edit::delete("g", "g/a".to_owned()).if_at(7);
        assert_eq!(
            operations(&delete),
            [Op::CheckIndex("g/a", 7), Op::Delete("g/a")]
        );
    }
}
