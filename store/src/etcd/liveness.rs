//! Driver: emulates the daemon's liveness check on etcd.
//!
//! A session that is bound to the check is an etcd lease with the check's TTL, and passing the
//! check means renewing that lease. The daemon publishes its status in a key with a separate lease
//! of the same TTL, because a host may have no session.
//!
//! The check's TTL is `liveness-ttl`, rounded up to whole seconds; etcd normally grants at least
//! 2 s. A session has the option `ttl` instead if that is shorter, or if `liveness-ttl` is `0s`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use futures_util::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use vip_base::calendar::rfc3339;
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};

use super::client::Client;
use super::seen::Keys;
use super::txn::{LeaseId, Op, Txn};
use crate::admin::{Instance, LIVENESS_SERVICE};
use crate::connection::BindingSettings;
use crate::deadline::Deadline;
use crate::reason::{self, NotLeadingReason, ReasonSource, ReasonSources};
use crate::text::{cut, printable};

/// The prefix of the keys in which daemons publish their status. It is followed by the trigger key
/// and the trigger value.
pub const DAEMONS: &str = "vip-elector/daemons/";

/// The maximum lengths of the reason and of the timestamps in a daemon's status record, in
/// characters.
const MAX_REASON: usize = 500;
const MAX_TIME: usize = 32;

pub(super) struct Liveness {
    key: String,
    pub(super) ttl: Duration,
    session_ttl: Duration,
    /// The etcd leases that serve as this daemon's sessions, each with the time at which the
    /// group's election last asked to renew it.
    ///
    /// The election asks only as often as `session_ttl` requires, but the leases have the shorter
    /// `ttl`. So `pass` renews them in between. If the election has not asked for `session_ttl`,
    /// the lease is removed from this map and left to expire.
    sessions: Mutex<BTreeMap<LeaseId, Instant>>,
    pub(super) reason_sources: ReasonSources,
    /// The etcd lease of the status key, and the record that was last written to the key.
    written: Mutex<Option<(LeaseId, Record)>>,
    /// The reason for not leading that was last published, and when it was written.
    published: Mutex<(Option<NotLeadingReason>, Instant)>,
}

#[derive(Clone, Deserialize, Serialize)]
struct Record {
    leads: bool,
    since: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    not_leading: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    not_leading_codes: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    not_leading_since: Option<String>,
}

impl Liveness {
    /// Returns `None` if the group has no liveness check.
    pub(super) fn of(settings: &BindingSettings, reason: &ReasonSource) -> Option<Self> {
        let reason_sources = ReasonSources::default();
        reason_sources.add(&settings.key, reason);
        Some(Self {
            key: format!("{DAEMONS}{}/{}", settings.key, settings.value),
            ttl: settings.liveness_ttl?,
            session_ttl: settings.ttl,
            sessions: Mutex::default(),
            reason_sources,
            written: Mutex::default(),
            published: Mutex::new((None, Instant::now())),
        })
    }

    /// Records that the election has created, found or renewed a session.
    pub(super) fn keep(&self, session: LeaseId) {
        lock(&self.sessions).insert(session, Instant::now());
    }

    pub(super) fn forget(&self, session: LeaseId) {
        lock(&self.sessions).remove(&session);
    }

    /// Shows etcd that this daemon is alive, by renewing the leases of its sessions and of the key
    /// in which it publishes its status.
    ///
    /// - With `leads` set, also publishes whether this host is the leader, and recreates the status
    ///   key if it has expired.
    /// - Without `leads`, fails with `CheckMissing` if the status key has expired.
    pub(super) async fn pass(
        &self,
        client: &Client,
        leads: Option<bool>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let sessions = {
            let mut sessions = lock(&self.sessions);
            sessions.retain(|_, renewed| renewed.elapsed() < self.session_ttl);
            Vec::from_iter(sessions.keys().copied())
        };
        // Ignore failed renewals here; the election detects a lost session through its own calls.
        let kept = join_all(
            sessions
                .into_iter()
                .map(|session| client.keep_alive(session, timeout)),
        );
        let (_, published) = join(
            kept,
            self.publish_reason(client, leads, Deadline::within(timeout)),
        )
        .await;
        published.map_err(|mut failure| {
            if failure.kind == FailureKind::SessionGone {
                failure.kind = FailureKind::CheckMissing;
            }
            failure
        })
    }

    async fn publish_reason(
        &self,
        client: &Client,
        leads: Option<bool>,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let last_lease = lock(&self.written).as_ref().map(|(lease, _)| *lease);
        if let Some(lease) = last_lease {
            // Renew and write concurrently, since two sequential requests to a slow etcd could miss
            // the deadline.
            let kept = client.keep_alive(lease, deadline.left());
            let (kept, written) = join(kept, self.write(client, lease, leads, deadline)).await;
            match kept.and(written) {
                Err(failure) if failure.kind == FailureKind::SessionGone && leads.is_some() => {}
                done => return done,
            }
        }
        let lease = client.grant_new(self.ttl, deadline.left()).await?;
        self.write(client, lease, leads, deadline).await
    }

    /// Publishes this daemon's status in etcd: whether this host is the leader, and any reason why
    /// it cannot lead.
    ///
    /// If `leads` is `Some`, the status is always written. If it is `None`, the last published role
    /// is kept. The status is then written only the first time, or when a changed reason is due to
    /// be published.
    async fn write(
        &self,
        client: &Client,
        lease: LeaseId,
        leads: Option<bool>,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let reason = self.reason_sources.reason();
        let (why, since) = reason
            .clone()
            .map(|reason| (cut(&reason.why, MAX_REASON), reason.since))
            .unzip();
        let last = lock(&self.written).clone().map(|(_, record)| record);
        let (published, at) = lock(&self.published).clone();
        if leads.is_none()
            && last.is_some()
            && !reason::is_due(published.as_ref(), at.elapsed(), reason.as_ref())
        {
            return Ok(());
        }
        let same_role = last.filter(|last| leads.is_none_or(|leads| leads == last.leads));
        let record = Record {
            leads: same_role
                .as_ref()
                .map(|last| last.leads)
                .or(leads)
                .unwrap_or_default(),
            since: same_role.map_or_else(|| rfc3339(SystemTime::now()), |last| last.since),
            not_leading: why,
            not_leading_codes: reason
                .iter()
                .flat_map(|reason| reason.codes.clone())
                .collect(),
            not_leading_since: since,
        };
        // Strings always serialise.
        let content = serde_json::to_vec(&record).unwrap_or_default();
        let txn = Txn::new(Vec::new(), vec![Op::put(&self.key, content, lease)]);
        let activity = format!("write key '{}'", self.key);
        client
            .transact_alone((&activity, &txn), deadline.left())
            .await?;
        *lock(&self.written) = Some((lease, record));
        *lock(&self.published) = (reason, Instant::now());
        Ok(())
    }

    /// Deletes the status key by revoking its lease.
    pub(super) async fn deregister(
        &self,
        client: &Client,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let written = lock(&self.written).take();
        match written {
            Some((lease, _)) => client.revoke(lease, timeout).await,
            None => Ok(()),
        }
    }
}

impl Client {
    /// Lists the status records of all daemons. etcd has no node names, so the trigger value is
    /// used as the node name.
    pub(super) async fn daemons(&self, timeout: Duration) -> Result<Vec<Instance>, Failure> {
        let found = self.read(&Keys::Below(DAEMONS.to_owned()), timeout).await?;
        let line = |text: String, most| cut(&printable(&text), most);
        let daemons = found.keys.into_iter().filter_map(|key| {
            let place = key.key.strip_prefix(DAEMONS)?;
            let record: Record = serde_json::from_slice(&key.value).ok()?;
            let reason = record.not_leading.zip(record.not_leading_since);
            Some(Instance {
                id: format!("{LIVENESS_SERVICE}/{place}"),
                node: line(place.rsplit_once('/')?.1.to_owned(), MAX_REASON),
                leads: record.leads,
                since: Some(line(record.since, MAX_TIME)),
                not_leading: reason.map(|(why, since)| NotLeadingReason {
                    why: line(why, MAX_REASON),
                    codes: record.not_leading_codes,
                    since: line(since, MAX_TIME),
                }),
                alive: true,
            })
        });
        Ok(daemons.collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn host_status_json_written_by_earlier_releases_round_trips() {
        for sample in [
            include_str!("../../../tests/released/8e77146c/etcd.json"),
            include_str!("../../../tests/released/597231f5/etcd.json"),
            include_str!("../../../tests/released/d600da71/etcd.json"),
            include_str!("../../../tests/released/3cdee8f6/etcd.json"),
            include_str!("../../../tests/released/0.10.0/etcd.json"),
        ] {
            let keys: Vec<Value> = serde_json::from_str(sample).unwrap();
            for host in ["web1", "web3", "web6"] {
                let name = format!("{DAEMONS}service/db/leader/{host}");
                let key = keys.iter().find(|key| key["key"] == name).unwrap();
                let text = key["value"].as_str().unwrap();
                let record: Record = serde_json::from_str(text).unwrap();
                assert_eq!(record.leads, host == "web1");
                assert_eq!(record.not_leading.is_some(), host == "web6");
                assert_eq!(serde_json::to_string(&record).unwrap(), text);
            }
        }
    }

    #[test]
    fn reason_codes_written_by_earlier_releases_round_trip() {
        for sample in [
            include_str!("../../../tests/released/3cdee8f6/etcd-codes.json"),
            include_str!("../../../tests/released/0.10.0/etcd-codes.json"),
        ] {
            let keys: Vec<Value> = serde_json::from_str(sample).unwrap();
            let text = keys[0]["value"].as_str().unwrap();
            let record: Record = serde_json::from_str(text).unwrap();
            assert_eq!(record.not_leading_codes, ["foreign-address"]);
            assert_eq!(serde_json::to_string(&record).unwrap(), text);
        }
    }
}
