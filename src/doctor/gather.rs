//! Applier: collects the facts. It changes nothing on this host, on its network or in the store,
//! except that the kernel's neighbour table may get a new entry.

mod address;
mod agent;
mod consul;
mod election;
mod etcd;
pub(super) mod fence;
pub(super) mod follow;
pub(super) mod health;
pub(super) mod host;
pub(super) mod open_store;
pub(super) mod service;
mod speed;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;
use vip_store::any::Any;

use crate::config::Config;
use crate::daemon::store::AdminClient;
use crate::doctor::election::Vouching;
use crate::doctor::{self, DaemonProcess};
use crate::operate::Inspector;
use crate::peers::own;
use crate::runtime::RuntimeDirectory;
use crate::status::GroupReport;

/// How long to wait before looking again at a leader for which nobody vouches. One that has just begun
/// to lead has no voters yet, and a host that was lost is still listed.
const SETTLED: Duration = Duration::from_secs(5);

/// How many groups are examined at once. Checking whether a machine has the address of a leaderless group takes
/// more than a second, and an entry in the kernel's neighbour table.
const GROUPS_AT_ONCE: usize = 64;

/// How many of them ask the store at the same time.
const READS_AT_ONCE: usize = 16;

/// What is known about a virtual IP, or why nothing could be found out.
type Address = Result<doctor::address::Facts, String>;

/// All facts that the doctor collects.
pub(super) struct Facts {
    pub(super) store: Any<OfConsul, doctor::etcd::Facts>,
    /// How long the store needs to prove a lock, if it has a leader and lets this host read.
    pub(super) proof_took: Option<Duration>,
    pub(super) host: doctor::host::Facts,
    /// The facts about each group, with those about its virtual IPs if this host manages them.
    pub(super) groups: Vec<(doctor::election::Facts, Vec<Address>)>,
    /// Who owns the trigger key of each group.
    pub(super) owners: Vec<doctor::owner::Facts>,
}

/// The facts that only Consul has.
pub(super) struct OfConsul {
    pub(super) consul: doctor::consul::Facts,
    /// The IDs of the checks that are scripts, if a check warns.
    pub(super) scripts: BTreeSet<String>,
    /// `None` where no Consul agent is found on this host.
    pub(super) agent: Option<doctor::agent::Facts>,
    pub(super) goes_without_token: bool,
}

/// Collects all facts.
pub(super) async fn look(config: &Config, store: &AdminClient, host_name: &str) -> Facts {
    let host = host::look(config);
    let network = &address::open(config);
    let own = address::addresses(network).await;
    let runs = |(_, daemon): &(String, DaemonProcess)| matches!(daemon, Ok(Some(_)) | Err(_));
    let has_credentials = match store {
        Any::Consul(_) => config.access.token.is_some(),
        Any::Etcd(_) => config.access.http_auth.is_some() || config.access.tls.identity.is_some(),
    };
    let lacks_token = !has_credentials && host.daemons.iter().any(runs);
    let (mut of_store, patience) = gather_store(config, store, own.as_deref(), lacks_token).await;
    let has_leader = match &of_store {
        Any::Consul(facts) => consul::has_leader(&facts.consul.endpoints),
        Any::Etcd(facts) => etcd::has_leader(&facts.endpoints),
    };
    let proof_took = match config.groups.first() {
        Some(group) if has_leader => speed::look(store, &group.trigger_key, patience).await,
        Some(_) | None => None,
    };
    let vouching = match (config.vouches(), own::machine()) {
        (true, Some(_)) => Vouching::On,
        (true, None) => Vouching::NoMachineId,
        (false, _) if config.manage_vip => Vouching::Off,
        (false, _) => Vouching::NotNeeded,
    };
    let reader = &election::Reader {
        inspector: Inspector {
            client: store.clone(),
            directories: RuntimeDirectory::all(RuntimeDirectory::variable().as_deref()),
        },
        patience,
        has_nodes: matches!(store, Any::Consul(_)),
        host_name,
        lacks_daemons_token: lacks_token,
        vouching,
    };
    let mut elections = reader.look(&config.groups).await;
    if elections
        .iter()
        .any(|facts| facts.unheard_leader().is_some())
    {
        sleep(SETTLED).await;
        elections = reader.look(&config.groups).await;
    }
    if let Any::Consul(facts) = &mut of_store {
        for (group, election) in config.groups.iter().zip(&elections) {
            if let Some((id, daemon)) = group
                .session
                .check_id
                .as_ref()
                .zip(election.daemon.as_ref())
            {
                facts.consul.learn_of_check(id, daemon);
            }
        }
    }
    let looks = config.groups.iter().zip(&host.daemons).zip(elections);
    let looks = looks.map(|((group, (_, daemon)), facts)| async move {
        // A host that has the lock may have the address, even if its daemon is silent.
        let leader = facts.leader().or(facts.holder());
        let leader = leader.map(|leader| {
            let is_twin = facts.daemon.as_ref().is_some_and(GroupReport::is_idle_twin);
            let here = leader == group.trigger_value && !is_twin;
            (leader, here)
        });
        let lost_leader = facts.lost_leader();
        let mut addresses = Vec::new();
        for vip in group
            .vips
            .iter()
            .filter(|_| !config.address_options.is_witness)
        {
            addresses.push(
                address::look(
                    network,
                    group,
                    vip,
                    daemon.clone(),
                    leader.clone(),
                    lost_leader.clone(),
                    facts.lock.is_ok(),
                )
                .await,
            );
        }
        (facts, addresses)
    });
    let groups: Vec<_> = stream::iter(looks).buffered(GROUPS_AT_ONCE).collect().await;
    let owners = groups.iter().map(|(facts, _)| reader.owner(facts));
    let owners = stream::iter(owners).buffered(READS_AT_ONCE).collect().await;
    Facts {
        owners,
        store: of_store,
        proof_took,
        host,
        groups,
    }
}

/// Collects the facts about the store itself. Also returns the timeout for further requests.
async fn gather_store(
    config: &Config,
    store: &AdminClient,
    own: Option<&[IpAddr]>,
    lacks_token: bool,
) -> (Any<OfConsul, doctor::etcd::Facts>, Duration) {
    match store {
        Any::Consul(client) => {
            let consul = consul::shared(config, client, own, lacks_token).await;
            let patience = consul::patience(&consul.endpoints);
            let facts = OfConsul {
                scripts: consul::scripts(&consul, client).await,
                consul,
                agent: agent::look(),
                goes_without_token: client.goes_without_token(),
            };
            (Any::Consul(facts), patience)
        }
        Any::Etcd(client) => {
            let facts = etcd::look(config, client).await;
            let patience = etcd::patience(&facts.endpoints);
            (Any::Etcd(facts), patience)
        }
    }
}
