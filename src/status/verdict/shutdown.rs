//! Pure: checks whether the store keeps its quorum if a host is switched off, which often follows a
//! drain.

use vip_core::election::candidate::GroupRead;
use vip_store::servers::StoreHealth;
use vip_store::text::shell_word;

use super::facts::{HostReport, server_on};
use super::servers::{Running, ServerFaults};
use crate::wording::Wording;

/// Checks that the store keeps its quorum while `host` is powered off. On success, returns the
/// other hosts that must stay up meanwhile, because they run a store server.
///
/// `others` lists the hosts to consider, as `(name, is_drained)`. A drained host counts as off,
/// because it may be switched off at any moment.
///
/// # Errors
///
/// Returns a warning if the store would lose its quorum, or if that cannot be determined.
pub(crate) fn relies_on<'a>(
    store: &Wording,
    health: &Result<StoreHealth, String>,
    daemon: Option<&HostReport>,
    entries: &GroupRead,
    host: &str,
    others: &[(&'a str, bool)],
) -> Result<Vec<&'a str>, String> {
    let title = store.title;
    let unknown = |why: &str| {
        format!("cannot tell whether {title} keeps its quorum if {host} is powered off: {why}")
    };
    let health = health.as_ref().map_err(|why| unknown(why))?;
    let servers = &health.servers;
    if servers.voters.is_empty() {
        return Err(unknown("no servers are listed"));
    }
    let server_of = |host: &str| {
        // Find the Consul or etcd server that runs on this host, using the server name in the
        // host's status report. A daemon with more than 100 groups writes no reports to the store.
        // So if the host is this machine, fall back on the report that we got directly from the
        // local daemon.
        let entry = entries.candidates.iter().find(|entry| entry.value == host);
        let local = daemon
            .filter(|report| entry.is_some_and(|entry| entry.session.as_str() == report.session));
        let stored = HostReport::stored(entries, host);
        server_on(servers, host, stored.as_ref().or(local), Some(entries))
    };
    let Some(own) = server_of(host) else {
        return Ok(Vec::new());
    };
    let (mut lost, mut drained, mut staying) = (vec![own], Vec::new(), Vec::new());
    for &(other, is_drained) in others {
        match server_of(other) {
            Some(server) if is_drained => {
                lost.push(server);
                drained.push(other);
            }
            Some(_) => staying.push(other),
            None => {}
        }
    }
    let live = entries.candidates.iter().chain(&entries.witnesses);
    // Skip hosts that are no longer registered as candidates or witnesses, such as drained hosts.
    // Their status reports are stale.
    let reports = Vec::from_iter(live.clone().filter_map(|entry| {
        HostReport::stored(entries, &entry.value)
            .filter(|report| report.session == entry.session.as_str())
    }));
    let probed = reports
        .iter()
        .chain(daemon)
        .filter_map(HostReport::probed_links);
    let faults = ServerFaults::of(
        health,
        daemon.and_then(|report| report.server_faults.as_ref()),
    )
    .with_links(health, &probed.collect());
    if faults.keeps_quorum_without(servers, &lost, false) {
        return Ok(staying);
    }
    if faults.keeps_quorum_without(servers, &lost, true) {
        return Err(unknown(store.show_servers));
    }
    let drained = drained
        .first()
        .filter(|_| faults.keeps_quorum_without(servers, &[own], true));
    let with_session = live.filter_map(|entry| server_of(&entry.value));
    let running = Running {
        own: daemon.and_then(|report| report.server.as_deref()),
        new: Vec::new(),
        with_session: with_session.map(|server| server.name.as_str()).collect(),
    };
    let remedy = match (
        drained,
        faults.explain(store, health.raft_leader.as_ref(), &running),
    ) {
        (Some(other), _) => format!(
            "{other} is also drained and may be powered off, so first run `vip-elector resume {}`",
            shell_word(other)
        ),
        (None, Some((fault, remedy))) => format!("{title} {fault}; {remedy}"),
        (None, None) => format!("{title} needs three servers, each on its own machine"),
    };
    Err(format!(
        "do not power off {host}: {title} would lose its quorum, so no host could take over or \
         keep the VIP for long; {remedy}"
    ))
}
