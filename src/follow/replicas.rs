//! Driver: decides which members to skip when a replica VIP goes to the first replica by name.
//!
//! A member is skipped if its daemon declines the VIP. If its daemon is unreachable, only the ping
//! probe prevents split brain. So that member is skipped only if the probe would reach it, or if
//! its Patroni is unreachable too.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use vip_base::lock::lock;
use vip_core::election::time::Timestamp;

use super::cluster::{Cluster, Member};
use super::network::Network;
use super::peers::Peers;
use super::source::Source;

#[derive(Default)]
pub(super) struct Replicas {
    /// Members whose daemon is unreachable, and that may hold the VIP behind a firewall that blocks
    /// probes. They are identified during the initial wait before taking the VIP.
    hidden: Arc<Mutex<BTreeSet<String>>>,
}

impl Replicas {
    pub(super) fn passed_over(
        &self,
        now: Timestamp,
        cluster: &Cluster,
        peers: &Peers,
        network: &Network,
    ) -> Vec<String> {
        let hidden = lock(&self.hidden);
        let is_gone = |name: &String| {
            network.may_probe() && !peers.is_reachable(now, name) && !hidden.contains(name)
        };
        let names = earlier(cluster).map(|(name, _)| name);
        names
            .filter(|name| peers.declines(now, name) || is_gone(name))
            .cloned()
            .collect()
    }

    /// Returns a future that updates `hidden` for the members that sort before this host and whose
    /// daemon is unreachable. Returns `None` if there are none.
    pub(super) fn refresh(
        &self,
        now: Timestamp,
        (source, cluster): (&Arc<Source>, &Arc<Cluster>),
        peers: &Peers,
        network: &Arc<Network>,
    ) -> Option<impl Future<Output = Vec<()>> + use<>> {
        let silent = earlier(cluster)
            .filter(|(name, _)| network.may_probe() && !peers.is_reachable(now, name));
        let requests = Vec::from_iter(silent.map(|(name, member)| {
            let (was_seen, name, member) = (peers.was_seen(name), name.clone(), member.clone());
            let (source, cluster) = (Arc::clone(source), Arc::clone(cluster));
            let (network, hidden) = (Arc::clone(network), Arc::clone(&self.hidden));
            async move {
                let is_hidden = !network.reaches(&member).await
                    && (!was_seen
                        || source
                            .query_member(&cluster, (&name, &member), "/leader")
                            .await
                            .is_ok());
                match is_hidden {
                    true => lock(&hidden).insert(name),
                    false => lock(&hidden).remove(&name),
                };
            }
        }));
        (!requests.is_empty()).then(|| join_all(requests))
    }
}

fn earlier(cluster: &Cluster) -> impl Iterator<Item = (&String, &Member)> {
    cluster
        .others()
        .filter(|(name, _)| Some(*name) < cluster.name.as_ref())
}
