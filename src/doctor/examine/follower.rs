//! Applier: examines a host that follows Patroni.

use std::io;

use tokio::runtime::Runtime;

use super::subject::Examination;
use crate::doctor::report::{Findings, Report};
use crate::doctor::{
    configuration, fence, follow, gather, health, host, open_store, service, verdict,
};
use crate::follow::Source;

pub(in crate::doctor) fn run(
    examination: &Examination<'_>,
    runtime: Runtime,
    source: &Source,
) -> io::Result<Report> {
    let config = examination.config;
    let facts = runtime.block_on(gather::follow::look(config, source));
    runtime.shutdown_background();
    let mut findings = Findings::of(None);
    configuration::judge(config, examination.mistakes, &mut findings);
    configuration::judge_loading(config, facts.daemon.as_ref(), &mut findings);
    configuration::judge_endpoints(config, &mut findings);
    follow::judge(&facts, &mut findings);
    host::judge_listen(
        gather::host::unserved_listen(config, &facts.host),
        &mut findings,
    );
    fence::judge(&examination.fence, &mut findings);
    for verdict in examination.verdicts().values() {
        verdict::judge(verdict, false, config.store, &mut findings);
    }
    open_store::judge(config.store, &examination.open_at, &mut findings);
    service::judge(&gather::service::look(config, &facts.host), &mut findings);
    health::judge_missing(&gather::health::missing_units(config), &mut findings);
    let health = examination.try_health(&facts.host)?;
    if config.probe.is_some() {
        health::judge(&health, &mut findings);
        health::judge_stops(&examination.stops, &mut findings);
    }
    Ok(Report {
        version: env!("CARGO_PKG_VERSION"),
        groups: 1,
        addresses: facts.addresses.len(),
        findings: findings.done(),
    })
}
