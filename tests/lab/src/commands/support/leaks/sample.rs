//! Applier: takes a sample of the daemons and of Consul.

use std::fs;

use anyhow::Context;
use vip_lab::cluster::{Cluster, Host};

/// All values at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    /// The daemons that run all the time, in the order of their hosts.
    pub(crate) daemons: Vec<Daemon>,
    /// The number of sessions in Consul.
    pub(crate) sessions: usize,
    /// The number of services of vip-elector in Consul.
    pub(crate) services: usize,
    /// The number of keys in Consul.
    pub(crate) keys: usize,
}

/// The values of one daemon.
#[derive(Clone, Debug)]
pub(crate) struct Daemon {
    pub(crate) host: String,
    /// Resident memory, in KiB.
    pub(crate) memory: u64,
    /// The number of open files.
    pub(crate) files: usize,
    /// The number of threads.
    pub(crate) threads: u64,
    /// How much it has logged so far, in bytes.
    pub(crate) logged: usize,
}

/// Takes a sample of Consul, and of the daemons of these hosts.
pub(crate) fn take<'a>(
    cluster: &Cluster,
    hosts: impl Iterator<Item = &'a Host>,
) -> anyhow::Result<Sample> {
    let agent = cluster.hosts()[0].agent();
    let services: Vec<serde_json::Value> = agent.get("/v1/catalog/service/vip-elector")?;
    let keys: Vec<String> = agent.get("/v1/kv/?keys")?;
    Ok(Sample {
        daemons: hosts.map(daemon).collect::<Result<_, _>>()?,
        sessions: agent.sessions()?.len(),
        services: services.len(),
        keys: keys.len(),
    })
}

fn daemon(host: &Host) -> anyhow::Result<Daemon> {
    let name = host.name();
    let process = host.daemon().id().context("a daemon does not run")?;
    let field = |field: &str| -> anyhow::Result<u64> {
        let value = host.daemon().status_field(field)?.unwrap_or_default();
        let number = value.split_whitespace().next().unwrap_or_default();
        number
            .parse()
            .with_context(|| format!("{name}: {field} is {value:?}"))
    };
    Ok(Daemon {
        host: name.to_owned(),
        memory: field("VmRSS")?,
        files: fs::read_dir(format!("/proc/{process}/fd"))?.count(),
        threads: field("Threads")?,
        logged: host
            .log()
            .read(|lines| lines.iter().map(|line| line.text.len() + 1).sum()),
    })
}
