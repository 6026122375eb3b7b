//! Applier: one virtual host and its programs.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::cable::{Cable, Network};
use super::health::{self, Endpoint};
use super::place::HostEnvironment;
use super::setup::{AGENT_PORT, PROXY_PORT, failed};
use super::unit::Unit;
use super::{Agent, Error, Group, Program, Proxy, Store, StoreClient};
use crate::netns::{Namespace, Port};
use crate::observer::{Greeter, Responder};
use crate::process::Log;
use crate::time::until;

/// A virtual host.
#[derive(Debug)]
pub struct Host {
    store: Unit,
    daemon: Unit,
    companion: Unit,
    proxy: Proxy,
    health: Endpoint,
    local_health: Endpoint,
    _responder: Responder,
    greeter: Option<Greeter>,
    cables: Vec<Cable>,
    place: Arc<HostEnvironment>,
}

impl Host {
    pub(super) fn new(
        place: HostEnvironment,
        cables: Vec<Cable>,
        [store, daemon, companion]: [Option<Program>; 3],
    ) -> Result<Self, Error> {
        let namespace = place.namespace();
        let endpoint = |port, also: Option<&Endpoint>| {
            let started = Endpoint::start(namespace, port, also)?;
            started.map_err(|cause| failed("start the health endpoint of", namespace.name(), cause))
        };
        let health = endpoint(health::PORT, None)?;
        let (unchecked, proxy) = match place.store() {
            Store::Consul => (None, Proxy::start(namespace, PROXY_PORT, AGENT_PORT)?),
            Store::Etcd => (
                Some(&health),
                Proxy::of_streams(namespace, PROXY_PORT, place.endpoints())?,
            ),
        };
        let local_health = endpoint(health::LOCAL_PORT, unchecked)?;
        let responder = Responder::start(namespace)?;
        let greeter = Some(Greeter::start(namespace)?);
        let place = Arc::new(place);
        Ok(Self {
            store: Unit::new(place.store().name(), store, &place),
            daemon: Unit::new("the daemon", daemon, &place),
            companion: Unit::new("the companion", companion, &place),
            proxy,
            health,
            local_health,
            _responder: responder,
            greeter,
            cables,
            place,
        })
    }

    /// Returns the host's name, which is also its name in the store.
    pub fn name(&self) -> &str {
        self.namespace().name()
    }

    /// Returns the host's own address in the client network, which also receives heartbeats.
    pub fn address(&self) -> Ipv4Addr {
        self.cables[0].address()
    }

    /// Returns the address of the host's Consul agent or etcd member.
    pub fn store_address(&self) -> Ipv4Addr {
        self.cables[self.cables.len() - 1].address()
    }

    /// Returns the host's namespace.
    pub fn namespace(&self) -> &Namespace {
        self.place.namespace()
    }

    /// Returns the directory with the host's config files and logs. Its subdirectory `run` is the
    /// host's runtime directory.
    pub fn directory(&self) -> &Path {
        self.place.directory()
    }

    /// Returns a client for the host's Consul agent.
    pub fn agent(&self) -> Agent {
        Agent::new(self.namespace().clone())
    }

    /// Returns a client for the host's Consul agent or etcd member.
    pub fn store_client(&self) -> StoreClient {
        StoreClient::new(self.place.store(), self.namespace().clone())
    }

    /// Returns the proxy between the daemon and the store, which is used if [`Program::proxied`]
    /// was set.
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// Returns the daemon's output over all runs.
    pub fn log(&self) -> &Log {
        self.daemon.log()
    }

    /// Returns the daemon.
    pub fn daemon(&self) -> &Unit {
        &self.daemon
    }

    /// Returns the Consul agent, or the etcd member.
    pub fn store(&self) -> &Unit {
        &self.store
    }

    /// Returns the program that runs alongside the daemon: vip-manager or Patroni.
    pub fn companion(&self) -> &Unit {
        &self.companion
    }

    /// Returns a command that will run on this host.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        self.place.command(program)
    }

    pub(super) fn start_daemon(&self) -> Result<(), Error> {
        self.companion.start()?;
        self.daemon.start()
    }

    pub(super) fn set_healthy(&self, healthy: bool) {
        self.health.set(healthy);
    }

    /// Waits until Consul runs its check, and delays the answer until the result is dropped.
    pub fn delay_check(&self, limit: Duration) -> Option<impl Sized + use<>> {
        self.health.intercept(limit)
    }

    pub(super) fn set_locally_healthy(&self, healthy: bool) {
        self.local_health.set(healthy);
    }

    pub(super) fn set_group_healthy(&self, group: &Group, healthy: bool) {
        self.local_health.set_group(group.name(), healthy);
    }

    /// Returns the host's cables: the one into the client network, and the one into the store's
    /// network if that is a separate one.
    pub(super) fn cables(&mut self) -> &mut [Cable] {
        &mut self.cables
    }

    /// Returns the port of the client network that the host is connected to.
    pub(super) fn port(&self) -> &Port {
        self.cables[0].port()
    }

    /// Returns the host's cable into one of two networks.
    ///
    /// # Errors
    /// Returns [`Error::Impossible`] if there is only one network.
    pub(super) fn cable(&mut self, network: Network) -> Result<&mut Cable, Error> {
        match (&mut self.cables[..], network) {
            ([clients, _], Network::Clients) => Ok(clients),
            ([_, store], Network::Store) => Ok(store),
            _ => Err(Error::Impossible("the hosts have one network".to_owned())),
        }
    }

    /// Kills every process on this host, including those that the lab did not start.
    pub(super) fn kill_everything(&self) -> Result<(), Error> {
        // Dropping the lab's own processes reaps them. Process 1 reaps the others.
        for unit in [&self.daemon, &self.companion, &self.store] {
            unit.kill_without_restart();
        }
        let inode = self.namespace().inode()?;
        until(
            "every process of a host to end",
            Duration::from_secs(10),
            || {
                let left = processes_in(inode);
                for process in &left {
                    let _ = kill(*process, Signal::SIGKILL);
                }
                if left.is_empty() {
                    Ok(())
                } else {
                    Err(format!("{} are left", left.len()))
                }
            },
        )?;
        Ok(())
    }

    /// Resets the host's TCP connections with clients. If the host has no carrier, the clients do
    /// not notice.
    pub(super) fn lose_clients(&mut self) -> Result<(), Error> {
        // The old greeter must release the port before the new one can bind it.
        self.greeter = None;
        self.greeter = Some(Greeter::start(self.namespace())?);
        Ok(())
    }

    /// Resets what a host keeps in memory: its addresses and the runtime directory.
    pub(super) fn forget(&self) -> Result<(), Error> {
        for cable in &self.cables {
            cable.flush()?;
            cable.configure()?;
        }
        self.place.clear()
    }

    /// Gives the host its carrier back, and starts its programs.
    pub(super) fn boot(&self) -> Result<(), Error> {
        for cable in &self.cables {
            cable.give_carrier()?;
        }
        self.store.start()?;
        self.start_daemon()
    }

    pub(super) fn place(&self) -> &HostEnvironment {
        &self.place
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Patroni starts PostgreSQL outside its own process group.
        if !self.companion.log().is_empty() {
            let _ = self.kill_everything();
        }
    }
}

/// Returns the processes whose network namespace has this inode number.
fn processes_in(inode: u64) -> Vec<Pid> {
    use std::os::unix::fs::MetadataExt;
    let Ok(entries) = std::fs::read_dir("/proc") else {
        return Vec::new();
    };
    let numbers = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let inside = |number: &i32| {
        std::fs::metadata(format!("/proc/{number}/ns/net")).is_ok_and(|data| data.ino() == inode)
    };
    numbers.filter(inside).map(Pid::from_raw).collect()
}
