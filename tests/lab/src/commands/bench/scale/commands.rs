//! Driver: `cargo lab bench --groups --commands`, which times the operator's commands and the HTTP
//! endpoints with many groups, on both stores.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use nix::unistd::Pid;
use vip_lab::cluster::{Group, Host, Program, SETTLE_LIMIT, Setup, Store};
use vip_lab::exodus;
use vip_lab::time::until;

use super::{Plan, scene};
use crate::bench::record::{Machine, milliseconds};
use crate::bench::stack::Programs;
use crate::bench::{first_line, table};
use crate::support::screen::Screen;

/// The numbers of groups if `--groups` names none.
const SIZES: [u16; 3] = [1, 100, 1000];

/// The port of the daemons' HTTP endpoints, on 127.0.0.1.
const PORT: u16 = 8548;

/// The timeout of each command and request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The commands and HTTP paths that move no VIP. `--version` shows what starting a command costs.
/// The text after a `#` only labels the row.
const IN_PLACE: [&str; 24] = [
    "--version",
    "status",
    "status --json",
    "status --check",
    "status --list",
    "history",
    "doctor",
    "check-config",
    "acl-policy",
    "/",
    "/overview",
    "/status",
    "/metrics",
    "/livez",
    "/readyz",
    "/leader?group=service/vip/0001",
    "/status?group=service/vip/0001",
    "reload",
    RELOAD_ADDING,
    RELOAD_REMOVING,
    "pause",
    "/overview # paused",
    "status # paused",
    "unpause",
];

/// Reloads after the file of a further group has been written, and after it has been deleted again.
const RELOAD_ADDING: &str = "reload # one group more";
const RELOAD_REMOVING: &str = "reload # one group less";

/// The commands that follow [`IN_PLACE`], in order, while `web1` leads all groups at first.
const MOVING: [&str; 4] = ["switchover web2", "drain web2", "resume web2", "rebalance"];

const LEGEND: &str = "Each cell is one run on the leader, in ms: the wall time / the CPU time of the \
command / the CPU time of that host's daemon meanwhile. An HTTP request has no command.";

/// One column of a table: the results with one number of groups and hosts.
struct Column {
    heading: String,
    /// The times or the error of each step. The steps after a failure of the cluster are missing.
    cells: Vec<anyhow::Result<String>>,
}

/// Measures each version on each store, and writes the tables to `commands.md` in `out`. Returns
/// whether everything succeeded, not counting the version of `--with`.
pub(in crate::bench) fn run(
    plan: &Plan<'_>,
    programs: &Programs,
    machine: &Machine,
    screen: Screen,
    out: &Path,
) -> anyhow::Result<bool> {
    let sizes = match plan.groups {
        [] => &SIZES,
        named => named,
    };
    let other = programs.other.iter().map(|other| ("other", other));
    let mut lines = table::header(machine, milliseconds(scene::PROBE_INTERVAL));
    lines.push(LEGEND.to_owned());
    let (file, mut good) = (out.join("commands.md"), true);
    for (name, daemon) in [("ours", &programs.daemon)].into_iter().chain(other) {
        for store in [Store::Consul, Store::Etcd] {
            let (title, mut columns) = (format!("{name}, {store}"), Vec::new());
            for &hosts in plan.hosts {
                for &groups in sizes {
                    let heading = format!("{groups} groups, {hosts} hosts");
                    screen.title(&format!("{title}, {heading}"));
                    let setup = Setup::new().store(store).groups(groups).hosts(hosts);
                    let setup = setup.servers(plan.servers.unwrap_or(1));
                    let mut cells = Vec::new();
                    if let Err(error) = measure(setup, daemon, screen, &mut cells) {
                        screen.bad(&format!("{error:#}"));
                        cells.push(Err(error));
                    }
                    good &= name == "other" || cells.iter().all(Result::is_ok);
                    columns.push(Column { heading, cells });
                }
            }
            lines.extend(markdown(&title, &columns));
            std::fs::write(&file, lines.join("\n") + "\n")
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
    }
    screen.table(&lines);
    screen.plain(&format!("these tables: {}", file.display()));
    Ok(good)
}

/// Starts a cluster, and appends the result of each step to `cells`.
fn measure(
    setup: Setup,
    daemon: &Path,
    screen: Screen,
    cells: &mut Vec<anyhow::Result<String>>,
) -> anyhow::Result<()> {
    let program = Program::manager(daemon).args([format!("--listen={PORT}")]);
    let setup = setup.daemon(program).probe_every(scene::PROBE_INTERVAL);
    let mut cluster = setup.without_roll_call().start()?;
    let mut step = |host: &Host, step: &str| {
        let cell = time(host, daemon, step);
        match &cell {
            Ok(times) => screen.note(&format!("{step}: {times}")),
            Err(error) => screen.bad(&format!("{step}: {error:#}")),
        }
        cells.push(cell);
    };
    let [switchover, drain, resume, rebalance] = MOVING;
    cluster.skip_first_wait(SETTLE_LIMIT)?;
    exodus::gather(&mut cluster, "web1")?;
    let web1 = cluster.host("web1")?;
    let (file, text) = further_group(web1, cluster.groups())?;
    for name in IN_PLACE {
        match name {
            RELOAD_ADDING => std::fs::write(&file, &text)?,
            RELOAD_REMOVING => std::fs::remove_file(&file)?,
            _ => {}
        }
        step(web1, name);
    }
    // The daemons are still reading the keys that `unpause` has changed.
    exodus::gather(&mut cluster, "web1")?;
    step(cluster.host("web1")?, switchover);
    exodus::gather(&mut cluster, "web2")?;
    step(cluster.host("web2")?, drain);
    step(cluster.host("web2")?, resume);
    until("web2 to be a candidate", SETTLE_LIMIT, || cluster.ready())?;
    let leader = cluster.settle(SETTLE_LIMIT)?;
    step(cluster.host(&leader)?, rebalance);
    Ok(())
}

/// Returns the path and the content of a config file that adds a group to the `groups` of `host`.
fn further_group(host: &Host, groups: &[Group]) -> anyhow::Result<(PathBuf, String)> {
    let first = groups.first().context("no group")?;
    // An odd number gives an IPv4 VIP, like the first group's.
    let new = Group::numbered(u16::try_from(groups.len() + 1)? | 1);
    let text = std::fs::read_to_string(host.directory().join(first.file()))?
        .replace(first.key(), new.key())
        .replace(&first.address().to_string(), &new.address().to_string());
    Ok((host.directory().join(new.file()), text))
}

/// Runs a command or requests an HTTP path on `host`, and returns the times that [`LEGEND`] names.
fn time(host: &Host, daemon: &Path, step: &str) -> anyhow::Result<String> {
    let step = step.split_once(" #").map_or(step, |(step, _label)| step);
    let pid = host.daemon().id().context("the daemon does not run")?;
    let clock = nix::time::clock_getcpuclockid(Pid::from_raw(pid.cast_signed()))?;
    let before = clock.now()?;
    let (wall, own) = if step.starts_with('/') {
        (host.namespace().enter(|| request(step))??, "-".to_owned())
    } else {
        let (wall, own) = command(host, daemon, step)?;
        (wall, format!("{:.0}", milliseconds(own)))
    };
    let [wall, in_daemon] = [wall, (clock.now()? - before).into()].map(milliseconds);
    Ok(format!("{wall:.0} / {own} / {in_daemon:.0}"))
}

/// Returns the wall time and the CPU time of a command that succeeds.
fn command(host: &Host, daemon: &Path, words: &str) -> anyhow::Result<(Duration, Duration)> {
    let mut command = host.command("timeout");
    command.arg(TIMEOUT.as_secs().to_string()).arg(daemon);
    command.args(words.split(' ')).stdin(Stdio::null());
    let before = cpu_time_of_children()?;
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let (child, start) = (child.spawn()?, Instant::now());
    let output = child.wait_with_output()?;
    let times = (start.elapsed(), cpu_time_of_children()? - before);
    let text = [output.stderr, output.stdout].concat();
    let text = String::from_utf8_lossy(&text);
    let text = Vec::from_iter(text.lines().take(20)).join("\n");
    // A store with one server makes the verdict "at risk", which is a valid result of the check.
    let is_at_risk = words == "status --check" && output.status.code() == Some(1);
    ensure!(
        output.status.success() || is_at_risk,
        "{}: {text}",
        output.status
    );
    Ok(times)
}

fn cpu_time_of_children() -> anyhow::Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let sum = usage.user_time() + usage.system_time();
    Ok(Duration::from_micros(sum.num_microseconds().try_into()?))
}

/// Returns how long the daemon takes to send a whole response. An HTTP error status is an error.
fn request(path: &str) -> anyhow::Result<Duration> {
    let accept = if path == "/" { "text/html" } else { "*/*" };
    let request = ureq::get(format!("http://127.0.0.1:{PORT}{path}")).header("accept", accept);
    let request = request.config().proxy(None).timeout_global(Some(TIMEOUT));
    let start = Instant::now();
    let mut body = request.build().call()?.into_body().into_reader();
    std::io::copy(&mut body, &mut std::io::sink())?;
    Ok(start.elapsed())
}

/// Returns a Markdown table with one row per step, followed by the reason for each failure.
fn markdown(title: &str, columns: &[Column]) -> Vec<String> {
    let row = |name: &str, cell: &dyn Fn(&Column) -> &str| {
        let cells = columns.iter().map(|one| format!(" {:>21} |", cell(one)));
        format!("| {name:30} |{}", String::from_iter(cells))
    };
    let mut lines = vec![
        String::new(),
        row(title, &|column| &column.heading),
        row("---", &|_| "--:"),
    ];
    let mut failures = vec![String::new()];
    for (number, step) in IN_PLACE.into_iter().chain(MOVING).enumerate() {
        lines.push(row(step, &|column| match column.cells.get(number) {
            Some(Ok(times)) => times,
            Some(Err(_)) => "FAILED",
            None => "not run",
        }));
        failures.extend(columns.iter().filter_map(|column| {
            let error = first_line(column.cells.get(number)?.as_ref().err()?);
            Some(format!("- {step}, {}: {error}", column.heading))
        }));
    }
    [lines, failures].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_command_shows_as_failure_with_its_reason() {
        let column = Column {
            heading: "2 groups".to_owned(),
            cells: vec![Ok("3 / 2 / 1".to_owned()), Err(anyhow::anyhow!("exit 1"))],
        };
        let text = markdown("ours", &[column]).join(" ");
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        let rows = "| --version | 3 / 2 / 1 | | status | FAILED | | status --json | not run |";
        assert!(text.contains(rows), "{text}");
        assert!(text.ends_with("- status, 2 groups: exit 1"), "{text}");
    }
}
