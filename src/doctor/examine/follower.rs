//! Applier: examines a host that follows Patroni.

use std::io;

use tokio::runtime::Runtime;

use super::common::Examination;
use crate::doctor::report::Findings;
use crate::doctor::{configuration, follow, gather, verdict};
use crate::follow::Source;

pub(in crate::doctor) fn run(
    examination: &Examination<'_>,
    runtime: Runtime,
    source: &Source,
) -> io::Result<Findings> {
    let config = examination.config;
    let facts = runtime.block_on(gather::follow::look(config, source));
    runtime.shutdown_background();
    let (mut findings, daemon) = (Findings::of(None), facts.daemon.as_ref());
    configuration::judge_reload(config, examination.rejected, daemon, &mut findings);
    configuration::judge(config, examination.mistakes, daemon, &mut findings);
    follow::judge(&facts, &mut findings);
    for verdict in examination.verdicts().values() {
        verdict::judge(verdict, false, config.store, &mut findings);
    }
    examination.judge_local(&facts.host, daemon.as_slice(), &mut findings)?;
    Ok(findings)
}
