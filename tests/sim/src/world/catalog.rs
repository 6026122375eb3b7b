//! Pure: how Consul's catalog learns of nodes and their checks: by gossip, and from each agent.

use std::time::Duration;

use super::{Event, World};
use crate::fault::Symptom;
use crate::raft::SERVERS;
use crate::replica::{Command, Replica};
use crate::request::{self, CHECK, LIVE, SERF};
use crate::store::{self, Health};

impl World<'_> {
    fn is_alive(&self, node: usize) -> bool {
        self.nodes[node].down == 0
            && self.nodes[node].frozen == 0
            && self.cluster.leader.is_some_and(|leader| {
                self.network.joined(node, leader)
                    || (0..SERVERS).any(|by| {
                        self.serves(by)
                            && self.network.joined(node, by)
                            && self.network.joined(by, leader)
                    })
            })
    }

    /// If a node's state differs from what Consul's catalog shows, schedules an update by gossip.
    pub(super) fn gossip_about(&mut self, node: usize) {
        let alive = self.is_alive(node);
        if self.nodes[node].alive == Some(alive) || self.nodes[node].gossiping || self.is_etcd() {
            return;
        }
        let pause = if alive {
            self.millis(100, 2_000)
        } else {
            self.millis(3_000, 10_000)
        };
        self.nodes[node].gossiping = true;
        self.nodes[node].gossip += 1;
        let number = self.nodes[node].gossip;
        self.after(pause, Event::Gossip { node, number });
    }

    pub(super) fn gossip(&mut self, node: usize, number: u64) {
        if self.nodes[node].gossip != number {
            return;
        }
        self.nodes[node].gossiping = false;
        let alive = self.is_alive(node);
        if self.nodes[node].alive == Some(alive) {
            return;
        }
        match self.cluster.leader.filter(|leader| self.quorum(*leader)) {
            Some(leader) => {
                self.nodes[node].alive = Some(alive);
                let health = if alive {
                    Health::Passing
                } else {
                    self.tally.saw("nodes found dead by gossip");
                    Health::Critical
                };
                self.propose(leader, set_check(node, SERF, health), None);
            }
            None => self.gossip_about(node),
        }
    }

    /// Reports the checks of a node's agent to the catalog, or tries again later if there is no
    /// raft leader within reach.
    pub(super) fn anti_entropy(&mut self, node: usize) {
        if self.nodes[node].down > 0 || self.is_etcd() {
            return;
        }
        let leader = self.cluster.leader.filter(|leader| {
            self.quorum(*leader)
                && self.nodes[node].frozen == 0
                && self.network.joined(node, *leader)
        });
        match leader {
            Some(leader) => {
                let command = match self.hosts[node].check.symptom(self.now) {
                    // Sessions treat a check in the warning state as passing.
                    None | Some(Symptom::Warning | Symptom::LeftInCatalog) => {
                        set_check(node, CHECK, Health::Passing)
                    }
                    Some(Symptom::Loud | Symptom::Silent) => {
                        set_check(node, CHECK, Health::Critical)
                    }
                    Some(Symptom::Deregistered) => deregister_check(node, CHECK),
                };
                self.propose(leader, command, None);
                self.sync_service(leader, node);
            }
            None => self.after(Duration::from_secs(1), Event::AntiEntropy { node }),
        }
    }

    /// Returns the state of a node's check, if a server has that check.
    pub(super) fn check_at(&self, server: usize, node: usize, check: &str) -> Option<Health> {
        match &self.cluster.servers[server].store {
            Replica::Consul(store) => store.check(&request::node(node), check),
            Replica::Etcd(_) => None,
        }
    }

    fn sync_service(&mut self, leader: usize, node: usize) {
        let known = self.check_at(leader, node, LIVE).is_some();
        let told = self.nodes[node].service.is_some();
        let was_told = std::mem::replace(&mut self.nodes[node].known_lock_delay, told);
        match self.nodes[node].service {
            Some(service) => {
                let health = if service.critical {
                    Health::Critical
                } else {
                    Health::Passing
                };
                self.propose(leader, set_check(node, LIVE, health), None);
            }
            None if known || was_told => self.propose(leader, deregister_check(node, LIVE), None),
            None => {}
        }
    }
}

pub(super) fn set_check(host: usize, check: &str, health: Health) -> Command {
    Command::Consul(store::Command::SetCheck {
        node: request::node(host),
        check: check.to_owned(),
        health,
    })
}

fn deregister_check(host: usize, check: &str) -> Command {
    Command::Consul(store::Command::DeregisterCheck {
        node: request::node(host),
        check: check.to_owned(),
    })
}
