//! Driver: the operator commands `status`, `switchover`, `failover`, `drain`, `resume`, `pause`,
//! `unpause`, `retire` and `rebalance`. They run on any host that can reach the store, and access it
//! through [`Admin`].
//!
//! Each command is a short-lived process, and needs no daemon on its own host. A command writes the
//! operator's request below the trigger key, which every daemon watches, and then waits until the
//! daemons have carried it out.

mod consent;
mod drain;
pub(crate) mod failover;
mod group;
mod handovers;
mod history;
mod local;
mod pause;
mod pick;
mod rebalance;
mod refuse;
mod reload;
mod render;
mod resume;
mod retire;
mod status;
mod switchover;
mod text;
mod tombstones;
mod wait;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use thiserror::Error;
use tokio::runtime::{Builder, Runtime};
use vip_core::election::call::{Failure, FailureKind};
use vip_store::admin::Admin;

pub(crate) use self::consent::Consent;
pub use self::group::build_view::build_view;
pub use self::group::data::GroupData;
pub(crate) use self::group::inspect::Examined;
pub use self::group::inspect::Inspector;
pub use self::group::view::{GroupView, GroupsReport, HostView};
pub(crate) use self::history::show_history;
use self::local::active_groups::{self, ActiveGroups};
use self::local::control::directories;
pub(crate) use self::local::daemon_files::loaded_configuration;
pub use self::local::names::known_names;
pub(crate) use self::local::report as ask_daemon;
pub use self::local::report_in;
pub(crate) use self::local::service::check_config_hint;
pub(crate) use self::local::service::{failed_starts, installed_files, start_machine_check};
pub(crate) use self::local::settings::names_a_group;
pub(crate) use self::local::settings::{Settings, SettingsError};
pub(crate) use self::local::settings::{stopped_daemons, stopped_services};
pub(crate) use self::pause::{PauseCommand, PausePlan};
pub(crate) use self::pick::listed;
pub(crate) use self::reload::Reload;
pub(crate) use self::render::reasons::without_numbers;
pub use self::render::report::show;
pub(crate) use self::render::summary::MAX_DETAILED_GROUPS;
pub(crate) use self::status::page::open_page;
pub(crate) use self::status::reader::StatusReader;
pub(crate) use self::status::show_status;
pub(crate) use self::tombstones::set_tombstone;
use crate::cli::{Cli, output};
use crate::config::{Config, Group, Problems};
use crate::daemon::store::{self, AccessError};
use crate::status::verdict::Verdict;
use crate::wording;

/// The default polling interval for commands that wait for something.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The maximum number of group names that a message lists.
pub(crate) const MAX_LISTED_GROUPS: usize = 5;

/// The hint shown when a command cannot find the requested group. The cause may be that the group's
/// config file is invalid and no local daemon runs the group.
const TRIGGER_KEY_HINT: &str =
    "if the group's config file has errors, select the group with --trigger-key instead";

/// An operator command that modifies the state in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperatorCommand {
    /// Ask the leaders to hand the lock over to another host.
    Switchover {
        /// The name (trigger value) of the new leader; `None` selects the best candidate.
        to: Option<String>,
        /// The groups to move, each as a trigger key or its last path segments. Empty means all
        /// groups.
        groups: Vec<String>,
    },
    /// Let a standby take over now, instead of waiting up to 10 minutes for an unreachable leader
    /// to give up the VIP.
    Failover {
        /// The groups to fail over, named as for `Switchover`.
        groups: Vec<String>,
        /// Whether the operator confirms that the old leader is powered off. If false, nothing is
        /// changed.
        force: bool,
    },
    /// Prevent the named host from leading. `None` means the host that the command runs on.
    Drain(Option<String>),
    /// Let a drained host lead again. `None` is the host that the command runs on.
    Resume(Option<String>),
    /// Remove the named host, which must be offline, from its groups' lists of known hosts.
    Retire(String),
    /// Spread the groups evenly over their hosts.
    Rebalance,
}

/// Information about the invocation of an operator command.
#[derive(Clone, Debug)]
pub struct CommandContext<'a> {
    /// Whether the command may proceed if it would leave a VIP without a healthy host.
    pub consent: Consent,
    /// The operator as `user@host`, which is recorded with drains and switchover requests.
    pub who: &'a str,
    /// Whether the settings come from this host's running daemon, in which case the command covers
    /// all of that daemon's groups.
    pub has_daemon: bool,
}

/// Why a command has failed.
#[derive(Debug, Error)]
pub enum Error {
    /// The client of the store could not be created from the configuration.
    #[error("cannot set up the connection to {}", wording::store().title)]
    Client(#[from] AccessError),
    /// The runtime could not be started, or the output could not be written.
    #[error("{what}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// The store is unreachable.
    #[error("{0}")]
    Unreachable(String),
    /// The command cannot work or has had no effect, or the store has refused a request.
    #[error("{0}")]
    Refused(String),
    /// The target of a switchover already leads the only group.
    #[error("{0}")]
    AlreadyLeads(String),
    /// The target of a switchover is a witness in all of the groups.
    #[error("{0}")]
    Witness(String),
    /// The operator has answered a confirmation prompt with no.
    #[error("{0}")]
    Declined(String),
    /// The drain was not written, because a host that was expected to take over has been drained
    /// concurrently.
    #[error(
        "the drain was not applied, because other hosts were drained at the same time; try again"
    )]
    ConcurrentDrain,
    /// No group matches the name that the operator gave.
    #[error("{0}")]
    NoSuchGroup(String),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure.kind == FailureKind::Unavailable {
            true => Self::Unreachable(failure.message),
            false => Self::Refused(failure.message),
        }
    }
}

impl Error {
    fn of_drain(failure: Failure) -> Self {
        match failure.kind == FailureKind::Changed {
            true => Self::ConcurrentDrain,
            false => failure.into(),
        }
    }

    /// Appends `more` to the error message, for the variants that contain a free-form message.
    fn and(mut self, more: &str) -> Self {
        if let Self::Refused(why) | Self::Unreachable(why) | Self::NoSuchGroup(why) = &mut self {
            let separator = if why.ends_with('?') { " " } else { "; " };
            *why = format!("{why}{separator}{more}");
        }
        self
    }
}

/// Runs an operator command, and returns whether it succeeded for all groups. `config_errors` lists the
/// errors in config files that were skipped when `config` was loaded.
///
/// # Errors
///
/// Fails if the command cannot be carried out, or if the daemons do not carry it out in time.
pub(crate) fn run(
    store: Result<impl Admin, AccessError>,
    config: &Config,
    config_errors: Option<&Problems>,
    command: &OperatorCommand,
    command_context: &CommandContext<'_>,
) -> Result<bool, Error> {
    wording::choose(config.wording());
    let active = active_groups(config, config_errors, command_context.has_daemon);
    if let Some(warning) = &active.warning {
        warn(warning);
    }
    let operator = Operator {
        inspector: Inspector::new(store?),
        groups: &active.groups,
        context: command_context,
    };
    match runtime()?.block_on(operator.execute(command)) {
        Ok(has_worked) => Ok(has_worked && (active.missing == 0 || !command.is_for_all())),
        Err(error @ Error::NoSuchGroup(_)) if active.missing > 0 => {
            Err(error.and(TRIGGER_KEY_HINT))
        }
        Err(error @ Error::Unreachable(_)) => Err(error.and(&store_outage_warning())),
        Err(error) => Err(error),
    }
}

/// Does a dry run of `drain` for the `named` host, or else this one: runs its checks and prompts,
/// but writes nothing. Returns the `Consent` to pass to the real drain, so that the operator is not
/// prompted twice.
///
/// # Errors
///
/// Fails if the drain would be refused, the operator declines it, or the store cannot be read.
pub(crate) fn check_drain(
    config: &Config,
    config_errors: Option<&Problems>,
    named: Option<&str>,
    command_context: &CommandContext<'_>,
) -> Result<Consent, Error> {
    wording::choose(config.wording());
    let active = active_groups(config, config_errors, command_context.has_daemon);
    let operator = Operator {
        // Create a separate store client for this dry run. A client's connections are tied to one
        // Tokio runtime, and the real drain runs on another.
        inspector: Inspector::new(store::client(config)?),
        groups: &active.groups,
        context: command_context,
    };
    runtime()?.block_on(operator.check_drain(named))
}

/// Returns each group's verdict on whether a failover would work. Takes at most about 3.5 s.
pub(crate) fn verdicts(
    config: &Config,
    timeout: Option<Duration>,
) -> Result<Vec<(String, Verdict)>, Error> {
    StatusReader::new(store::client(config), config.clone(), None, &[], false)?.verdicts(timeout)
}

/// Returns the groups in `config`, adjusted to match what this host's daemon is actually running.
fn active_groups(
    config: &Config,
    config_errors: Option<&Problems>,
    has_daemon: bool,
) -> ActiveGroups {
    // Ask the local daemon which groups it runs. Skip that in Patroni mode, where a daemon only
    // ever has the one configured group.
    let elected = config.groups.iter().filter(|_| config.follow.is_none());
    let keys = Vec::from_iter(elected.map(|group| group.name()));
    let reports = local::reports(&directories(), &keys);
    active_groups::groups(config, config_errors, reports, has_daemon)
}

/// Runs `work` for all items at once, each in its own thread, so that a store or daemon that does
/// not answer delays no other. Returns the results in the order of the items.
pub(crate) fn concurrently<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> T + Sync,
) -> Result<Vec<T>, Error> {
    let results = thread::scope(|scope| {
        let spawn = |item| thread::Builder::new().spawn_scoped(scope, || work(item));
        let threads: io::Result<Vec<_>> = items.into_iter().map(spawn).collect();
        // `join` cannot fail here, because a panic in any thread ends the process.
        Ok(threads?
            .into_iter()
            .flat_map(|thread| thread.join())
            .collect())
    });
    results.map_err(|source| Error::Io {
        what: "cannot start a thread",
        source,
    })
}

/// Returns a runtime for a command. It is never dropped, because that would wait for name lookups
/// that are still running.
fn runtime() -> Result<ManuallyDrop<Runtime>, Error> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map(ManuallyDrop::new).map_err(|source| Error::Io {
        what: "cannot start the async runtime",
        source,
    })
}

/// Returns the warning that is appended to a command's error if the store is unreachable.
fn store_outage_warning() -> String {
    format!(
        "no VIP can move while {} is unreachable, so do not stop vip-elector on any host",
        wording::store().title
    )
}

impl OperatorCommand {
    /// Returns whether the command applies to all groups, rather than to named ones.
    const fn is_for_all(&self) -> bool {
        match self {
            Self::Switchover { groups, .. } | Self::Failover { groups, .. } => groups.is_empty(),
            Self::Drain(_) | Self::Resume(_) | Self::Retire(_) | Self::Rebalance => true,
        }
    }
}

struct Operator<'a, S> {
    inspector: Inspector<S>,
    groups: &'a [Arc<Group>],
    context: &'a CommandContext<'a>,
}

impl<S: Admin> Operator<'_, S> {
    async fn execute(&self, command: &OperatorCommand) -> Result<bool, Error> {
        match command {
            OperatorCommand::Rebalance => {
                return self.rebalance(&self.views(self.groups).await?).await;
            }
            OperatorCommand::Switchover { to, groups } => {
                if to.is_none() && groups.is_empty() {
                    self.confirm_move_all()?;
                }
                // Resolve the group names first, so that a typo is reported without contacting the
                // store.
                let (is_named, groups) = (!groups.is_empty(), self.select_groups(groups)?);
                let views = self.views(&groups).await?;
                return self
                    .switch_or_inherit(&groups, views, to.as_ref(), is_named)
                    .await;
            }
            OperatorCommand::Failover { groups, force } => {
                let is_named = !groups.is_empty();
                self.fail_over(&self.select_groups(groups)?, *force, is_named)
                    .await?;
            }
            OperatorCommand::Drain(_) if self.groups.is_empty() => {
                let why = "nothing was drained: no group is configured";
                return Err(Error::NoSuchGroup(why.to_owned()));
            }
            OperatorCommand::Drain(named) => self.drain(named.as_deref()).await?,
            OperatorCommand::Resume(named) => {
                for host in self.hosts(named.as_deref()) {
                    self.resume(host).await?;
                }
            }
            OperatorCommand::Retire(host) => self.retire(host).await?,
        }
        Ok(true)
    }

    /// Returns the groups with these names or virtual IPs, or all groups if there is no name.
    fn select_groups(&self, names: &[String]) -> Result<Vec<Arc<Group>>, Error> {
        let picked = pick::named(self.groups, names).map_err(Error::NoSuchGroup)?;
        Ok(picked.into_iter().cloned().collect())
    }

    /// Returns the host names that a command applies to: `named` if given, or else every name
    /// (trigger value) that this host has in its groups.
    fn hosts<'a>(&'a self, named: Option<&'a str>) -> BTreeSet<&'a str> {
        let own = self.groups.iter().map(|group| group.trigger_value.as_str());
        match named {
            Some(named) => BTreeSet::from([named]),
            None => own.collect(),
        }
    }

    /// Returns the state of the only group, or `None` if there are several.
    ///
    /// Commands treat a single group differently. For example, `drain` then writes a key for that
    /// group instead of one for the whole host, and its messages name the group.
    fn single_view<'v>(&self, views: &'v [GroupView]) -> Option<&'v GroupView> {
        views.first().filter(|_| self.groups.len() == 1)
    }

    /// Removes the groups whose trigger keys belong to another program, and prints a message for
    /// each. Fails instead if there is only one group and its key belongs to another program.
    fn without_foreign(&self, mut views: Vec<GroupView>) -> Result<Vec<GroupView>, Error> {
        self.single_view(&views)
            .map_or(Ok(()), refuse::foreign_key)
            .map_err(Error::Refused)?;
        views.retain(|view| {
            refuse::foreign_key(view)
                .inspect_err(|why| self.print_line(why))
                .is_ok()
        });
        Ok(views)
    }

    const fn store(&self) -> &S {
        &self.inspector.client
    }

    fn print_line(&self, line: &str) {
        #[cfg(test)]
        if tests::catches(line) {
            return;
        }
        // Ignore write errors, so that the command completes even if stdout is closed.
        let layout = status::layout(&Cli::default());
        let _ = write(&layout.wrap_lines(&layout.with_ages(&format!("{line}\n"))));
    }
}

/// Prints `text` to stdout. Returns `false` if the reader has closed the pipe.
fn write(text: &str) -> Result<bool, Error> {
    output::print(text).map_err(|source| Error::Io {
        what: "cannot write the output",
        source,
    })
}

/// Prints a message on standard error.
pub(crate) fn warn(message: &str) {
    let _ = writeln!(io::stderr(), "vip-elector: {message}");
}

#[cfg(test)]
mod tests;
