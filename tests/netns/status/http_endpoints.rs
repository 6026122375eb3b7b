//! Tests the HTTP endpoints of real daemons. curl checks that they report the right leader across a
//! handover, and promtool validates the metrics, the alert rules and the dashboard.

use std::error::Error;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use vip_elector::status::{Report, Role};
use vip_lab::cluster::{Cluster, Fault, Host, Setup};
use vip_lab::time::until;
use vip_lab::{drill, parts};

use crate::single_host::{self, LIMIT, lead};
use crate::site_daemon;

type TestResult<T> = Result<T, Box<dyn Error>>;

const OPENMETRICS: &str = "Accept: application/openmetrics-text;version=1.0.0";

/// How much a daemon's resident memory may grow over 200 HTTP requests, in KiB. This allows for the
/// one-time allocations of the first requests.
const GROWTH: u64 = 1024;

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        Trial::test("http_api_reports_leader_during_leadership_changes", || {
            let program = site_daemon().args(["--listen=0.0.0.0:8548"]);
            Setup::new()
                .daemon(program)
                .run(moves)
                .map_err(Failed::from)
        }),
        Trial::test("promtool_accepts_metrics_alerts_and_dashboard", || {
            single_host::run(judged)
        }),
    ]
}

/// An HTTP response.
pub(crate) struct Answer {
    /// The HTTP status code, or 0 if there was no response.
    pub(crate) code: u16,
    kind: String,
    pub(crate) body: String,
}

/// Runs the prepared `curl` command with `arguments`, and parses the response. The caller chooses
/// the network namespace when it creates the command.
pub(crate) fn curl(mut curl: Command, arguments: &[&str]) -> TestResult<Answer> {
    curl.args([
        "--silent",
        "--max-time",
        "10",
        "--write-out",
        "\n%{http_code} %{content_type}",
    ]);
    let printed = curl.args(arguments).stdin(Stdio::null()).output()?.stdout;
    let printed = String::from_utf8(printed)?;
    let (body, last) = printed.rsplit_once('\n').ok_or("curl said nothing")?;
    let (code, kind) = last.split_once(' ').ok_or("curl said no code")?;
    Ok(Answer {
        code: code.parse()?,
        kind: kind.to_owned(),
        body: body.to_owned(),
    })
}

pub(crate) fn fetch(host: &Host, path: &str) -> TestResult<Answer> {
    curl(
        host.command("curl"),
        &[&format!("http://127.0.0.1:8548{path}")],
    )
}

/// Sends a GET request for `path` to the daemon's Unix socket for the trigger key `key`.
pub(crate) fn get_from_socket(host: &Host, key: &str, path: &str) -> TestResult<Answer> {
    let name = format!("{}.sock", key.replace('/', "_2f"));
    let socket = host.directory().join("run").join(name);
    let url = format!("http://localhost{path}");
    curl(
        host.command("curl"),
        &["--unix-socket", &socket.to_string_lossy(), &url],
    )
}

/// Fetches `/status` through the daemon's Unix socket, as `vip-elector status` does.
pub(crate) fn report(host: &Host, key: &str) -> TestResult<Report> {
    let answer = get_from_socket(host, key, "/status")?;
    assert_eq!(
        (answer.code, answer.kind.as_str()),
        (200, "application/json")
    );
    Ok(serde_json::from_str(&answer.body)?)
}

/// Waits until `/leader` returns 200 on `leader` only, and `/readyz` returns 200 on every host.
fn until_alone(cluster: &Cluster, leader: &str) -> TestResult<()> {
    Ok(until("one host to answer that it leads", LIMIT, || {
        for host in cluster.hosts() {
            let (leads, ready) = (fetch(host, "/leader"), fetch(host, "/readyz"));
            let (leads, ready) = match (leads, ready) {
                (Ok(leads), Ok(ready)) => (leads.code, ready),
                (Err(error), _) | (_, Err(error)) => return Err(error.to_string()),
            };
            let wanted = if host.name() == leader { 200 } else { 503 };
            if leads != wanted || ready.code != 200 {
                return Err(format!(
                    "{}: {leads}, {} {}",
                    host.name(),
                    ready.code,
                    ready.body
                ));
            }
        }
        Ok(())
    })?)
}

fn moves(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_alone(cluster, leader)?;
    let outcome = drill::run(cluster, Fault::Stop, leader, |_| {})?;
    assert!(outcome.is_good(), "{outcome:?}");
    let next = cluster.settle(LIMIT)?;
    assert_ne!(next, leader);
    until_alone(cluster, &next)?;

    let key = cluster.key();
    let entry = cluster.host(&next)?.agent().key(key)?.ok_or("no key")?;
    for host in cluster.hosts() {
        assert_eq!(fetch(host, "/livez")?.code, 200);
        let report = report(host, key)?;
        let [group] = report.groups.as_slice() else {
            return Err(format!("{report:?}").into());
        };
        assert_eq!(
            (group.group.as_str(), group.leader.as_deref()),
            (key, Some(next.as_str()))
        );
        let leads = host.name() == next;
        assert_eq!(
            group.role,
            if leads { Role::Leader } else { Role::Standby },
            "{group:?}"
        );
        assert_eq!(
            group
                .addresses
                .iter()
                .filter(|address| address.held)
                .count(),
            usize::from(leads)
        );
        // The term is the store index at which the lock was acquired. The key's modify index may be
        // higher, because the leader has since published its voter list.
        assert_eq!(group.term.is_some(), leads);
        assert!(group.term <= Some(entry.modify_index), "{:?}", group.term);
        assert_eq!(group.why, (!leads).then(|| format!("{next} is the leader")));
        assert_eq!(host.daemon().id(), Some(report.pid));
    }
    let old = report(cluster.host(leader)?, key)?;
    let last = old
        .groups
        .iter()
        .flat_map(|group| &group.transitions)
        .next_back();
    assert_eq!(last.map(|last| last.to), Some(Role::Standby), "{old:?}");
    Ok(())
}

fn judged(_: &Cluster, host: &Host) -> TestResult<()> {
    let promtool = parts::promtool()?;
    let run_promtool = |arguments: &[&str], input: &str| run_promtool(&promtool, arguments, input);
    let daemon = lead(host, &["--listen=127.0.0.1:8548"])?;
    until("an answer", LIMIT, || match fetch(host, "/leader") {
        Ok(Answer { code: 200, .. }) => Ok(()),
        Ok(Answer { code, .. }) => Err(code.to_string()),
        Err(error) => Err(error.to_string()),
    })?;

    let plain = fetch(host, "/metrics")?;
    assert_eq!(plain.kind, "text/plain; version=0.0.4; charset=utf-8");
    run_promtool(&["check", "metrics"], &plain.body)?;

    // Promtool reads OpenMetrics only if every sample has a timestamp.
    let open = curl(
        host.command("curl"),
        &["--header", OPENMETRICS, "http://127.0.0.1:8548/metrics"],
    )?;
    assert_eq!(
        open.kind,
        "application/openmetrics-text; version=1.0.0; charset=utf-8"
    );
    let timed = |line: &str| match line.starts_with('#') {
        true => format!("{line}\n"),
        false => format!("{line} 1700000000\n"),
    };
    let timed: String = open.body.lines().map(timed).collect();
    let (file, blocks) = (
        host.directory().join("metrics"),
        host.directory().join("blocks"),
    );
    fs::write(&file, timed)?;
    let (file, blocks) = (file.to_string_lossy(), blocks.to_string_lossy());
    run_promtool(
        &["tsdb", "create-blocks-from", "openmetrics", &file, &blocks],
        "",
    )?;

    let configuration = host.directory().join("vip-manager.yml");
    let text = fs::read_to_string(&configuration)?;
    let summary = format!("{text}vip-elector: {{metrics: summary}}\n");
    fs::write(&configuration, summary)?;
    let mark = daemon.log.len();
    daemon.process.signal(Signal::SIGHUP)?;
    daemon.log.wait_for("was reloaded", mark, LIMIT)?;
    let summary = fetch(host, "/metrics")?.body;
    assert!(
        summary.contains("vip_elector_groups_ready 1\n"),
        "{summary}"
    );
    run_promtool(&["check", "metrics"], &summary)?;

    let place = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/monitoring");
    run_promtool(
        &[
            "check",
            "rules",
            &place.join("alerts.yml").to_string_lossy(),
        ],
        "",
    )?;
    run_promtool(
        &[
            "test",
            "rules",
            &place.join("alerts.test.yml").to_string_lossy(),
        ],
        "",
    )?;
    let dashboard = serde_json::from_str(&fs::read_to_string(place.join("dashboard.json"))?)?;
    let rules = host.directory().join("dashboard.yml");
    fs::write(&rules, as_rules(&dashboard).to_string())?;
    run_promtool(&["check", "rules", &rules.to_string_lossy()], "")?;

    let before = memory(&daemon)?;
    let many = ["metrics", "status"].map(|path| format!("http://127.0.0.1:8548/{path}?[1-100]"));
    let output = host
        .command("curl")
        .args(["--silent", "--fail", "--output", "/dev/null"])
        .args(["--output", "/dev/null"])
        .args(&many)
        .status()?;
    assert!(output.success());
    let after = memory(&daemon)?;
    assert!(
        after <= before + GROWTH,
        "{before} KiB before, {after} KiB after"
    );
    Ok(())
}

/// Runs promtool, and fails with its output if it reports an error.
fn run_promtool(promtool: &Path, arguments: &[&str], input: &str) -> TestResult<()> {
    let mut child = Command::new(promtool)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    child
        .stdin
        .take()
        .ok_or("no input")?
        .write_all(input.as_bytes())?;
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(());
    }
    let words =
        [output.stdout, output.stderr].map(|words| String::from_utf8_lossy(&words).into_owned());
    Err(format!("promtool {arguments:?}: {}", words.concat()).into())
}

/// Converts each query of a Grafana dashboard into a Prometheus recording rule, so that promtool
/// can validate it. Grafana's variables are replaced with fixed values.
fn as_rules(dashboard: &Value) -> Value {
    let panels = dashboard["panels"].as_array().into_iter().flatten();
    let queries = panels.flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let rules: Vec<Value> = queries
        .filter_map(|query| query["expr"].as_str())
        .map(|query| {
            query
                .replace("$__rate_interval", "1m")
                .replace("$group", ".*")
        })
        .enumerate()
        .map(|(number, query)| json!({ "record": format!("query{number}"), "expr": query }))
        .collect();
    assert!(rules.len() > 10, "{rules:?}");
    json!({ "groups": [{ "name": "dashboard", "rules": rules }] })
}

/// Returns the daemon's resident memory, in KiB.
fn memory(daemon: &single_host::Daemon) -> TestResult<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", daemon.process.id()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.trim().strip_suffix(" kB"));
    Ok(number.ok_or("no VmRSS")?.parse()?)
}
