//! Applier: faults of the store itself. A host's server is its Consul agent, or its etcd member.

use nix::sys::signal::Signal;

use super::STOP_LIMIT;
use crate::cluster::{Cluster, Error, StoreClient};

impl Cluster {
    /// Stops the host's store server with SIGTERM, and waits for it to exit. A server that hangs is
    /// killed, as a supervisor would do. The server remains a cluster member.
    pub fn stop_store(&mut self, host: &str) -> Result<(), Error> {
        let server = self.host(host)?.store();
        server
            .stop(Signal::SIGTERM, STOP_LIMIT)
            .or_else(|_| server.stop(Signal::SIGKILL, STOP_LIMIT))
            .map(drop)
    }

    /// Kills the host's server.
    pub fn kill_store(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?
            .store()
            .stop(Signal::SIGKILL, STOP_LIMIT)
            .map(drop)
    }

    /// Makes the Consul agent leave the cluster, and waits for its end.
    pub fn make_consul_leave(&mut self, host: &str) -> Result<(), Error> {
        let host = self.host(host)?;
        // Leaving takes longer than the request's timeout, so ignore the result and wait for the
        // process to exit.
        let _ = host.agent().put("/v1/agent/leave", "");
        host.store().wait(STOP_LIMIT).map(drop)
    }

    /// Starts the host's server, after a stop or a kill.
    pub fn start_store(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.store().start()
    }

    /// Makes etcd reject writes, as it does when its database is full.
    pub fn fill_store(&mut self) -> Result<(), Error> {
        self.try_each_server(StoreClient::fill)
    }

    /// Sends a signal to every server.
    pub fn signal_every_store(&mut self, signal: Signal) -> Result<(), Error> {
        self.hosts()
            .iter()
            .try_for_each(|host| host.store().signal(signal))
    }

    /// Kills every server at once.
    pub fn kill_every_store(&mut self) -> Result<(), Error> {
        self.signal_every_store(Signal::SIGKILL)?;
        for host in self.hosts() {
            host.store().wait(STOP_LIMIT)?;
        }
        Ok(())
    }

    /// Starts every server that does not run.
    pub fn start_every_store(&mut self) -> Result<(), Error> {
        self.hosts()
            .iter()
            .try_for_each(|host| host.store().start())
    }

    /// Returns the host of the store's raft leader, as reported by any server that answers.
    pub fn raft_leader(&self) -> Result<String, Error> {
        self.try_each_server(StoreClient::raft_leader)
            .and_then(|address| {
                let leads = |host: &&crate::cluster::Host| host.store_address() == address;
                let host = self.hosts().iter().find(leads);
                host.map(|host| host.name().to_owned())
                    .ok_or_else(|| Error::NoHost(address.to_string()))
            })
    }
}
