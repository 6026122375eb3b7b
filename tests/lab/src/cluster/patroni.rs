//! Applier: runs Patroni and PostgreSQL on every host, with daemons that keep the VIP on Patroni's
//! primary.
//!
//! Patroni runs as the host's `companion` program, so it crashes and boots with the host.

use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::agent::{TIMEOUT, exchange};
use super::setup::merge;
use super::{AGENT_PORT, Cluster, Error, Host, Program, SETTLE_LIMIT, Setup, Store, etcd};
use crate::observer::Writer;
use crate::time::{Timeout, until};
use crate::{chain, parts};

/// Patroni's `ttl`: the shortest that it accepts.
pub const PATRONI_TTL: Duration = Duration::from_secs(20);

/// Patroni's `loop_wait`. A change of its configuration takes effect within that time.
pub(super) const PATRONI_LOOP: Duration = Duration::from_secs(2);

/// Patroni's `retry_timeout`: the shortest that it accepts.
pub(super) const PATRONI_RETRY: Duration = Duration::from_secs(3);

/// The port of Patroni's REST API.
const PORT: u16 = 8008;

/// How long Patroni may take for a switchover, or to stop.
const ORDER_LIMIT: Duration = Duration::from_secs(60);

/// How long the VIP may take to reach the primary once the Patroni cluster is healthy.
const RETURN_LIMIT: Duration = Duration::from_secs(20);

/// The interval between polls of Patroni's API, which needs much CPU time per request.
const LOOK: Duration = Duration::from_millis(250);

impl Program {
    /// Returns the daemon as a follower of Patroni's leader.
    pub fn follower(path: &Path) -> Self {
        Self::new(path).args(["follow", "--config={config}"])
    }
}

impl Setup {
    /// Describes a cluster of three hosts that run Patroni in `failsafe_mode`, and `follower` as
    /// their daemon. The first call downloads programs, so it must be made before entering the
    /// sandbox.
    pub fn patroni(store: Store, follower: Program) -> Result<Self, parts::Error> {
        store.program()?;
        let (patroni, postgres) = (parts::patroni()?, parts::postgres()?);
        let libraries = postgres.ancestors().nth(4).unwrap_or(&postgres);
        let libraries = libraries.join("x86_64-linux-gnu");
        // PostgreSQL refuses to run as root, and the sandbox may have no other user, so map one. A
        // separate IPC namespace keeps a killed PostgreSQL from leaking shared memory.
        let patroni = Program::new("unshare")
            .args(["--map-user=65534", "--map-group=65534", "--ipc"])
            .args([&*patroni.to_string_lossy(), "{directory}/patroni.yml"])
            .env("HOME", "{directory}")
            .env("LD_LIBRARY_PATH", libraries.to_string_lossy());
        let key = match store {
            Store::Consul => "service/pg/leader",
            Store::Etcd => "/service/pg/leader",
        };
        Ok(Self::new()
            .store(store)
            .key(key)
            .lockless()
            .file("patroni.yml", configuration(store, &postgres).to_string())
            .companion(patroni)
            .daemon(follower))
    }
}

impl Cluster {
    /// Waits until Patroni has a primary with two replicas, and then until only the primary has the
    /// VIP and answers for it. Returns the primary.
    pub fn settle_on_primary(&self) -> Result<String, Timeout> {
        self.wait_for_store(SETTLE_LIMIT)?;
        until("Patroni to be whole", SETTLE_LIMIT, || self.primary())?;
        until("the address to be on the primary", RETURN_LIMIT, || {
            let primary = self.primary()?;
            match self.settle(Duration::ZERO) {
                Ok(holder) if holder == primary => Ok(primary),
                Ok(holder) => Err(format!("{primary} is the primary, and {holder} has it")),
                Err(timeout) => Err(timeout.last),
            }
        })
    }

    /// Asks Patroni for a switchover, and waits until it reports the new leader.
    pub fn switch_primary(&self, from: &str, to: &str) -> Result<(), Error> {
        let order = json!({ "leader": from, "candidate": to });
        order_patroni(self.host(from)?, "POST", "/switchover", &order)
    }

    /// Changes Patroni's dynamic configuration, such as `pause`, and waits until all members have
    /// had time to read it.
    pub fn configure_patroni(&self, change: &Value) -> Result<(), Error> {
        // A store that has just come back may refuse the first attempts.
        until("Patroni to take a change", ORDER_LIMIT, || {
            std::thread::sleep(LOOK);
            order_patroni(&self.hosts[0], "PATCH", "/config", change).map_err(|error| chain(&error))
        })?;
        std::thread::sleep(PATRONI_LOOP);
        Ok(())
    }

    /// Sends `signal` to a host's Patroni, and waits for it to exit. After SIGKILL, PostgreSQL
    /// keeps running.
    pub fn end_patroni(&mut self, host: &str, signal: Signal) -> Result<(), Error> {
        let patroni = self.host(host)?.companion();
        patroni.stop(signal, ORDER_LIMIT).map(drop)
    }

    /// Starts a host's Patroni, unless it runs.
    pub fn start_patroni(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.companion().start()
    }

    /// Returns the primary, provided that both the store and the members report that all other
    /// hosts replicate from it. Until then, Patroni would refuse a switchover.
    fn primary(&self) -> Result<String, String> {
        std::thread::sleep(LOOK);
        let listed = ask_patroni(&self.hosts[0], "/cluster")?;
        let members = listed["members"].as_array().map_or(&[][..], Vec::as_slice);
        let leader = members.iter().find(|member| member["role"] == "leader");
        let leader = leader.ok_or_else(|| format!("no leader in {listed}"))?;
        let follows = |member: &&Value| {
            member["state"] == "streaming" && member["timeline"] == leader["timeline"]
        };
        let replicas = self.hosts.len() - 1;
        if members.iter().filter(follows).count() != replicas {
            return Err(format!("a replica is missing in {listed}"));
        }
        let name = leader["name"].as_str().unwrap_or_default();
        let host = self.host(name).map_err(|error| chain(&error))?;
        // The member list in the store may predate the last fault, so ask the primary itself.
        let own = ask_patroni(host, "/primary")?;
        if own["replication"].as_array().map(Vec::len) != Some(replicas) {
            return Err(format!("a replica is missing in {own}"));
        }
        for other in self.others(name) {
            ask_patroni(other, "/replica")?;
        }
        Ok(name.to_owned())
    }
}

/// Sends a GET request to a host's Patroni, and returns the JSON body. Any status but 200 is an
/// error.
fn ask_patroni(host: &Host, path: &str) -> Result<Value, String> {
    let answer = call(host, "GET", path, "", TIMEOUT).map_err(|error| chain(&error))?;
    serde_json::from_str(&answer).map_err(|error| error.to_string())
}

fn order_patroni(host: &Host, method: &str, path: &str, body: &Value) -> Result<(), Error> {
    call(host, method, path, &body.to_string(), ORDER_LIMIT).map(drop)
}

fn call(
    host: &Host,
    method: &str,
    path: &str,
    body: &str,
    limit: Duration,
) -> Result<String, Error> {
    let reply = host
        .namespace()
        .enter(|| exchange(PORT, method, path, body, limit))?;
    let answer = match reply {
        Ok(reply) if reply.status == 200 => return Ok(reply.body),
        Ok(reply) => format!("{} {}", reply.status, reply.body),
        Err(error) => error.to_string(),
    };
    Err(Error::Patroni {
        host: host.name().to_owned(),
        path: path.to_owned(),
        answer,
    })
}

/// Returns Patroni's config file, with the placeholders of [`Program`]. It is JSON, which is valid
/// YAML.
fn configuration(store: Store, postgres: &Path) -> Value {
    let psql = postgres.with_file_name("psql");
    let mut configuration = json!({
        "scope": "pg",
        "name": "{host}",
        "watchdog": { "mode": "off" },
        "restapi": {
            "listen": format!("0.0.0.0:{PORT}"),
            "connect_address": format!("{{address}}:{PORT}")
        },
        "bootstrap": {
            "initdb": ["no-sync", { "locale": "C" }, { "wal-segsize": "1" }],
            "post_bootstrap": format!("'{}' -Xc '{}'", psql.display(), Writer::TABLE),
            "dcs": {
                "ttl": PATRONI_TTL.as_secs(),
                "loop_wait": PATRONI_LOOP.as_secs(),
                "retry_timeout": PATRONI_RETRY.as_secs(),
                "failsafe_mode": true,
                "postgresql": { "use_pg_rewind": true }
            }
        },
        "postgresql": {
            "listen": format!("0.0.0.0:{}", Writer::PORT),
            "connect_address": format!("{{address}}:{}", Writer::PORT),
            "bin_dir": postgres.parent(),
            "data_dir": "{directory}/postgres",
            "pgpass": "{directory}/pgpass",
            "basebackup": [{ "checkpoint": "fast" }, "no-sync"],
            "remove_data_directory_on_rewind_failure": true,
            "authentication": {
                "superuser": { "username": "postgres" },
                "replication": { "username": "postgres" }
            },
            "pg_hba": ["local all all trust", "host all all all trust", "host replication all all trust"],
            "parameters": {
                "unix_socket_directories": "{directory}",
                "shared_buffers": "16MB",
                "dynamic_shared_memory_type": "mmap",
                "fsync": "off",
                // The lab's PostgreSQL has no LLVM, so `pg_rewind` would fail with JIT enabled.
                "jit": "off",
                // Otherwise PostgreSQL would log an error for every write that a replica rejects.
                "log_min_messages": "log"
            }
        }
    });
    let store = match store {
        Store::Consul => json!({ "consul": { "host": format!("127.0.0.1:{AGENT_PORT}") } }),
        Store::Etcd => json!({ "etcd3": { "host": format!("127.0.0.1:{}", etcd::PORT) } }),
    };
    merge(&mut configuration, store);
    configuration
}
