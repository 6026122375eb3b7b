//! Applier: describes a cluster, and builds it.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::host::Host;
use super::layout::{Layout, Switches};
use super::place::HostEnvironment;
use super::program::{Program, fill_in};
use super::{
    Cluster, Error, Group, GroupClient, SharedFile, Store, etcd, group, health, pki, promise,
};
use crate::netns::Namespace;
use crate::observer::{Addresses, Probe};

/// The ID of the Consul check that polls each host's health endpoint.
pub const CHECK_ID: &str = "vip-http";

/// The port of every agent, on 127.0.0.1.
pub(crate) const AGENT_PORT: u16 = 8500;
/// The port of the proxy to the agent, or to the first endpoint of etcd, on 127.0.0.1.
pub(super) const PROXY_PORT: u16 = 8501;
/// The port on which agents speak TLS if [`Setup::tls`] was set, on 127.0.0.1.
pub(super) const TLS_PORT: u16 = 8443;

/// The VIP, unless [`Setup::ipv6`] or [`Setup::groups`] was set.
pub const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 200);
/// The VIP of an IPv6 cluster.
const VIP6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x77, 0, 0, 0, 0, 0, 0x200);
/// The maximum number of groups that get a probing client.
const MAX_PROBED_GROUPS: usize = 10;
const START_LIMIT: Duration = Duration::from_secs(60);

/// A description of a cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    store: Store,
    hosts: u8,
    servers: Option<u8>,
    daemon: Option<Program>,
    companion: Option<Program>,
    supervised: Option<Duration>,
    consul: Value,
    groups: Vec<Group>,
    shared_file: Option<SharedFile>,
    layout: Layout,
    files: Vec<(&'static str, String)>,
    rhythm: Duration,
    has_roll_call: bool,
    encrypts: bool,
    locks: bool,
}

impl Setup {
    /// Returns a cluster of three hosts on Consul, without a daemon.
    pub fn new() -> Self {
        Self {
            store: Store::Consul,
            hosts: 3,
            servers: None,
            daemon: None,
            companion: None,
            supervised: None,
            consul: json!({}),
            groups: vec![Group::only(VIP.into(), "service/demo/leader")],
            shared_file: None,
            layout: Layout::default(),
            files: Vec::new(),
            rhythm: Probe::INTERVAL,
            has_roll_call: true,
            encrypts: false,
            locks: true,
        }
    }

    /// Sets the store. On etcd, every host runs a member, and its daemon has the endpoints of all
    /// of them, its own first.
    pub fn store(mut self, store: Store) -> Self {
        self.store = store;
        self
    }

    /// Sets the number of hosts. They are called `web1`, `web2` and so on, with addresses from
    /// 10.77.0.11 upwards.
    pub fn hosts(mut self, number: u8) -> Self {
        self.hosts = number;
        self
    }

    /// Sets how many hosts run a store server, starting with the first. On Consul, the others run a
    /// client agent.
    ///
    /// By default every host runs a server, except that a Consul cluster of more than five hosts
    /// has three servers.
    pub fn servers(mut self, number: u8) -> Self {
        self.servers = Some(number);
        self
    }

    /// Replaces the single group of [`VIP`] with `number` groups, alternating between IPv4 and
    /// IPv6. At most ten of them get a probing client.
    pub fn groups(mut self, number: u16) -> Self {
        self.groups = (1..=number.max(1)).map(Group::numbered).collect();
        self.layout.both_families = true;
        self
    }

    /// Like [`groups`](Self::groups), but the daemons read a single `file`. The file may leave out
    /// groups that a test adds later.
    pub fn entries(mut self, number: u16, file: SharedFile) -> Self {
        self.groups = (1..=number.max(1)).map(Group::entry).collect();
        self.shared_file = Some(file);
        self.layout.both_families = true;
        self
    }

    /// Gives the store a separate network, on `eth1` of each host. Clients, VIPs and heartbeats
    /// stay on `eth0`, where the client is the hosts' gateway.
    pub fn store_apart(mut self) -> Self {
        self.layout.store_apart = true;
        self
    }

    /// Sets the program that elects a leader, on every host.
    pub fn daemon(mut self, program: Program) -> Self {
        self.daemon = Some(program);
        self
    }

    /// Sets the program that runs alongside the daemon on every host: vip-manager or Patroni.
    pub fn companion(mut self, program: Program) -> Self {
        self.companion = Some(program);
        self
    }

    /// Gives every daemon a supervisor that restarts it `after` each death.
    pub fn supervised(mut self, after: Duration) -> Self {
        self.supervised = Some(after);
        self
    }

    /// Sets the trigger key.
    pub fn key(mut self, key: impl AsRef<str>) -> Self {
        self.groups = vec![Group::only(self.groups[0].address(), key.as_ref())];
        self
    }

    /// Uses an IPv6 VIP instead of [`VIP`].
    pub fn ipv6(mut self) -> Self {
        self.groups = vec![Group::only(VIP6.into(), self.groups[0].key())];
        self.layout.both_families = true;
        self
    }

    /// Adds a file to every host's directory. The placeholders of [`Program`] are replaced in its
    /// content.
    pub fn file(mut self, name: &'static str, content: impl Into<String>) -> Self {
        self.files.push((name, content.into()));
        self
    }

    /// Declares that the cluster's programs elect a leader without the store's lock. The lab then
    /// treats the host with the VIP as the leader.
    pub fn lockless(mut self) -> Self {
        self.locks = false;
        self
    }

    /// Makes the store speak TLS as well, with a CA and a certificate for this cluster: see
    /// [`Program::encrypted`].
    pub fn tls(mut self) -> Self {
        self.encrypts = true;
        self
    }

    /// Sets the interval between a client's probes, instead of [`Probe::INTERVAL`].
    pub fn probe_every(mut self, interval: Duration) -> Self {
        self.rhythm = interval;
        self
    }

    /// Disables the per-host pings of the VIPs, to leave more CPU time to the daemons. A host is
    /// then assumed to answer for as long as it has a VIP.
    pub fn without_roll_call(mut self) -> Self {
        self.has_roll_call = false;
        self
    }

    /// Merges `configuration` into the configuration of every Consul agent.
    pub fn consul(mut self, configuration: Value) -> Self {
        merge(&mut self.consul, configuration);
        self
    }

    /// Builds the cluster, and waits until the store is healthy and the daemons have started. Use
    /// [`Cluster::settle`] to wait for a leader.
    pub fn start(&self) -> Result<Cluster, Error> {
        if self.consul != json!({}) && self.store != Store::Consul {
            let reason = format!("Consul's settings on {}", self.store);
            return Err(Error::Impossible(reason));
        }
        let server = self.store.program()?;
        let directory = tempfile::Builder::new()
            .prefix("vip-lab-")
            .tempdir_in("/run")
            .map_err(|cause| failed("make a directory for", "the cluster", cause))?;
        if self.encrypts {
            pki::make(&Store::Consul.program()?, directory.path())
                .map_err(|cause| failed("make certificates for", "the cluster", cause))?;
        }
        let switches = Switches::new(self.layout)?;
        let client = Namespace::new("client")?;
        switches.connect_client(&client)?;
        let hosts = (1..=self.hosts)
            .map(|number| self.host(number, &switches, directory.path(), &server))
            .collect::<Result<Vec<_>, _>>()?;
        let namespaces: Vec<Namespace> =
            hosts.iter().map(|host| host.namespace().clone()).collect();
        let addresses = Addresses::watch(&namespaces)?;
        let probes = group::probed(self.groups.len(), MAX_PROBED_GROUPS)
            .into_iter()
            .map(|group| {
                let address = self.groups[group].address();
                let probe = Probe::start(&client, address, self.rhythm)?;
                Ok(GroupClient { group, probe })
            });
        let probes = probes.collect::<Result<Vec<_>, Error>>()?;
        let roll_call = match self.has_roll_call {
            true => promise::call(&hosts, &self.groups, &probes)?,
            false => promise::call(&hosts, &[], &[])?,
        };
        for host in &hosts {
            host.store().start()?;
        }
        let cluster = Cluster {
            orders: Vec::new(),
            pulses: Vec::new(),
            hosts,
            addresses,
            probes,
            roll_call,
            dead: Vec::new(),
            provoked: Vec::new(),
            groups: self.groups.clone(),
            shared_file: self.shared_file.clone(),
            selected_probe: 0,
            elects: self.daemon.is_some() && self.locks,
            locks: self.locks,
            store: self.store,
            servers: self.number_of_servers().into(),
            client,
            _switches: switches,
            _directory: directory,
        };
        cluster.wait_for_store(START_LIMIT).map_err(|cause| {
            let log = |host: &Host| format!("--- {}\n{}", host.name(), host.store().log().tail(20));
            Error::NoCluster {
                cause,
                logs: cluster.hosts.iter().map(log).collect(),
            }
        })?;
        for host in &cluster.hosts {
            host.daemon().supervise(self.supervised);
            host.start_daemon()?;
        }
        Ok(cluster)
    }

    fn host(
        &self,
        number: u8,
        switches: &Switches,
        directory: &Path,
        server: &Path,
    ) -> Result<Host, Error> {
        let name = name(number);
        let namespace = Namespace::new(&name)?;
        let cables = switches.connect(&namespace, number)?;
        let directory = directory.join(&name);
        let (server, endpoints, configuration) = match self.store {
            Store::Consul => (
                Some(Program::new(server).args(["agent", "-config-file={directory}/consul.json"])),
                vec![SocketAddr::from((Ipv4Addr::LOCALHOST, AGENT_PORT))],
                Some((
                    "consul.json",
                    self.consul_json(&name, number, &directory).to_string(),
                )),
            ),
            Store::Etcd => {
                let (member, endpoints) = self.member(server, number);
                (member, endpoints, None)
            }
        };
        let place = HostEnvironment::new(
            namespace,
            cables[0].address(),
            directory.clone(),
            &self.groups,
            self.shared_file.as_ref(),
            self.store,
            endpoints,
        )?;
        let others = self.files.iter();
        let others = others.map(|(file, content)| (*file, fill_in(content, &place)));
        for (file, content) in others.chain(configuration) {
            std::fs::write(directory.join(file), content)
                .map_err(|cause| failed("write a configuration for", &name, cause))?;
        }
        let programs = [server, self.daemon.clone(), self.companion.clone()];
        Host::new(place, cables, programs)
    }

    /// Returns the etcd command of host `number`, if it runs a member, and the endpoints of all
    /// members, starting with the host's own.
    fn member(&self, server: &Path, number: u8) -> (Option<Program>, Vec<SocketAddr>) {
        let servers = self.number_of_servers();
        let numbers = (number..=self.hosts)
            .chain(1..number)
            .filter(|member| *member <= servers);
        let members: Vec<_> = numbers
            .map(|member| (name(member), self.layout.store(member)))
            .collect();
        let endpoints = members
            .iter()
            .map(|(_, address)| (*address, etcd::PORT).into());
        let mut program = etcd::program(server, self.layout.store(number), &members);
        if self.encrypts {
            program = pki::encrypt_member(program, TLS_PORT);
        }
        ((number <= servers).then_some(program), endpoints.collect())
    }

    fn number_of_servers(&self) -> u8 {
        let usual = if self.hosts <= 5 || self.store == Store::Etcd {
            self.hosts
        } else {
            3
        };
        self.servers.map_or(usual, |number| number.min(self.hosts))
    }

    fn consul_json(&self, name: &str, number: u8, directory: &Path) -> Value {
        let servers = self.number_of_servers();
        let others = (1..=servers)
            .filter(|other| *other != number)
            .map(|other| self.layout.store(other).to_string());
        let others: Vec<String> = others.collect();
        let mut configuration = json!({
            "node_name": name,
            "server": number <= servers,
            "retry_join": others,
            "retry_interval": "1s",
            "bind_addr": self.layout.store(number).to_string(),
            "client_addr": "127.0.0.1",
            "data_dir": directory.join("consul"),
            "log_level": "INFO",
            "disable_update_check": true,
            // Make Consul treat a stopped server as failed, not as having left the cluster.
            "leave_on_terminate": false,
            "skip_leave_on_interrupt": true,
            "ports": { "dns": -1 },
            "performance": { "raft_multiplier": 1, "leave_drain_time": "1s" },
            "autopilot": { "server_stabilization_time": "200ms", "cleanup_dead_servers": false },
            "service": {
                "name": "vip-guard",
                "port": health::PORT,
                "check": {
                    "id": CHECK_ID,
                    "name": CHECK_ID,
                    "http": format!("http://127.0.0.1:{}/healthz", health::PORT),
                    "interval": "1s",
                    // This is Consul's default. If an agent is suspended for longer during a check,
                    // it reports the service as critical.
                    "timeout": "10s"
                }
            }
        });
        if number <= servers {
            merge(&mut configuration, json!({ "bootstrap_expect": servers }));
        }
        if self.encrypts {
            merge(&mut configuration, pki::configuration(directory, TLS_PORT));
        }
        merge(&mut configuration, self.consul.clone());
        configuration
    }
}

impl Default for Setup {
    fn default() -> Self {
        Self::new()
    }
}

fn name(number: u8) -> String {
    format!("web{number}")
}

/// Merges two JSON values: objects are merged, everything else is replaced.
pub(super) fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from,
    }
}

pub(super) fn failed(action: &'static str, host: &str, cause: std::io::Error) -> Error {
    Error::Host {
        action,
        host: host.to_owned(),
        cause,
    }
}
