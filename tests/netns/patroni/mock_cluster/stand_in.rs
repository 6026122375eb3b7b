//! A mock Patroni that serves the REST API on each host and keeps its keys in a real store. It
//! holds no elections and its keys never expire, so a test controls the order of events and can use
//! a `ttl` that the real Patroni would reject.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use vip_lab::chain;
use vip_lab::cluster::{Host, StoreClient};
use vip_lab::time::until;
use vip_lab::worker::{Wake, Worker};

use super::TestResult;
use crate::single_host::LIMIT;

/// The configuration of the mock Patroni.
#[derive(Clone, Copy)]
pub(super) struct Settings {
    /// Patroni's `ttl`, in seconds. Its `loop_wait` is always 2 s.
    pub(super) ttl: u64,
    pub(super) is_paused: bool,
    /// Whether members are listed by host name instead of IP, and omit their own name from API
    /// responses, as they did before Patroni 3.2.
    pub(super) is_nameless: bool,
}

/// A mock Patroni cluster, with one REST API server per running member.
pub(super) struct Patroni {
    store: StoreClient,
    directory: String,
    state: Arc<Mutex<State>>,
    apis: BTreeMap<String, Worker>,
}

struct State {
    settings: Settings,
    members: BTreeMap<String, Value>,
    /// The members that believe they are the primary, oldest first. There can be several, because a
    /// cut-off primary does not learn of its successor.
    leaders: Vec<String>,
}

impl Patroni {
    /// Creates a Patroni cluster without members, which writes its keys through `store`.
    pub(super) fn new(
        store: StoreClient,
        leader_key: &str,
        settings: Settings,
    ) -> Result<Self, Box<dyn Error>> {
        let state = State {
            settings,
            members: BTreeMap::new(),
            leaders: Vec::new(),
        };
        let config = state.config().to_string();
        let patroni = Self {
            store,
            directory: leader_key.trim_end_matches("/leader").to_owned(),
            state: Arc::new(Mutex::new(state)),
            apis: BTreeMap::new(),
        };
        patroni.set_key("config", Some(&config))?;
        Ok(patroni)
    }

    /// Starts the REST API on `host`, and adds the host to the member list.
    pub(super) fn start(&mut self, host: &Host) -> TestResult {
        let listener = host
            .namespace()
            .enter(|| TcpListener::bind("0.0.0.0:8008"))??;
        listener.set_nonblocking(true)?;
        let name = host.name();
        let (state, own) = (Arc::clone(&self.state), name.to_owned());
        let api = Worker::start("patroni", move |stop| {
            while stop.wait(&listener, None) == Wake::Readable {
                // Ignore I/O errors: a daemon that closed the connection will retry.
                let _ = listener
                    .accept()
                    .and_then(|(client, _)| serve(&client, &own, &state));
            }
        })?;
        self.apis.insert(name.to_owned(), api);
        let place = match lock(&self.state).settings.is_nameless {
            true => name.to_owned(),
            false => host.address().to_string(),
        };
        let member = json!({ "name": name, "api_url": format!("http://{place}:8008/patroni") });
        self.set_key(&format!("members/{name}"), Some(&member.to_string()))?;
        lock(&self.state).members.insert(name.to_owned(), member);
        Ok(())
    }

    /// Stops the REST API of the member `name`, but leaves its keys in the store.
    pub(super) fn close_api(&mut self, name: &str) {
        self.apis.remove(name);
    }

    /// Stops the member `name`, and deletes its keys as if they had expired.
    pub(super) fn end(&mut self, name: &str) -> TestResult {
        self.close_api(name);
        self.set_key(&format!("members/{name}"), None)?;
        lock(&self.state).members.remove(name);
        let has_led = lock(&self.state)
            .leaders
            .pop_if(|leader| leader == name)
            .is_some();
        if has_led {
            self.set_key("leader", None)?;
        }
        Ok(())
    }

    /// Promotes the member `name` and gives it the leader key, without demoting the previous
    /// primary.
    pub(super) fn choose(&self, name: &str) -> TestResult {
        self.set_key("leader", Some(name))?;
        lock(&self.state).leaders.push(name.to_owned());
        Ok(())
    }

    /// Writes one of Patroni's keys, or deletes it if `value` is `None`. Retries, because etcd may
    /// be electing a leader.
    pub(super) fn set_key(&self, key: &str, value: Option<&str>) -> TestResult {
        let key = format!("{}/{key}", self.directory);
        Ok(until("the store to take a change", LIMIT, || {
            match value {
                Some(value) => self.store.write(&key, value),
                None => self.store.delete(&key),
            }
            .map_err(|error| chain(&error))
        })?)
    }
}

impl State {
    fn config(&self) -> Value {
        json!({ "ttl": self.settings.ttl, "loop_wait": 2, "pause": self.settings.is_paused })
    }

    fn cluster(&self) -> Value {
        let mut members = self.members.clone();
        if let Some(leader) = self.leaders.last().and_then(|name| members.get_mut(name)) {
            leader["role"] = "leader".into();
        }
        json!({ "members": Vec::from_iter(members.values()), "pause": self.settings.is_paused })
    }

    fn answer(&self, name: &str, path: &str) -> (u16, Value) {
        let leads = self.leaders.iter().any(|leader| leader == name);
        let status = json!({
            "state": "running",
            "role": if leads { "primary" } else { "replica" },
            "pause": self.settings.is_paused,
            "cluster_unlocked": self.leaders.is_empty(),
            "patroni": { "scope": "pg", "name": (!self.settings.is_nameless).then_some(name) },
        });
        match (path, leads) {
            ("/config", _) => (200, self.config()),
            ("/cluster", _) => (200, self.cluster()),
            ("/leader", true) | ("/replica", false) | ("/health", _) => (200, status),
            (_, _) => (503, status),
        }
    }
}

fn serve(mut client: &TcpStream, name: &str, state: &Mutex<State>) -> io::Result<()> {
    client.set_read_timeout(Some(Duration::from_millis(500)))?;
    let (mut reader, mut request) = (BufReader::new(client), String::new());
    while reader.read_line(&mut request)? > 2 {}
    let (status, body) = lock(state).answer(name, request.split(' ').nth(1).unwrap_or_default());
    client.write_all(format!("HTTP/1.0 {status} Whatever\r\n\r\n{body}").as_bytes())
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
