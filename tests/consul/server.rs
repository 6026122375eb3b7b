//! Implements `Server` for a Consul agent, so that the test suite shared by all stores can run
//! against it.

use vip_store::admin::Admin;
use vip_store::consul::{Client, ConsulConnection};

use crate::access;
use crate::agent::Agent;
use crate::store::Server;

impl Server for Agent {
    type Connection = ConsulConnection;

    fn start() -> Self {
        Self::server()
    }

    fn connect(&self) -> ConsulConnection {
        ConsulConnection::new(Client::new(&access(&[self.url()])).unwrap())
    }

    fn admin(&self) -> impl Admin {
        self.connect().client().clone()
    }

    fn put(&self, key: &str, value: &str) {
        assert_eq!(
            self.request("PUT", &format!("kv/{key}"), value).trim(),
            "true"
        );
    }

    fn delete(&self, key: &str) {
        self.request("DELETE", &format!("kv/{key}"), "");
    }

    fn sessions(&self) -> usize {
        self.get("session/list").as_array().map_or(0, Vec::len)
    }
}
