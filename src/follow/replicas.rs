//! Driver: decides when an address for replicas is not left to a member with an earlier name.
//!
//! A member is passed over if its follower declines. If its follower is silent, only the ping keeps the two hosts apart, so it is
//! passed over only if a ping would find it, or if it has vanished altogether.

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
    /// The silent members that may have the address behind a firewall. That is found out within the first wait.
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
        let is_gone =
            |name: &String| network.may_ask() && !peers.hears(now, name) && !hidden.contains(name);
        let names = earlier(cluster).map(|(name, _)| name);
        names
            .filter(|name| peers.declines(now, name) || is_gone(name))
            .cloned()
            .collect()
    }

    /// Returns a future that checks the earlier members whose followers are silent, if there are any.
    pub(super) fn look(
        &self,
        now: Timestamp,
        (source, cluster): (&Arc<Source>, &Arc<Cluster>),
        peers: &Peers,
        network: &Arc<Network>,
    ) -> Option<impl Future<Output = Vec<()>> + use<>> {
        let silent =
            earlier(cluster).filter(|(name, _)| network.may_ask() && !peers.hears(now, name));
        let looks = Vec::from_iter(silent.map(|(name, member)| {
            let (was_heard, name, member) = (peers.has_heard(name), name.clone(), member.clone());
            let (source, cluster) = (Arc::clone(source), Arc::clone(cluster));
            let (network, hidden) = (Arc::clone(network), Arc::clone(&self.hidden));
            async move {
                let is_hidden = !network.reaches(&member).await
                    && (!was_heard
                        || source
                            .ask_member(&cluster, (&name, &member), "/leader")
                            .await
                            .is_ok());
                match is_hidden {
                    true => lock(&hidden).insert(name),
                    false => lock(&hidden).remove(&name),
                };
            }
        }));
        (!looks.is_empty()).then(|| join_all(looks))
    }
}

fn earlier(cluster: &Cluster) -> impl Iterator<Item = (&String, &Member)> {
    cluster
        .others()
        .filter(|(name, _)| Some(*name) < cluster.name.as_ref())
}
