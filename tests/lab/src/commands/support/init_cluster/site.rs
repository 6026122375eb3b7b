//! Driver: the machines of a site on switches of their own, with a client and the observers.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use serde_json::{Value, json};
use tempfile::TempDir;
use vip_lab::cluster::VIP;
use vip_lab::netns::Namespace;
use vip_lab::observer::measure::{self, Span};
use vip_lab::observer::{Addresses, Greeter, Probe};
use vip_lab::time::until;

use super::host::{Host, Software, output};
use super::layout::{Layout, Networks, Service};
use super::network::{Network, drop_incoming};
use super::service::Server;

/// The index of the witness in `Site::hosts`.
pub(crate) const WITNESS: usize = 2;

/// The last byte of the gateway's address.
const GATEWAY: u8 = 254;

/// The timeout for a cluster to become healthy.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);

/// The interval between polls. Each poll starts processes, which take CPU time from the other test
/// clusters.
const POLL_PAUSE: Duration = Duration::from_millis(500);

type Edit<'a> = &'a dyn Fn(&mut [Host]) -> anyhow::Result<()>;

/// A test cluster of two hosts, plus a witness if it runs vip-elector.
pub(crate) struct Site {
    pub(crate) hosts: Vec<Host>,
    pub(crate) probe: Probe,
    /// The VIPs of further groups, each with its client.
    further_groups: Vec<(Ipv4Addr, Probe)>,
    service: Service,
    software: Software,
    addresses: Addresses,
    pub(crate) logs: PathBuf,
    pub(crate) client: Namespace,
    /// The clients' network comes first.
    pub(crate) networks: Vec<Network>,
    gateway: Option<Namespace>,
    _servers: Vec<Server>,
    _files: TempDir,
}

impl Site {
    /// Creates and boots a cluster. Its host names end with `suffix`, and etcd's data is stored
    /// below `disk`.
    pub(crate) fn start(
        suffix: &str,
        software: &Software,
        layout: Layout,
        disk: &Path,
        logs: &Path,
    ) -> anyhow::Result<Self> {
        Self::start_with(suffix, software, layout, (&[], &|_| Ok(())), disk, logs)
    }

    /// Like `start`, but passes extra `flags` to `init`, and calls `edit` to modify the files that
    /// `join` has written.
    pub(crate) fn start_with(
        suffix: &str,
        software: &Software,
        layout: Layout,
        (flags, edit): (&[String], Edit<'_>),
        disk: &Path,
        logs: &Path,
    ) -> anyhow::Result<Self> {
        let files = tempfile::tempdir_in(disk)?;
        let mut networks = vec![Network::of_clients(suffix)?];
        if layout.networks != Networks::One {
            networks.push(Network::of_store(suffix)?);
        }
        let client = Namespace::new(&format!("client{suffix}"))?;
        networks[0].plug(&client, 1)?;
        let host = |name: &str, number, networks: &[Network]| {
            Host::new(name, number, networks, files.path())
        };
        let [lb1, lb2] = Self::host_names(suffix);
        let mut hosts = vec![host(&lb1, 11, &networks)?, host(&lb2, 12, &networks)?];
        if let Software::Ours { daemon, .. } = software {
            let first = usize::from(layout.networks == Networks::WitnessApart);
            hosts.push(host(&format!("arb{suffix}"), 13, &networks[first..])?);
            install(
                daemon,
                &hosts,
                layout.service,
                flags,
                &files.path().join("init"),
            )?;
            edit(&mut hosts)?;
        }
        let gateway = || add_gateway(&format!("gateway{suffix}"), &networks[0]);
        let gateway = layout.has_gateway.then(gateway).transpose()?;
        let namespaces: Vec<_> = hosts.iter().map(|host| host.namespace.clone()).collect();
        if layout.drops_icmp {
            for machine in namespaces.iter().chain(&gateway).chain([&client]) {
                drop_incoming(machine, "ip protocol icmp")?;
            }
        }
        let serve = |host| Server::start(host, layout.service);
        let mut site = Self {
            _servers: hosts[..WITNESS]
                .iter()
                .map(serve)
                .collect::<Result<_, _>>()?,
            hosts,
            probe: start_probe(&client, VIP, layout.service)?,
            further_groups: Vec::new(),
            service: layout.service,
            software: software.clone(),
            addresses: Addresses::watch(&namespaces)?,
            logs: logs.to_owned(),
            client,
            networks,
            gateway,
            _files: files,
        };
        (0..site.hosts.len()).try_for_each(|host| site.boot(host))?;
        site.settle()?;
        Ok(site)
    }

    /// Starts a client for the VIP of each further group, and waits until all are served.
    pub(crate) fn watch_groups(
        &mut self,
        vips: impl Iterator<Item = Ipv4Addr>,
    ) -> anyhow::Result<()> {
        for vip in vips {
            let probe = start_probe(&self.client, vip, self.service)?;
            self.further_groups.push((vip, probe));
        }
        self.settle()
    }

    /// Returns the VIP of each group, with its client.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (Ipv4Addr, &Probe)> {
        let further = self.further_groups.iter().map(|(vip, probe)| (*vip, probe));
        [(VIP, &self.probe)].into_iter().chain(further)
    }

    /// Returns whether the host with this index leads every group.
    pub(crate) fn leads_all(&self, host: usize) -> bool {
        self.groups()
            .all(|(vip, _)| self.holder(vip).ok() == Some(host))
    }

    /// Moves all groups to the host with this index, and waits until the site is ready again.
    pub(crate) fn gather(&self, host: usize) -> anyhow::Result<()> {
        if let (Software::Ours { daemon, .. }, false) = (&self.software, self.leads_all(host)) {
            let host = &self.hosts[host];
            output(&mut host.console().operate(daemon, &["switchover", host.name()]))?;
            self.settle()?;
        }
        Ok(())
    }

    /// Returns the names of the two hosts that can lead.
    pub(crate) fn host_names(suffix: &str) -> [String; 2] {
        ["lb1", "lb2"].map(|name| format!("{name}{suffix}"))
    }

    pub(crate) fn boot(&mut self, host: usize) -> anyhow::Result<()> {
        let host = &mut self.hosts[host];
        if self.gateway.is_some() && host.address_for_clients().is_some() {
            let gateway = self.networks[0].address(GATEWAY).to_string();
            host.namespace
                .ip(&["route", "replace", "default", "via", &gateway])?;
        }
        host.boot(&self.software, &self.logs)
    }

    pub(crate) fn restart_daemon(&mut self, host: usize) -> anyhow::Result<()> {
        self.hosts[host].restart_daemon(&self.software, &self.logs)
    }

    /// Stops a machine's programs as their units do. It keeps its power.
    pub(crate) fn shut_down(&mut self, host: usize) -> anyhow::Result<()> {
        self.hosts[host].shut_down(&self.software, &self.logs)
    }

    /// Waits until exactly one host has each VIP and answers, and every machine's verdict is
    /// `ready`.
    pub(crate) fn settle(&self) -> anyhow::Result<()> {
        retry_until("the site to be ready", || {
            for (vip, probe) in self.groups() {
                self.holder(vip)?;
                probe
                    .now()
                    .with_context(|| format!("{vip} does not answer"))?;
            }
            match &self.software {
                Software::Ours { daemon, .. } => {
                    self.hosts.iter().try_for_each(|host| host.check(daemon))
                }
                Software::Keepalived { .. } => Ok(()),
            }
        })
    }

    /// Returns the index of the host that has the VIP. Fails unless exactly one has it.
    pub(crate) fn leader(&self) -> anyhow::Result<usize> {
        self.holder(VIP)
    }

    fn holder(&self, vip: Ipv4Addr) -> anyhow::Result<usize> {
        let holders = self.addresses.holders(vip.into());
        let alone = |host: &Host| matches!(&*holders, [one] if **one == *host.name());
        self.hosts
            .iter()
            .position(alone)
            .with_context(|| format!("{vip} is on {holders:?}"))
    }

    /// Returns the index of the host with etcd's Raft leader, and the Raft term.
    pub(crate) fn raft_leader(&self) -> anyhow::Result<(usize, u64)> {
        retry_until("etcd's leader", || {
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
    pub(crate) fn move_raft_leader(&self, host: usize) -> anyhow::Result<()> {
        retry_until("etcd's leader to move", || {
            let (leader, _) = self.raft_leader()?;
            if leader != host {
                let target = json!({"targetID": self.etcd_status(host)?["header"]["member_id"]});
                self.hosts[leader].ask_etcd("transfer-leadership", &target)?;
            }
            Ok(())
        })
    }

    /// Returns the peak memory of the largest etcd, in MiB.
    pub(crate) fn etcd_peak(&self) -> Option<u64> {
        let peaks = self.hosts.iter().filter_map(Host::etcd_peak);
        peaks.max().map(|kib| kib.div_ceil(1024))
    }

    /// Returns the longest time without an answer since `start`.
    pub(crate) fn outage(&self, start: Instant) -> Duration {
        measure::longest(&self.probe.silences(start..Instant::now()))
    }

    /// Returns the periods during which each host had the VIP.
    pub(crate) fn tenures(&self) -> anyhow::Result<Vec<Span>> {
        self.tenures_of(VIP)
    }

    /// Returns the periods during which each host had the VIP of any one group.
    pub(crate) fn tenures_of(&self, vip: Ipv4Addr) -> anyhow::Result<Vec<Span>> {
        Ok(measure::tenures(&self.addresses.events()?, vip.into()))
    }

    /// Returns a log of when each host got or lost the VIP, sorted by time.
    pub(crate) fn moves(&self) -> anyhow::Result<Vec<(Instant, String)>> {
        let mut moves = Vec::new();
        for Span { host, from, until } in self.tenures()? {
            moves.push((from, format!("{host} gets the address")));
            moves.extend(until.map(|until| (until, format!("{host} loses the address"))));
        }
        moves.sort();
        Ok(moves)
    }

    fn etcd_status(&self, host: usize) -> anyhow::Result<Value> {
        self.hosts[host].ask_etcd("status", &json!({}))
    }
}

/// Runs `init`, and `join` on each machine.
fn install(
    daemon: &Path,
    hosts: &[Host],
    service: Service,
    flags: &[String],
    folder: &Path,
) -> anyhow::Result<()> {
    let mut init = Command::new(daemon);
    init.args(["init", "--ip", &format!("{VIP}/24")])
        .args(flags);
    if service == Service::Checked {
        init.args(["--health-port", &Greeter::PORT.to_string()]);
    }
    for (flag, host) in ["--host", "--host", "--witness"].iter().zip(hosts) {
        init.arg(flag)
            .arg(format!("{}={}", host.name(), host.address));
    }
    output(init.arg("--output").arg(folder))?;
    hosts.iter().try_for_each(|host| host.join(daemon, folder))
}

fn start_probe(client: &Namespace, vip: Ipv4Addr, service: Service) -> anyhow::Result<Probe> {
    Ok(match service {
        Service::Datagrams(interval) => Probe::start(client, vip, interval)?,
        Service::Checked | Service::StartedByHook => Probe::connecting(client, vip)?,
    })
}

fn add_gateway(name: &str, network: &Network) -> anyhow::Result<Namespace> {
    let gateway = Namespace::new(name)?;
    network.plug(&gateway, GATEWAY)?;
    Ok(gateway)
}

/// Retries `look` until it succeeds, for up to `SETTLE_LIMIT`.
pub(crate) fn retry_until<T>(
    what: &str,
    look: impl Fn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let look = || look().inspect_err(|_| std::thread::sleep(POLL_PAUSE));
    Ok(until(what, SETTLE_LIMIT, || {
        look().map_err(|error| format!("{error:#}"))
    })?)
}
