//! Driver: the machines of `bench --init` on a switch of their own, with a client and the observers.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use serde_json::{Value, json};
use tempfile::TempDir;
use vip_lab::cluster::VIP;
use vip_lab::netns::{Namespace, Switch};
use vip_lab::observer::measure::{self, Span};
use vip_lab::observer::{Addresses, Probe};
use vip_lab::time::until;

use super::host::{Host, Software, output};
use crate::bench::stack::PROBE_INTERVAL;

/// The witness's place among the hosts.
pub(super) const WITNESS: usize = 2;

/// How long a site may take to become whole.
const LIMIT: Duration = Duration::from_secs(60);

/// The pause between two looks. Each starts programs, which take the processor from other sites.
const PAUSE: Duration = Duration::from_millis(500);

/// Two hosts, and with vip-elector a witness.
pub(super) struct Site {
    pub(super) hosts: Vec<Host>,
    pub(super) probe: Probe,
    software: Software,
    addresses: Addresses,
    logs: PathBuf,
    _client: Namespace,
    _files: TempDir,
}

impl Site {
    /// Sets a site up and boots it. Its names end with `letter`. etcd's data is beside the `logs`.
    pub(super) fn start(letter: char, software: &Software, logs: &Path) -> anyhow::Result<Self> {
        let files = tempfile::tempdir_in(logs)?;
        let [a, b, c, _] = VIP.octets();
        let switch = Switch::new(&format!("switch{letter}"))?;
        let client = Namespace::new(&format!("client{letter}"))?;
        switch.plug(&client, Ipv4Addr::new(a, b, c, 1))?;
        let host = |name, last| {
            Host::new(
                &format!("{name}{letter}"),
                Ipv4Addr::new(a, b, c, last),
                &switch,
                files.path(),
            )
        };
        let mut hosts = vec![host("lb1", 11)?, host("lb2", 12)?];
        if let Software::Ours { daemon, .. } = software {
            hosts.push(host("arb", 13)?);
            let folder = files.path().join("init");
            let mut init = Command::new(daemon);
            init.args(["init", "--ip", &format!("{VIP}/24")]);
            for (flag, host) in ["--host", "--host", "--witness"].iter().zip(&hosts) {
                init.arg(flag)
                    .arg(format!("{}={}", host.name(), host.address));
            }
            output(init.arg("--output").arg(&folder))?;
            hosts.iter().try_for_each(|it| it.join(daemon, &folder))?;
        }
        let namespaces: Vec<_> = hosts.iter().map(|it| it.namespace.clone()).collect();
        let mut site = Self {
            hosts,
            probe: Probe::start(&client, VIP, PROBE_INTERVAL)?,
            software: software.clone(),
            addresses: Addresses::watch(&namespaces)?,
            logs: logs.to_owned(),
            _client: client,
            _files: files,
        };
        (0..site.hosts.len()).try_for_each(|host| site.boot(host))?;
        site.settle()?;
        Ok(site)
    }

    pub(super) fn boot(&mut self, host: usize) -> anyhow::Result<()> {
        self.hosts[host].boot(&self.software, &self.logs)
    }

    /// Waits until one host has the address and answers, and every verdict is `ready`.
    pub(super) fn settle(&self) -> anyhow::Result<()> {
        patiently("the site to be ready", || {
            self.leader()?;
            self.probe.now().context("the address does not answer")?;
            match &self.software {
                Software::Ours { daemon, .. } => {
                    self.hosts.iter().try_for_each(|it| it.check(daemon))
                }
                Software::Keepalived { .. } => Ok(()),
            }
        })
    }

    /// Returns the one host that has the address.
    pub(super) fn leader(&self) -> anyhow::Result<usize> {
        let holders = self.addresses.holders(VIP.into());
        let alone = |host: &Host| matches!(&*holders, [one] if **one == *host.name());
        self.hosts
            .iter()
            .position(alone)
            .with_context(|| format!("the address is on {holders:?}"))
    }

    /// Returns the host with etcd's leader, and its term.
    pub(super) fn raft_leader(&self) -> anyhow::Result<(usize, u64)> {
        patiently("etcd's leader", || {
            for host in 0..self.hosts.len() {
                let status = self.etcd_status(host)?;
                if status["leader"] == status["header"]["member_id"] {
                    let term = status["raftTerm"].as_str().context("no term")?;
                    return Ok((host, term.parse()?));
                }
            }
            bail!("no member leads")
        })
    }

    /// Makes the member on `host` etcd's leader.
    pub(super) fn move_raft_leader(&self, host: usize) -> anyhow::Result<()> {
        patiently("etcd's leader to move", || {
            let (leader, _) = self.raft_leader()?;
            if leader != host {
                let target = json!({"targetID": self.etcd_status(host)?["header"]["member_id"]});
                self.hosts[leader].ask_etcd("transfer-leadership", &target)?;
            }
            Ok(())
        })
    }

    /// Returns the peak memory of the largest etcd, in MiB.
    pub(super) fn etcd_peak(&self) -> Option<u64> {
        let peaks = self.hosts.iter().filter_map(Host::etcd_peak);
        peaks.max().map(|kib| kib.div_ceil(1024))
    }

    /// Returns the longest time without an answer since `start`.
    pub(super) fn outage(&self, start: Instant) -> Duration {
        measure::longest(&self.probe.silences(start..Instant::now()))
    }

    /// Returns when each host had the address.
    pub(super) fn tenures(&self) -> anyhow::Result<Vec<Span>> {
        Ok(measure::tenures(&self.addresses.events()?, VIP.into()))
    }

    fn etcd_status(&self, host: usize) -> anyhow::Result<Value> {
        self.hosts[host].ask_etcd("status", &json!({}))
    }
}

fn patiently<T>(what: &str, look: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let look = || look().inspect_err(|_| std::thread::sleep(PAUSE));
    Ok(until(what, LIMIT, || {
        look().map_err(|error| format!("{error:#}"))
    })?)
}
