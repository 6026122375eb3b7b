//! Driver: queries etcd's status and tests this client's permissions, without changing anything.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use vip_core::election::call::Failure;
use vip_core::sharing::OPERATIONS;

use super::client::Client;
use super::error::{Error, ErrorKind};
use super::keys::Read;
use super::member::{Member, decode};
use super::metrics::Metrics;
use super::seen::Keys;
use super::transport::Transport;
use super::txn::{Compare, NO_LEASE, Op, Txn};
use super::wire;
pub use crate::owner::patroni_siblings;
use crate::text::shorten;

/// The result of a status request to one endpoint, and its latency.
#[derive(Clone, Debug)]
pub struct StatusResult {
    pub label: String,
    pub took: Duration,
    pub status: Result<Status, Failure>,
}

/// The status that an etcd member reports.
#[derive(Clone, Debug)]
pub struct Status {
    /// The etcd version; empty if this client can read neither the member's status nor its metrics.
    pub version: String,
    pub has_leader: bool,
    /// The member's alarms and other errors; empty if this client may not read its status.
    pub errors: Vec<String>,
}

impl Client {
    /// Asks each endpoint for its status.
    pub async fn statuses(&self, within: Duration) -> Vec<StatusResult> {
        let (transport, body) = (&self.transport(), &wire::frames([&wire::Empty {}]));
        let requests = transport.members().iter().map(|member| async move {
            let requested_at = Instant::now();
            let call = transport.call(member, wire::STATUS, body);
            let silent = |_| {
                Err(Error::new(
                    ErrorKind::Unanswered,
                    format!("no response within {} ms", within.as_millis()),
                ))
            };
            let status = timeout(within, call).await.unwrap_or_else(silent);
            let took = requested_at.elapsed();
            let status = match status {
                Err(error) if error.kind == ErrorKind::Denied => {
                    Ok(Status::for_user(transport, member, within).await)
                }
                status => status.and_then(|reply| Status::decode(&reply.first)),
            };
            StatusResult {
                label: member.label.clone(),
                took,
                status: status.map_err(|error| {
                    error.failure(&format!("read the status of {}", member.label))
                }),
            }
        });
        join_all(requests).await
    }

    /// Returns how many members have a vote.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn voting_members(&self, timeout: Duration) -> Result<usize, Failure> {
        let members = self.members(timeout).await?;
        Ok(members.iter().filter(|member| !member.is_learner).count())
    }

    pub(super) async fn members(&self, timeout: Duration) -> Result<Vec<wire::Member>, Failure> {
        let listed = self.call_idempotent(
            "list etcd's members",
            wire::MEMBERS,
            &wire::Empty {},
            timeout,
        );
        listed.await.map(|wire::Members { members }| members)
    }

    /// Returns etcd's active alarms, each formatted by `describe` from the member's ID and the alarm
    /// type.
    pub(super) async fn alarms_with(
        &self,
        describe: impl Fn(u64, &str) -> String,
        timeout: Duration,
    ) -> Result<Vec<String>, Failure> {
        let listed =
            self.call_idempotent("list etcd's alarms", wire::ALARMS, &wire::Empty {}, timeout);
        let wire::Alarms { alarms } = listed.await?;
        let descriptions = alarms.iter().map(|alarm| {
            let kind = match alarm.kind {
                1 => "NOSPACE",
                2 => "CORRUPT",
                _ => "UNKNOWN",
            };
            describe(alarm.member, kind)
        });
        Ok(descriptions.collect())
    }

    /// Sends the same read by which the host with the VIP confirms that it still holds the lock
    /// `key`, so that `doctor` can time it.
    ///
    /// The read goes through the raft log and waits for a quorum's disks, so its duration shows
    /// etcd's commit latency.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn try_to_confirm(&self, key: &str, timeout: Duration) -> Result<(), Failure> {
        let lock = [Keys::Lock(key.to_owned())];
        self.read_together(&lock, Read::Confirmation, timeout)
            .await
            .map(drop)
    }

    /// Tests whether this client may read and write a key, without changing it. The transaction's
    /// conditions can never hold, and etcd checks permissions before conditions.
    ///
    /// # Errors
    /// See [`Failure`]; `Denied` if a permission is missing.
    pub async fn try_to_write(&self, key: &str, timeout: Duration) -> Result<(), Failure> {
        self.try_to_write_all(&[key], timeout).await
    }

    /// Like [`try_to_write`](Self::try_to_write), but tests up to [`OPERATIONS`] keys in one
    /// request.
    ///
    /// # Errors
    /// See [`Failure`]; `Denied` if a permission is missing for any key. The message names only the
    /// first key.
    pub async fn try_to_write_all(&self, keys: &[&str], timeout: Duration) -> Result<(), Failure> {
        let Some(&key) = keys.first() else {
            return Ok(());
        };
        let owned = || keys.iter().copied().map(str::to_owned);
        let mut never = Vec::from_iter(owned().map(Compare::Leased));
        never.push(Compare::Lease(key.to_owned(), NO_LEASE));
        let txn = Txn::new(never, owned().map(Op::Delete).collect());
        let request = wire::Txn::from(&txn);
        let activity = format!("write key '{key}'");
        let tried = self.call_idempotent::<wire::Empty>(&activity, wire::TXN, &request, timeout);
        tried.await.map(drop)
    }

    /// Returns those of the trigger `keys` that another program, such as the Go implementation,
    /// holds with a lease. Keys that cannot be read are omitted.
    pub async fn held_by_other_programs(&self, keys: &[&str], timeout: Duration) -> Vec<String> {
        let mut held = Vec::new();
        for some in keys.chunks(OPERATIONS) {
            let locks = Vec::from_iter(some.iter().map(|&key| Keys::Lock(key.to_owned())));
            let found = self.read_each(&locks, Read::Linearizable, timeout).await;
            for (&key, found) in some.iter().zip(found) {
                let entries = found.iter().flat_map(|found| &found.keys);
                let leased = entries.filter(|entry| entry.lease != NO_LEASE);
                if leased.map(|entry| &entry.key).eq([key]) {
                    held.push(key.to_owned());
                }
            }
        }
        held
    }
}

impl Status {
    fn decode(message: &[u8]) -> Result<Self, Error> {
        let status: wire::Status = decode(message)?;
        Ok(Self {
            version: shorten(status.version.as_bytes()),
            has_leader: status.leader != 0,
            errors: Vec::from_iter(status.errors.iter().map(|error| shorten(error.as_bytes()))),
        })
    }

    /// Builds the status from `/metrics` or from a lease query, for etcd versions that restrict the
    /// status call to root.
    async fn for_user(transport: &Transport, member: &Member, within: Duration) -> Self {
        let (version, has_leader) = match timeout(within, Metrics::of(member)).await {
            Ok(Some(metrics)) => (metrics.version, metrics.has_leader),
            Ok(None) | Err(_) => {
                // A member forwards lease queries to the raft leader, so a response shows that
                // there is one.
                let body = wire::frames([&wire::Lease::default()]);
                let answer = timeout(within, transport.call(member, wire::TIME_TO_LIVE, &body));
                (String::new(), matches!(answer.await, Ok(Ok(_))))
            }
        };
        Self {
            version,
            has_leader,
            errors: Vec::new(),
        }
    }
}
