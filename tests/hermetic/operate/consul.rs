//! A minimal mock Consul. It serves the keys, sessions and services that a test provides, and
//! records but rejects all writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use vip_base::lock::lock;
use vip_lab::http::{Answer, Request, Server, response};
use vip_store::consul::lock::LOCK_FLAG;

/// The data that the mock Consul serves.
#[derive(Default)]
pub(super) struct Content {
    keys: BTreeMap<String, Value>,
    sessions: Vec<Value>,
    services: Vec<Value>,
    /// The key prefixes that clients may not list.
    unreadable: Vec<String>,
}

impl Content {
    /// Adds a group led by the first of `hosts`, with the others as standbys. A host named
    /// `failing` is a candidate whose health check fails.
    ///
    /// Each host has one session for all of its groups, which is named after the first group.
    pub(super) fn group(mut self, group: &str, hosts: &[&str]) -> Self {
        self.keys.insert(group.to_owned(), free_lock(group));
        for (number, host) in hosts.iter().enumerate() {
            let session = self.session(group, host);
            let priority = if *host == "failing" { -10_000 } else { 0 };
            let entry = json!({"session": session, "priority": priority, "lock_delay_ms": 3000,
                "version": "0", "since": "2026-11-22T12:00:00Z"});
            let key = format!("{group}/candidates/{host}");
            self.hold(&key, &entry.to_string(), &session);
            if number == 0 {
                self.hold(group, host, &session);
            }
        }
        self
    }

    /// Adds a witness to a group.
    pub(super) fn witness(mut self, group: &str, host: &str) -> Self {
        let session = self.session(group, host);
        let entry = json!({"session": session, "priority": 0, "lock_delay_ms": 3000});
        let key = format!("{group}/witnesses/{host}");
        self.hold(&key, &entry.to_string(), &session);
        self
    }

    /// Adds a running host that cannot lead `group` because of `why`, which it has reported at the
    /// Unix time `at`. Its daemon record keeps the reason of its first such group.
    pub(super) fn unfit(mut self, group: &str, host: &str, why: &str, at: u64) -> Self {
        let (session, since) = (self.session(group, host), "2026-11-22T12:00:00Z");
        let node = format!("node-{host}");
        let mut services = self.services.iter_mut();
        let service = services.find(|service| service["Node"]["Node"] == node);
        let meta = &mut service.unwrap()["Service"]["Meta"];
        if meta.is_null() {
            *meta = json!({"why": why, "why-since": since});
        }
        let report =
            json!({"at": at, "not-leading": {"why": why, "since": since, "session": session}});
        self.key(&format!("{group}/hosts/{host}"), "{}")
            .key(&format!("{group}/reports/{host}"), &report.to_string())
    }

    /// Adds a key that no session holds.
    pub(super) fn key(mut self, key: &str, value: &str) -> Self {
        self.keys.insert(key.to_owned(), entry(key, value, 0));
        self
    }

    /// Denies requests for the keys below the trigger key `group`.
    pub(super) fn unreadable(mut self, group: &str) -> Self {
        self.unreadable.push(format!("{group}/"));
        self
    }

    /// Adds `count` known-host keys for hosts that no longer exist.
    pub(super) fn stale_hosts(mut self, group: &str, count: usize) -> Self {
        for number in 0..count {
            let key = format!("{group}/hosts/old-{number}");
            self.keys.insert(key.clone(), entry(&key, "{}", 0));
        }
        self
    }

    /// Drains a host in all its groups.
    pub(super) fn drained(mut self, host: &str) -> Self {
        for group in self.keys.keys().cloned().collect::<Vec<_>>() {
            if group.ends_with(&format!("/candidates/{host}")) {
                self.keys.remove(&group);
            }
        }
        let note = json!({"by": "ada@desk", "since": "2026-11-22T12:00:00Z"});
        let key = format!("vip-elector/drain/{host}");
        let entry = entry(&key, &note.to_string(), 0);
        self.keys.insert(key, entry);
        self
    }

    fn session(&mut self, group: &str, host: &str) -> String {
        let id = format!("of-{host}");
        if !self.sessions.iter().any(|session| session["ID"] == id) {
            self.sessions.push(json!({
                "ID": id, "Name": format!("vip-elector {group} {host} 00000000000000ff-0"),
                "Node": format!("node-{host}"), "LockDelay": 3_000_000_000_u64,
            }));
            self.services.push(json!({
                "Node": {"Node": format!("node-{host}")},
                "Service": {"ID": format!("vip-elector/{group}/{host}"), "Tags": ["standby"]},
                "Checks": [],
            }));
        }
        id
    }

    fn hold(&mut self, key: &str, value: &str, session: &str) {
        let mut entry = entry(key, value, LOCK_FLAG);
        entry["Session"] = session.into();
        self.keys.insert(key.to_owned(), entry);
    }

    fn below(&self, prefix: &str) -> Vec<&Value> {
        let found = self.keys.iter().filter(|(key, _)| key.starts_with(prefix));
        found.map(|(_, entry)| entry).collect()
    }

    /// Returns the response to a read request. For a write or a denied read, returns the affected
    /// key as the error.
    fn answer(&self, path: &str, body: &[u8]) -> Result<Value, String> {
        Ok(match path.strip_prefix("/v1/kv/") {
            Some(prefix) if self.unreadable.iter().any(|denied| denied == prefix) => {
                return Err(prefix.to_owned());
            }
            Some(prefix) if prefix.ends_with('/') => json!(self.below(prefix)),
            Some(key) => json!(self.keys.get(key).into_iter().collect::<Vec<_>>()),
            None if path == "/v1/txn" => self.transact(body)?,
            None if path == "/v1/session/list" => json!(self.sessions),
            None if path == "/v1/health/service/vip-elector" => json!(self.services),
            None if path == "/v1/status/peers" => {
                json!([1, 2, 3].map(|number| format!("198.51.100.{number}:8300")))
            }
            None if path == "/v1/agent/members" => json!([1, 2, 3].map(server)),
            None => json!([]),
        })
    }

    fn transact(&self, operations: &[u8]) -> Result<Value, String> {
        let operations: Vec<Value> =
            serde_json::from_slice(operations).map_err(|error| error.to_string())?;
        let mut found = Vec::new();
        for operation in operations.iter().map(|operation| &operation["KV"]) {
            let key = operation["Key"].as_str().unwrap_or_default();
            match operation["Verb"].as_str().unwrap_or_default() {
                "get" => found.extend(self.keys.get(key)),
                "get-tree" => found.extend(self.below(key)),
                // A drain first checks that the hosts which take over are not drained.
                "check-not-exists" if key.contains("/drain/") && !self.keys.contains_key(key) => {}
                _ => return Err(key.to_owned()),
            }
        }
        let found = found.into_iter().map(|entry| json!({"KV": entry}));
        Ok(json!({"Results": found.collect::<Vec<_>>()}))
    }
}

fn entry(key: &str, value: &str, flags: u64) -> Value {
    let value = BASE64_STANDARD.encode(value);
    json!({"Key": key, "Value": value, "Flags": flags, "CreateIndex": 4, "ModifyIndex": 5})
}

fn free_lock(key: &str) -> Value {
    entry(key, "", LOCK_FLAG)
}

/// A Consul that runs until the process ends.
pub(super) struct Consul {
    pub(super) url: String,
    log: Arc<Mutex<Log>>,
}

#[derive(Clone, Default)]
struct Log {
    paths: Vec<String>,
    changes: Vec<String>,
}

impl Consul {
    pub(super) fn with(content: Content) -> Self {
        let log = Arc::<Mutex<Log>>::default();
        let writing = Arc::clone(&log);
        let url = Server::start(move |request| respond(&request, &content, &writing)).url();
        Self { url, log }
    }

    /// Returns the path of each request so far.
    pub(super) fn paths(&self) -> Vec<String> {
        self.log().paths
    }

    /// Returns the keys that clients have tried to write.
    pub(super) fn changes(&self) -> Vec<String> {
        self.log().changes
    }

    fn log(&self) -> Log {
        lock(&self.log).clone()
    }

    /// Builds a vip-elector command that uses this mock Consul, with `directory` as both its config
    /// directory and its runtime directory.
    pub(super) fn command(&self, directory: &Path, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
        command
            .args(words)
            .args(["--addr", &self.url, "--config-dir"])
            .arg(directory)
            .env("RUNTIME_DIRECTORY", directory);
        command
    }

    pub(super) fn run(&self, directory: &Path, words: &[&str]) -> Output {
        self.command(directory, words).output().unwrap()
    }
}

fn respond(request: &Request, content: &Content, log: &Mutex<Log>) -> Answer {
    // Consul 2 refuses a whole transaction if one key has an escaped space.
    if request.path() == "/v1/txn" && String::from_utf8_lossy(&request.body).contains("%20") {
        return Answer::Text(response(400, &[], "invalid key"));
    }
    let answer = content.answer(request.path(), &request.body);
    let mut log = lock(log);
    log.paths.push(request.path().to_owned());
    let (status, body) = match answer {
        // No test gives a group a history.
        Ok(_) if request.path().ends_with("/history") => (404, String::new()),
        Ok(answer) => (200, answer.to_string()),
        Err(key) => {
            // A request that also records who made it is repeated without that record. List only
            // the repetition.
            log.changes
                .extend(Some(key).filter(|key| !key.ends_with("/switchover-by")));
            (403, "Permission denied".to_owned())
        }
    };
    Answer::Text(response(status, &["X-Consul-Index: 7"], &body))
}

fn server(number: u8) -> Value {
    json!({"Name": format!("s{number}"), "Addr": format!("198.51.100.{number}"), "Status": 1, "Tags": {"port": "8300"}})
}
