//! Applier: saves the logs that explain a failure, because they vanish with the sandbox.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Instant;

use vip_lab::cluster::{COMMAND_LOG, Cluster, Group};
use vip_lab::observer::AddressEvent;
use vip_lab::time::since_start;

/// Copies every log to the directory `name` in `target`, and adds what the observers recorded:
/// address changes, when each host answered, and when clients got no answer. Returns that directory.
/// All times are in seconds since the start of the lab.
pub(crate) fn keep(cluster: &Cluster, name: &str) -> io::Result<PathBuf> {
    let directory = target().join(name);
    for host in cluster.hosts() {
        let kept = directory.join(host.name());
        std::fs::create_dir_all(&kept)?;
        for file in [
            "daemon.log",
            "companion.log",
            "consul.log",
            "etcd.log",
            COMMAND_LOG,
        ] {
            let log = host.directory().join(file);
            // Some logs do not exist: a cluster runs only one kind of store, and operator commands
            // do not run on every host.
            if log.exists() {
                std::fs::copy(log, kept.join(file))?;
            }
        }
    }
    std::fs::write(directory.join("addresses.log"), addresses(cluster))?;
    std::fs::write(directory.join("answers.log"), answers(cluster))?;
    std::fs::write(directory.join("silences.log"), silences(cluster))?;
    directory.canonicalize()
}

/// Makes a new directory for logs in `target/COMMAND`, whose name begins with `prefix`.
pub(crate) fn fresh(command: &str, prefix: &str) -> io::Result<PathBuf> {
    let parent = target().join(command);
    std::fs::create_dir_all(&parent)?;
    let directory = tempfile::Builder::new().prefix(prefix).tempdir_in(parent)?;
    directory.keep().canonicalize()
}

fn target() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target")
}

fn addresses(cluster: &Cluster) -> String {
    let mut lines = String::new();
    let groups = cluster.groups().iter().map(Group::address);
    let ours: BTreeSet<IpAddr> = groups.collect();
    cluster.addresses().history().read(|events| {
        for event in events.iter().filter(|event| ours.contains(&event.address)) {
            let seconds = since_start(event.at).as_secs_f64();
            let AddressEvent {
                host,
                address,
                change,
                ..
            } = event;
            let _ = writeln!(lines, "{seconds:9.3} {host} {address} {change:?}");
        }
    });
    lines
}

fn answers(cluster: &Cluster) -> String {
    let mut lines = String::new();
    for group in cluster.groups() {
        let address = group.address();
        for span in cluster.roll_call().answering(address) {
            let seconds = since_start(span.from).as_secs_f64();
            let until = since_start(span.until.unwrap_or(span.from)).as_secs_f64();
            let _ = writeln!(lines, "{seconds:9.3} {until:9.3} {} {address}", span.host);
        }
    }
    lines
}

fn silences(cluster: &Cluster) -> String {
    let mut lines = String::new();
    let now = Instant::now();
    let start = now - since_start(now);
    for (address, probe) in cluster.probes() {
        for silence in probe.silences(start..now) {
            let seconds = since_start(silence.from).as_secs_f64();
            let after = silence.after.as_deref().unwrap_or("nobody");
            let length = silence.length;
            let _ = writeln!(lines, "{seconds:9.3} {address} after {after} {length:?}");
        }
    }
    lines
}
