//! Applier: asks the members of a private etcd, and changes their list, through etcd's JSON gateway.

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

use super::membership::{Answer, Member};
use super::retry::WAIT_LIMIT;
use super::site::{JoinFile, Machine};
use crate::private_etcd::series::Running;
use crate::system::etcd::Version;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_BODY: usize = 4 << 20;

/// The names of hosts, by the name of their group.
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
        // As for any URL: the port for peers speaks no HTTP/2.
        let certificates =
            Certificates::new(Server::HealthUrl, &tls, None).map_err(|error| anyhow!(error))?;
        let client = pool::builder(Some(&certificates))
            // The port for peers closes an idle connection after 5 s, which may be just as it is used again.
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

    /// Returns the answer of each other machine, in their order.
    pub(super) async fn survey(&self) -> Vec<Answer> {
        let is_closed = |error: &anyhow::Error| {
            let cause = error.root_cause().downcast_ref::<io::Error>();
            cause.is_some_and(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
        };
        join_all(self.join.others().map(async |machine| {
            let url = self.join.site.peer_url(machine);
            match self.members(&url).await {
                Ok(members) => Answer::Members(members),
                Err(error) if is_closed(&error) => Answer::Closed,
                Err(error) => {
                    let why = cause(&error);
                    Answer::Unknown(format!("{} ({url}: {why})", machine.name))
                }
            }
        }))
        .await
    }

    /// Returns the members that have been part of a quorum, as often as the other machines list them.
    pub(super) async fn served(&self) -> Vec<Member> {
        let lists = self
            .survey()
            .await
            .into_iter()
            .filter_map(|answer| match answer {
                Answer::Members(members) => Some(members),
                Answer::Closed | Answer::Unknown(_) => None,
            });
        lists.flatten().filter(Member::has_served).collect()
    }

    /// A member answers this without a quorum, too.
    pub(super) async fn members(&self, peer_url: &str) -> anyhow::Result<Vec<Member>> {
        send(self.client.get(format!("{peer_url}/members"))).await
    }

    /// Returns the versions of the members that answer. A member does that without a quorum, too.
    pub(super) async fn versions(&self, machines: &[&Machine]) -> Vec<Running> {
        let answers = join_all(machines.iter().map(async |machine| {
            let url = format!("{}/version", self.join.site.peer_url(machine));
            let answer: Value = send(self.client.get(url)).await.ok()?;
            let version = |field: &str| Version::read(answer[field].as_str()?);
            Some(Running {
                machine: machine.name.clone(),
                version: version("etcdserver")?,
                cluster: version("etcdcluster").map(|version| version.series),
            })
        }));
        answers.await.into_iter().flatten().collect()
    }

    /// Returns the other members whose certificates end before that of the file. Each `init --update` issues later ones.
    pub(super) async fn with_earlier_files(&self) -> Vec<&'a str> {
        // One `init` reads the clock for each certificate.
        const SAME_RUN: Duration = Duration::from_secs(1);
        let own = Validity::of_client(&self.tls);
        let answers = join_all(self.join.others().map(async |machine| {
            let endpoint = Endpoint::Http(self.join.site.peer_url(machine).parse().ok()?);
            let theirs =
                Validity::of_server(&endpoint, &self.tls, &self.certificates, REQUEST_TIMEOUT);
            (theirs.await.ok()??.until + SAME_RUN < own?.until).then_some(machine.name.as_str())
        }));
        answers.await.into_iter().flatten().collect()
    }

    /// Reads a key from one member's own data, once that has all that the quorum has committed.
    pub(super) async fn read(&self, machine: &Machine, key: &str) -> anyhow::Result<Value> {
        send(self.request(
            machine,
            "kv/range",
            &json!({"key": BASE64_STANDARD.encode(key)}),
        ))
        .await
    }

    /// Asks one member for something that rewrites its data.
    pub(super) async fn maintain(
        &self,
        machine: &Machine,
        call: &str,
        body: Value,
    ) -> anyhow::Result<Value> {
        send(self.request(machine, call, &body).timeout(WAIT_LIMIT)).await
    }

    /// Reads a key, which fails without a quorum.
    pub(super) async fn check_quorum(&self) -> anyhow::Result<()> {
        self.post("kv/range", json!({"key": "AA=="}))
            .await
            .map(drop)
    }

    /// Returns the JSON in the keys of a folder, by the keys' names.
    pub(super) async fn values<T: DeserializeOwned>(
        &self,
        folder: &str,
    ) -> anyhow::Result<BTreeMap<String, T>> {
        let [key, end] = ['/', '0'].map(|last| BASE64_STANDARD.encode(format!("{folder}{last}")));
        let answer = self
            .post("kv/range", json!({"key": key, "range_end": end}))
            .await?;
        let text =
            |field: &Value| String::from_utf8(BASE64_STANDARD.decode(field.as_str()?).ok()?).ok();
        let read = |entry: &Value| {
            let name = text(&entry["key"])?.rsplit('/').next()?.to_owned();
            Some((name, serde_json::from_str(&text(&entry["value"])?).ok()?))
        };
        Ok(answer["kvs"]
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

    /// Returns the hosts that have an entry in each group.
    pub(super) async fn running(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["candidates", "members", "witnesses"]).await
    }

    /// Returns the hosts that could lead each group.
    pub(super) async fn candidates(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["candidates"]).await
    }

    /// Returns the hosts that have ever run each group, and were not retired.
    pub(super) async fn known(&self) -> anyhow::Result<Hosts> {
        self.hosts(&["hosts"]).await
    }

    async fn hosts(&self, folders: &[&str]) -> anyhow::Result<Hosts> {
        let [key, end] = ["vip/", "vip0"].map(|key| BASE64_STANDARD.encode(key));
        let range = json!({"key": key, "range_end": end, "keys_only": true});
        let answer = self.post("kv/range", range).await?;
        let mut groups = Hosts::new();
        for entry in answer["kvs"].as_array().into_iter().flatten() {
            let key = BASE64_STANDARD.decode(entry["key"].as_str().unwrap_or_default())?;
            let key = String::from_utf8_lossy(&key);
            if let [_, group, folder, host] = Vec::from_iter(key.split('/'))[..]
                && folders.contains(&folder)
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

    /// Tries one other machine after the next. etcd refuses a change of its members that it has made already.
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
                Ok(answer) => return Ok(answer),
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

/// Says why a request has failed, with what the TLS library's words mean at a site of `init`.
pub(super) fn cause(error: &anyhow::Error) -> String {
    let why = error.root_cause().to_string();
    if why.contains("UnknownIssuer") {
        why.replace(
            "UnknownIssuer",
            "it has joined with the file of another init",
        )
    } else if why.to_lowercase().contains("certificate") {
        format!("{why}; check the clock here and there with `date`")
    } else {
        why
    }
}

async fn send<T: DeserializeOwned>(request: reqwest::RequestBuilder) -> anyhow::Result<T> {
    let (mut answer, mut body) = (request.send().await?, Vec::new());
    while let Some(chunk) = answer.chunk().await? {
        body.extend(chunk);
        ensure!(body.len() <= MAX_BODY, "the answer is too long");
    }
    if !answer.status().is_success() {
        let error: Value = serde_json::from_slice(&body).unwrap_or_default();
        bail!(
            "{}",
            shorten(error["message"].as_str().map_or(&body[..], str::as_bytes))
        );
    }
    Ok(serde_json::from_slice(&body)?)
}
