//! Applier: drops the UDP heartbeats that the daemons send directly to each other.

use crate::cluster::{Cluster, Error};

/// The UDP ports of heartbeats. The second is used by a Patroni-mode daemon that manages a VIP for
/// replicas.
const PORTS: &str = "8547-8548";
/// The priority of the routing rules that drop packets. They apply before the main routing table,
/// and no other rule has this priority.
const PRIORITY: &str = "8547";

impl Cluster {
    /// Drops all heartbeats from one host to another.
    pub fn cut_heartbeats(&mut self, from: &str, to: &str) -> Result<(), Error> {
        let to = self.host(to)?.address().to_string();
        self.drop_heartbeats(from, &["to", &to])
    }

    /// Drops all heartbeats that a host sends.
    pub fn cut_all_heartbeats(&mut self, from: &str) -> Result<(), Error> {
        self.drop_heartbeats(from, &[])
    }

    /// Stops dropping heartbeats on all hosts.
    pub fn heal_heartbeats(&mut self) -> Result<(), Error> {
        let ours = ["priority", PRIORITY];
        let command = |verb| [&["rule", verb], &ours[..]].concat();
        for host in self.hosts() {
            let namespace = host.namespace();
            while !namespace.ip(&command("show"))?.trim().is_empty() {
                namespace.ip(&command("delete"))?;
            }
        }
        Ok(())
    }

    fn drop_heartbeats(&self, from: &str, which: &[&str]) -> Result<(), Error> {
        let all = ["ipproto", "udp", "dport", PORTS];
        let rule = [
            &["rule", "add", "priority", PRIORITY],
            which,
            &all,
            &["blackhole"],
        ]
        .concat();
        self.host(from)?.namespace().ip(&rule)?;
        Ok(())
    }
}
