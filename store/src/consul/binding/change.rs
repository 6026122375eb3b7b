//! Driver: sends the elections' writes to Consul, such as acquiring a lock or registering as a
//! candidate.
//!
//! The writes of several groups share one transaction. Each group's write is applied completely or
//! not at all.

use std::time::{Duration, SystemTime};

use vip_core::election::call::{Answer, Change, Failure};

use super::ConsulGroup;
use crate::consul::client::Client;
use crate::consul::txn::{Part, Transaction, Writer};
use crate::explanation::unavailable;

/// Carries out the changes of several groups, and returns one result for each. A change that Consul
/// refuses does not affect the others.
///
/// # Errors
/// Each result has its own [`Failure`].
pub(in crate::consul) async fn execute(
    client: &Client,
    changes: &[(&ConsulGroup, &Change)],
    timeout: Duration,
) -> Vec<Result<Answer, Failure>> {
    let changes: Vec<Result<Transaction<'_>, Failure>> = changes
        .iter()
        .map(|(binding, change)| {
            let writer = Writer::of(&binding.settings, &binding.published, change);
            Transaction::new(writer, change, SystemTime::now())
        })
        .collect();
    let parts: Vec<Part<'_>> = changes.iter().flatten().map(Transaction::part).collect();
    let mut answers = client.transact_together(&parts, timeout).await.into_iter();
    let mut results = Vec::new();
    for change in &changes {
        results.push(match change {
            Ok(change) => {
                let lost = || {
                    let activity = change.part().activity;
                    Err(unavailable(
                        activity,
                        "Consul returned no result for this change",
                    ))
                };
                change.outcome(answers.next().unwrap_or_else(lost))
            }
            Err(failure) => Err(failure.clone()),
        });
    }
    results
}
