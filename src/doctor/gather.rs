//! Applier: collects the facts for `doctor`. It changes nothing on this host, on the network or in
//! the store, except that the kernel's neighbour table may gain an entry.

mod address;
mod agent;
mod consul;
mod etcd;
pub(super) mod fence;
pub(super) mod follow;
pub(super) mod health;
pub(super) mod host;
mod locks;
pub(super) mod open_store;
pub(super) mod service;
mod sockets;
mod speed;
pub(super) mod timeout;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;
use vip_store::admin::{Admin, Ownership};
use vip_store::any::Any;

use crate::config::{Config, Group};
use crate::daemon::store::AdminClient;
use crate::doctor::election::{self, Vouching};
use crate::doctor::{self, owner};
use crate::operate::{Examined, Inspector};
use crate::peers::own;
use crate::runtime::RuntimeDirectory;
use crate::wording;

/// How long to wait before re-reading a group in which no peer answers the leader's heartbeats.
/// Reading again avoids a false warning, because that state is normal just after an election, or
/// while a dead host is still listed.
const REREAD_DELAY: Duration = Duration::from_secs(5);

/// How many groups are examined concurrently. Probing the VIP of a leaderless group takes over a
/// second, and uses an entry in the kernel's neighbour table.
const GROUPS_AT_ONCE: usize = 64;

/// How many requests to the store are in flight at once.
const READS_AT_ONCE: usize = 16;

/// The facts gathered about a host in election mode.
pub(super) struct ElectorFacts {
    pub(super) store: Any<doctor::consul::ConsulFacts, doctor::etcd::EtcdFacts>,
    /// Whether no endpoint of the store has responded within the full timeout.
    pub(super) has_timed_out: bool,
    /// How long the store took to confirm lock ownership; `None` if it has no Raft leader or
    /// refused the request.
    pub(super) confirmation_latency: Option<Duration>,
    pub(super) host: doctor::host::HostFacts,
    pub(super) election: election::ElectionFacts,
    pub(super) groups: Vec<GroupFacts>,
}

/// The facts gathered about one group in election mode.
pub(super) struct GroupFacts {
    pub(super) group: Arc<Group>,
    /// The group's state as read from the store and the local daemon, with the view that `status`
    /// shows.
    pub(super) read: Examined,
    pub(super) owner: owner::OwnerFacts,
    /// The facts about each of the group's VIPs, or the error from querying the kernel.
    pub(super) addresses: Vec<Result<doctor::address::VipFacts, String>>,
}

/// Collects the facts about a host in election mode.
pub(super) async fn gather(
    config: &Config,
    host: doctor::host::HostFacts,
    store: &AdminClient,
    host_name: &str,
) -> ElectorFacts {
    let network = &address::open(config);
    let has_credentials = match store {
        Any::Consul(_) => config.access.token.is_some(),
        Any::Etcd(_) => config.access.http_auth.is_some() || config.access.tls.identity.is_some(),
    };
    let lacks_daemons_token = !has_credentials && host.daemon_may_run();
    let (has_leader, mut of_store) = match store {
        Any::Consul(client) => {
            let own = address::addresses(network).await;
            let facts = consul::gather(config, client, own.as_deref(), lacks_daemons_token).await;
            (
                doctor::consul::has_leader(&facts.endpoints),
                Any::Consul(facts),
            )
        }
        Any::Etcd(client) => {
            let facts = etcd::gather(config, client).await;
            (doctor::etcd::has_leader(&facts.endpoints), Any::Etcd(facts))
        }
    };
    let has_expired = |took| timeout::has_expired(took, timeout::TIMEOUT);
    let has_timed_out = !has_leader
        && match &of_store {
            Any::Consul(facts) => facts
                .endpoints
                .iter()
                .all(|endpoint| has_expired(endpoint.took)),
            Any::Etcd(facts) => facts
                .endpoints
                .iter()
                .all(|endpoint| has_expired(endpoint.took)),
        };
    let timeout = timeout::of_requests(has_leader);
    let confirmation_latency = match config.groups.first() {
        Some(group) if has_leader => speed::gather(store, &group.trigger_key, timeout).await,
        Some(_) | None => None,
    };
    let vouching = match (config.vouches(), own::machine()) {
        (true, Some(_)) => Vouching::On,
        (true, None) => Vouching::NoMachineId,
        (false, _) if config.manage_vip => Vouching::Off,
        (false, _) => Vouching::NotNeeded,
    };
    let inspector = Inspector {
        client: store.clone(),
        directories: RuntimeDirectory::all(RuntimeDirectory::variable().as_deref()),
    };
    let (mut reads, mut sessions) = inspector.examine(&config.groups, timeout).await;
    if vouching == Vouching::On && reads.iter().any(election::are_heartbeats_unanswered) {
        sleep(REREAD_DELAY).await;
        (reads, sessions) = inspector.examine(&config.groups, timeout).await;
    }
    let mut groups = owners(config, store, reads, timeout).await;
    for GroupFacts { group, read, .. } in &groups {
        if let (Any::Consul(facts), Some(id), Some(daemon)) =
            (&mut of_store, &group.session.check_id, &read.daemon)
        {
            facts.infer_check_from_daemon(id, daemon);
        }
    }
    let each = groups.iter_mut().zip(&host.daemons);
    let each = stream::iter(each.filter(|(facts, _)| !facts.group.is_witness));
    each.for_each_concurrent(GROUPS_AT_ONCE, |(facts, (_, daemon))| async move {
        let group = &facts.group;
        let leadership = election::leadership(group.name(), &group.trigger_value, &facts.read);
        for vip in &group.vips {
            let address = address::gather(network, group, vip, daemon, &leadership);
            facts.addresses.push(address.await);
        }
    })
    .await;
    ElectorFacts {
        election: election::ElectionFacts {
            store: config.wording(),
            endpoints: wording::endpoints(),
            host_name: host_name.to_owned(),
            node: store.own_node(timeout).await,
            sessions,
            lacks_daemons_token,
            vouching,
        },
        store: of_store,
        has_timed_out,
        confirmation_latency,
        host,
        groups,
    }
}

/// Checks for each group whether another program owns the store key that names the leader. Returns
/// the data collected for each group, with `addresses` still empty.
async fn owners(
    config: &Config,
    store: &AdminClient,
    reads: Vec<Examined>,
    timeout: Duration,
) -> Vec<GroupFacts> {
    let groups = stream::iter(config.groups.iter().zip(reads));
    let groups = groups.map(|(group, read)| async move {
        GroupFacts {
            group: Arc::clone(group),
            owner: match &read.key {
                Ok(key) => store.ownership(group.name(), &key.lock, timeout).await,
                // An unreadable key is reported separately.
                Err(_) => Ok(Ownership::Ours),
            },
            read,
            addresses: Vec::new(),
        }
    });
    groups.buffered(READS_AT_ONCE).collect().await
}
