//! Driver: builds the `status` view of a group in Patroni mode, from Patroni's leader and the local
//! daemon's report.

use nix::unistd::geteuid;
use vip_core::election::call::Failure;
use vip_core::follow::Seen;

use crate::config::Group;
use crate::daemon::checks;
use crate::follow::{Cluster, NOT_IN_V3, Source};
use crate::operate::group::view::{GroupView, HostRole, HostView, Lock};
use crate::operate::group::{last_move, local_only};
use crate::operate::local;
use crate::operate::text::sentence;
use crate::peers::own::has_address;
use crate::runtime::RuntimeDirectory;
use crate::status::verdict::{Patroni, VerdictFacts, evaluate};
use crate::status::{GroupReport, Role};

/// Queries Patroni, the store and the local daemon, and returns the group's view.
pub(crate) async fn read_view(
    source: &Source,
    group: &Group,
    directories: &[RuntimeDirectory],
) -> GroupView {
    let reads = async {
        let cluster = source.cluster().await;
        let (seen, patroni) = tokio::join!(source.read(&cluster), source.check_members(&cluster));
        (cluster, seen, patroni)
    };
    let ((cluster, seen, patroni), servers) = tokio::join!(reads, checks::servers(source.store()));
    let daemon = local::report(directories, group.name());
    let mut view = view(group, &cluster, &seen, daemon);
    let has_address = view.addresses.iter().copied().any(has_address);
    let patroni = Patroni {
        has_address,
        ..patroni
    }
    .with_choice(seen.as_ref().ok());
    if patroni.is_for_replicas {
        // Determine which replica has the VIP. Prefer the local daemon's report that this host has
        // it. Patroni's member list gives only a guess: the first eligible replica, which is not
        // always the one that took the VIP.
        let holder = view
            .daemon
            .as_ref()
            .filter(|daemon| daemon.role == Role::Leader)
            .map(|daemon| daemon.value.as_str());
        let holder = holder
            .or(patroni.replica(seen.as_ref().ok()))
            .map(str::to_owned);
        view.leader = holder.or(view.leader.filter(|_| seen != Ok(Seen::Other(None))));
        view.remarks.push(
            "this VIP is for replicas; it goes to the first matching Patroni member, in order of name"
                .to_owned(),
        );
    }
    view.verdict = evaluate(&VerdictFacts {
        leader: view.leader.as_deref(),
        store_error: seen.as_ref().err().map(|failure| failure.message.as_str()),
        patroni: Some(&patroni),
        servers: Some(&servers.map_err(|failure| failure.message)),
        ..VerdictFacts::of(view.daemon.as_ref())
    });
    let reasons = view.verdict.reasons.iter();
    view.faults = reasons.map(ToString::to_string).collect();
    view.remarks.extend_from_slice(&view.faults);
    view
}

fn view(
    group: &Group,
    cluster: &Cluster,
    seen: &Result<Seen, Failure>,
    daemon: Option<GroupReport>,
) -> GroupView {
    let mut view = local_only::view(group.name(), "", daemon);
    let daemon = view.daemon.as_ref();
    (view.lock, view.leader) = match seen {
        Ok(Seen::Own { .. }) => (
            Lock::Held,
            cluster
                .name
                .clone()
                .or(daemon.map(|daemon| daemon.value.clone())),
        ),
        Ok(Seen::Other(leader)) => (Lock::Held, leader.clone().or(cluster.leader.clone())),
        Ok(Seen::Vacant | Seen::Unlocked { .. }) => (Lock::Missing, None),
        Err(_) => (Lock::Unknown, view.leader.clone()),
    };
    let mut names: Vec<_> = cluster.members.keys().chain(&cluster.name).collect();
    // Use the daemon's host list only as a fallback, because it also contains departed hosts whose
    // state is unknown.
    if cluster.members.is_empty() {
        names.extend(daemon.iter().flat_map(|daemon| &daemon.hosts));
    }
    names.sort();
    names.dedup();
    let hosts = names.into_iter().map(|name| {
        let (here, leads) = (
            Some(name) == cluster.name.as_ref(),
            Some(name) == view.leader.as_ref(),
        );
        let (fit, health) = match daemon {
            None if here && geteuid().is_root() => (false, "not running"),
            None if here => (false, "unknown (run with sudo)"),
            None => (false, "unknown"),
            Some(report) if here && report.role == Role::Leader => match report.unrouted {
                Some(_) => (false, "waiting for Hetzner to route the VIP"),
                None => (true, "has the VIP"),
            },
            Some(report) if here && (leads || !report.candidate) => {
                (false, report.why.as_deref().unwrap_or_default())
            }
            Some(_) if here => (true, "running"),
            Some(report) if report.silent_hosts.contains(name) => (
                false,
                "no response; start vip-elector there, and open the UDP port of peer-listen",
            ),
            Some(_) => (true, "responding"),
        };
        let role = match leads {
            true => HostRole::Leader,
            false => HostRole::Standby,
        };
        HostView {
            here,
            ..HostView::new(name, role, fit, sentence(health))
        }
    });
    let relies_on_peers = daemon.is_some_and(|daemon| daemon.on_voters_since.is_some());
    let remarks = [
        relies_on_peers.then(|| "this host keeps the VIP without the store, because its Patroni is the leader and the other members agree or have promised to wait".to_owned()),
        cluster.is_elsewhere().then(|| format!("Patroni has a leader, but its keys are not in the store: {NOT_IN_V3}")),
        cluster.other_name().map(|name| format!("this host's Patroni member is named {name}; set trigger-value to that name")),
    ];
    GroupView {
        addresses: [group.addresses(), group.unmanaged.clone()].concat(),
        last_move: last_move::of(
            daemon.and_then(|daemon| daemon.moves.last().cloned()),
            view.leader.as_deref(),
        ),
        hosts: hosts.collect(),
        remarks: remarks.into_iter().flatten().collect(),
        unseen: Vec::from_iter(seen.as_ref().err().map(|failure| failure.message.clone())),
        ..view
    }
}
