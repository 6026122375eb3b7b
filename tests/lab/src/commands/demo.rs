//! Driver: `cargo lab demo`, which injects one fault after another into a real cluster, and then
//! prints a table of the results.

mod table;
mod view;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use view::View;
use vip_lab::cluster::{Cluster, Fault, LOCAL_URL, Program, SETTLE_LIMIT, Setup, Store};
use vip_lab::drill::{self, Outcome, Step};
use vip_lab::sandbox::Sandbox;

use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// The wait after a failover before the next fault that stops the leader's heartbeats. For ten
/// seconds after a host has deposed a leader or lost its own session, it does not act on missing
/// heartbeats.
const FAILOVER_PAUSE: Duration = Duration::from_secs(11);

/// What happens to the cluster after the last fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum After {
    /// The cluster is shut down.
    Leave,
    /// The cluster keeps running until Ctrl-C.
    Keep,
}

/// Runs the demonstration with `daemon`. Returns whether the outcome of every fault was good.
pub(super) fn run(
    sandbox: Sandbox,
    daemon: &Path,
    store: Store,
    after: After,
) -> anyhow::Result<bool> {
    let screen = Screen::new();
    let server = store.server();
    screen.note(&format!(
        "three hosts on a switch, with {server} and the daemon on each"
    ));
    screen.note(&format!(
        "waiting for {store} to elect its leader (up to 60 s)"
    ));
    let daemon = Program::manager(daemon).args([
        format!("--health-url={LOCAL_URL}"),
        "--health-interval=100ms".to_owned(),
    ]);
    let setup = Setup::new().store(store).daemon(daemon);
    let mut cluster = setup.start().context("the cluster did not start")?;
    let view = View::start(&cluster, screen)?;
    let outcomes = drills(&mut cluster, screen, &view)?;
    // Stop the live view, so that it does not print into the table.
    drop(view);
    screen.table(&table::render(&outcomes));
    for fault in Fault::ALL {
        if let Some(reason) = fault.skip_reason_on(store) {
            screen.plain(&format!("{fault}: skipped: {reason}"));
        }
    }
    let good = outcomes.iter().all(Outcome::is_good);
    screen.verdict(
        good,
        if good {
            "another host took over after every fault, and there was no split brain"
        } else {
            "a failover failed, or there was a split brain; see the table"
        },
    );
    if after == After::Keep {
        keep(&cluster, sandbox, screen)?;
    }
    Ok(good)
}

fn drills(cluster: &mut Cluster, screen: Screen, view: &View) -> anyhow::Result<Vec<Outcome>> {
    settling(screen, SETTLE_LIMIT);
    // If this takes too long, the logs of the daemons explain why.
    let mut leader = cluster
        .settle(SETTLE_LIMIT)
        .with_context(|| cluster.logs())?;
    let mut outcomes = Vec::new();
    // When the lock was last lost without a handover.
    let mut last_loss = None;
    let mut faults = Fault::ALL.to_vec();
    faults.retain(|fault| fault.skip_reason_on(cluster.store()).is_none());
    for (number, fault) in faults.iter().copied().enumerate() {
        view.catch_up();
        screen.title(&format!("{} of {}: {fault}", number + 1, faults.len()));
        if fault.is_silent() {
            wait_after_failover(screen, last_loss);
        }
        let start = Instant::now();
        let outcome = drill::run(cluster, fault, &leader, |step| {
            view.catch_up();
            print_step(screen, fault, &step);
        })
        .with_context(|| format!("{fault}\n{}", cluster.logs()))?;
        let settled = outcome
            .settled
            .as_ref()
            .map(String::clone)
            .map_err(ToString::to_string);
        if !fault.is_handed_over() {
            last_loss = Some(
                start
                    + outcome
                        .after
                        .as_ref()
                        .map_or(Duration::ZERO, |(_, took)| *took),
            );
        }
        outcomes.push(outcome);
        match settled {
            Ok(next) => leader = next,
            Err(trouble) => {
                // Stop here, because the next fault would hit a cluster that has not recovered.
                view.catch_up();
                screen.bad(&trouble);
                screen.plain(&cluster.logs());
                break;
            }
        }
    }
    view.catch_up();
    Ok(outcomes)
}

/// Waits until the previous failover is long enough ago that it no longer delays the detection of
/// missing heartbeats.
fn wait_after_failover(screen: Screen, last_loss: Option<Instant>) {
    let Some(last_loss) = last_loss else {
        return;
    };
    let left = (last_loss + FAILOVER_PAUSE).saturating_duration_since(Instant::now());
    if !left.is_zero() {
        screen.note(&format!(
            "waiting {:.0} s, because hosts briefly ignore missing heartbeats after a failover",
            left.as_secs_f64()
        ));
        std::thread::sleep(left);
    }
}

fn print_step(screen: Screen, fault: Fault, step: &Step<'_>) {
    match step {
        Step::Inject(host) => screen.fault(&format!("{host}: {}", describe_fault(fault))),
        Step::Await(limit) => screen.note(&format!(
            "waiting for another host to answer (up to {} s)",
            limit.as_secs()
        )),
        Step::TakenOver(host, takeover) => {
            screen.good(&format!(
                "{host} took over after {} ms",
                takeover.as_millis()
            ));
        }
        Step::Followed(following) => match following.took {
            Some(took) => screen.good(&format!(
                "clients reconnected after another {}",
                milliseconds(took)
            )),
            None => screen.note(&format!(
                "{} of {} clients are still waiting for the old leader",
                following.hanging, following.clients
            )),
        },
        Step::NotTakenOver => screen.bad("no host took over in time"),
        Step::Repair(host) => {
            if let Some(repair) = describe_repair(fault) {
                screen.fault(&format!("{host}: {repair}"));
            }
        }
        Step::Settle(limit) => settling(screen, *limit),
    }
}

fn settling(screen: Screen, limit: Duration) {
    let limit = limit.as_secs();
    screen.note(&format!(
        "waiting for a leader and its standbys (up to {limit} s)"
    ));
}

fn describe_fault(fault: Fault) -> &'static str {
    match fault {
        Fault::Stop => "the daemon is stopped (SIGTERM)",
        Fault::Switchover => "an operator requests a switchover",
        Fault::LocalHealth => "the daemon's health check starts returning 503",
        Fault::CheckFailure => "Consul's health check starts returning 503",
        Fault::Kill => "the daemon is killed (SIGKILL)",
        Fault::Crash => "the power fails: no process, no carrier",
        Fault::Partition => "its switch port moves to another network",
        Fault::Freeze => "the daemon is suspended (SIGSTOP)",
    }
}

/// Returns a description of how the fault is undone, or `None` if there is nothing to undo.
fn describe_repair(fault: Fault) -> Option<&'static str> {
    Some(match fault {
        Fault::Switchover => return None,
        Fault::Stop | Fault::Kill => "the daemon is started again",
        Fault::LocalHealth | Fault::CheckFailure => "the health check returns 200 again",
        Fault::Crash => "the power is back; the host boots",
        Fault::Partition => "its switch port moves back",
        Fault::Freeze => "the daemon is resumed (SIGCONT)",
    })
}

/// Keeps the cluster so that the user can look at it. Ctrl-C ends this process, and with it the
/// whole cluster.
fn keep(cluster: &Cluster, sandbox: Sandbox, screen: Screen) -> anyhow::Result<()> {
    screen
        .title("the cluster keeps running until Ctrl-C; to enter a host, run in another terminal:");
    let names = cluster
        .hosts()
        .iter()
        .map(|host| host.name())
        .chain([cluster.client().name()]);
    for name in names {
        screen.plain(&format!(
            "  {} ip netns exec {name} bash",
            sandbox.nsenter()
        ));
    }
    screen.title("config files and logs (paths inside the hosts):");
    for host in cluster.hosts() {
        screen.plain(&format!("  {}", host.directory().display()));
    }
    screen.plain("");
    let _view = View::start_now(cluster, screen)?;
    loop {
        std::thread::park();
    }
}
