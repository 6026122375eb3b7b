//! Tests that the daemon's memory use stays bounded, and that it keeps retrying, when Consul sends
//! malicious responses.
//!
//! The mock server handles session requests correctly, so that the daemon gets as far as reading
//! keys. It answers every key read with one kind of malicious response.

mod server;

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use server::{Server, Trick};

/// How much memory the daemon may use beyond the baseline with a server that only returns errors,
/// in KiB. This allows for receiving and parsing four concurrent responses of 1 MiB each.
const BOUND: u64 = 16 * 1024;

/// The number of key reads that the test waits for: one for each kind of read that the daemon
/// sends, plus a retry of each.
const READS: usize = 8;

/// The test's time limit. It is long enough for requests that only end by timing out.
const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn daemon_retries_with_bounded_memory_against_malicious_consul() {
    let measured: Vec<(&str, u64)> = std::thread::scope(|scope| {
        let all: Vec<_> = Trick::ALL
            .map(|trick| scope.spawn(move || (trick.name(), peak_memory_with(trick))))
            .into_iter()
            .collect();
        all.into_iter().map(|one| one.join().unwrap()).collect()
    });
    let calm = measured
        .iter()
        .find(|(name, _)| *name == Trick::Refusal.name())
        .map(|(_, peak)| *peak)
        .unwrap();
    let most = measured.iter().map(|(_, peak)| *peak).max();
    assert!(most <= Some(calm + BOUND), "{measured:#?}");
}

/// Runs a daemon against a server that responds with `trick`, and returns the daemon's peak memory
/// in KiB after `READS` key reads.
fn peak_memory_with(trick: Trick) -> u64 {
    let server = Server::start(trick);
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::start(directory.path(), &server.url());
    let start = Instant::now();
    let name = trick.name();
    for number in 1..=READS {
        let left = LIMIT.saturating_sub(start.elapsed());
        assert!(
            server.is_read_within(left),
            "{name}: read {number} is missing"
        );
    }
    let peak = daemon.peak();
    assert!(peak > 0, "{name}: the daemon has ended");
    peak
}

/// A daemon process that manages no VIP and does not listen for heartbeats.
struct Daemon(Child);

impl Daemon {
    fn start(directory: &Path, consul: &str) -> Self {
        let file = directory.join("vip-manager.yml");
        fs::write(
            &file,
            "dcs-type: consul\ntrigger-key: k\ntrigger-value: web1\n",
        )
        .unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_vip-elector"))
            .arg(format!("--vip-manager-config={}", file.display()))
            .arg(format!("--addr={consul}"))
            .args(["--peer-watch=off", "--log-level=debug"])
            .env_clear()
            .env("RUNTIME_DIRECTORY", directory)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self(child)
    }

    /// Returns the peak memory in KiB, or 0 if the daemon has ended.
    fn peak(&self) -> u64 {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        peak.map_or(0, |peak| {
            peak.trim().trim_end_matches(" kB").parse().unwrap()
        })
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
