//! Applier: runs the `doctor` checks for a host in Patroni mode, where Patroni decides which host
//! gets the VIP.

use std::io;

use tokio::runtime::Runtime;

use super::common::Examination;
use crate::doctor::report::Findings;
use crate::doctor::{configuration, follow, gather, verdict};
use crate::follow::Source;

pub(in crate::doctor) fn run(
    examination: &Examination,
    runtime: Runtime,
    source: &Source,
) -> io::Result<Findings> {
    let config = &examination.config;
    let facts = runtime.block_on(gather::follow::gather(
        config,
        examination.host.clone(),
        source,
    ));
    let has_timed_out = facts.seen.is_err()
        && gather::timeout::has_expired(facts.took, gather::open_store::TIMEOUT);
    let common = runtime.block_on(examination.common_facts(has_timed_out));
    runtime.shutdown_background();
    let (mut findings, daemon) = (Findings::of(None), facts.daemon.as_ref());
    let (mistakes, rejected) = (examination.mistakes.as_ref(), examination.rejected.as_ref());
    configuration::evaluate(config, mistakes, rejected, daemon, &mut findings);
    follow::evaluate(&facts, &mut findings);
    for verdict in examination.verdicts(None).values_mut() {
        examination.omit_known_mistakes(daemon, verdict);
        verdict::evaluate(verdict, false, config.store, &mut findings);
    }
    examination.evaluate_local(&common, daemon.as_slice(), &mut findings)?;
    Ok(findings)
}
