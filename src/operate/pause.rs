//! Driver: implements `pause` and `unpause`.
//!
//! Both commands have two steps, so that a refusal changes nothing on a host with several daemons:
//! [`PausePlan::check`] runs for every daemon before [`PausePlan::apply`] runs for any.

pub(super) mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::runtime::Runtime;
use vip_base::calendar::rfc3339;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::pause::Pause;
use vip_store::admin::{Admin, Edit, in_parts};
use vip_store::entries::pause::PauseNote;
use vip_store::history::PauseEvent;

use self::checks::Support;
use super::consent::{Consent, confirm};
use super::group::inspect::{Inspector, REQUEST_TIMEOUT};
use super::pick::listed;
use super::wait::{self, HANDOVER_TIMEOUT, READY_TIMEOUT, interruptible};
use super::{
    CommandContext, Error, MAX_LISTED_GROUPS, Operator, TRIGGER_KEY_HINT, active_groups, runtime,
    warn,
};
use crate::config::{CheckMode, Config, Group, Problems};
use crate::daemon::checks::time_of_day;
use crate::daemon::store::AdminClient;
use crate::status::pause::PauseReport;
use crate::status::verdict::drift::Settings;
use crate::wording;

/// How often `pause` tries to write a key that is not in the expected state.
const MAX_ATTEMPTS: usize = 6;

/// What an operator wants to do with the pause of some groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PauseCommand {
    /// Pause the groups, or replace the note of their current pause.
    Pause {
        /// How long the pause lasts; `None` until `unpause`.
        duration: Option<Duration>,
        reason: Option<String>,
    },
    Unpause,
}

/// A [`PauseCommand`] for the groups of one daemon, which has passed its checks.
pub(crate) struct PausePlan<'a> {
    command: &'a PauseCommand,
    config: Config,
    context: CommandContext<'a>,
    /// The runtime to which the connections of `inspector` belong.
    runtime: ManuallyDrop<Runtime>,
    inspector: Inspector<AdminClient>,
    /// The groups to change.
    groups: Vec<Arc<Group>>,
    /// Whether `groups` has all that the operator meant. A file with errors can leave some out.
    is_complete: bool,
}

impl<'a> PausePlan<'a> {
    /// Checks `command` for the groups of `config` that have these `names`, or else for all of them.
    /// May prompt the operator, but writes nothing.
    ///
    /// # Errors
    ///
    /// Fails if the command is refused or declined, or if the store cannot be read.
    pub(crate) fn check(
        command: &'a PauseCommand,
        store: AdminClient,
        (config, config_errors): (Config, Option<&Problems>),
        names: &[String],
        context: CommandContext<'a>,
    ) -> Result<Self, Error> {
        wording::choose(config.wording());
        let active = active_groups(&config, config_errors, context.has_daemon);
        if let Some(warning) = &active.warning {
            warn(warning);
        }
        let operator = Operator {
            inspector: Inspector::new(store),
            groups: &active.groups,
            context: &context,
        };
        let groups = match operator.select_groups(names) {
            Err(error) if active.missing > 0 => return Err(error.and(TRIGGER_KEY_HINT)),
            Ok(groups) if groups.is_empty() => {
                return Err(Error::NoSuchGroup("no group is configured".to_owned()));
            }
            selected => selected?,
        };
        let runtime = runtime()?;
        let keys = runtime.block_on(async {
            match command {
                PauseCommand::Pause { .. } => operator.check_pause(&groups).await,
                PauseCommand::Unpause => operator.check_unpause(&groups, config.spread).await,
            }
        })?;
        let (groups, keys) = (groups.into_iter(), BTreeSet::from_iter(keys));
        Ok(Self {
            groups: Vec::from_iter(groups.filter(|group| keys.contains(group.name()))),
            is_complete: active.missing == 0 || !names.is_empty(),
            inspector: operator.inspector,
            command,
            config,
            context,
            runtime,
        })
    }

    /// Carries the command out, and returns whether it has covered all groups.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be written, or if a leader does not confirm the pause.
    pub(crate) fn apply(self) -> Result<bool, Error> {
        wording::choose(self.config.wording());
        let operator = Operator {
            inspector: self.inspector,
            groups: &self.groups,
            context: &self.context,
        };
        self.runtime.block_on(async {
            match self.command {
                PauseCommand::Pause { duration, reason } => {
                    let note = note(self.context.who, *duration, reason.clone());
                    operator.pause(&note, &self.config).await
                }
                PauseCommand::Unpause => operator.unpause(&self.config).await,
            }
        })?;
        Ok(self.is_complete)
    }
}

impl Operator<'_, AdminClient> {
    /// Refuses to pause `groups` if one of their hosts would ignore the pause. Returns the trigger
    /// keys of the groups to pause.
    async fn check_pause(&self, groups: &[Arc<Group>]) -> Result<Vec<String>, Error> {
        // A daemon that has just started needs a moment to register.
        let poll = async || {
            let (views, entries) = self.inspector.read_views_and_entries(groups).await?;
            let mut doubts = BTreeMap::<_, Vec<_>>::new();
            for (view, entries) in views.iter().zip(&entries) {
                for doubt in checks::doubtful_hosts(view, entries, time_of_day()) {
                    doubts.entry(doubt).or_default().push(view.group.clone());
                }
            }
            let unregistered = doubts
                .keys()
                .filter(|(_, why)| *why == Support::Unregistered);
            Ok((unregistered.count(), (views, doubts)))
        };
        let (views, doubts) = wait::until(READY_TIMEOUT, poll).await?;
        let views = self.without_foreign(views)?;
        let (mut refusals, mut warnings) = (Vec::new(), Vec::new());
        for view in views.iter().filter(|view| view.hosts.is_empty()) {
            refusals.push(format!(
                "{}: no host has joined this group; check the trigger key",
                view.group
            ));
        }
        for ((host, support), groups) in doubts {
            let groups = Vec::from_iter(groups.iter().map(String::as_str));
            let groups = listed(&groups, MAX_LISTED_GROUPS);
            let line = format!("{groups}: {}", support.describe(&host));
            match support {
                Support::TooOld | Support::WasTooOld | Support::Unregistered => refusals.push(line),
                Support::Unknown => warnings.push(line),
            }
        }
        if !refusals.is_empty() {
            let why = refusals.join("\n  ");
            return Err(Error::Refused(format!("nothing was paused:\n  {why}")));
        }
        for warning in warnings {
            warn(&format!("WARNING: {warning}"));
        }
        Ok(views.into_iter().map(|view| view.group).collect())
    }

    /// Asks for consent if the end of the pause would move the VIP of one of `groups`, or take it
    /// down. Returns the trigger keys of the groups that are paused.
    async fn check_unpause(
        &self,
        groups: &[Arc<Group>],
        spreads: bool,
    ) -> Result<Vec<String>, Error> {
        let read = async || self.inspector.read_views_and_entries(groups).await;
        let (views, entries) = wait::read(read).await?;
        let all = match spreads {
            true => self.views(self.groups).await?,
            false => Vec::new(),
        };
        let (mut paused, mut effects) = (Vec::new(), Vec::new());
        let spread = checks::spread_after_unpause(all, &views);
        for ((group, view), entries) in groups.iter().zip(&views).zip(&entries) {
            if view.pause.is_some() {
                paused.push(view.group.clone());
                let effect = checks::after_unpause(view, entries, &Settings::of(group));
                let effect = effect.or_else(|| spread.get(&view.group).cloned());
                effects.extend(effect.map(|effect| (group.name(), effect)));
            }
        }
        if paused.is_empty() {
            self.print_alike(
                groups
                    .iter()
                    .map(|group| (group.name(), "not paused".to_owned())),
            );
        }
        if effects.is_empty() {
            return Ok(paused);
        }
        let (effects, refused) = (alike(effects).join("\n"), "nothing was unpaused");
        match self.context.consent {
            Consent::Given => self.print_line(&effects),
            Consent::Prompt => {
                self.print_line(&effects);
                confirm("unpause anyway?", refused.to_owned())?;
            }
            Consent::NoTerminal | Consent::Refused => {
                let why = format!(
                    "{effects}\n{refused}; run unpause again when that is no longer so, or add --force to unpause anyway"
                );
                return Err(Error::Refused(why));
            }
        }
        Ok(paused)
    }

    /// Pauses all of this operator's groups, and waits until their leaders know.
    async fn pause(&self, note: &PauseNote, config: &Config) -> Result<(), Error> {
        let mut replaced = BTreeMap::new();
        let written = self.write_pauses(note, &mut replaced).await;
        let (report, paused) = (
            PauseReport::from(note),
            Vec::from_iter(replaced.keys().copied()),
        );
        let mut outcomes = BTreeMap::new();
        let confirming = self.settle(HANDOVER_TIMEOUT, paused.clone(), |group, now| {
            let outcome = checks::outcome_of_pause(now, &report);
            let is_open = outcome.is_none();
            outcomes.extend(outcome.map(|outcome| (*group, outcome)));
            is_open
        });
        let unconfirmed = interruptible(async { Ok(confirming.await?) }).await;

        // A pause that the leader ignores would mislead the operator, so withdraw it.
        let mut withdrawn = unconfirmed.as_ref().cloned().unwrap_or_default();
        withdrawn.retain(|group| replaced.get(group).is_some_and(Option::is_none));
        let (withdrawn, _) = self.delete_pauses(&withdrawn).await;
        let kept = Vec::from_iter(
            paused
                .into_iter()
                .filter(|group| !withdrawn.contains(group)),
        );
        let what = format!("paused by {}{}", note.by, report.terms());
        self.add_to_history(&kept, what, config).await;

        let earlier = replaced.into_iter().filter_map(|(group, earlier)| {
            Some((group, format!("was already {}", earlier?.describe())))
        });
        self.print_alike(earlier);
        self.print_alike(outcomes);
        let is_bound = |group: &&Arc<Group>| {
            config.check_mode == CheckMode::Session && kept.contains(&group.name())
        };
        self.print_alike(self.groups.iter().filter(is_bound).filter_map(|group| {
            Some((
                group.name(),
                checks::bound_check(group.session.check_id.as_ref()?),
            ))
        }));

        let check = "the pause may be in effect; check with `vip-elector status`";
        written.map_err(|failure| Error::from(failure).and(check))?;
        match unconfirmed.map_err(|error| error.and(check))?.as_slice() {
            [] => Ok(()),
            groups => Err(Error::Refused(format!(
                "{}: the leader did not confirm the pause within {} s{}; see `vip-elector status` and the leader's log",
                listed(groups, MAX_LISTED_GROUPS),
                HANDOVER_TIMEOUT.as_secs(),
                if withdrawn == groups {
                    ", so the pause was withdrawn"
                } else {
                    ""
                }
            ))),
        }
    }

    /// Writes the pause's key of each group. Adds each group that was written to `replaced`, with
    /// the pause that it had before. Returns the first failure.
    async fn write_pauses<'g>(
        &'g self,
        note: &PauseNote,
        replaced: &mut BTreeMap<&'g str, Option<PauseReport>>,
    ) -> Result<(), Failure> {
        let mut open = Vec::from_iter(self.groups.iter().map(|group| group.name()));
        let mut result = Ok(());
        for attempt in 1..=MAX_ATTEMPTS {
            if open.is_empty() {
                break;
            }
            // Groups are rarely paused already, so read a key only after a write has found one.
            let earlier = match attempt {
                1 => vec![(None, None); open.len()],
                _ => self.read_pauses(&open).await?,
            };
            let edits = open.iter().zip(&earlier);
            let edits = edits.map(|(group, (pause, _))| Edit::pause(group, note, pause.as_ref()));
            let edits = Vec::from_iter(edits);
            let written = self
                .store()
                .edit_concurrently("pause", &edits, REQUEST_TIMEOUT)
                .await;
            let tried = std::mem::take(&mut open).into_iter().zip(earlier);
            for ((group, (_, report)), written) in tried.zip(written) {
                match written {
                    Ok(_) => {
                        replaced.insert(group, report);
                    }
                    Err(failure)
                        if failure.kind == FailureKind::Changed && attempt < MAX_ATTEMPTS =>
                    {
                        open.push(group);
                    }
                    Err(failure) => result = result.and(Err(failure)),
                }
            }
        }
        result
    }

    /// Returns the current pause of each group, as it is stored and as it is shown.
    async fn read_pauses(
        &self,
        groups: &[&str],
    ) -> Result<Vec<(Option<Pause>, Option<PauseReport>)>, Failure> {
        let states = wait::read(async || self.inspector.states(groups).await).await?;
        let pauses = states.into_iter().map(|state| {
            let report = PauseReport::of(&state.entries.read, &state.lock);
            (state.entries.read.pause.current, report)
        });
        Ok(pauses.collect())
    }

    /// Ends the pause of all of this operator's groups.
    async fn unpause(&self, config: &Config) -> Result<(), Error> {
        let groups = Vec::from_iter(self.groups.iter().map(|group| group.name()));
        let (ended, result) = self.delete_pauses(&groups).await;
        self.add_to_history(&ended, format!("unpaused by {}", self.context.who), config)
            .await;
        self.print_alike(
            ended
                .iter()
                .map(|group| (*group, "no longer paused".to_owned())),
        );
        let check = "check with `vip-elector status` which groups are still paused";
        result.map_err(|failure| Error::from(failure).and(check))
    }

    /// Deletes the pause's key of each group. Returns the groups in which that has worked, and the
    /// first failure.
    async fn delete_pauses<'g>(&self, groups: &[&'g str]) -> (Vec<&'g str>, Result<(), Failure>) {
        let edits = Vec::from_iter(groups.iter().map(|group| Edit::unpause(group)));
        let results = self
            .store()
            .edit_concurrently("unpause", &edits, REQUEST_TIMEOUT)
            .await;
        let each = groups.iter().zip(&results);
        let ended =
            Vec::from_iter(each.filter_map(|(group, result)| result.is_ok().then_some(*group)));
        (
            ended,
            results.into_iter().try_for_each(|result| result.map(drop)),
        )
    }

    /// Adds the sentence `what` to the history of each of `groups`. A failure is only a warning,
    /// because the pause itself has been changed.
    async fn add_to_history(&self, groups: &[&str], what: String, config: &Config) {
        let (event, all) = (PauseEvent::now(what), config.groups.len());
        let results = in_parts(groups, |some| {
            self.store().record_pause(some, event.clone(), all)
        });
        if let Some(failure) = results.await.into_iter().find_map(Result::err) {
            warn(&format!(
                "WARNING: the history was not updated: {}",
                failure.message
            ));
        }
    }

    fn print_alike<'g>(&self, messages: impl IntoIterator<Item = (&'g str, String)>) {
        alike(messages)
            .iter()
            .for_each(|line| self.print_line(line));
    }
}

/// Returns one line for each distinct message, which begins with the groups that have it.
fn alike<'g>(messages: impl IntoIterator<Item = (&'g str, String)>) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (group, message) in messages {
        groups.entry(message).or_default().push(group);
    }
    let line = |(message, groups): (String, Vec<&str>)| {
        format!("{}: {message}", listed(&groups, MAX_LISTED_GROUPS))
    };
    groups.into_iter().map(line).collect()
}

/// Returns the note of a pause that begins now. Its deadline is rounded up to a whole second.
fn note(by: &str, duration: Option<Duration>, reason: Option<String>) -> PauseNote {
    let now = SystemTime::now();
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    PauseNote {
        by: by.to_owned(),
        since: rfc3339(now),
        reason,
        until_unix: duration.map(|duration| (since_epoch + duration).as_secs() + 1),
    }
}
