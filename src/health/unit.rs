//! Applier: the `health-unit` probe, which gets a service's state from `systemctl is-active`.
//!
//! Inside the daemon's sandbox, `systemctl` cannot reach systemd, so `vip-elector-is-active.socket`
//! runs it for us. If that socket is missing, we run `systemctl` directly. If that fails too, we
//! only check whether the service has been started.

use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tracing::warn;
use vip_core::election::cause::Cause;
use vip_store::explanation::Explanation;

use super::probe::{HealthProbe, ProbeResult, too_late};
use crate::process::command::Running;

/// The advice shown to the operator when systemd cannot be queried.
pub(crate) const UNIT_ADVICE: &str = "check that systemd responds and that this version's units \
    are installed, then run `systemctl enable --now vip-elector-is-active.socket`";

const SOCKET: &str = "/run/vip-elector-is-active.sock";

/// The directory in which systemd (236 and later) keeps a symlink for each service, from its start
/// until it stops or fails. Aliases have none. It is on tmpfs, so reading it never blocks.
const LINKS: &str = "/run/systemd/units";

/// The maximum number of bytes read from the output of `systemctl is-active`.
const LONGEST_ANSWER: u64 = 160;

/// A systemd unit state such as `activating`, or the reason why the query failed.
type State = Result<String, String>;

/// A health probe that passes while a systemd service is active.
pub(super) struct UnitProbe<'a> {
    name: &'a str,
    timeout: Duration,
    /// The connection to the helper socket. It is reused, because systemd starts and logs a service
    /// for each new connection.
    connection: Option<UnixStream>,
    /// The query in flight. It is kept after a timeout, so that a slow response from systemd is
    /// still used by a later run.
    pending_query: Option<BoxFuture<'a, (Option<UnixStream>, State)>>,
    has_answered: bool,
    /// Whether the unit has ever had a symlink in `LINKS`. If so, its name is not an alias, and a
    /// missing symlink means that it has stopped.
    had_link: bool,
    has_warned: bool,
}

impl<'a> UnitProbe<'a> {
    pub(super) const fn new(name: &'a str, timeout: Duration) -> Self {
        Self {
            name,
            timeout,
            connection: None,
            pending_query: None,
            has_answered: false,
            had_link: false,
            has_warned: false,
        }
    }

    /// Queries the unit's state. Returns `None` on a timeout. Cancel safe.
    async fn state(&mut self) -> Option<State> {
        let start_query = || Box::pin(query_systemd(self.name, self.connection.take(), false)) as _;
        let pending_query = self.pending_query.get_or_insert_with(start_query);
        let (connection, state) = timeout(self.timeout, pending_query).await.ok()?;
        (self.connection, self.pending_query) = (connection, None);
        Some(state)
    }
}

impl HealthProbe for UnitProbe<'_> {
    async fn run_probe(&mut self) -> ProbeResult {
        let state = self.state().await;
        let link = link(self.name);
        self.had_link |= link.is_ok();
        match state {
            Some(Ok(state)) => {
                self.has_answered = true;
                state_to_result(&state)
            }
            // systemd has never answered our query. The socket unit that runs `systemctl` for us
            // may be missing, as with unit files from an earlier release. Such a host must still be
            // able to lead. So fall back to checking for the `invocation:` symlink that systemd
            // creates for each started unit.
            Some(Err(error)) if !self.has_answered => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    warn!(
                        unit = self.name,
                        error,
                        "health-unit cannot query systemd, so a service also passes while it is \
                         starting or stopping, and a unit alias never passes; {UNIT_ADVICE}"
                    );
                }
                ProbeResult::Answered(link)
            }
            _ if self.had_link && link.is_err() => ProbeResult::Answered(link),
            // Treat this as unknown rather than failed: systemd does not respond during a
            // daemon-reload or reexec, often on all hosts at once, while its services keep running.
            Some(Err(why)) => unknown(&why),
            None => unknown(&too_late(self.timeout)),
        }
    }
}

/// Queries the unit's state once. It uses the current thread, because spawning another may fail.
pub(super) async fn try_once(name: &str, limit: Duration) -> ProbeResult {
    match timeout(limit, query_systemd(name, None, true)).await {
        Ok((_, Ok(state))) => state_to_result(&state),
        Ok((_, Err(why))) => match link(name) {
            Ok(()) => unknown(&why),
            missing => ProbeResult::Answered(missing),
        },
        Err(_) => unknown(&too_late(limit)),
    }
}

/// Converts a unit state to a probe result, passing the states for which `is-active` exits with 0.
/// The exit status itself is not used, because it is always 0 in a chroot.
fn state_to_result(state: &str) -> ProbeResult {
    ProbeResult::Answered(match state {
        "active" | "reloading" | "refreshing" => Ok(()),
        "inactive" => Err("is not running".into()),
        state => Err(Explanation::new(
            format!("is not running ({state})"),
            Vec::from_iter((state == "activating").then_some(Cause::UnitStarting)),
        )),
    })
}

fn unknown(why: &str) -> ProbeResult {
    ProbeResult::NotRun(format!("cannot be checked, because systemctl {why}"))
}

/// Queries a unit's state through the helper socket, or else by running `systemctl`. Also returns
/// the connection if it can be reused.
async fn query_systemd(
    name: &str,
    connection: Option<UnixStream>,
    on_this_thread: bool,
) -> (Option<UnixStream>, State) {
    match query_socket(name, connection).await {
        // Drop the connection after a truncated line, whose rest would be read as the next
        // response.
        Ok((connection, line)) => (line.ends_with('\n').then_some(connection), state_in(&line)),
        Err(_) => (None, run_systemctl(name, on_this_thread).await),
    }
}

async fn query_socket(
    name: &str,
    connection: Option<UnixStream>,
) -> io::Result<(UnixStream, String)> {
    let mut connection = match connection {
        Some(connection) => connection,
        None => UnixStream::connect(SOCKET).await?,
    };
    connection.write_all(format!("{name}\n").as_bytes()).await?;
    let line = first_line(&mut connection).await?;
    Ok((connection, line))
}

async fn run_systemctl(name: &str, on_this_thread: bool) -> State {
    // `SYSTEMD_IGNORE_CHROOT` is needed because systemctl mistakes a sandbox that hides PID 1 for a
    // chroot. Quoting is safe, since the configuration rejects quotes in unit names.
    let command = format!(
        "SYSTEMD_IGNORE_CHROOT=1 SYSTEMD_LOG_LEVEL=err exec systemctl is-active -- '{name}'"
    );
    let (mut running, output) = match on_this_thread {
        true => Running::start_here(&command, None)?,
        false => Running::start_with(&command, &[]).await?,
    };
    let line = first_line(output).await;
    running.end().await?;
    state_in(&line.map_err(|error| format!("did not respond: {error}"))?)
}

async fn first_line(from: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut line = Vec::new();
    match BufReader::new(from.take(LONGEST_ANSWER))
        .read_until(b'\n', &mut line)
        .await?
    {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(String::from_utf8_lossy(&line).into_owned()),
    }
}

/// Parses a line from `systemctl is-active`. A state is one lowercase word; anything else is an
/// error message.
fn state_in(line: &str) -> State {
    let line = line.trim();
    match !line.is_empty() && line.bytes().all(|byte| byte.is_ascii_lowercase()) {
        true => Ok(line.to_owned()),
        false => Err(format!("printed {line:?}")),
    }
}

fn link(name: &str) -> Result<(), Explanation> {
    let links = Path::new(LINKS);
    match links.join(format!("invocation:{name}")).symlink_metadata() {
        Ok(_) => Ok(()),
        Err(_) if !links.exists() => {
            Err(format!("cannot be checked: {LINKS} does not exist (is systemd running?)").into())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err("is not running".into()),
        Err(error) => Err(format!("cannot be checked in {LINKS}: {error}").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_unit_is_reported_as_starting_only_in_activating_state() {
        for state in ["activating", "deactivating", "inactive", "failed"] {
            let ProbeResult::Answered(Err(why)) = state_to_result(state) else {
                panic!("{state} passes")
            };
            assert_eq!(why.causes == [Cause::UnitStarting], state == "activating");
        }
    }
}
