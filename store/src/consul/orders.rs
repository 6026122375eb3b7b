//! Writes and deletes what operators order, below trigger keys and for a host in all its groups.

use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::lock::FORCED;
use vip_core::sharing::OPERATIONS;

use crate::admin::{Admin, Note};
use crate::consul::client::Client;
use crate::consul::error;
use crate::consul::kv::Entry;
use crate::consul::lock::LOCK_FLAG;
use crate::consul::request::Operation;
use crate::consul::txn::{Keys, Op, Part, Write};
use crate::entries::{
    HOST_DRAINS, describe_known, drain_key, host_drain_key, known_key, report_key, request_key,
    requester_key, voters_key,
};

const UNSHOWN: &str = "consul's answer does not show the request";

impl Client {
    /// Asks the leader of `key` to hand the lock over to the host with the trigger value `to`, or
    /// to the best candidate if `to` is `None`. Returns the index at which the request was written.
    ///
    /// # Errors
    /// See [`Failure`]; `Changed` if there is a request already.
    pub async fn ask_for_switchover(
        &self,
        key: &str,
        to: Option<&str>,
        by: &str,
        timeout: Duration,
    ) -> Result<u64, Failure> {
        Admin::ask_for_switchover(self, key, to, by, timeout).await
    }

    /// Withdraws a request if it is still the one that was written at `index`.
    ///
    /// # Errors
    /// See [`Failure`]; `Changed` if it is gone.
    pub async fn withdraw_switchover(
        &self,
        key: &str,
        index: u64,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let request = request_key(key);
        let operations = [Op::CheckIndex(&request, index), Op::Delete(&request)];
        let doing = "withdraw the switchover request";
        self.order(key, &operations, doing, timeout).await.map(drop)
    }

    /// Drains the host with this trigger value: it does not lead until it is resumed. `note` is a
    /// text for people.
    ///
    /// # Errors
    /// See [`Failure`]; `Changed` if one of the `stand_ins` is drained in this group.
    pub async fn drain(
        &self,
        key: &str,
        value: &str,
        note: &[u8],
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drain = drain_key(key, value);
        let others: Vec<String> = stand_ins.iter().map(|it| drain_key(key, it)).collect();
        let operations = unless_any(&others, Op::Set(plain(&drain, note)));
        self.order(key, &operations, &format!("drain {value}"), timeout)
            .await
            .map(drop)
    }

    /// Resumes a drained host. It is not a failure if the host was not drained.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn resume(&self, key: &str, value: &str, timeout: Duration) -> Result<(), Failure> {
        self.resume_each(&[key], value, timeout).await
    }

    /// Drains the host in all its groups, by one key. `note` is a text for people.
    ///
    /// # Errors
    /// See [`Failure`]; `Changed` if one of the `stand_ins` is drained in the same way.
    pub(crate) async fn drain_everywhere(
        &self,
        value: &str,
        note: &[u8],
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drain = host_drain_key(value);
        let doing = format!("drain {value} in all its groups");
        let others: Vec<String> = stand_ins.iter().map(|it| host_drain_key(it)).collect();
        let operations = unless_any(&others, Op::Set(plain(&drain, note)));
        self.order_everywhere(&operations, &doing, timeout).await
    }

    /// Ends what [`drain_everywhere`](Self::drain_everywhere) did. It is not a failure if that was not
    /// done.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(crate) async fn resume_everywhere(
        &self,
        value: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drain = host_drain_key(value);
        let doing = format!("resume {value} in all its groups");
        self.order_everywhere(&[Op::Delete(&drain)], &doing, timeout)
            .await
    }

    /// Does the same as [`drain`](Self::drain) in several groups, with few requests.
    ///
    /// # Errors
    /// The first [`Failure`]. The other groups may have been drained.
    pub(crate) async fn drain_each(
        &self,
        keys: &[&str],
        value: &str,
        note: &[u8],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drains: Vec<String> = keys.iter().map(|key| drain_key(key, value)).collect();
        let drains = drains.iter().map(|key| Op::Set(plain(key, note)));
        let doing = format!("drain {value}");
        let done = self.order_each(keys, drains, &doing, timeout).await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    /// Does the same as [`resume`](Self::resume) in several groups, with few requests.
    ///
    /// # Errors
    /// The first [`Failure`]. The other groups may have been resumed.
    pub(crate) async fn resume_each(
        &self,
        keys: &[&str],
        value: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drains: Vec<String> = keys.iter().map(|key| drain_key(key, value)).collect();
        let drains = drains.iter().map(|key| Op::Delete(key));
        let doing = format!("resume {value}");
        let done = self.order_each(keys, drains, &doing, timeout).await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    pub(super) async fn enrol(
        &self,
        keys: &[&str],
        value: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let (known, now) = (
            Vec::from_iter(keys.iter().map(|key| known_key(key, value))),
            describe_known(),
        );
        let writes = Vec::from_iter(known.iter().map(|key| Op::Set(plain(key, &now))));
        let doing = format!("write that {value} belongs to the group");
        let done = self
            .order_each(keys, writes.into_iter(), &doing, timeout)
            .await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    pub(super) async fn write_reports(
        &self,
        reports: &[(&str, &[u8])],
        value: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let groups = Vec::from_iter(reports.iter().map(|(group, _)| *group));
        let keys = Vec::from_iter(groups.iter().map(|group| report_key(group, value)));
        let writes = keys
            .iter()
            .zip(reports)
            .map(|(key, (_, report))| Op::Set(plain(key, report)));
        let writes = Vec::from_iter(writes).into_iter();
        let done = self
            .order_each(&groups, writes, "write this host's report", timeout)
            .await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    pub(super) async fn set_mark(
        &self,
        group: &str,
        key: &str,
        content: Option<&[u8]>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let operation = content.map_or(Op::Delete(key), |content| Op::Set(plain(key, content)));
        let doing = &format!("change {key}");
        let done = self.order(group, &[operation], doing, timeout).await;
        done.map(drop)
    }

    pub(super) async fn retire(
        &self,
        keys: &[&str],
        value: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        for name in [report_key, known_key] {
            let names = Vec::from_iter(keys.iter().map(|key| name(key, value)));
            let deletes = names.iter().map(|key| Op::Delete(key));
            let done = self
                .order_each(keys, deletes, &format!("retire {value}"), timeout)
                .await;
            done.into_iter().try_for_each(|done| done.map(drop))?;
        }
        Ok(())
    }

    /// Does the same as [`ask_for_switchover`](Self::ask_for_switchover) in several groups, with few
    /// requests. Each of `orders` is a trigger key and the next leader. Returns a result for each.
    pub(crate) async fn ask_for_switchovers(
        &self,
        orders: &[(&str, Option<&str>)],
        by: &str,
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let doing = "ask for a switchover";
        let note = Note::now(by).to_bytes();
        let names = orders
            .iter()
            .map(|(key, _)| [requester_key(key), request_key(key)]);
        let names = Vec::from_iter(names);
        let parts = orders
            .iter()
            .zip(&names)
            .map(|(&(key, to), [requester, request])| Part {
                operation: Operation::TransactGroup,
                key,
                doing,
                operations: vec![
                    Op::Set(plain(requester, &note)),
                    Op::Cas(plain(request, to.unwrap_or_default().as_bytes()), 0),
                ],
            });
        let mut written = Vec::new();
        for parts in Vec::from_iter(parts).chunks(OPERATIONS / 2) {
            written.extend(self.transact_together(parts, timeout).await);
        }
        let index = |keys: Keys| {
            let written = keys.last().map(|(_, entry)| entry.modify_index);
            written.ok_or_else(|| error::unavailable(doing, UNSHOWN))
        };
        written
            .into_iter()
            .map(|keys| keys.and_then(index))
            .collect()
    }

    /// Takes the guard and the list of voters from free locks, so that hosts wait only for the lock-delay. Each of `locks`
    /// is a trigger key and the index at which it was seen, or `None` if it was missing. Returns a result for each:
    /// `Changed` if the key is no longer as it was seen.
    pub(crate) async fn force_failovers(
        &self,
        locks: &[(&str, Option<u64>)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>> {
        const EACH: usize = 3;
        let lists: Vec<String> = locks.iter().map(|(key, _)| voters_key(key)).collect();
        let parts = locks.iter().zip(&lists).map(|(&(key, index), list)| {
            let operations: [_; EACH] = [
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
                doing: "end the wait for the last leader",
                operations: operations.into(),
            }
        });
        let parts: Vec<Part<'_>> = parts.collect();
        let mut results = Vec::new();
        for parts in parts.chunks(OPERATIONS / EACH) {
            results.extend(self.transact_together(parts, timeout).await);
        }
        results.into_iter().map(|done| done.map(drop)).collect()
    }

    async fn order_everywhere(
        &self,
        operations: &[Op<'_>],
        doing: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        // The right that is needed is named by the key without the slash at its end.
        let key = HOST_DRAINS.trim_end_matches('/');
        self.order(key, operations, doing, timeout).await.map(drop)
    }

    /// Carries out one operation for each of the trigger keys. One that fails does not keep Consul from
    /// carrying out the others.
    pub(super) async fn order_each<'a>(
        &self,
        keys: &[&'a str],
        operations: impl Iterator<Item = Op<'a>>,
        doing: &str,
        timeout: Duration,
    ) -> Vec<Result<Keys, Failure>> {
        let parts = keys.iter().zip(operations).map(|(key, operation)| Part {
            operation: Operation::TransactGroup,
            key,
            doing,
            operations: vec![operation],
        });
        let parts: Vec<Part<'_>> = parts.collect();
        let mut results = Vec::new();
        for parts in parts.chunks(OPERATIONS) {
            results.extend(self.transact_together(parts, timeout).await);
        }
        results
    }

    async fn order(
        &self,
        key: &str,
        operations: &[Op<'_>],
        doing: &str,
        timeout: Duration,
    ) -> Result<Vec<Entry>, Failure> {
        let part = Part {
            operation: Operation::TransactGroup,
            key,
            doing,
            operations: operations.to_vec(),
        };
        self.transact_alone(part, timeout).await
    }
}

pub(super) fn plain<'a>(key: &'a str, value: &'a [u8]) -> Write<'a> {
    Write {
        key,
        value,
        flags: 0,
    }
}

/// Returns a transaction that fails if one of these keys exists, of as many as it has room for.
fn unless_any<'a>(keys: &'a [String], operation: Op<'a>) -> Vec<Op<'a>> {
    let checks = keys.iter().map(|key| Op::CheckNotExists(key));
    checks.take(OPERATIONS - 1).chain([operation]).collect()
}
