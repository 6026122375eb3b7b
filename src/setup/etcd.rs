//! Applier: a client for the private etcd, which queries its members and changes its membership
//! through etcd's JSON gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use vip_store::access::{Endpoint, Identity, Tls};
use vip_store::pool;
use vip_store::text::shorten;
use vip_store::tls::{Certificates, Server};
use vip_store::validity::Validity;

use super::membership::{Member, PeerResponse};
use super::retry::WAIT_LIMIT;
use super::site::{JoinFile, Machine};
use crate::private_etcd::minor_version::Running;
use crate::system::etcd::Version;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_BODY: usize = 4 << 20;

/// A map from group names to sets of host names.
pub(super) type Hosts = BTreeMap<String, BTreeSet<String>>;

pub(super) struct Etcd<'a> {
    join: &'a JoinFile,
    client: reqwest::Client,
    tls: Tls,
    certificates: Certificates,
}

impl<'a> Etcd<'a> {
    pub(super) fn new(join: &'a JoinFile) -> anyhow::Result<Self> {
        let identity = Identity {
            certificate: join.certificate.clone().into(),
            key: join.key.clone().into(),
        };
        let tls = Tls {
            verify: true,
            roots: vec![join.site.ca.clone().into()],
            identity: Some(identity),
            server_name: None,
        };
        // Build the TLS settings as for a plain HTTPS health check. The settings for etcd would use
        // HTTP/2, which etcd's peer port does not support.
        let certificates =
            Certificates::new(Server::HealthUrl, &tls, None).map_err(|error| anyhow!(error))?;
        let client = pool::builder(Some(&certificates))
            // Disable connection reuse: etcd's peer port closes idle connections after 5 s, which
            // could race with the next request.
            .pool_max_idle_per_host(0)
            .timeout(REQUEST_TIMEOUT)
            .build()?;
        Ok(Self {
            join,
            client,
            tls,
            certificates,
        })
    }

    /// Requests the etcd member list from every other machine. The results are in the order of
    /// `JoinFile::others`.
    pub(super) async fn query_member_lists(&self) -> Vec<PeerResponse> {
        let is_closed = |error: &anyhow::Error| {
            let cause = error.root_cause().downcast_ref::<io::Error>();
            cause.is_some_and(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
        };
        join_all(self.join.others().map(async |machine| {
            let url = self.join.site.peer_url(machine);
            match self.members(&url).await {
                Ok(members) => PeerResponse::Members(members),
                Err(error) if is_closed(&error) => PeerResponse::Closed,
                Err(error) => {
                    let why = cause(&error);
                    PeerResponse::Unknown(format!("{} ({url}: {why})", machine.name))
                }
            }
        }))
        .await
    }

    /// Asks the other machines for their etcd member lists, and returns the members that have ever
    /// been part of a quorum. The lists are concatenated, so a member may appear more than once.
    pub(super) async fn served(&self) -> Vec<Member> {
        let lists =
            self.query_member_lists()
                .await
                .into_iter()
                .filter_map(|response| match response {
                    PeerResponse::Members(members) => Some(members),
                    PeerResponse::Closed | PeerResponse::Unknown(_) => None,
                });
        lists.flatten().filter(Member::has_served).collect()
    }

    /// Fetches the member list from the etcd member at `peer_url`. This works without a quorum.
    pub(super) async fn members(&self, peer_url: &str) -> anyhow::Result<Vec<Member>> {
        send(self.client.get(format!("{peer_url}/members"))).await
    }

    /// Returns the etcd versions of those `machines` that respond. This works without a quorum.
    pub(super) async fn versions(&self, machines: &[&Machine]) -> Vec<Running> {
        let responses = join_all(machines.iter().map(async |machine| {
            let url = format!("{}/version", self.join.site.peer_url(machine));
            let response: Value = send(self.client.get(url)).await.ok()?;
            let version = |field: &str| Version::read(response[field].as_str()?);
            Some(Running {
                machine: machine.name.clone(),
                version: version("etcdserver")?,
                cluster: version("etcdcluster").map(|version| version.minor),
            })
        }));
        responses.await.into_iter().flatten().collect()
    }

    /// Returns the names of the other etcd machines that were set up from an earlier run of `init`
    /// than the one that produced our `.join` file.
    ///
    /// Each `init --update` issues new certificates. So such a machine is recognised by a
    /// certificate that expires before ours.
    pub(super) async fn with_earlier_files(&self) -> Vec<&'a str> {
        // The expiry times of certificates from a single `init` run can differ by this much,
        // because `init` reads the clock again for each certificate.
        const SAME_RUN: Duration = Duration::from_secs(1);
        let own = Validity::of_client(&self.tls);
        let responses = join_all(self.join.others().map(async |machine| {
            let endpoint = Endpoint::Http(self.join.site.peer_url(machine).parse().ok()?);
            let theirs =
                Validity::of_server(&endpoint, &self.tls, &self.certificates, REQUEST_TIMEOUT);
            (theirs.await.ok()??.until + SAME_RUN < own?.until).then_some(machine.name.as_str())
        }));
        responses.await.into_iter().flatten().collect()
    }

    /// Reads a key from the etcd member on `machine`. The read is linearizable, so the member first
    /// catches up with all that the quorum has committed.
    pub(super) async fn read(&self, machine: &Machine, key: &str) -> anyhow::Result<Value> {
        send(self.request(
            machine,
            "kv/range",
            &json!({"key": BASE64_STANDARD.encode(key)}),
        ))
        .await
    }

    /// Sends a slow maintenance request, such as a compaction or defragmentation, to the member on
    /// `machine`, with a longer timeout.
    pub(super) async fn maintain(
        &self,
        machine: &Machine,
        call: &str,
        body: Value,
    ) -> anyhow::Result<Value> {
        send(self.request(machine, call, &body).timeout(WAIT_LIMIT)).await
    }

    /// Checks that etcd has a quorum, by making a linearizable read.
    pub(super) async fn check_quorum(&self) -> anyhow::Result<()> {
        self.post("kv/range", json!({"key": "AA=="}))
            .await
            .map(drop)
    }

    /// Reads all keys under the prefix `prefix/`. Returns their values, parsed as JSON, by the last
    /// segment of the key.
    pub(super) async fn values<T: DeserializeOwned>(
        &self,
        prefix: &str,
    ) -> anyhow::Result<BTreeMap<String, T>> {
        let [key, end] = ['/', '0'].map(|last| BASE64_STANDARD.encode(format!("{prefix}{last}")));
        let response = self
            .post("kv/range", json!({"key": key, "range_end": end}))
            .await?;
        let text =
            |field: &Value| String::from_utf8(BASE64_STANDARD.decode(field.as_str()?).ok()?).ok();
        let read = |entry: &Value| {
            let name = text(&entry["key"])?.rsplit('/').next()?.to_owned();
            Some((name, serde_json::from_str(&text(&entry["value"])?).ok()?))
        };
        Ok(response["kvs"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(read)
            .collect())
    }

    pub(super) async fn put(&self, key: &str, value: &str) -> anyhow::Result<()> {
        let [key, value] = [key, value].map(|text| BASE64_STANDARD.encode(text));
        self.post("kv/put", json!({"key": key, "value": value}))
            .await
            .map(drop)
    }

    /// Returns, for each group, the hosts whose daemon is registered in etcd as a candidate, an
    /// unfit host or a witness.
    pub(super) async fn running(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["candidates", "members", "witnesses"]).await
    }

    /// Returns, for each group, the hosts that are currently able to lead.
    pub(super) async fn candidates(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["candidates"]).await
    }

    /// Returns, for each group, the hosts that run it only as witnesses.
    pub(super) async fn witnesses(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["witnesses"]).await
    }

    /// Returns, for each group, the hosts that have ever run it and have not been retired.
    pub(super) async fn known(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["hosts"]).await
    }

    async fn hosts(&self, prefixes: &[&str]) -> anyhow::Result<Hosts> {
        let [key, end] = ["vip/", "vip0"].map(|key| BASE64_STANDARD.encode(key));
        let range = json!({"key": key, "range_end": end, "keys_only": true});
        let response = self.post("kv/range", range).await?;
        let mut groups = Hosts::new();
        for entry in response["kvs"].as_array().into_iter().flatten() {
            let key = BASE64_STANDARD.decode(entry["key"].as_str().unwrap_or_default())?;
            let key = String::from_utf8_lossy(&key);
            if let [_, group, prefix, host] = Vec::from_iter(key.split('/'))[..]
                && prefixes.contains(&prefix)
            {
                groups
                    .entry(group.to_owned())
                    .or_default()
                    .insert(host.to_owned());
            }
        }
        Ok(groups)
    }

    pub(super) async fn remove(&self, member: &Member) -> anyhow::Result<()> {
        self.post(
            "cluster/member/remove",
            json!({"ID": member.id.to_string()}),
        )
        .await
        .map(drop)
    }

    pub(super) async fn add_this_machine(&self) -> anyhow::Result<()> {
        self.post(
            "cluster/member/add",
            json!({"peerURLs": [self.join.peer_url()]}),
        )
        .await
        .map(drop)
    }

    /// Sends a request to each other machine in turn until one succeeds. Retrying a membership
    /// change is safe, because etcd rejects one that it has already applied.
    pub(super) async fn post(&self, call: &str, body: Value) -> anyhow::Result<Value> {
        let mut failures = Vec::new();
        let alone = self
            .join
            .others()
            .next()
            .is_none()
            .then_some(&self.join.machine);
        for machine in self.join.others().chain(alone) {
            match send(self.request(machine, call, &body)).await {
                Ok(response) => return Ok(response),
                Err(error) => failures.push(format!("{}: {}", machine.name, cause(&error))),
            }
        }
        Err(anyhow!(failures.join("; ")))
    }

    fn request(&self, machine: &Machine, call: &str, body: &Value) -> reqwest::RequestBuilder {
        let url = format!("{}/v3/{call}", self.join.site.client_url(machine));
        self.client.post(url).body(body.to_string())
    }
}

/// Describes why an etcd request failed. For TLS errors, adds the likely cause, assuming that the
/// `init` command issued the certificates.
pub(super) fn cause(error: &anyhow::Error) -> String {
    let why = error.root_cause().to_string();
    if why.contains("UnknownIssuer") {
        why.replace(
            "UnknownIssuer",
            "that machine joined with a file from a different init",
        )
    } else if why.to_lowercase().contains("certificate") {
        format!("{why}; check the clocks of both machines with `date`")
    } else {
        why
    }
}

async fn send<T: DeserializeOwned>(request: reqwest::RequestBuilder) -> anyhow::Result<T> {
    let (mut response, mut body) = (request.send().await?, Vec::new());
    while let Some(chunk) = response.chunk().await? {
        body.extend(chunk);
        ensure!(body.len() <= MAX_BODY, "the response is too large");
    }
    if !response.status().is_success() {
        let error: Value = serde_json::from_slice(&body).unwrap_or_default();
        bail!(
            "{}",
            shorten(error["message"].as_str().map_or(&body[..], str::as_bytes))
        );
    }
    Ok(serde_json::from_slice(&body)?)
}
