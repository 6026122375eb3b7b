//! Applier: examines a host that takes part in elections.

use std::io;

use tokio::runtime::Runtime;

use super::subject::Examination;
use super::{group, host};
use crate::daemon::certificates::Reach;
use crate::daemon::checks;
use crate::daemon::store::AdminClient;
use crate::doctor::report::{Finding, Report};
use crate::doctor::{gather, machine};
use crate::operate;
use crate::private_etcd::{self, Look};
use crate::status::verdict::Verdict;

pub(in crate::doctor) fn run(
    examination: &Examination<'_>,
    runtime: Runtime,
    client: &AdminClient,
    host_name: &str,
) -> io::Result<Report> {
    let config = examination.config;
    let is_private = config.wording().is_private;
    let mut troubles = operate::look_at_machine(config)
        .map(Look::finish)
        .unwrap_or_default();
    let facts = runtime.block_on(gather::look(config, client, host_name));
    for view in facts.groups.iter().flat_map(|(group, _)| &group.view) {
        troubles.retain(|trouble| view.verdict.agrees_with(trouble, view.daemon.is_some()));
    }
    // A daemon says itself how long its certificates last.
    let has_daemon = facts.groups.iter().any(|(group, _)| group.daemon.is_some());
    let certificates = match has_daemon {
        true => Vec::new(),
        false => {
            runtime
                .block_on(Reach::of(config).check(checks::TIMEOUT))
                .certificates
        }
    };
    runtime.shutdown_background();
    // Before the health checks, for which capabilities are given up.
    let missing_units = gather::health::missing_units(config);
    let next_etcd = is_private.then(private_etcd::next_version).flatten();
    let service = gather::service::look(config, &facts.host);
    // A store without a leader got little time above. It counts as silent only after as long as `status` waits.
    let is_unread = facts.groups.iter().any(|(group, _)| group.view.is_none());
    // Only `status` knows an address that was added by hand.
    let mut copies = facts
        .groups
        .iter()
        .flat_map(|(_, addresses)| addresses)
        .flatten()
        .flat_map(|address| &address.vip_copies);
    let may_be_hand_made = is_private && copies.any(|copy| copy.ours == Some(false));
    let retried = (is_unread || may_be_hand_made).then(|| examination.verdicts());
    let of_host = host::Facts {
        certificates,
        missing_units,
        next_etcd,
        service,
        health: examination.try_health(&facts.host)?,
    };
    let mut findings = host::judge(examination, &facts, &of_host);
    let unjudged = Verdict::unknown("the group was not judged", "see vip-elector status");
    for ((election, addresses), owner) in facts.groups.iter().zip(&facts.owners) {
        let view = election.view.as_ref().filter(|_| !may_be_hand_made);
        let verdict = view.map(|view| &view.verdict);
        let verdict = verdict.or_else(|| retried.as_ref()?.get(&election.key));
        let of_group = group::Facts {
            election,
            addresses,
            owner,
            verdict: machine::rest_of(verdict.unwrap_or(&unjudged), &troubles),
            store: config.store,
        };
        group::judge(&of_group, &mut findings);
    }
    if is_private {
        troubles.extend(private_etcd::passed_over_program());
    }
    // The verdict of a running daemon has the same note.
    for stray in config.strays.iter().map(ToString::to_string) {
        let is_noted = |it: &Finding| it.what != stray && it.what.ends_with(&stray);
        if findings.iter().any(is_noted) {
            findings.retain(|it| it.what != stray);
        }
    }
    Ok(Report {
        version: env!("CARGO_PKG_VERSION"),
        groups: facts.groups.len(),
        addresses: facts.groups.iter().map(|(_, all)| all.len()).sum(),
        findings: machine::judge(&troubles, findings),
    })
}
