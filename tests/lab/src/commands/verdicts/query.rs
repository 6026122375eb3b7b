//! Applier: reads the readiness verdict from the running machines of a cluster set up by
//! `vip-elector init`.

use std::error::Error;
use std::path::Path;
use std::time::Instant;

use anyhow::bail;
use vip_lab::chain;
use vip_lab::verdict_check::{Reading, Verdict, daemon_status, parse};

use super::judge::{Statement, read_check};
use crate::support::init_cluster::{Console, Site, retry_until};

/// The trigger key that `init` chooses.
const KEY: &str = "vip/vip";

/// A way to learn the verdict on a machine.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    /// The daemon's `/status` endpoint, which is much cheaper than running a command.
    Daemon,
    /// The command `status --check`, run with this binary.
    Check(&'a Path),
    /// The command `status --json`, run with this binary.
    Json(&'a Path),
}

/// Reads the verdict from every source on every running machine. The queries run in parallel,
/// because a command blocks for seconds if the store is unreachable.
pub(super) fn everybody(site: &Site, sources: &[Source<'_>]) -> Vec<Statement> {
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for host in site.hosts.iter().filter(|host| host.is_on()) {
            threads.extend(
                sources
                    .iter()
                    .map(|source| scope.spawn(|| source.ask(&host.console()))),
            );
        }
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Waits until every daemon reports `ready`.
pub(super) fn until_ready(site: &Site) -> anyhow::Result<()> {
    retry_until("the sound site to be ready", || {
        let statements = everybody(site, &[Source::Daemon]);
        match statements.iter().find(|statement| !statement.is_ready()) {
            Some(alarm) => bail!("{alarm}"),
            None => Ok(()),
        }
    })
}

impl Source<'_> {
    pub(super) fn ask(self, host: &Console) -> Statement {
        let (asked, mut line) = (Instant::now(), None);
        let (source, verdict) = match self {
            Self::Daemon => (
                "/status",
                daemon_status(&host.runtime()).and_then(|text| parse(&text, KEY)),
            ),
            Self::Json(daemon) => (
                "status --json",
                status(host, daemon, "--json").and_then(|(_, text)| parse(&text, KEY)),
            ),
            Self::Check(daemon) => (
                "status --check",
                check(host, daemon).map(|(verdict, text)| {
                    line = Some(text);
                    verdict
                }),
            ),
        };
        let reading = Reading {
            host: host.name().to_owned(),
            source,
            verdict: verdict.map_err(|error| chain(error.as_ref())),
        };
        Statement {
            during: asked..Instant::now(),
            reading,
            line,
        }
    }
}

fn check(host: &Console, daemon: &Path) -> Result<(Verdict, String), Box<dyn Error>> {
    let (code, text) = status(host, daemon, "--check")?;
    let line = text.lines().next().unwrap_or_default();
    Ok((read_check(code, line)?, line.to_owned()))
}

/// Runs `vip-elector status` with `flag`. Returns its exit code, and its standard output followed
/// by its standard error.
fn status(
    host: &Console,
    daemon: &Path,
    flag: &str,
) -> Result<(Option<i32>, String), Box<dyn Error>> {
    let output = host.operate(daemon, &["status", flag]).output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.code(), text))
}
