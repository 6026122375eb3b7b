//! Applier: runs `before-leader` and `before-standby` when a group's election asks for them.
//!
//! The leader keeps the lock without the VIP until it learns the result. So `hook-timeout` covers
//! the whole run, including the wait for the command to start.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use vip_base::lock::lock;
use vip_core::election::hook::{ConfiguredHooks, Hook};
use vip_core::election::status::StepDownReason;
use vip_store::explanation::Explanation;

use super::state::{HOLDS_LOCK, HookState};
use super::{About, environment, follow, sandbox_suffix, timed_out};
use crate::config::{HookKind, Hooks};
use crate::process::command::{Guard, Running};
use crate::process::interpreter;
use crate::process::output::Failed;
use crate::status::counters::Unfinished;
use crate::status::hook_report::HookFailure;
use crate::status::snapshot::Snapshot;
use crate::wording;

const KILLED: &str = "was killed, because this host steps down or has lost its lease";

/// One group's `before-leader` and `before-standby`. All clones share the commands, so a reload
/// changes them without restarting the election.
#[derive(Clone, Debug, Default)]
pub struct BeforeHooks {
    commands: Arc<Mutex<Arc<Hooks>>>,
    /// Wakes the task that writes this host's reports to the store.
    report_due: Arc<Notify>,
}

impl BeforeHooks {
    pub(crate) fn new(commands: &Arc<Hooks>, report_due: Arc<Notify>) -> Self {
        Self {
            commands: Arc::new(Mutex::new(Arc::clone(commands))),
            report_due,
        }
    }

    /// Replaces the commands. A hook that is running is not affected.
    pub(crate) fn set(&self, commands: &Arc<Hooks>) {
        *lock(&self.commands) = Arc::clone(commands);
    }

    pub(crate) fn commands(&self) -> Arc<Hooks> {
        Arc::clone(&lock(&self.commands))
    }

    pub(crate) fn configured(&self) -> ConfiguredHooks {
        lock(&self.commands).for_election()
    }

    /// Has this host's report written now if the group has such a hook, because `switchover` and
    /// `drain` wait for the progress that the report shows.
    pub(crate) fn report_progress(&self) {
        if lock(&self.commands).delay_moves() {
            self.report_due.notify_one();
        }
    }

    /// Runs `hook` for `group`, until it ends, times out, or `kill` completes. `step_down` is why
    /// this host stops leading, if it does.
    ///
    /// An error says why the hook has failed. It is published, so it quotes none of the output.
    pub(crate) fn run(
        &self,
        hook: Hook,
        step_down: Option<&StepDownReason>,
        group: watch::Receiver<Snapshot>,
        kill: oneshot::Receiver<()>,
    ) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let reason = step_down.map_or(HOLDS_LOCK.to_owned(), wording::of_core);
        let hooks = self.commands();
        async move {
            // A reload may have removed the hook after it became due.
            let Some(command) = hooks.before(hook) else {
                return Ok(());
            };
            let (about, started) = (About::of(&group.borrow()), Instant::now());
            let abort = async {
                tokio::select! {
                    _ = kill => KILLED.to_owned(),
                    () = sleep(hooks.timeout) => timed_out(hooks.timeout),
                }
            };
            let ended = match run_command(hook, command, reason, (&about, group), abort).await {
                Ok(()) => Ok(()),
                Err(failed) => Err(interpreter::explain(command, failed).await),
            };
            record(&about, (hook, command), started, ended)
        }
    }
}

async fn run_command(
    hook: Hook,
    command: &str,
    reason: String,
    (about, mut group): (&About, watch::Receiver<Snapshot>),
    abort: impl Future<Output = String>,
) -> Result<(), Failed> {
    let start = async {
        let role = match hook {
            Hook::BeforeLeader => {
                // A host that has acquired a free lock learns its term only from the next read.
                let _ = group.wait_for(|seen| seen.term.is_some()).await;
                HookKind::Leader
            }
            Hook::BeforeStandby => HookKind::Standby,
        };
        let state = HookState {
            role,
            reason,
            term: group.borrow().last_term,
            leader: Some(group.borrow().about.value.clone()),
        };
        info!(
            group = about.group,
            hook = hook.name(),
            term = state.term,
            reason = state.reason,
            "hook started; the VIP is down meanwhile"
        );
        // Without a guard, the hook of a daemon that has died could overlap the next leader's.
        Running::start_guarded(command, &environment(about, &state), Guard::Always).await
    };
    let mut abort = pin!(abort);
    let started = tokio::select! {
        biased;
        why = &mut abort => return Err(why.into()),
        started = start => started?,
    };
    follow(&about.group, hook.name(), started, abort).await
}

/// Logs and counts the result of a run, and returns it in the form that may be published.
fn record(
    About { group, runs, .. }: &About,
    (hook, command): (Hook, &str),
    started: Instant,
    ended: Result<(), Failed>,
) -> Result<(), String> {
    let hook = hook.name();
    runs.count_option(hook, ended.is_ok());
    let Err(failed) = ended else {
        let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        info!(group, hook, took_ms, "hook done");
        lock(&runs.unfinished).remove(hook);
        return Ok(());
    };
    // A hook that the election has killed is not broken, so the verdict must not blame it.
    if failed.why == KILLED {
        warn!(group, hook, "hook {KILLED}");
        return Err(failed.why);
    }
    let error = Explanation::from(failed);
    warn!(
        group,
        hook,
        error = error.text,
        "hook failed{}",
        sandbox_suffix()
    );
    let (at, command) = (SystemTime::now(), command.to_owned());
    let why = error.without_output().to_owned();
    lock(&runs.unfinished).insert(hook, Unfinished::Failed { command, at });
    lock(&runs.last_failures).insert(hook, HookFailure::new(at, why.clone()));
    Err(why)
}
