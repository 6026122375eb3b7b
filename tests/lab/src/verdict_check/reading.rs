//! Applier: reads the readiness verdict on each host, both from the daemon's `/status` and from
//! `vip-elector status`.

use std::error::Error;
use std::fmt;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;

use super::Expected;
use crate::chain;
use crate::cluster::{Cluster, Host};

/// How long a verdict may take to reflect a change: twice the interval at which a daemon checks the
/// store's members.
pub(super) const NOTICE_LIMIT: Duration = Duration::from_secs(30);

/// Timeout of a daemon's answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two readings.
const PAUSE: Duration = Duration::from_millis(500);

/// The readiness verdict on one group, as it appears in the JSON output.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Verdict {
    /// `ready`, `at-risk`, `down` or `unknown`.
    pub state: String,
    /// The predicted maximum outage after the loss of any one machine, in milliseconds.
    pub within_ms: Option<u64>,
    /// Why the group is not ready.
    pub reasons: Vec<Reason>,
    /// Problems that do not affect readiness.
    #[serde(default)]
    pub notes: Vec<Reason>,
}

/// One reason of a verdict.
#[derive(Clone, Debug, Deserialize)]
pub struct Reason {
    /// The machine-readable code of the reason, such as `no-standby`.
    pub code: String,
    /// What is wrong.
    pub what: String,
    /// What to do about it.
    pub remedy: String,
    /// The machine whose failure the group would not survive.
    pub machine: Option<String>,
}

/// The verdict that one host reported through one source.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The host that was asked.
    pub host: String,
    /// The source of the verdict, such as `/status` or `status --json`.
    pub source: &'static str,
    /// The verdict, or why there is none.
    pub verdict: Result<Verdict, String>,
}

/// Reads the selected group's verdict from `status --json` and from `/status`, on every host with a
/// running daemon.
pub fn read(cluster: &Cluster) -> Vec<Reading> {
    let mut readings = read_each(cluster, "status --json", query_command);
    readings.extend(read_daemons(cluster));
    readings
}

/// Polls until all hosts report the `expected` verdict, or `NOTICE_LIMIT` has passed. Returns the
/// last readings.
pub fn wait_for(cluster: &Cluster, expected: Expected) -> Vec<Reading> {
    let start = Instant::now();
    while start.elapsed() < NOTICE_LIMIT {
        // Check the daemons' sockets first, because that is much cheaper than running `status`.
        if expected.check(&read_daemons(cluster)).is_ok() {
            let readings = read(cluster);
            if expected.check(&readings).is_ok() {
                return readings;
            }
        }
        std::thread::sleep(PAUSE);
    }
    read(cluster)
}

/// Polls for `time`, or until a daemon stops reporting the `expected` verdict. Returns the last
/// readings.
pub(super) fn watch(cluster: &Cluster, expected: Expected, time: Duration) -> Vec<Reading> {
    let start = Instant::now();
    while start.elapsed() < time {
        let readings = read_daemons(cluster);
        if expected.check(&readings).is_err() {
            return readings;
        }
        std::thread::sleep(PAUSE);
    }
    read(cluster)
}

impl fmt::Display for Reading {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} on {} ", self.source, self.host)?;
        match &self.verdict {
            Ok(verdict) => {
                write!(out, "reports {}", verdict.state)?;
                let mut reasons = verdict.reasons.iter();
                reasons.try_for_each(|reason| write!(out, " [{}: {}]", reason.code, reason.what))
            }
            Err(error) => write!(out, "gives no verdict: {error}"),
        }
    }
}

type Answer = Result<String, Box<dyn Error>>;

fn read_daemons(cluster: &Cluster) -> Vec<Reading> {
    read_each(cluster, "/status", query_daemon)
}

/// Queries all hosts in parallel, because each command blocks for seconds if the store is
/// unreachable.
fn read_each(cluster: &Cluster, source: &'static str, ask: fn(&Host) -> Answer) -> Vec<Reading> {
    let key = cluster.key();
    let read = |host: &Host| {
        let verdict = ask(host).and_then(|text| parse(&text, key));
        verdict.map_err(|error| chain(error.as_ref()))
    };
    std::thread::scope(|scope| {
        let hosts = cluster.hosts().iter();
        let running = hosts.filter(|host| host.daemon().id().is_some());
        let asked = Vec::from_iter(running.map(|host| (host, scope.spawn(move || read(host)))));
        let readings = asked.into_iter().map(|(host, thread)| Reading {
            host: host.name().to_owned(),
            source,
            verdict: thread
                .join()
                .unwrap_or_else(|_| Err("the lab panicked".to_owned())),
        });
        readings.collect()
    })
}

fn query_command(host: &Host) -> Answer {
    Ok(host.output(&["status", "--json"])?.1)
}

pub(super) fn query_daemon(host: &Host) -> Answer {
    daemon_status(&host.directory().join("run"))
}

/// Returns the answer to `/status` of the daemon with this runtime directory.
pub fn daemon_status(runtime: &Path) -> Result<String, Box<dyn Error>> {
    let files = std::fs::read_dir(runtime)?;
    let paths = files.flatten().map(|file| file.path());
    let mut sockets = paths.filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == "sock")
    });
    let stream = sockets.find_map(|path| UnixStream::connect(path).ok());
    let mut stream = stream.ok_or("no socket in the runtime directory answers")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /status HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Extracts the verdict of group `key` from JSON, which may be surrounded by HTTP headers or
/// warnings.
pub fn parse(text: &str, key: &str) -> Result<Verdict, Box<dyn Error>> {
    let group = group(text, key)?;
    let verdict = group.get("verdict").ok_or("the group has no such field")?;
    Ok(Verdict::deserialize(verdict)?)
}

/// Extracts the whole report of group `key`, from the same input as [`parse`].
pub(super) fn group(text: &str, key: &str) -> Result<Value, Box<dyn Error>> {
    let start = text
        .find('{')
        .ok_or_else(|| format!("no JSON in {text:?}"))?;
    let report = Value::deserialize(&mut serde_json::Deserializer::from_str(&text[start..]))?;
    let mut groups = report["groups"].as_array().into_iter().flatten();
    let group = groups.find(|group| group["group"] == key);
    Ok(group
        .ok_or_else(|| format!("there is no group {key}"))?
        .clone())
}
