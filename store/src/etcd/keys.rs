//! Driver: reads and writes etcd keys, batching many groups into one request.

use std::time::Duration;

use futures_util::future::join_all;
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::sharing::OPERATIONS;

use super::client::Client;
use super::seen::{Found, Keys};
use super::txn::{KeyValue, Txn};
use super::wire;
use crate::deadline::Deadline;
use crate::explanation::unavailable;

const INCOMPLETE: &str = "etcd's response is incomplete";

/// How an etcd read ensures that its result is up to date.
#[derive(Clone, Copy)]
pub(super) enum Read {
    /// An ordinary linearizable read, for which the raft leader first confirms its leadership with
    /// a quorum.
    Linearizable,
    /// A read that goes through the raft log, used to verify that the leader still holds the lock.
    ///
    /// An ordinary linearizable read is not safe enough for extending the leader's lease. Before
    /// etcd 3.4.42, 3.5.28 and 3.6.9, a member that was paused may answer one with stale data
    /// (<https://github.com/etcd-io/etcd/issues/20418>).
    Confirmation,
}

/// A description for error messages (the text after "cannot"), and the transaction that it
/// describes.
pub(super) type Part<'a> = (&'a str, &'a Txn);

impl Client {
    pub(super) async fn read(&self, keys: &Keys, timeout: Duration) -> Result<Found, Failure> {
        only(
            self.read_together(std::slice::from_ref(keys), Read::Linearizable, timeout)
                .await?,
        )
    }

    /// Reads up to [`OPERATIONS`] key sets in one transaction, at the same revision.
    pub(super) async fn read_together(
        &self,
        sets: &[Keys],
        how: Read,
        timeout: Duration,
    ) -> Result<Vec<Found>, Failure> {
        let activity = match sets {
            [keys, others @ ..] if others.iter().all(|other| other == keys) => {
                format!("read {}", keys.name())
            }
            _ => "read several keys".to_owned(),
        };
        let ranges: Vec<_> = sets.iter().map(Keys::ranges).collect();
        let read = |range: &wire::Range| wire::Op {
            range: Some(range.clone()),
            ..wire::Op::default()
        };
        let request = wire::Txn {
            success: ranges.iter().flatten().map(read).collect(),
            compares: Vec::new(),
            failure: match how {
                Read::Linearizable => Vec::new(),
                // Force the read through the raft log: etcd logs any transaction with an operation
                // other than a range read, even in a branch that is never taken.
                Read::Confirmation => vec![wire::Txn::default().inside()],
            },
        };
        let answer: wire::TxnAnswer = self
            .call_idempotent(&activity, wire::TXN, &request, timeout)
            .await?;
        // Check that every range has a response, so that an incomplete response is not mistaken for
        // missing keys.
        let answers: Vec<_> = answer
            .answers
            .into_iter()
            .filter_map(|answer| answer.range)
            .collect();
        let header = answer
            .header
            .filter(|_| answers.len() == request.success.len());
        let header = header.ok_or_else(|| unavailable(&activity, INCOMPLETE))?;
        let (mut answers, mut seen) = (answers.into_iter(), lock(self.seen()));
        let found = sets.iter().zip(&ranges).map(|(set, ranges)| {
            let answers = answers.by_ref().take(ranges.len());
            let keys = answers.flat_map(|range| range.keys).map(KeyValue::from);
            let keys = Vec::from_iter(keys.filter(|entry| set.has(&entry.key)));
            let index = seen
                .entry(set.clone())
                .or_default()
                .record(header.revision, &keys);
            Found { index, keys }
        });
        Ok(found.collect())
    }

    /// Reads any number of key sets in batches. If a batch is denied, its sets are retried one by
    /// one, so that one forbidden set does not fail the others.
    pub(super) async fn read_each(
        &self,
        sets: &[Keys],
        how: Read,
        timeout: Duration,
    ) -> Vec<Result<Found, Failure>> {
        let (deadline, mut results) = (Deadline::within(timeout), Vec::new());
        for some in sets.chunks(OPERATIONS) {
            match self.read_together(some, how, deadline.left()).await {
                Ok(found) => results.extend(found.into_iter().map(Ok)),
                Err(failure) if failure.kind == FailureKind::Denied && some.len() > 1 => {
                    let alone = some
                        .chunks(1)
                        .map(|one| self.read_together(one, how, deadline.left()));
                    results.extend(join_all(alone).await.into_iter().map(|found| only(found?)));
                }
                Err(failure) => results.extend(some.iter().map(|_| Err(failure.clone()))),
            }
        }
        results
    }

    /// Carries out a transaction. Returns the revision of its changes, or `None` if its conditions
    /// do not hold.
    ///
    /// # Errors
    /// See [`Failure`]. The kind is `SessionGone` if the transaction attaches a key to an etcd
    /// lease that does not exist.
    pub async fn transact(&self, txn: &Txn, timeout: Duration) -> Result<Option<u64>, Failure> {
        self.transact_alone(("change keys", txn), timeout).await
    }

    pub(super) async fn transact_alone(
        &self,
        part: Part<'_>,
        timeout: Duration,
    ) -> Result<Option<u64>, Failure> {
        let (activity, txn) = part;
        let answer: wire::TxnAnswer = self
            .send(activity, wire::TXN, &wire::Txn::from(txn), timeout)
            .await?;
        let incomplete = || unavailable(activity, INCOMPLETE);
        let header = answer.header.as_ref().ok_or_else(incomplete)?;
        Ok(answer.is_executed().then_some(header.revision))
    }

    /// Executes transactions in batches; they must not share any key. Returns each one's revision,
    /// or `None` if its conditions do not hold. A rejected transaction does not affect the others.
    pub(super) async fn transact_each(
        &self,
        parts: &[Part<'_>],
        timeout: Duration,
    ) -> Vec<Result<Option<u64>, Failure>> {
        let (deadline, mut results) = (Deadline::within(timeout), Vec::new());
        for some in parts.chunks(OPERATIONS) {
            match self.transact_together(some, deadline.left()).await {
                Ok(revisions) => results.extend(revisions.into_iter().map(Ok)),
                // etcd has rejected the whole batch without naming the faulty transaction, so retry
                // each one alone.
                Err(failure) if failure.kind != FailureKind::Unavailable && some.len() > 1 => {
                    let alone = some
                        .iter()
                        .map(|part| self.transact_alone(*part, deadline.left()));
                    results.extend(join_all(alone).await);
                }
                Err(failure) => results.extend(some.iter().map(|_| Err(failure.clone()))),
            }
        }
        results
    }

    async fn transact_together(
        &self,
        parts: &[Part<'_>],
        timeout: Duration,
    ) -> Result<Vec<Option<u64>>, Failure> {
        if let [part] = parts {
            return Ok(vec![self.transact_alone(*part, timeout).await?]);
        }
        let activity = "change the keys of several groups";
        let request = wire::Txn {
            success: parts
                .iter()
                .map(|(_, txn)| wire::Txn::from(*txn).inside())
                .collect(),
            ..wire::Txn::default()
        };
        let answer: wire::TxnAnswer = self.send(activity, wire::TXN, &request, timeout).await?;
        let succeeded: Vec<_> = answer
            .answers
            .iter()
            .filter_map(|answer| Some(answer.txn.as_ref()?.is_executed()))
            .collect();
        let header = answer.header.filter(|_| succeeded.len() == parts.len());
        let header = header.ok_or_else(|| unavailable(activity, INCOMPLETE))?;
        Ok(succeeded
            .iter()
            .map(|succeeded| succeeded.then_some(header.revision))
            .collect())
    }
}

fn only(mut found: Vec<Found>) -> Result<Found, Failure> {
    found.pop().ok_or_else(|| unavailable("read", INCOMPLETE))
}
