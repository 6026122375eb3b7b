//! Applier: several hosts on a switch, each with a server of the store, a health endpoint and the
//! daemon; a client; and the observers.

mod agent;
mod cable;
mod census;
mod clients;
mod etcd;
mod faults;
mod group;
mod health;
mod host;
mod layout;
mod order;
mod patroni;
pub mod pki;
mod place;
mod program;
mod promise;
mod proxy;
mod pulse;
mod setup;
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
pub use faults::Fault;
pub use group::Group;
pub use health::LOCAL_URL;
pub use host::Host;
pub use order::COMMAND_LOG;
pub use patroni::PATRONI_TTL;
pub use program::Program;
pub use proxy::{Proxy, Trouble};
pub(crate) use setup::AGENT_PORT;
pub use setup::{CHECK_ID, Setup, VIP};
pub use store::{Store, StoreClient};
pub(crate) use trial::AGAIN;
pub use unit::Unit;

use self::order::OperatorCommand;
use crate::netns::{self, Namespace};
use crate::observer::measure::{self, Span};
use crate::observer::{self, Addresses, Answer, Change, Probe, RollCall};
use crate::time::{Timeout, until};

/// How long a cluster may take to recover completely. A server that comes back is not a voter for
/// 10 s, and gossip may need half a minute to find every node. A node that rejoins while Consul is
/// still removing it loses registrations, which its agent writes again within two minutes.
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
    /// Something did not happen in time.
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
        /// The last lines of its log on every host.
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
    /// More than one host has answered for an address.
    #[error("two hosts answered for {address} for {time:?}; it was on{tenures}")]
    TwoHolders {
        /// The virtual IP.
        address: IpAddr,
        /// For how long, in all.
        time: Duration,
        /// A line for each time that a host had it.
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

/// A whole cluster. Everything in it ends when it is dropped.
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
    /// Since when a host has an address from the test itself.
    provoked: Vec<(IpAddr, Span)>,
    groups: Vec<Group>,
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

/// A client of one group.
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

    /// Selects the group that methods about a single group refer to. Only groups with a client can
    /// be selected, and `number` is taken modulo how many these are. At the start, the first one is
    /// selected.
    pub fn select_group(&mut self, number: usize) {
        self.selected_probe = number % self.probes.len();
    }

    /// Returns the selected group, which methods about a single group refer to.
    pub fn group(&self) -> &Group {
        &self.groups[self.probes[self.selected_probe].group]
    }

    /// Returns the virtual IP of [the selected group](Self::group).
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

    /// Returns the observer of addresses.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the client that asks the virtual IP of [the selected group](Self::group) which host
    /// has it.
    pub fn probe(&self) -> &Probe {
        &self.probes[self.selected_probe].probe
    }

    /// Returns every client that asks a virtual IP which host has it, with that address: ten at
    /// most.
    pub fn probes(&self) -> impl Iterator<Item = (IpAddr, &Probe)> {
        let address = |asked: &GroupClient| self.groups[asked.group].address();
        self.probes
            .iter()
            .map(move |asked| (address(asked), &asked.probe))
    }

    /// Waits until the store is whole: every server is a healthy voter under one leader, and in
    /// Consul every host is alive, and no check is critical. A fault that is injected earlier would
    /// be a second fault at the same time.
    pub fn wait_for_store(&self, limit: Duration) -> Result<(), Timeout> {
        let names: Vec<&str> = self.hosts.iter().map(Host::name).collect();
        let with_store = match self.store {
            Store::Consul => &self.hosts[..],
            Store::Etcd => &self.hosts[..self.servers],
        };
        until(&format!("{} to be whole", self.store.name()), limit, || {
            with_store
                .iter()
                .try_for_each(|host| host.store_client().is_whole(&names, self.servers))
        })
    }

    /// Waits for the first answer after `fault` from a host other than `old`.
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
            &format!("another host than {old} to answer"),
            limit,
            |answers| {
                let found = measure::successor(&answers[from..], fault, old).cloned();
                from = answers.len();
                found
            },
        )
    }

    /// Waits until each client has received an answer after `from`.
    pub fn wait_for_answers(&self, from: Instant, limit: Duration) -> Result<(), Timeout> {
        for (address, probe) in self.probes() {
            let what = format!("anybody to answer for {address}");
            probe.history().wait(&what, limit, |answers| {
                answers.last().filter(|last| last.at > from).map(drop)
            })?;
        }
        Ok(())
    }

    /// Waits until a host no longer has the virtual IP.
    pub fn wait_for_removal(&self, host: &str, limit: Duration) -> Result<(), Timeout> {
        let vip = self.vip();
        self.addresses
            .history()
            .wait(&format!("{host} to lose {vip}"), limit, |events| {
                let holders = observer::holders(events, vip);
                (!holders.iter().any(|holder| **holder == *host)).then_some(())
            })
    }

    /// Returns whether any virtual IP was removed from a host within `window`, however briefly.
    pub fn has_lost_an_address(&self, window: Range<Instant>) -> Result<bool, Error> {
        Ok(self.removals(window)? > 0)
    }

    /// Returns how often a virtual IP was removed from a host within `window`.
    pub fn removals(&self, window: Range<Instant>) -> Result<usize, Error> {
        let ours: HashSet<IpAddr> = self.groups.iter().map(Group::address).collect();
        let events = self.addresses.events()?;
        let removals = events.iter().filter(|event| {
            event.change == Change::Gone
                && window.contains(&event.at)
                && ours.contains(&event.address)
        });
        Ok(removals.count())
    }

    /// Returns the longest time, within `window`, during which one of the clients got no answer.
    pub fn outage(&self, window: Range<Instant>) -> Duration {
        let outage = |(_, probe): (_, &Probe)| measure::longest(&probe.silences(window.clone()));
        self.probes().map(outage).max().unwrap_or_default()
    }

    /// Returns for how long, within `window`, a client got no answer although the leader was
    /// healthy. A host is not healthy during its spans in `hurt`, and its spans in `excused` are
    /// left out. Of many clients, the one with the longest time counts.
    pub fn unavailable(&self, window: Range<Instant>, hurt: &[Span], excused: &[Span]) -> Duration {
        let unavailable = |(_, probe): (_, &Probe)| {
            measure::unavailable(&probe.silences(window.clone()), hurt, excused)
        };
        self.probes().map(unavailable).max().unwrap_or_default()
    }

    /// Restores the hosts' own addresses in the client network. Returns a description of each
    /// address that was not as configured.
    pub fn mend_addresses(&mut self) -> Result<Vec<String>, Error> {
        let mut found = Vec::new();
        for host in &mut self.hosts {
            let name = host.name().to_owned();
            // An address that was added again may now be a secondary one, which needs another
            // repair.
            for _ in 0..3 {
                let damage = host.cables()[0].mend()?;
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
