//! Applier: a test cluster of virtual hosts on a switch, with a client and the observers.
//!
//! Each host runs a Consul or etcd server, a health endpoint and the daemon.

mod agent;
mod cable;
mod census;
mod clients;
mod command;
mod etcd;
mod faults;
mod group;
mod health;
mod host;
mod layout;
mod patroni;
pub mod pki;
mod place;
mod program;
mod promise;
mod proxy;
mod pulse;
mod setup;
mod shared_file;
mod store;
pub(crate) mod tasks;
mod trial;
mod unit;

use std::collections::HashSet;
use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

pub use agent::{Agent, Key, Session};
pub use cable::Network;
pub use command::COMMAND_LOG;
pub use faults::Fault;
pub use group::Group;
pub use health::LOCAL_URL;
pub use host::Host;
pub use patroni::PATRONI_TTL;
pub use program::Program;
pub use proxy::{Proxy, ProxyFault};
pub(crate) use setup::AGENT_PORT;
pub use setup::{CHECK_ID, Setup, VIP};
pub use shared_file::SharedFile;
pub use store::{Store, StoreClient};
pub(crate) use trial::AGAIN;
pub use unit::Unit;

use self::command::OperatorCommand;
use crate::netns::{self, Namespace};
use crate::observer::measure::{self, Span};
use crate::observer::{self, AddressEvent, Addresses, Answer, Change, Probe, RollCall};
use crate::time::{Timeout, until};

/// How long a cluster may take to recover completely.
///
/// A restarted Consul server has no Raft vote for 10 s, and gossip may need half a minute to find
/// every node. A node that rejoins while Consul is still removing it loses its registrations, which
/// its agent restores within two minutes.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(150);

/// A failure of the lab, or a condition that was not met in time.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The virtual network failed.
    #[error("the lab's network failed")]
    Network(#[from] netns::Error),
    /// An observer failed.
    #[error("an observer failed")]
    Observer(#[from] observer::Error),
    /// A program that the lab needs is not available.
    #[error(transparent)]
    Part(#[from] crate::parts::Error),
    /// A wait for a condition timed out.
    #[error(transparent)]
    Timeout(#[from] Timeout),
    /// A program could not be started.
    #[error("cannot start {program} on {host}")]
    Start {
        /// The program's path.
        program: String,
        /// The host's name.
        host: String,
        #[source]
        cause: io::Error,
    },
    /// The store did not form a cluster.
    #[error("the store forms no cluster: {cause}\n{logs}")]
    NoCluster {
        /// The condition that was not met.
        cause: Timeout,
        /// The last lines of the store's log on every host.
        logs: String,
    },
    /// An operation on a file, a process or a signal failed.
    #[error("cannot {action} {host}")]
    Host {
        /// The operation that failed.
        action: &'static str,
        /// The host's name.
        host: String,
        #[source]
        cause: io::Error,
    },
    /// A Consul agent or an etcd member could not be reached.
    #[error("cannot ask {host}'s store for {path}")]
    Store {
        /// The host that was asked.
        host: String,
        /// The request.
        path: String,
        #[source]
        cause: Box<ureq::Error>,
    },
    /// The store refused a request, or gave an unexpected answer.
    #[error("{host}'s store answered {path} with {answer}")]
    Answer {
        /// The host that was asked.
        host: String,
        /// The request.
        path: String,
        /// The status and the body.
        answer: String,
    },
    /// Patroni refused a request, or did not answer.
    #[error("asked for {path}, {host}'s Patroni gave {answer}")]
    Patroni {
        /// The host that was asked.
        host: String,
        /// The request.
        path: String,
        /// The status and the body, or why there are none.
        answer: String,
    },
    /// Split brain: more than one host answered for the same VIP.
    #[error("two hosts answered for {address} for {time:?}; it was on{tenures}")]
    TwoHolders {
        /// The VIP.
        address: IpAddr,
        /// The total duration of the split brain.
        time: Duration,
        /// One line for each period during which a host had the VIP.
        tenures: String,
    },
    /// There is no host with this name.
    #[error("there is no host {0}")]
    NoHost(String),
    /// The requested operation is not possible in this cluster or on this machine.
    #[error("not possible here: {0}")]
    Impossible(String),
    /// The program is not running, so the operation cannot be applied to it.
    #[error("{program} does not run on {host}")]
    NotRunning {
        /// The program's name in messages.
        program: &'static str,
        /// The host's name.
        host: String,
    },
}

/// A running test cluster. Dropping it stops all of its processes and removes its network.
#[derive(Debug)]
pub struct Cluster {
    // Fields are dropped in this order: programs, observers, network.
    orders: Vec<OperatorCommand>,
    pulses: Vec<pulse::StoreMonitor>,
    hosts: Vec<Host>,
    addresses: Addresses,
    probes: Vec<GroupClient>,
    roll_call: RollCall,
    dead: Vec<Span>,
    /// The periods during which the test itself has put a VIP on a second host. The split-brain
    /// check ignores them.
    provoked: Vec<(IpAddr, Span)>,
    groups: Vec<Group>,
    /// The file that lists all groups; `None` if each group has its own file.
    shared_file: Option<SharedFile>,
    /// An index into `probes`. It selects the group that methods about a single group refer to.
    selected_probe: usize,
    elects: bool,
    locks: bool,
    store: Store,
    servers: usize,
    client: Namespace,
    _switches: layout::Switches,
    _directory: tempfile::TempDir,
}

/// A client that probes the VIP of one group.
#[derive(Debug)]
struct GroupClient {
    /// The group's index, counted from 0.
    group: usize,
    probe: Probe,
}

impl Cluster {
    /// Returns the hosts, in order.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns a host by its name.
    pub fn host(&self, name: &str) -> Result<&Host, Error> {
        self.hosts
            .iter()
            .find(|host| host.name() == name)
            .ok_or_else(|| Error::NoHost(name.to_owned()))
    }

    /// Returns all hosts except one.
    pub fn others(&self, name: &str) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(move |host| host.name() != name)
    }

    /// Returns all groups.
    pub fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// Selects the group that single-group methods such as `vip` and `key` refer to.
    ///
    /// Only groups with a probing client can be selected, and `number` is taken modulo their count.
    /// The first group is selected by default.
    pub fn select_group(&mut self, number: usize) {
        self.selected_probe = number % self.probes.len();
    }

    /// Returns the selected group, which methods about a single group refer to.
    pub fn group(&self) -> &Group {
        &self.groups[self.probes[self.selected_probe].group]
    }

    /// Returns the VIP of [the selected group](Self::group).
    pub fn vip(&self) -> IpAddr {
        self.group().address()
    }

    /// Returns the trigger key of [the selected group](Self::group).
    pub fn key(&self) -> &str {
        self.group().key()
    }

    /// Returns whether the cluster's daemons use sessions and locks.
    pub fn elects(&self) -> bool {
        self.elects
    }

    /// Returns the store that the cluster runs on.
    pub fn store(&self) -> Store {
        self.store
    }

    /// Returns the client's namespace.
    pub fn client(&self) -> &Namespace {
        &self.client
    }

    /// Returns the observer that records which host has which IP address.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the client that probes the VIP of [the selected group](Self::group).
    pub fn probe(&self) -> &Probe {
        &self.probes[self.selected_probe].probe
    }

    /// Returns every probing client (at most ten), together with the VIP that it probes.
    pub fn probes(&self) -> impl Iterator<Item = (IpAddr, &Probe)> {
        let address = |asked: &GroupClient| self.groups[asked.group].address();
        self.probes
            .iter()
            .map(move |asked| (address(asked), &asked.probe))
    }

    /// Waits until the store is fully healthy, so that the next injected fault is the only fault.
    ///
    /// Every server must be a healthy Raft voter under one leader. On Consul, every host must also
    /// be alive, and no check may be critical.
    pub fn wait_for_store(&self, limit: Duration) -> Result<(), Timeout> {
        let names: Vec<&str> = self.hosts.iter().map(Host::name).collect();
        let with_store = match self.store {
            Store::Consul => &self.hosts[..],
            Store::Etcd => &self.hosts[..self.servers],
        };
        until(&format!("{} to be whole", self.store.name()), limit, || {
            with_store
                .iter()
                .try_for_each(|host| host.store_client().check_healthy(&names, self.servers))
        })
    }

    /// Waits for the first probe reply after the time `fault` from a host other than `old`.
    pub fn wait_for_successor(
        &self,
        fault: Instant,
        old: &str,
        limit: Duration,
    ) -> Result<Answer, Timeout> {
        let mut from = self
            .probe()
            .history()
            .read(|all| all.partition_point(|one| one.at < fault));
        self.probe().history().wait(
            &format!("a host other than {old} to answer"),
            limit,
            |answers| {
                let found = measure::successor(&answers[from..], fault, old).cloned();
                from = answers.len();
                found
            },
        )
    }

    /// Waits until each probing client has received a reply after `from`.
    pub fn wait_for_answers(&self, from: Instant, limit: Duration) -> Result<(), Timeout> {
        for (address, probe) in self.probes() {
            let what = format!("a host to answer for {address}");
            probe.history().wait(&what, limit, |answers| {
                answers.last().filter(|last| last.at > from).map(drop)
            })?;
        }
        Ok(())
    }

    /// Waits until `host` no longer has the VIP.
    pub fn wait_for_removal(&self, host: &str, limit: Duration) -> Result<(), Timeout> {
        let vip = self.vip();
        self.addresses
            .history()
            .wait(&format!("{host} to lose {vip}"), limit, |events| {
                let holders = observer::holders(events, vip);
                (!holders.iter().any(|holder| **holder == *host)).then_some(())
            })
    }

    /// Returns whether any VIP was removed from a host within `window`, however briefly.
    pub fn has_lost_an_address(&self, window: Range<Instant>) -> Result<bool, Error> {
        Ok(self.removals(window)? > 0)
    }

    /// Returns how often a VIP was removed from a host within `window`.
    pub fn removals(&self, window: Range<Instant>) -> Result<usize, Error> {
        Ok(self.removal_events(window)?.len())
    }

    /// Returns each removal of a VIP from a host within `window`.
    pub fn removal_events(&self, window: Range<Instant>) -> Result<Vec<AddressEvent>, Error> {
        let ours: HashSet<IpAddr> = self.groups.iter().map(Group::address).collect();
        let mut events = self.addresses.events()?;
        events.retain(|event| {
            event.change == Change::Gone
                && window.contains(&event.at)
                && ours.contains(&event.address)
        });
        Ok(events)
    }

    /// Returns the longest time within `window` for which any probing client got no reply.
    pub fn outage(&self, window: Range<Instant>) -> Duration {
        let outage = |(_, probe): (_, &Probe)| measure::longest(&probe.silences(window.clone()));
        self.probes().map(outage).max().unwrap_or_default()
    }

    /// Returns how long, within `window`, a client got no reply although the leader was healthy.
    ///
    /// `hurt` returns the periods in which a host could not be expected to serve a VIP, and
    /// `excused` lists periods to ignore. With several clients, the result is the maximum.
    pub fn unavailable(
        &self,
        window: Range<Instant>,
        hurt: impl Fn(IpAddr) -> Vec<Span>,
        excused: &[Span],
    ) -> Duration {
        let unavailable = |(vip, probe): (_, &Probe)| {
            measure::unavailable(&probe.silences(window.clone()), &hurt(vip), excused)
        };
        self.probes().map(unavailable).max().unwrap_or_default()
    }

    /// Restores the hosts' own addresses in the client network. Returns a description of each
    /// address that was not as configured.
    pub fn repair_addresses(&mut self) -> Result<Vec<String>, Error> {
        let mut found = Vec::new();
        for host in &mut self.hosts {
            let name = host.name().to_owned();
            // An address that was added again may now be a secondary one, which needs another
            // repair.
            for _ in 0..3 {
                let damage = host.cables()[0].repair()?;
                found.extend(damage.map(|damage| format!("{name}'s own address {damage}")));
            }
        }
        Ok(found)
    }

    /// Returns the last lines of every daemon's and companion's log, for an error message.
    pub fn logs(&self) -> String {
        let log = |host: &Host| {
            let (daemon, companion) = (host.log().tail(40), host.companion().log().tail(20));
            format!("--- {}\n{daemon}{companion}", host.name())
        };
        self.hosts.iter().map(log).collect()
    }
}
