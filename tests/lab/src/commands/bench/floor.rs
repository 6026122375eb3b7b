//! Driver: measures the "floor", a lower bound for a planned handover on Consul: one commit, plus
//! the wake-up of one watch.
//!
//! A plain HTTP client on one host writes a key in a transaction, while a client on another host
//! waits in a blocking read of that key. The time runs from sending the transaction until the read
//! returns. Both connections are already open.
//!
//! There are two ways to watch, and the faster one is the floor. A read that is forwarded to the
//! Raft leader wakes as soon as the leader commits. A `?stale` read wakes when the reader's own
//! server learns of the commit: with the next replicated write, or with the commit index update
//! that hashicorp/raft sends after its `CommitTimeout` of 50 to 100 ms.

use std::time::{Duration, Instant};

use anyhow::Context;
use vip_lab::cluster::Cluster;
use vip_lab::netns::Namespace;

const KEY: &str = "bench/floor";
/// Timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait between starting a read and the write, so that the read has reached the server.
/// The API does not report when it has.
const APPROACH: Duration = Duration::from_millis(30);

/// How a key is watched.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Watch {
    /// With reads that are forwarded to the Raft leader.
    Led,
    /// With `?stale` reads, which the reader's own server answers.
    Stale,
}

/// Measures the time from a write until a watch on another host wakes up, `runs` times. The roles
/// of writer and reader rotate among the hosts.
pub(super) fn measure(
    cluster: &Cluster,
    watch: Watch,
    runs: usize,
) -> anyhow::Result<Vec<Duration>> {
    let clients: Vec<Client> = cluster
        .hosts()
        .iter()
        .map(|host| Client::new(host.namespace(), watch))
        .collect();
    let mark = Instant::now();
    // Open every connection before the first measurement.
    for client in &clients {
        client.write("warm")?;
        client.read(0)?;
    }
    let pairs = clients.iter().zip(clients.iter().cycle().skip(1)).cycle();
    pairs
        .take(runs)
        .enumerate()
        .map(|(number, (writer, reader))| {
            let value = format!("{number} {:?}", mark.elapsed());
            one(writer, reader, &value).context("the floor could not be measured")
        })
        .collect()
}

fn one(writer: &Client, reader: &Client, value: &str) -> anyhow::Result<Duration> {
    let (index, _) = reader.read(0)?;
    let (watcher, awaited) = (reader.clone(), value.to_owned());
    let watch = reader
        .namespace
        .spawn("floor", move || watcher.wait_for(index, &awaited))?;
    std::thread::sleep(APPROACH);
    let sent = writer.write(value)?;
    let woken = watch
        .join()
        .map_err(|_| anyhow::anyhow!("the reader panicked"))???;
    Ok(woken.saturating_duration_since(sent))
}

/// An HTTP client of one host's agent, which keeps its connections open.
#[derive(Clone, Debug)]
struct Client {
    namespace: Namespace,
    http: ureq::Agent,
    watch: Watch,
}

impl Client {
    fn new(namespace: &Namespace, watch: Watch) -> Self {
        let configuration = ureq::Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .proxy(None)
            .build();
        Self {
            namespace: namespace.clone(),
            http: configuration.into(),
            watch,
        }
    }

    /// Writes the key, and returns when the request was sent.
    fn write(&self, value: &str) -> anyhow::Result<Instant> {
        use base64::Engine;
        let value = base64::engine::general_purpose::STANDARD.encode(value);
        let body = serde_json::json!([{ "KV": { "Verb": "set", "Key": KEY, "Value": value } }]);
        let body = body.to_string();
        self.namespace.enter(|| {
            let sent = Instant::now();
            let mut answer = self.http.put(url("txn")).send(body)?;
            let text = answer.body_mut().read_to_string()?;
            anyhow::ensure!(answer.status() == 200, "{} {text}", answer.status());
            Ok(sent)
        })?
    }

    /// Reads the key: immediately if `index` is 0, otherwise after a change since `index`. Returns
    /// the new index and the value, which is empty if the key does not exist.
    fn read(&self, index: u64) -> anyhow::Result<(u64, String)> {
        self.namespace.enter(|| self.read_here(index))?
    }

    fn read_here(&self, index: u64) -> anyhow::Result<(u64, String)> {
        let mut path = format!("kv/{KEY}?raw");
        if self.watch == Watch::Stale {
            path += "&stale";
        }
        if index > 0 {
            path += &format!("&wait=2s&index={index}");
        }
        let mut answer = self.http.get(url(&path)).call()?;
        let index = answer.headers().get("x-consul-index");
        let index = index
            .and_then(|index| index.to_str().ok()?.parse().ok())
            .context("an answer without an index")?;
        let value = answer.body_mut().read_to_string()?;
        match answer.status().as_u16() {
            200 => Ok((index, value)),
            404 => Ok((index, String::new())),
            status => anyhow::bail!("{status} {value}"),
        }
    }

    /// Reads until the value is `awaited`, and returns when that answer arrived.
    fn wait_for(&self, mut index: u64, awaited: &str) -> anyhow::Result<Instant> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let (next, value) = self.read_here(index)?;
            if value == awaited {
                return Ok(Instant::now());
            }
            index = next;
        }
        anyhow::bail!("a read that did not wake")
    }
}

fn url(path: &str) -> String {
    format!("http://127.0.0.1:8500/v1/{path}")
}
