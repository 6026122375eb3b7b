//! Tests with three Consul servers of the guarantees that survive a change of raft leader or a loss
//! of quorum.

use std::thread;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use serde_json::json;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::session::SessionId;
use vip_store::consul::Client;
use vip_store::consul::kv::Consistency;
use vip_store::consul::session::{KeysAtEnd, NewSession};
use vip_store::consul::txn::{Op, Write};

use crate::agent::{Agent, GENEROUS, Ports, eventually};
use crate::{access, trial};

const KEY: &str = "servers/k";

/// The timeout for requests that are expected to get no response.
const SHORT: Duration = Duration::from_secs(2);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "conformance::without_quorum_renewal_may_succeed_but_consistent_read_fails",
            without_quorum_renewal_may_succeed_but_consistent_read_fails,
        ),
        trial(
            "conformance::lock_delay_survives_raft_leader_change",
            lock_delay_survives_raft_leader_change,
        ),
        trial(
            "conformance::snapshot_restore_brings_back_sessions_but_no_lock_delay",
            snapshot_restore_brings_back_sessions_but_no_lock_delay,
        ),
    ]
}

/// A raft leader that has just lost its quorum does not know that yet, and still accepts session
/// renewals.
async fn without_quorum_renewal_may_succeed_but_consistent_read_fails() {
    // Triple the raft timeouts, so that the isolated raft leader has not stepped down by the time
    // the renewal arrives.
    let servers = Servers::start(3);
    let leader = servers.leader();
    let client = client_of(&servers.agents[leader]);
    let id = session(&client, Duration::from_secs(60)).await;
    lock(&client, &id).await.unwrap();

    let others = || (0..3).filter(|other| *other != leader);
    others().for_each(|other| servers.agents[other].freeze());
    let renewed = client.renew_session(&id, SHORT).await;
    let read = client.read(KEY, Consistency::Consistent, SHORT).await;
    let stale = client.read(KEY, Consistency::Stale, GENEROUS).await;
    let written = lock(&client, &id).await;
    others().for_each(|other| servers.agents[other].thaw());

    assert_eq!(renewed, Ok(()));
    assert_eq!(read.unwrap_err().kind, FailureKind::Unavailable);
    assert_eq!(stale.unwrap().entry.unwrap().session, Some(id.clone()));
    assert_eq!(written.unwrap_err().kind, FailureKind::Unavailable);

    let started = Instant::now();
    let holder = loop {
        match client.read(KEY, Consistency::Consistent, SHORT).await {
            Ok(read) => break read.entry.unwrap().session,
            Err(failure) => assert!(started.elapsed() < GENEROUS, "{}", failure.message),
        }
    };
    assert_eq!(holder, Some(id));
}

/// Checks that a lock-delay survives the raft leader's death if every server has applied the
/// session's destruction, since each times the lock-delay itself. A server that becomes leader
/// before applying it would grant the lock at once, which is why the daemons also wait on their
/// own.
async fn lock_delay_survives_raft_leader_change() {
    let lock_delay = Duration::from_secs(15);
    let mut servers = Servers::start(1);
    let leader = servers.leader();
    let survivor = &servers.agents[(leader + 1) % 3];
    let (doomed, client) = (client_of(&servers.agents[leader]), client_of(survivor));
    let dies = session(&doomed, lock_delay).await;
    let other = session(&client, lock_delay).await;
    lock(&doomed, &dies).await.unwrap();

    let asked = Instant::now();
    doomed.destroy_session(&dies, GENEROUS).await.unwrap();
    for other in (0..3).filter(|other| *other != leader) {
        seen_without_key(&client_of(&servers.agents[other])).await;
    }
    servers.agents[leader].kill();
    let survivor = &servers.agents[(leader + 1) % 3];
    let old = servers.agents[leader].ports.server();
    eventually("another server leads", || match named_leader(survivor) {
        Some(port) if port != old => Ok(()),
        named => Err(format!("{named:?}")),
    });
    let led = Instant::now();

    let mut refused = 0;
    loop {
        match lock(&client, &other).await {
            Ok(()) => break,
            Err(failure) if failure.kind == FailureKind::LockDelayed => refused += 1,
            // The new raft leader may not be ready for requests yet.
            Err(failure) => assert_eq!(
                failure.kind,
                FailureKind::Unavailable,
                "{}",
                failure.message
            ),
        }
        assert!(led.elapsed() < lock_delay + GENEROUS, "refused for ever");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let after = asked.elapsed();
    assert!(refused > 0, "the new leader never refused the lock");
    assert!(after >= lock_delay, "given {after:?} after the death");
}

/// After a snapshot is restored, the session that held the lock in the snapshot holds it again. If
/// that session had already ended, its lock-delay is lost.
async fn snapshot_restore_brings_back_sessions_but_no_lock_delay() {
    let server = Agent::server();
    let snapshot = |verb: &str, name: &str| {
        let file = server.path().join(name);
        let done = server.cli("", &["snapshot", verb, &file.display().to_string()]);
        assert!(done.is_ok(), "{done:?}");
    };
    let client = client_of(&server);
    let (first, second) = (
        session(&client, GENEROUS).await,
        session(&client, GENEROUS).await,
    );
    let read = async || {
        client
            .read(KEY, Consistency::Consistent, SHORT)
            .await
            .unwrap()
    };
    lock(&client, &first).await.unwrap();
    let held = read().await;
    snapshot("save", "held");
    client.destroy_session(&first, GENEROUS).await.unwrap();
    snapshot("save", "ended");
    let refused = lock(&client, &second).await.unwrap_err();
    assert_eq!(refused.kind, FailureKind::LockDelayed);

    snapshot("restore", "ended");
    lock(&client, &second).await.unwrap();

    snapshot("restore", "held");
    assert_eq!(read().await.entry, held.entry);
    client.renew_session(&first, SHORT).await.unwrap();
}

/// Waits until stale reads show that the client's own server has applied the key's deletion.
async fn seen_without_key(client: &Client) {
    let started = Instant::now();
    let mut index = 0;
    loop {
        let watch = client.watch(KEY, index, SHORT, Consistency::Stale, GENEROUS);
        let read = watch.await.unwrap();
        if read.entry.is_none() {
            return;
        }
        assert!(started.elapsed() < GENEROUS, "the key stays");
        index = read.index;
    }
}

async fn session(client: &Client, lock_delay: Duration) -> SessionId {
    let new = NewSession {
        name: "conformance",
        ttl: Duration::from_secs(600),
        lock_delay,
        node: None,
        checks: &[],
        keys: KeysAtEnd::Delete,
    };
    client.create_session(new, GENEROUS).await.unwrap()
}

async fn lock(client: &Client, id: &SessionId) -> Result<(), Failure> {
    let write = Write {
        key: KEY,
        value: b"x",
        flags: 0,
    };
    client
        .transact(&[Op::Lock(write, id)], "lock", SHORT)
        .await
        .map(drop)
}

fn client_of(agent: &Agent) -> Client {
    Client::new(&access(&[agent.url()])).unwrap()
}

/// Returns the RPC port of the server that `agent` considers the raft leader, or `None` if it knows
/// of none.
fn named_leader(agent: &Agent) -> Option<u16> {
    let named = agent.get("status/leader");
    named.as_str()?.rsplit(':').next()?.parse().ok()
}

struct Servers {
    agents: Vec<Agent>,
}

impl Servers {
    /// Starts three servers, and waits until the catalog contains the health of each node.
    fn start(raft_multiplier: u64) -> Self {
        let ports = [(); 3].map(|()| Ports::take());
        let join = ports.map(|ports| format!("127.0.0.1:{}", ports.lan()));
        let more = json!({
            "server": true, "bootstrap_expect": 3, "retry_join": join, "retry_interval": "1s",
            "performance": { "raft_multiplier": raft_multiplier },
        });
        // Start the servers in parallel, because each start waits for a raft leader, which needs
        // all three.
        let agents = thread::scope(|scope| {
            let starts: Vec<_> = ports
                .iter()
                .enumerate()
                .map(|(number, ports)| {
                    let (node, more) = (format!("n{number}"), &more);
                    scope.spawn(move || Agent::start(&node, *ports, more))
                })
                .collect();
            starts
                .into_iter()
                .map(|start| start.join().unwrap())
                .collect()
        });
        Self { agents }
    }

    /// Waits for a raft leader, and returns its position in `agents`.
    fn leader(&self) -> usize {
        eventually("a raft leader", || {
            let port = named_leader(&self.agents[0]).ok_or("nobody")?;
            self.agents
                .iter()
                .position(|agent| agent.ports.server() == port)
                .ok_or_else(|| port.to_string())
        })
    }
}
