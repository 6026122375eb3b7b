//! Driver: decides which Patroni members to skip when choosing the replica that gets a VIP.
//!
//! The VIP goes to the first replica in name order. A member is skipped if its daemon declines the
//! VIP.
//!
//! A member whose daemon is unreachable may still have the VIP. We would notice that by pinging the
//! VIP, but only if the member's firewall lets pings through. So such a member is skipped only if
//! its host answers pings, or if its Patroni has become unreachable too.
//!
//! If the replica with the VIP disappears, the next one waits for 8 s, and then takes over unless
//! the VIP answers a ping.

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
    /// The Patroni members that could hold the VIP unnoticed, because we cannot reach their daemon
    /// and their firewall may drop pings.
    ///
    /// The set starts empty. `refresh` runs periodically, and first fills it while this host is
    /// still waiting to take the VIP.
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

    /// Returns a future that updates `hidden`: the members that may be running but do not answer
    /// pings. If such a member had the VIP, pinging the VIP would not reveal that.
    ///
    /// Only members whose daemon is unreachable are checked. Their name must also sort before this
    /// host's, because the VIP goes to the first replica in name order. Returns `None` if there is
    /// no member to check.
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
