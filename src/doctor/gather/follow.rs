//! Applier: collects the facts about a host in Patroni mode, without changing anything.

use std::time::Instant;

use vip_core::follow::Seen;
use vip_netlink::Tables;

use super::address;
use crate::config::Config;
use crate::doctor::address::Leadership;
use crate::doctor::follow::{FollowerFacts, FollowerVipFacts};
use crate::doctor::host;
use crate::follow::Source;
use crate::operate::ask_daemon;
use crate::runtime::RuntimeDirectory;
use crate::vip::takeover;

pub(in crate::doctor) async fn gather(
    config: &Config,
    host: host::HostFacts,
    source: &Source,
) -> FollowerFacts {
    let network = address::open(config);
    let directories = RuntimeDirectory::all(RuntimeDirectory::variable().as_deref());
    let cluster = source.cluster().await;
    let sent_at = Instant::now();
    let seen = source.read(&cluster).await;
    let took = sent_at.elapsed();
    let (mut daemon, mut addresses) = (None, Vec::new());
    for (group, (_, process)) in config.groups.iter().zip(&host.daemons) {
        daemon = ask_daemon(&directories, group.name());
        let is_here = matches!(seen, Ok(Seen::Own { .. })) && daemon.is_some();
        let leadership = Leadership {
            leader: match &seen {
                Ok(Seen::Other(name)) => name.clone().or(cluster.leader.clone()),
                Ok(_) | Err(_) => is_here.then(|| cluster.name.clone().unwrap_or_default()),
            },
            is_here,
            ..Leadership::default()
        };
        for vip in &group.vips {
            let named = cluster.named_addresses();
            let find = |tables: &Tables| takeover::find(tables, vip, &named);
            let found = match &network {
                Ok(network) => network.netlink.read_fresh(find).await.ok(),
                Err(_) => None,
            };
            addresses.push(match found {
                Some(Ok(Some(_))) => FollowerVipFacts::TakenOver(vip.clone()),
                Some(Err(why)) => FollowerVipFacts::Guarded(why),
                Some(Ok(None)) | None => {
                    let facts = address::gather(&network, group, vip, process, &leadership);
                    FollowerVipFacts::Usual(facts.await.map(Box::new))
                }
            });
        }
    }
    FollowerFacts {
        store: config.store,
        follow: source.settings().clone(),
        seen,
        took,
        cluster,
        daemon,
        host,
        addresses,
    }
}
