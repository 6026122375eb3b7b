//! Applier: the `health-unit` probe, which gets a service's state from `systemctl is-active`.
//! For a [`wrapper`] unit, it also checks the services behind the wrapper.
//!
//! Inside the daemon's sandbox, `systemctl` cannot reach systemd, so `vip-elector-is-active.socket`
//! runs it for us. If that socket is missing, we run `systemctl` directly. If that fails too, we
//! only check whether the service has been started.
//!
//! That last check is less accurate: a service that is starting or stopping passes, a wrapper
//! passes without its services, and a unit that is named by an alias never passes.
//!
//! Each query starts a process, so `health-interval` should stay near its default.

mod systemctl;
pub(crate) mod wrapper;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use std::{io, mem};

use futures_util::future::BoxFuture;
use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use tokio::net::UnixStream;
use tokio::time::timeout;
use tracing::warn;
use vip_core::election::cause::Cause;
use vip_store::explanation::Explanation;

use self::systemctl::Systemctl;
use super::probe::{HealthProbe, ProbeResult, too_late};

/// The advice shown to the operator when systemd cannot be queried.
pub(crate) const UNIT_ADVICE: &str = "check that systemd responds and that this version's units \
    are installed, then run `systemctl enable --now vip-elector-is-active.socket`";

/// The directory in which systemd (236 and later) keeps a symlink for each service, from its start
/// until it stops or fails. Aliases have none. It is on tmpfs, so reading it never blocks.
const LINKS: &str = "/run/systemd/units";

/// The result of the check, or the reason why systemd could not be queried.
type Answer = Result<Result<(), Explanation>, String>;

/// A health probe that passes while a systemd service is active.
pub(super) struct UnitProbe<'a> {
    name: &'a str,
    timeout: Duration,
    inspector: Inspector,
    /// The query in flight. It is kept after a timeout, so that a slow response from systemd is
    /// still used by a later run.
    pending_query: Option<BoxFuture<'a, (Inspector, Answer)>>,
    has_answered: bool,
    /// Whether the unit has ever had a symlink in `LINKS`. If so, its name is not an alias, and a
    /// missing symlink means that it has stopped.
    had_link: bool,
    has_warned: bool,
}

impl<'a> UnitProbe<'a> {
    pub(super) fn new(name: &'a str, timeout: Duration) -> Self {
        Self {
            name,
            timeout,
            inspector: Inspector::default(),
            pending_query: None,
            has_answered: false,
            had_link: false,
            has_warned: false,
        }
    }

    /// Checks the unit. Returns `None` on a timeout. Cancel safe.
    async fn answer(&mut self) -> Option<Answer> {
        let pending_query = self.pending_query.get_or_insert_with(|| {
            let (name, mut inspector) = (self.name, mem::take(&mut self.inspector));
            Box::pin(async move {
                let answer = inspector.check(name).await;
                (inspector, answer)
            })
        });
        let (inspector, answer) = timeout(self.timeout, pending_query).await.ok()?;
        (self.inspector, self.pending_query) = (inspector, None);
        Some(answer)
    }
}

impl HealthProbe for UnitProbe<'_> {
    async fn run_probe(&mut self) -> ProbeResult {
        let answer = self.answer().await;
        let link = link(self.name);
        self.had_link |= link.is_ok();
        match answer {
            Some(Ok(result)) => {
                self.has_answered = true;
                ProbeResult::Answered(result)
            }
            // systemd has never answered our query. The socket unit that runs `systemctl` for us
            // may be missing, as with unit files from an earlier release. Such a host must still be
            // able to lead. So fall back to checking for the `invocation:` symlink that systemd
            // creates for each started unit.
            Some(Err(error)) if !self.has_answered => {
                if !mem::replace(&mut self.has_warned, true) {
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
    let mut inspector = Inspector {
        systemctl: Systemctl::on_this_thread(),
        ..Inspector::default()
    };
    match timeout(limit, inspector.check(name)).await {
        Ok(Ok(result)) => ProbeResult::Answered(result),
        Ok(Err(why)) => match link(name) {
            Ok(()) => unknown(&why),
            missing => ProbeResult::Answered(missing),
        },
        Err(_) => unknown(&too_late(limit)),
    }
}

/// Makes the queries that one run of the check needs.
#[derive(Default)]
struct Inspector {
    systemctl: Systemctl,
    /// Whether the unit has had a process of its own since it last became active. It is then no
    /// wrapper, and each run needs only one query.
    has_process: bool,
    /// The part of a wrapper that was last seen running. systemd forgets a stopped unit that nothing
    /// else refers to, and then no longer lists it as a part.
    last_running: Option<String>,
    /// Whether PostgreSQL's default socket has stayed open since a part was last seen running. The
    /// socket then belongs to a connection pooler, not to a server that has replaced the part.
    may_have_pooler: bool,
}

impl Inspector {
    async fn check(&mut self, name: &str) -> Answer {
        let state = self.systemctl.state(name).await?;
        if let Err(why) = state_to_result(&state) {
            self.has_process = false;
            // systemd reports a unit that does not exist as inactive, or in old versions as unknown.
            let is_missing = matches!(state.as_str(), "inactive" | "unknown")
                && (self.systemctl.show(name).await)
                    .is_ok_and(|unit| unit.get("LoadState") == "not-found");
            return Ok(Err(match is_missing {
                true => Explanation::from("does not exist").with(Cause::UnitMissing),
                false => why,
            }));
        }
        if self.has_process {
            return Ok(Ok(()));
        }
        let unit = self.systemctl.show(name).await?;
        self.has_process = unit.get("SubState") == "running";
        let mut stopped = Vec::new();
        let mut parts = BTreeSet::from_iter(wrapper::parts(&unit));
        parts.extend(self.last_running.clone());
        for name in parts {
            let part = self.systemctl.show(&name).await?;
            if state_to_result(part.get("ActiveState")).is_ok() || is_alive(part.get("PIDFile")) {
                (self.last_running, self.may_have_pooler) = (Some(name), true);
                return Ok(Ok(()));
            }
            stopped.push((name, part));
        }
        let mut pid_files = stopped
            .iter()
            .map(|(_, part)| Path::new(part.get("PIDFile")));
        if let Some(pid_file) = pid_files.find(|path| path.starts_with("/run"))
            && self.has_postgres_beside(pid_file).await
        {
            return Ok(Ok(()));
        }
        Ok(wrapper::without_running_part(
            &stopped,
            self.last_running.as_deref(),
        ))
    }

    /// Returns whether another program, such as Patroni or `pg_ctl`, runs a PostgreSQL server instead
    /// of the stopped unit that has this `pid_file`. A server with its own data directory writes no
    /// such file, but usually puts its socket into the same directory.
    async fn has_postgres_beside(&mut self, pid_file: &Path) -> bool {
        let is_open = UnixStream::connect(pid_file.with_file_name(".s.PGSQL.5432"))
            .await
            .is_ok();
        self.may_have_pooler &= is_open;
        is_open && !self.may_have_pooler
    }
}

/// Returns whether `pid_file` names a process that exists. For a stopped unit, this shows that
/// another program, such as Patroni or `pg_ctl`, has started the service since.
fn is_alive(pid_file: &str) -> bool {
    // Read only a regular file on tmpfs, because this thread must not block.
    let path = Path::new(pid_file);
    let text =
        (path.starts_with("/run") && path.is_file()).then(|| vip_base::file::read_text(path));
    let pid = text.and_then(|text| text.ok()?.lines().next()?.trim().parse().ok());
    pid.filter(|pid| *pid > 0)
        .is_some_and(|pid| kill(Pid::from_raw(pid), None) != Err(Errno::ESRCH))
}

/// Converts a unit state to the check's result, passing the states for which `is-active` exits with
/// 0. The exit status itself is not used, because it is always 0 in a chroot.
fn state_to_result(state: &str) -> Result<(), Explanation> {
    match state {
        "active" | "reloading" | "refreshing" => Ok(()),
        "inactive" => Err("is not running".into()),
        state => Err(Explanation::new(
            format!("is not running ({state})"),
            Vec::from_iter((state == "activating").then_some(Cause::UnitStarting)),
        )),
    }
}

fn unknown(why: &str) -> ProbeResult {
    ProbeResult::NotRun(format!("cannot be checked, because systemctl {why}"))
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

    #[tokio::test]
    async fn default_socket_shows_postgres_without_unit_unless_socket_outlived_unit() {
        let directory = tempfile::tempdir().unwrap();
        let pid_file = directory.path().join("17-main.pid");
        let socket = directory.path().join(".s.PGSQL.5432");
        let mut inspector = Inspector {
            may_have_pooler: true,
            ..Inspector::default()
        };
        let pooler = tokio::net::UnixListener::bind(&socket).unwrap();
        assert!(!inspector.has_postgres_beside(&pid_file).await);
        drop(pooler);
        std::fs::remove_file(&socket).unwrap();
        assert!(!inspector.has_postgres_beside(&pid_file).await);
        let _server = tokio::net::UnixListener::bind(&socket).unwrap();
        assert!(inspector.has_postgres_beside(&pid_file).await);
        assert!(Inspector::default().has_postgres_beside(&pid_file).await);
    }

    #[test]
    fn systemd_unit_is_reported_as_starting_only_in_activating_state() {
        for state in ["activating", "deactivating", "inactive", "failed"] {
            let why = state_to_result(state).unwrap_err();
            assert_eq!(why.causes == [Cause::UnitStarting], state == "activating");
        }
    }
}
