//! Tests how `vip-elector follow` handles responses from Hetzner's failover IP API, using a mock
//! server on loopback.

use std::error::Error;
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_base::lock::lock;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::time::until;

use crate::DAEMON;
use crate::patroni::single_follower::{choose, follow, request};
use crate::single_host::{Daemon, LIMIT, ends_with, run};

type TestResult<T = ()> = Result<T, Box<dyn Error>>;

const OTHER: &str = "10.77.0.99";
const ROUTED: &str = "Hetzner routes the VIP to this host";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        Trial::test(
            "hetzner_login_failure_is_shown_until_password_is_corrected",
            || run(refusal_shows),
        ),
        Trial::test(
            "hetzner_login_is_not_tried_third_time_with_wrong_password",
            || run(no_third_login),
        ),
        Trial::test(
            "daemon_routes_hetzner_failover_ip_back_after_it_is_routed_elsewhere",
            || run(late_move),
        ),
    ]
}

struct Robot {
    active: String,
    refused: usize,
}

/// Makes this host the leader, and starts a mock of Hetzner's Robot API. The mock accepts the
/// password `p`, and initially routes the VIP to `active`.
fn robot(host: &Host, active: &str) -> TestResult<Arc<Mutex<Robot>>> {
    choose(host, "web1")?;
    let network = host.namespace();
    network.ip(&["route", "replace", "default", "via", "10.77.0.254"])?;
    let listener = network.enter(|| TcpListener::bind("127.0.0.1:8099"))??;
    let robot = Arc::new(Mutex::new(Robot {
        active: active.to_owned(),
        refused: 0,
    }));
    let shared = Arc::clone(&robot);
    std::thread::spawn(move || {
        for mut client in listener.incoming().take(100).flatten() {
            let (request, mut robot) = (request(&client).unwrap_or_default(), lock(&shared));
            let (status, body) = if request.contains("Basic dTpw\r") {
                if let Some((_, wanted)) = request.split_once("active_server_ip=") {
                    wanted.clone_into(&mut robot.active);
                }
                (
                    200,
                    format!(
                        r#"{{"failover": {{"active_server_ip": "{}"}}}}"#,
                        robot.active
                    ),
                )
            } else {
                robot.refused += 1;
                (401, r#"{"error": {"code": "UNAUTHORIZED"}}"#.to_owned())
            };
            let _ = write!(client, "HTTP/1.0 {status} Whatever\r\n\r\n{body}");
        }
    });
    Ok(robot)
}

fn set_password(host: &Host, password: &str) -> TestResult {
    let text = format!("user=\"u\"\npass=\"{password}\"\n");
    Ok(fs::write(host.directory().join("hetzner"), text)?)
}

fn start(host: &Host) -> TestResult<Daemon> {
    let [file, credentials] = ["follow.yml", "hetzner"].map(|name| host.directory().join(name));
    fs::write(
        &file,
        "manager-type: hetzner\nvip-elector:\n  listen: 127.0.0.1:8098\n",
    )?;
    follow(
        host,
        &[
            ("VIP_CONFIG", &file.to_string_lossy()),
            ("HETZNER_URL", "http://127.0.0.1:8099"),
            ("HETZNER_CREDENTIALS", &credentials.to_string_lossy()),
        ],
    )
}

fn assert_shown(host: &Host, is_routed: bool) -> TestResult {
    for command in ["status", "doctor"] {
        let output = host.command(DAEMON).arg(command).output()?;
        let names_it = String::from_utf8_lossy(&output.stdout).contains("UNAUTHORIZED");
        assert_eq!(
            (output.status.success(), names_it),
            (is_routed, !is_routed),
            "{output:?}"
        );
    }
    let page = host
        .command("curl")
        .args(["-sm5", "http://127.0.0.1:8098/metrics"])
        .output()?;
    let page = String::from_utf8(page.stdout)?;
    let held = page
        .lines()
        .find(|line| line.starts_with("vip_elector_address_held{"));
    assert_eq!(
        held.map(|line| line.ends_with(" 1")),
        Some(is_routed),
        "{page}"
    );
    Ok(())
}

fn refusal_shows(_: &Cluster, host: &Host) -> TestResult {
    robot(host, OTHER)?;
    set_password(host, "old")?;
    let daemon = start(host)?;
    daemon.log.wait_for("again_in_s", 0, LIMIT)?;
    assert_shown(host, false)?;
    set_password(host, "p")?;
    daemon.log.wait_for(ROUTED, 0, 2 * LIMIT)?;
    assert_shown(host, true)
}

fn no_third_login(_: &Cluster, host: &Host) -> TestResult {
    let robot = robot(host, OTHER)?;
    for (password, refused) in [(Some("a"), 1), (None, 1), (Some("b"), 2), (Some("c"), 2)] {
        password.map_or(Ok(()), |password| set_password(host, password))?;
        let mut daemon = start(host)?;
        daemon.log.wait_for("again_in_s", 0, LIMIT)?;
        daemon.process.signal(Signal::SIGTERM)?;
        ends_with(&mut daemon, 0)?;
        assert_eq!(lock(&robot).refused, refused, "{password:?}");
    }
    set_password(host, "p")?;
    let age = r#"touch -c -d '11 minutes ago' "${RUNTIME_DIRECTORY:?}"/hetzner-refused*"#;
    assert!(host.command("sh").args(["-c", age]).status()?.success());
    start(host)?.log.wait_for(ROUTED, 0, LIMIT)?;
    Ok(())
}

fn late_move(_: &Cluster, host: &Host) -> TestResult {
    let own = host.address().to_string();
    let robot = robot(host, &own)?;
    set_password(host, "p")?;
    let daemon = start(host)?;
    daemon.log.wait_for(ROUTED, 0, LIMIT)?;
    OTHER.clone_into(&mut lock(&robot).active);
    Ok(until("the address to be routed back", 2 * LIMIT, || {
        let is_back = lock(&robot).active == own;
        is_back.then_some(()).ok_or_else(|| daemon.log.tail(5))
    })?)
}
