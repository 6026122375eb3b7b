//! Driver: measures how long a minimal Consul client needs to transfer a number of locks, as a
//! lower bound for the daemon's handover.
//!
//! The client uses a single connection, and sends transactions sequentially. Each transaction moves
//! as many locks from one session to another as one of the daemon's transactions does.

use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::{Value, json};
use vip_lab::cluster::Cluster;
use vip_lab::netns::Namespace;

/// The maximum number of operations in a transaction, up to Consul 1.11.
const OPERATIONS: usize = 64;
/// How many operations the daemon's transactions need for each group: they check the candidate's
/// entry, release the lock, acquire it for the candidate, and delete the candidate's entry.
const FOR_EACH: usize = 4;
/// How many locks one transaction hands over.
pub(super) const AT_ONCE: usize = OPERATIONS / FOR_EACH;
/// How often all locks are transferred. The median time is reported.
const RUNS: usize = 5;
/// Timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(10);
const KEY_PREFIX: &str = "bench/bare/";

/// Hands over `locks` locks several times, by a client on `host`, and returns how long each time
/// took.
pub(super) fn measure(
    cluster: &Cluster,
    host: &str,
    locks: usize,
) -> anyhow::Result<Vec<Duration>> {
    let (from, to) = (cluster.host(host)?, cluster.others(host).next());
    let to = to.context("this takes two hosts")?;
    let client = Client::new(from.namespace());
    let sessions = [client.session(from.name())?, client.session(to.name())?];
    let measured = (|| {
        client.each(locks, OPERATIONS, |key| vec![lock(key, &sessions[0])])?;
        let mut times = Vec::new();
        for run in 0..RUNS {
            let (old, new) = (&sessions[run % 2], &sessions[(run + 1) % 2]);
            let start = Instant::now();
            client.each(locks, AT_ONCE, |key| vec![unlock(key, old), lock(key, new)])?;
            times.push(start.elapsed());
        }
        Ok(times)
    })();
    client.clean_up(&sessions)?;
    measured
}

fn lock(key: &str, session: &str) -> Value {
    json!({ "KV": { "Verb": "lock", "Key": key, "Value": "d2ViMg==", "Session": session } })
}

fn unlock(key: &str, session: &str) -> Value {
    json!({ "KV": { "Verb": "unlock", "Key": key, "Value": "", "Session": session } })
}

struct Client {
    namespace: Namespace,
    http: ureq::Agent,
}

impl Client {
    fn new(namespace: &Namespace) -> Self {
        let configuration = ureq::Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .proxy(None)
            .build();
        Self {
            namespace: namespace.clone(),
            http: configuration.into(),
        }
    }

    fn session(&self, node: &str) -> anyhow::Result<String> {
        let body = json!({ "Node": node, "Name": "bench", "LockDelay": "0s", "NodeChecks": [] });
        let answer: Value = serde_json::from_str(&self.put("session/create", &body.to_string())?)?;
        let id = answer["ID"].as_str();
        Ok(id.context("a session without an id")?.to_owned())
    }

    /// Applies `operations` to every lock, to `at_once` of them in each transaction.
    fn each(
        &self,
        locks: usize,
        at_once: usize,
        operations: impl Fn(&str) -> Vec<Value> + Sync,
    ) -> anyhow::Result<()> {
        // One thread for all transactions, because entering a namespace takes time.
        self.namespace.enter(|| {
            let numbers: Vec<usize> = (0..locks).collect();
            numbers.chunks(at_once).try_for_each(|chunk| {
                let keys = chunk
                    .iter()
                    .map(|number| format!("{KEY_PREFIX}{number:04}"));
                let body: Vec<Value> = keys.flat_map(|key| operations(&key)).collect();
                self.put_here("txn", &Value::from(body).to_string())
                    .map(drop)
            })
        })?
    }

    fn clean_up(&self, sessions: &[String]) -> anyhow::Result<()> {
        let delete = json!([{ "KV": { "Verb": "delete-tree", "Key": KEY_PREFIX } }]);
        self.put("txn", &delete.to_string())?;
        for session in sessions {
            self.put(&format!("session/destroy/{session}"), "")?;
        }
        Ok(())
    }

    fn put(&self, path: &str, body: &str) -> anyhow::Result<String> {
        self.namespace.enter(|| self.put_here(path, body))?
    }

    fn put_here(&self, path: &str, body: &str) -> anyhow::Result<String> {
        let url = format!("http://127.0.0.1:8500/v1/{path}");
        let mut answer = self.http.put(url).send(body)?;
        let text = answer.body_mut().read_to_string()?;
        anyhow::ensure!(answer.status() == 200, "{} {text}", answer.status());
        Ok(text)
    }
}
