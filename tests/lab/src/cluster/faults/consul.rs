//! Applier: faults of Consul itself.

use nix::sys::signal::Signal;

use super::STOP_LIMIT;
use crate::cluster::{Cluster, Error};

impl Cluster {
    /// Stops the Consul agent with SIGTERM, and waits for its end. An agent that hangs is killed,
    /// as a supervisor would do. It does not leave the cluster.
    pub fn stop_consul(&mut self, host: &str) -> Result<(), Error> {
        let consul = self.host(host)?.consul();
        consul
            .stop(Signal::SIGTERM, STOP_LIMIT)
            .or_else(|_| consul.stop(Signal::SIGKILL, STOP_LIMIT))
            .map(drop)
    }

    /// Kills the Consul agent.
    pub fn kill_consul(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?
            .consul()
            .stop(Signal::SIGKILL, STOP_LIMIT)
            .map(drop)
    }

    /// Makes the Consul agent leave the cluster, and waits for its end.
    pub fn make_consul_leave(&mut self, host: &str) -> Result<(), Error> {
        let host = self.host(host)?;
        // Leaving takes longer than the timeout of this request. Only the end of the process
        // counts.
        let _ = host.agent().put("/v1/agent/leave", "");
        host.consul().wait(STOP_LIMIT).map(drop)
    }

    /// Starts the Consul agent, after a stop or a kill.
    pub fn start_consul(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.consul().start()
    }

    /// Sends a signal to every Consul agent.
    pub fn signal_every_consul(&mut self, signal: Signal) -> Result<(), Error> {
        self.hosts()
            .iter()
            .try_for_each(|host| host.consul().signal(signal))
    }

    /// Kills every Consul agent at once.
    pub fn kill_every_consul(&mut self) -> Result<(), Error> {
        self.signal_every_consul(Signal::SIGKILL)?;
        for host in self.hosts() {
            host.consul().wait(STOP_LIMIT)?;
        }
        Ok(())
    }

    /// Starts every Consul agent that does not run.
    pub fn start_every_consul(&mut self) -> Result<(), Error> {
        self.hosts()
            .iter()
            .try_for_each(|host| host.consul().start())
    }

    /// Returns the host of Consul's raft leader, as reported by any agent that answers.
    pub fn raft_leader(&self) -> Result<String, Error> {
        self.ask(|agent| agent.raft_leader()).and_then(|address| {
            let leads = |host: &&crate::cluster::Host| host.consul_address() == address;
            let host = self.hosts().iter().find(leads);
            host.map(|host| host.name().to_owned())
                .ok_or_else(|| Error::NoHost(address.to_string()))
        })
    }
}
