//! Driver: asks etcd about itself and about this client's rights, and changes nothing there.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use url::Url;
use vip_core::election::call::Failure;

use super::client::Client;
pub use super::error::WRONG_PASSWORD;
use super::error::{Cause, Error};
use super::member::decode;
use super::seen::Keys;
use super::txn::{Compare, NO_LEASE, Op, Txn};
use super::wire;
use crate::access::Endpoint;
pub use crate::clusters::OTHER_CLUSTER;
pub use crate::owner::patroni_siblings;
use crate::text::shorten;

/// What one endpoint has answered.
#[derive(Clone, Debug)]
pub struct Asked {
    pub label: String,
    pub took: Duration,
    pub status: Result<Status, Failure>,
}

/// What a member says about itself.
#[derive(Clone, Debug)]
pub struct Status {
    pub version: String,
    pub has_leader: bool,
    /// Its alarms, and other errors.
    pub errors: Vec<String>,
}

impl Client {
    /// Asks each endpoint for its status.
    pub async fn statuses(&self, within: Duration) -> Vec<Asked> {
        let (transport, body) = (&self.transport(), &wire::frames([&wire::Empty {}]));
        let asked = transport.members().iter().map(|member| async move {
            let asked_at = Instant::now();
            let call = transport.call(member, wire::STATUS, body);
            let silent = |_| {
                Err(Error::new(
                    Cause::Unanswered,
                    format!("no answer within {} ms", within.as_millis()),
                ))
            };
            let status = timeout(within, call).await.unwrap_or_else(silent);
            let status = status.and_then(|reply| decode::<wire::Status>(&reply.first));
            let status = status.map(|status| Status {
                version: shorten(status.version.as_bytes()),
                has_leader: status.leader != 0,
                errors: status
                    .errors
                    .iter()
                    .map(|it| shorten(it.as_bytes()))
                    .collect(),
            });
            Asked {
                label: member.label.clone(),
                took: asked_at.elapsed(),
                status: status.map_err(|error| {
                    error.failure(&format!("ask {} for its status", member.label))
                }),
            }
        });
        join_all(asked).await
    }

    /// Returns how many members have a vote.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn voting_members(&self, timeout: Duration) -> Result<usize, Failure> {
        let members = self.members(timeout).await?;
        Ok(members.iter().filter(|member| !member.is_learner).count())
    }

    async fn members(&self, timeout: Duration) -> Result<Vec<wire::Member>, Failure> {
        let listed = self.ask(
            "list etcd's members",
            wire::MEMBERS,
            &wire::Empty {},
            timeout,
        );
        listed.await.map(|wire::Members { members }| members)
    }

    /// Returns the address of etcd's leader, if it has one and names it by an address.
    pub(super) async fn raft_leader(&self, timeout: Duration) -> Result<Option<IpAddr>, Failure> {
        let status = self.ask::<wire::Status>(
            "ask for etcd's leader",
            wire::STATUS,
            &wire::Empty {},
            timeout,
        );
        let (status, members) = tokio::try_join!(status, self.members(timeout))?;
        let leader = members.iter().filter(|member| member.id == status.leader);
        let mut urls = leader.flat_map(|member| &member.peer_urls);
        Ok(urls.find_map(|url| Endpoint::Http(Url::parse(url).ok()?).ip()))
    }

    /// Finds out whether this client may read and write a key. etcd checks the rights of a transaction before its conditions,
    /// and these never hold.
    ///
    /// # Errors
    /// See [`Failure`]; `Denied` if it may not.
    pub async fn try_to_write(&self, key: &str, timeout: Duration) -> Result<(), Failure> {
        let never = vec![
            Compare::Leased(key.to_owned()),
            Compare::Lease(key.to_owned(), NO_LEASE),
        ];
        let txn = Txn::new(never, vec![Op::Delete(key.to_owned())]);
        let request = wire::Txn::from(&txn);
        let doing = format!("write key '{key}'");
        let tried = self.ask::<wire::Empty>(&doing, wire::TXN, &request, timeout);
        tried.await.map(drop)
    }

    /// Returns whether another program holds the trigger key, as the Go tool does.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn is_held_by_another_program(
        &self,
        key: &str,
        timeout: Duration,
    ) -> Result<bool, Failure> {
        let found = self.read(&Keys::Lock(key.to_owned()), timeout).await?;
        let held = found.keys.iter().filter(|it| it.lease != NO_LEASE);
        Ok(held.map(|it| &it.key).eq([key]))
    }
}
