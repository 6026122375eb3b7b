//! Applier: runs the hooks, which are user commands that are notified of this host's role in a
//! group.
//!
//! Each group with hooks has one task for them. It starts when hooks are configured, and ends once
//! the group's driver has exited and its final state has been reported. A group runs one command at
//! a time. Changes during a run are not queued: only the newest [`HookState`] is kept. A running
//! command delays only the next hook and process exit. Aborting the task leaves no child process
//! behind.
//!
//! The election itself starts `before-leader` and `before-standby`, through [`before`].

pub mod before;
mod program;
pub mod state;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::net::unix::pipe;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use vip_base::lock::lock;
use vip_store::explanation::Explanation;

pub(crate) use self::program::check;
use self::state::{Follower, HookState};
use crate::config::duration::Go;
use crate::config::{HookKind, Hooks};
use crate::process::command::{Running, sandbox_advice};
use crate::process::interpreter;
use crate::process::output::{Failed, Output};
use crate::status::counters::{HookRuns, Unfinished};
use crate::status::snapshot::Snapshot;

/// How long a fault must last before `on-fault` runs, so that one failed request does not trigger
/// it.
const FAULT_SETTLES: Duration = Duration::from_secs(2);

/// How long to wait for a killed command to exit. A process that takes longer is stuck in the
/// kernel, and can do no more harm.
const KILLED_WITHIN: Duration = Duration::from_secs(1);

/// The maximum number of output lines logged per hook run.
const MAX_LINES: usize = 100;

/// The details of a group that are the same for every hook run.
#[derive(Clone, Debug)]
pub struct About {
    /// The trigger key.
    pub group: String,
    /// The virtual IPs that this host holds when it leads.
    pub addresses: Vec<IpAddr>,
    /// Counters for the outcomes of hook runs.
    pub runs: Arc<HookRuns>,
}

impl About {
    fn of(Snapshot { about, .. }: &Snapshot) -> Self {
        Self {
            group: about.group.clone(),
            addresses: about.vips.iter().map(|vip| vip.address).collect(),
            runs: Arc::clone(&about.hooks),
        }
    }
}

/// Whether hooks run for the state that the group is already in when the hook task starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FirstReport {
    /// Run the hook for the current state, as soon as it is known.
    TheBeginning,
    /// Run no hook for the group's current state, only for changes from now on.
    NowOn,
}

/// Runs the hooks for each change of this host's role in a group, until the group's driver exits.
pub(crate) async fn run_hooks(
    hooks: watch::Receiver<Hooks>,
    mut group: watch::Receiver<Snapshot>,
    from: FirstReport,
) {
    let (sender, state) = watch::channel(None);
    let about = About::of(&group.borrow());
    let counters = Arc::clone(&group.borrow().about.address_counters);
    if from == FirstReport::NowOn {
        let _ = counters.added.notified().now_or_never();
    }
    let mut follower = Follower::default();
    let reported = match from {
        FirstReport::TheBeginning => None,
        FirstReport::NowOn => follower.follow(&group.borrow()),
    };
    let following = async move {
        loop {
            let newest = follower.follow(&group.borrow_and_update());
            sender.send_if_modified(|last| {
                let modified = *last != newest;
                *last = newest;
                modified
            });
            if group.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::join!(
        following,
        run(about, hooks, state, reported, &counters.added)
    );
}

/// Runs the matching hook each time this host's role in `state` changes. Returns when the sender of
/// `state` is dropped.
///
/// - `hooks` has the configured commands. A changed command is first used at the next change of
///   state.
/// - `reported` is the last state for which a hook has already run.
/// - `added` signals that a VIP was added. If `on-leader` was the last role hook to run, this runs
///   `on-address`.
pub async fn run(
    about: About,
    hooks: watch::Receiver<Hooks>,
    mut state: watch::Receiver<Option<HookState>>,
    mut reported: Option<HookState>,
    added: &Notify,
) {
    let mut failures = 0_u64;
    let mut had_state = false;
    loop {
        let mut newest = state.borrow_and_update().clone();
        had_state |= newest.is_some();
        if had_state && newest.is_none() {
            // `None` means that another program now has the VIP on this host. It may undo what our
            // last hook did, so forget that the hook ran and let it run again later.
            //
            // But if our last hook was `on-leader`, run `on-standby` now, because those two always
            // come in pairs.
            reported.take_if(|last| last.role != HookKind::Leader);
            newest = reported.as_ref().map(state::after_leading);
        }
        let Some(next) = newest.and_then(|newest| state::next(reported.as_ref(), newest)) else {
            let leading = reported
                .as_ref()
                .filter(|state| state.role == HookKind::Leader);
            tokio::select! {
                biased;
                changed = state.changed() => if changed.is_err() { return },
                () = added.notified(), if leading.is_some() => {
                    let Hooks { on_address, timeout, .. } = hooks.borrow().clone();
                    if let (Some(command), Some(leading)) = (on_address, leading) {
                        let reason = "the address has been added".to_owned();
                        let state = HookState { reason, ..leading.clone() };
                        let hook = (Hooks::ON_ADDRESS, command, timeout);
                        about.runs.count_option(Hooks::ON_ADDRESS, run_and_log(&about, hook, &state, &mut failures).await);
                    }
                }
            }
            continue;
        };
        if next.role == HookKind::Fault && passes(&mut state).await {
            continue;
        }
        let (command, limit) = {
            let hooks = hooks.borrow();
            (hooks.of(next.role).map(str::to_owned), hooks.timeout)
        };
        if let Some(command) = command {
            let hook = (next.role.hook(), command, limit);
            about.runs.count(
                next.role,
                run_and_log(&about, hook, &next, &mut failures).await,
            );
        }
        reported = Some(next);
    }
}

/// Runs one hook, given as its option name, command and timeout, and logs the outcome. Returns
/// whether it succeeded.
async fn run_and_log(
    about: &About,
    (hook, command, limit): (&'static str, String, Duration),
    state: &HookState,
    failures: &mut u64,
) -> bool {
    let (group, started) = (&about.group, Instant::now());
    let environment = environment(about, state);
    lock(&about.runs.unfinished).insert(hook, Unfinished::Running);
    // Boxed, because most groups run no command most of the time.
    let ended = Box::pin(run_one(group, hook, &command, &environment, limit)).await;
    let Err(failed) = ended else {
        let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        info!(group, hook, term = state.term, took_ms, "hook done");
        lock(&about.runs.unfinished).remove(hook);
        return true;
    };
    let at = std::time::SystemTime::now();
    let error = Explanation::from(Box::pin(interpreter::explain(&command, failed)).await);
    lock(&about.runs.unfinished).insert(hook, Unfinished::Failed { command, at });
    *failures += 1;
    warn!(
        group,
        hook,
        error = error.text,
        failures = *failures,
        "hook failed, and will not be retried; fix the hook, and run it manually if needed{}",
        sandbox_suffix()
    );
    false
}

/// Returns the advice about the unit's sandbox, as the end of a message about a failed hook.
fn sandbox_suffix() -> String {
    let advice = sandbox_advice().map(|advice| format!("; {advice}"));
    advice.unwrap_or_default()
}

/// Returns whether a fault ends before it has lasted for [`FAULT_SETTLES`].
async fn passes(state: &mut watch::Receiver<Option<HookState>>) -> bool {
    let is_over = |state: &Option<HookState>| {
        state
            .as_ref()
            .is_none_or(|state| state.role != HookKind::Fault)
    };
    let over = timeout(FAULT_SETTLES, state.wait_for(is_over)).await;
    // Return true only if the `Fault` state ended before the timeout. If the sender was dropped,
    // the state stays `Fault` forever.
    over.is_ok_and(|over| over.is_ok())
}

/// Runs one command, and logs what it prints. It is killed after `limit`, or when this is dropped.
pub(crate) async fn run_one(
    group: &str,
    hook: &'static str,
    command: &str,
    environment: &[(&'static str, String)],
    limit: Duration,
) -> Result<(), Failed> {
    let started = Running::start_with(command, environment).await?;
    follow(group, hook, started, async {
        sleep(limit).await;
        timed_out(limit)
    })
    .await
}

fn timed_out(limit: Duration) -> String {
    format!("did not finish within {}, and was killed", Go(limit))
}

/// Logs what a started command prints, and waits for its end. If `abort` completes first, kills the
/// command, and fails with the reason that `abort` returns.
async fn follow(
    group: &str,
    hook: &'static str,
    (mut running, pipe): (Running, pipe::Receiver),
    abort: impl Future<Output = String>,
) -> Result<(), Failed> {
    let mut lines = 0;
    let mut output = Output::new(pipe, move |line: &str| {
        if lines < MAX_LINES {
            info!(group, hook, line, "hook output");
        } else if lines == MAX_LINES {
            info!(group, hook, "further hook output is not logged");
        }
        lines += 1;
    });
    let ended = tokio::select! {
        biased;
        status = running.end() => Ok(status),
        why = abort => Err(why),
        // A command may close its output and go on for a while.
        never = output.follow() => match never {},
    };
    let result = match ended {
        Ok(status) => status,
        Err(why) => {
            running.kill();
            let _ = timeout(KILLED_WITHIN, running.end()).await;
            Err(why)
        }
    };
    output.finish(&running, result).await
}

fn environment(about: &About, state: &HookState) -> [(&'static str, String); 7] {
    let term = state.term.map(|term| term.to_string());
    let addresses: Vec<_> = about.addresses.iter().map(IpAddr::to_string).collect();
    [
        ("VIP_ELECTOR_GROUP", about.group.clone()),
        ("VIP_ELECTOR_ROLE", state.role.name().to_owned()),
        ("VIP_ELECTOR_REASON", state.reason.clone()),
        ("VIP_ELECTOR_TERM", term.unwrap_or_default()),
        (
            "VIP_ELECTOR_ADDRESS",
            addresses.first().cloned().unwrap_or_default(),
        ),
        ("VIP_ELECTOR_ADDRESSES", addresses.join(" ")),
        (
            "VIP_ELECTOR_LEADER",
            state.leader.clone().unwrap_or_default(),
        ),
    ]
}
