//! Applier: changes that an operator might make in the store.
//!
//! Changes to keys go through any server that responds. Changes to a host go through that host's
//! Consul agent.

use crate::cluster::{Cluster, Error, StoreClient};

impl Cluster {
    /// Deletes the trigger key.
    pub fn delete_key(&mut self) -> Result<(), Error> {
        self.try_each_server(|store| store.delete(self.key()))
    }

    /// Deletes all keys of the lock. On etcd, these are the trigger key and its `/lock` and
    /// `/holder` keys.
    pub fn delete_lock(&mut self) -> Result<(), Error> {
        self.try_each_server(|store| store.delete_lock(self.key()))
    }

    /// Deletes a host's candidate entry.
    pub fn delete_candidate(&mut self, host: &str) -> Result<(), Error> {
        let key = format!("{}/candidates/{host}", self.key());
        self.try_each_server(|store| store.delete(&key))
    }

    /// Asks the leader to hand over to `successor`, as an operator does: with a key below the
    /// trigger key.
    pub fn switch_over(&mut self, successor: &str) -> Result<(), Error> {
        let key = format!("{}/switchover", self.key());
        self.try_each_server(|store| store.write(&key, successor))
    }

    /// Overwrites the trigger key with a value that names no host, as an operator might by mistake.
    pub fn overwrite_key(&mut self) -> Result<(), Error> {
        self.try_each_server(|store| store.write(self.key(), "vandal"))
    }

    /// Destroys the session that holds the lock, if one does. On etcd, revokes its lease.
    pub fn destroy_session(&mut self) -> Result<(), Error> {
        self.try_each_server(|store| {
            let holder = store.key(self.key())?.and_then(|key| key.session);
            holder.map_or(Ok(()), |session| store.destroy(&session))
        })
    }

    /// Puts the host's node into maintenance.
    pub fn begin_maintenance(&mut self, host: &str) -> Result<(), Error> {
        let agent = self.host(host)?.agent();
        let path = "/v1/agent/maintenance?enable=true&reason=lab";
        agent.put(path, "").map(drop)
    }

    /// Ends the maintenance of the host's node.
    pub fn end_maintenance(&mut self, host: &str) -> Result<(), Error> {
        let agent = self.host(host)?.agent();
        agent
            .put("/v1/agent/maintenance?enable=false", "")
            .map(drop)
    }

    /// Deregisters the service of the daemon's liveness check from the host's agent, if it is
    /// registered.
    pub fn forget_service(&mut self, host: &str) -> Result<(), Error> {
        let agent = self.host(host)?.agent();
        agent.liveness_service()?.map_or(Ok(()), |id| {
            let path = format!("/v1/agent/service/deregister/{id}");
            agent.put(&path, "").map(drop)
        })
    }

    /// Tries a request on each host's server in turn. Returns the first success, or the last error.
    pub(super) fn try_each_server<T>(
        &self,
        question: impl Fn(&StoreClient) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut answer = Err(Error::NoHost("that could be asked".to_owned()));
        for host in self.hosts() {
            answer = question(&host.store_client());
            if answer.is_ok() {
                break;
            }
        }
        answer
    }
}
