//! Driver: the commands for operators: `status`, `switchover`, `failover`, `drain`, `resume`, `retire` and `rebalance`. They
//! work on any host that reaches the store, and use it through [`Admin`].
//!
//! Each command is a process of its own that ends by itself. None of this code runs in a daemon,
//! and only the hosts that take part in a group need a daemon. A command writes the operator's
//! request below the trigger key, which every daemon watches anyway. It then waits
//! until the request has been carried out.

mod consent;
mod drain;
pub(crate) mod failover;
mod group;
mod handovers;
mod history;
mod local;
mod marks;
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
pub use self::group::data::GroupData;
pub(crate) use self::group::inspect::Examined;
pub use self::group::inspect::Inspector;
pub use self::group::survey::survey;
pub(crate) use self::group::view::HostRole;
pub use self::group::view::{GroupView, HostView, Survey};
pub(crate) use self::history::show_history;
use self::local::control::directories;
pub(crate) use self::local::daemon_files::configuration_in_force;
use self::local::in_force::{self, GroupsInForce};
pub use self::local::names::known_names;
pub(crate) use self::local::report as ask_daemon;
pub use self::local::report_in;
pub(crate) use self::local::service::how_to_check;
pub(crate) use self::local::service::{failed_starts, installed_files, look_at_machine};
pub(crate) use self::local::settings::names_a_group;
pub(crate) use self::local::settings::stopped_services;
pub(crate) use self::local::settings::{Settings, SettingsError};
pub(crate) use self::marks::mark;
pub(crate) use self::pick::listed;
pub(crate) use self::reload::Reload;
pub(crate) use self::render::reasons::without_numbers;
pub use self::render::report::show;
pub(crate) use self::render::summary::FEW;
pub(crate) use self::status::page::open_page;
pub(crate) use self::status::reader::StatusReader;
pub(crate) use self::status::show_status;
use crate::cli::{Cli, output};
use crate::config::{Config, Group, Problems};
use crate::daemon::store::{self, AccessError};
use crate::status::verdict::Verdict;
use crate::wording;

/// How long to wait between two reads if nothing else determines when to read again.
const PACE: Duration = Duration::from_millis(200);

/// How many groups are named for each thing that is said of many.
pub(crate) const NAMED: usize = 5;

/// What to do about a group whose file has a mistake, if no daemon of this host runs it.
const NAME_ITS_KEY: &str = "if its file is one of those with mistakes, name its trigger key with --trigger-key instead of the \
     files";

/// A command that changes something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperatorCommand {
    /// Make leaders hand the lock over.
    Switchover {
        /// The trigger value of the next leader; `None` for the best candidate.
        to: Option<String>,
        /// The groups: their trigger keys, or the last parts of these. Empty for all groups.
        groups: Vec<String>,
    },
    /// End the long wait for a lost leader.
    Failover {
        /// The groups, as for a switchover.
        groups: Vec<String>,
        /// Whether the operator vouches that this leader is off. If not, nothing is changed.
        force: bool,
    },
    /// Keep the host with this trigger value from leading. `None` is the host that the command runs
    /// on.
    Drain(Option<String>),
    /// Let a drained host lead again. `None` is the host that the command runs on.
    Resume(Option<String>),
    /// Forget the missing host with this trigger value.
    Retire(String),
    /// Spread the groups evenly over their hosts.
    Rebalance,
}

/// Who runs a command that changes something, and how.
#[derive(Clone, Debug)]
pub struct CommandContext<'a> {
    /// Whether the command may take an address away from all hosts.
    pub consent: Consent,
    /// The user and the host that run the command, for the note of a drain.
    pub who: &'a str,
    /// Whether the settings are those of this host's daemon, so that the command is about all its groups.
    pub has_daemon: bool,
}

/// Why a command has failed.
#[derive(Debug, Error)]
pub enum Error {
    /// The client of the store could not be created from the configuration.
    #[error("preparing the connection to {}", wording::store().name)]
    Client(#[from] AccessError),
    /// The runtime could not be started, or the output could not be written.
    #[error("{what}")]
    Io {
        /// What we were doing.
        what: &'static str,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// The store does not answer.
    #[error("{0}")]
    Silent(String),
    /// The command cannot work or has had no effect, or the store has refused a request.
    #[error("{0}")]
    Refused(String),
    /// A host that was to lead instead of a drained one has been drained itself.
    #[error(
        "this drain was not written, because other hosts were drained at the same time; try again"
    )]
    Overtaken,
    /// No group has the name that was typed.
    #[error("{0}")]
    NoSuchGroup(String),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure.kind == FailureKind::Unavailable {
            true => Self::Silent(failure.message),
            false => Self::Refused(failure.message),
        }
    }
}

impl Error {
    fn of_drain(failure: Failure) -> Self {
        match failure.kind == FailureKind::Changed {
            true => Self::Overtaken,
            false => failure.into(),
        }
    }

    /// Appends to the message.
    fn and(mut self, more: &str) -> Self {
        if let Self::Refused(why) | Self::Silent(why) | Self::NoSuchGroup(why) = &mut self {
            let separator = if why.ends_with('?') { " " } else { "; " };
            *why = format!("{why}{separator}{more}");
        }
        self
    }
}

/// Carries out a command. Returns whether it has worked in all groups. `mistakes` are the problems
/// of the files that the configuration leaves out.
///
/// # Errors
/// When the command cannot be carried out, or was not carried out in time.
pub(crate) fn run(
    store: Result<impl Admin, AccessError>,
    config: &Config,
    mistakes: Option<&Problems>,
    order: &OperatorCommand,
    place: &CommandContext<'_>,
) -> Result<bool, Error> {
    let active = active_groups(config, mistakes, place.has_daemon);
    if let Some(warning) = &active.warning {
        warn(warning);
    }
    let operator = Operator {
        inspector: Inspector::new(store?),
        groups: &active.groups,
        place,
    };
    match runtime()?.block_on(operator.carry_out(order)) {
        Ok(has_worked) => Ok(has_worked && (active.missing == 0 || !order.is_for_all())),
        Err(error @ Error::NoSuchGroup(_)) if active.missing > 0 => Err(error.and(NAME_ITS_KEY)),
        Err(error @ Error::Silent(_)) => Err(error.and(&nothing_moves())),
        Err(error) => Err(error),
    }
}

/// Returns the verdict of each group of a configuration, within about 3.5 s.
pub(crate) fn verdicts(config: &Config) -> Result<Vec<(String, Verdict)>, Error> {
    StatusReader::new(store::client(config), config.clone(), None, &[], false)?.verdicts()
}

/// Returns the groups of a configuration as this host's daemon runs them.
fn active_groups(config: &Config, mistakes: Option<&Problems>, has_daemon: bool) -> GroupsInForce {
    // A follower has only the group of its file.
    let elected = config.groups.iter().filter(|_| config.follow.is_none());
    let keys = Vec::from_iter(elected.map(|group| group.name()));
    let reports = local::reports(&directories(), &keys);
    in_force::groups(config, mistakes, reports, has_daemon)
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
        // A panic has ended the process.
        Ok(threads?
            .into_iter()
            .flat_map(|thread| thread.join())
            .collect())
    });
    results.map_err(|source| Error::Io {
        what: "starting a thread",
        source,
    })
}

/// Returns a runtime for a command. It is never dropped, because that would wait for name lookups
/// that are still running.
fn runtime() -> Result<ManuallyDrop<Runtime>, Error> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map(ManuallyDrop::new).map_err(|source| Error::Io {
        what: "preparing the runtime",
        source,
    })
}

/// Returns what follows for a command if the store is silent.
fn nothing_moves() -> String {
    format!(
        "no address can be moved to another host before {} answers: do not stop any vip-elector meanwhile",
        wording::store().name
    )
}

impl OperatorCommand {
    /// Returns whether the command changes something in all groups.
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
    place: &'a CommandContext<'a>,
}

impl<S: Admin> Operator<'_, S> {
    async fn carry_out(&self, order: &OperatorCommand) -> Result<bool, Error> {
        match order {
            OperatorCommand::Rebalance => return self.moving_leaders(self.rebalance()).await,
            OperatorCommand::Switchover { to, groups } => {
                if to.is_none() && groups.is_empty() {
                    self.agree_to_move_all()?;
                }
                // A mistyped name needs no store.
                let groups = self.picked(groups)?;
                return self
                    .moving_leaders(self.switch_or_inherit(&groups, to.as_ref()))
                    .await;
            }
            OperatorCommand::Failover { groups, force } => {
                let is_named = !groups.is_empty();
                self.fail_over(&self.picked(groups)?, *force, is_named)
                    .await?;
            }
            OperatorCommand::Drain(_) if self.groups.is_empty() => {
                let why = "nothing was drained: without a group, no host is known";
                return Err(Error::NoSuchGroup(why.to_owned()));
            }
            OperatorCommand::Drain(named) => {
                self.moving_leaders(self.drain(named.as_deref())).await?
            }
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
    fn picked(&self, names: &[String]) -> Result<Vec<Arc<Group>>, Error> {
        let picked = pick::named(self.groups, names).map_err(Error::NoSuchGroup)?;
        Ok(picked.into_iter().cloned().collect())
    }

    /// Returns the hosts that a command is about: the one that is named, or this host by the trigger values
    /// that it has in its groups.
    fn hosts<'a>(&'a self, named: Option<&'a str>) -> BTreeSet<&'a str> {
        let own = self.groups.iter().map(|group| group.trigger_value.as_str());
        match named {
            Some(named) => BTreeSet::from([named]),
            None => own.collect(),
        }
    }

    /// Returns the view of the only group, if the command is about one. Such a command has keys and words of its own.
    fn only<'v>(&self, views: &'v [GroupView]) -> Option<&'v GroupView> {
        views.first().filter(|_| self.groups.len() == 1)
    }

    /// Leaves out the groups whose keys belong to other programs, and says so. Fails if that is the only group.
    fn without_foreign(&self, mut views: Vec<GroupView>) -> Result<Vec<GroupView>, Error> {
        self.only(&views)
            .map_or(Ok(()), refuse::foreign_key)
            .map_err(Error::Refused)?;
        views.retain(|view| {
            refuse::foreign_key(view)
                .inspect_err(|why| self.say(why))
                .is_ok()
        });
        Ok(views)
    }

    const fn store(&self) -> &S {
        &self.inspector.client
    }

    fn say(&self, line: &str) {
        #[cfg(test)]
        if tests::catches(line) {
            return;
        }
        // The command goes on even if nobody reads its output.
        let layout = status::layout(&Cli::default());
        let _ = write(&layout.fit(&layout.with_ages(&format!("{line}\n"))));
    }
}

/// Prints a text. Returns whether somebody still reads what is printed.
fn write(text: &str) -> Result<bool, Error> {
    output::print(text).map_err(|source| Error::Io {
        what: "printing the result",
        source,
    })
}

/// Prints a message on standard error.
pub(crate) fn warn(message: &str) {
    let _ = writeln!(io::stderr(), "vip-elector: {message}");
}

#[cfg(test)]
mod tests;
