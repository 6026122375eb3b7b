//! Applier: faults of a host's Consul health check, and changes to its agent's configuration.

use std::{fs, io};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cluster::setup::{failed, merge};
use crate::cluster::{CHECK_ID, Cluster, Error};

impl Cluster {
    /// Deregisters the check from the host's agent. A reload of the agent brings it back.
    pub fn deregister_check(&mut self, host: &str) -> Result<(), Error> {
        let path = format!("/v1/agent/check/deregister/{CHECK_ID}");
        self.host(host)?.agent().put(&path, "").map(drop)
    }

    /// Sets Consul's `discard_check_output` on the host's agent, and reloads the agent.
    pub fn discard_check_output(&mut self, host: &str, discards: bool) -> Result<(), Error> {
        self.configure_consul(host, json!({ "discard_check_output": discards }))?;
        self.reload_consul(host)
    }

    /// Merges `change` into the configuration of the host's agent, for its next start or reload.
    pub fn configure_consul(&mut self, host: &str, change: Value) -> Result<(), Error> {
        let file = self.host(host)?.directory().join("consul.json");
        let rewrite = || -> io::Result<()> {
            let mut configuration = serde_json::from_slice(&fs::read(&file)?)?;
            merge(&mut configuration, change);
            fs::write(&file, configuration.to_string())
        };
        rewrite().map_err(|cause| failed("change consul's configuration on", host, cause))
    }

    /// Makes the host's agent reload its configuration, and does not wait for that.
    pub fn reload_consul(&mut self, host: &str) -> Result<(), Error> {
        self.host(host)?.store().signal(Signal::SIGHUP)
    }
}
