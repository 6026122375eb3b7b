//! Applier: runs the `doctor` checks for a host in election mode (as opposed to Patroni mode).

use std::io;
use std::time::SystemTime;

use tokio::runtime::Runtime;

use super::common::Examination;
use super::{group, store};
use crate::daemon::checks;
use crate::daemon::checks::certificates::Reach;
use crate::daemon::store::AdminClient;
use crate::doctor::report::{Findings, Subject};
use crate::doctor::{configuration, gather, health, host, machine, verdict};
use crate::operate;
use crate::private_etcd::{self, Diagnosis};
use crate::status::verdict::Verdict;

pub(in crate::doctor) fn run(
    examination: &Examination,
    runtime: Runtime,
    client: &AdminClient,
    host_name: &str,
) -> io::Result<Findings> {
    let config = &examination.config;
    let is_private = config.wording().is_private;
    let problems = operate::start_machine_check(config).map(Diagnosis::finish);
    let mut problems = problems.unwrap_or_default();
    let facts = runtime.block_on(gather::gather(
        config,
        examination.host.clone(),
        client,
        host_name,
    ));
    let common = runtime.block_on(examination.common_facts(facts.has_timed_out));
    let short_timeout = facts
        .has_timed_out
        .then_some(gather::timeout::NO_LEADER_TIMEOUT);
    let reads = || facts.groups.iter().map(|group| &group.read);
    for view in reads().flat_map(|read| &read.view) {
        problems.retain(|problem| view.verdict.agrees_with(problem, view.daemon.is_some()));
    }
    let reports = Vec::from_iter(reads().flat_map(|read| &read.daemon));
    let daemon = reports.first().copied();

    let mut findings = Findings::of(None);
    let (mistakes, rejected) = (examination.mistakes.as_ref(), examination.rejected.as_ref());
    configuration::evaluate(config, mistakes, rejected, daemon, &mut findings);
    // A host whose own link is down cannot tell whether the store's servers are running. The verdict
    // reports the link instead.
    let is_unread = reads().any(|read| read.view.is_none());
    if !(is_unread && daemon.is_some_and(|daemon| daemon.dead_link().is_some())) {
        store::evaluate(config, &facts, daemon, &mut findings);
    }
    // Check for expiring certificates here only if no daemon runs, since a daemon reports them
    // itself.
    if daemon.is_none() {
        let timeout = short_timeout.unwrap_or(checks::TIMEOUT);
        let checked = runtime.block_on(Reach::of(config).check(timeout));
        for certificate in checked.certificates {
            if let Some(reason) = certificate.expiry_warning(config.wording(), SystemTime::now()) {
                verdict::add(&reason, config.store, &mut findings);
            }
        }
    }
    runtime.shutdown_background();

    // Look for a VIP on this host that vip-elector did not add. If `init` set up this site's etcd,
    // an operator may have added the VIP on purpose during an outage. The `status` command can
    // recognise that case, so we reuse its checks below.
    let addresses = facts.groups.iter().flat_map(|group| &group.addresses);
    let mut copies = addresses.flatten().flat_map(|address| &address.vip_copies);
    let may_be_manual = is_private && copies.any(|copy| copy.ours == Some(false));
    // Run the checks of the `status` command in two cases: a VIP may have been added manually, or
    // we failed to read a group from the store.
    //
    // Our first read had a short timeout, so it may have failed only because the store was electing
    // a Raft leader. This second attempt waits longer. But if the store has not responded at all,
    // keep the short timeout.
    let retried = (is_unread || may_be_manual).then(|| examination.verdicts(short_timeout));

    examination.evaluate_local(&common, &reports, &mut findings)?;
    let unchecked = Vec::from_iter(
        config
            .groups
            .iter()
            .filter(|group| config.lacks_health_check(group)),
    );
    if !unchecked.is_empty() && unchecked.len() == config.groups.len() {
        health::warn_of_missing_check(config.wording(), &mut findings);
    } else {
        for group in unchecked {
            let mut of_group = Findings::of(Some(group.name()));
            health::warn_of_missing_check(config.wording(), &mut of_group);
            findings.append(of_group);
        }
    }
    host::evaluate(&facts.host, &mut findings);
    if config.address_options.is_witness {
        findings.remove(&[Subject::Health, Subject::Maintenance, Subject::Rivals]);
        findings.ok(
            Subject::Witness,
            "this host is a witness, so it needs no health check and no interface for the VIP",
        );
    }

    let unknown_verdict = Verdict::unknown(
        "cannot determine whether a failover would work",
        "run `vip-elector status`",
    );
    for one in &facts.groups {
        let view = one.read.view.as_ref().filter(|_| !may_be_manual);
        let verdict = view.map(|view| &view.verdict);
        let verdict = verdict.or_else(|| retried.as_ref()?.get(one.group.name()));
        let mut verdict =
            machine::without_explained(verdict.unwrap_or(&unknown_verdict), &problems);
        examination.omit_known_mistakes(one.read.daemon.as_ref(), &mut verdict);
        group::evaluate(one, &verdict, &facts.election, config.store, &mut findings);
    }
    if is_private {
        problems.extend(private_etcd::skipped_binary());
    }
    // Drop a warning about an unused config file if the running daemon reports the same warning,
    // prefixed with the host name.
    for stray in config.directory_warnings.iter().map(ToString::to_string) {
        if findings.has(|finding| finding.what != stray && finding.what.ends_with(&stray)) {
            findings.retain(|finding| finding.what != stray);
        }
    }
    Ok(machine::evaluate(&problems, findings))
}
