//! Tests of reloading a leader's configuration with SIGHUP: which changes take effect, and that a
//! refused reload changes nothing.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use serde_json::json;
use vip_lab::cluster::{Cluster, Host, Program, Setup};
use vip_lab::observer::{AddressEvent, Change};
use vip_lab::parts;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::failover::fast_takeover::until_all_stand;
use crate::single_host::{self, Daemon, LIMIT, Test, ends_with, run_on, until_up};
use crate::status::http_endpoints::curl;
use crate::{DAEMON, LOCK_FLAG};

/// The TLS port (8443) of the Consul agents of [`Setup::tls`], in the hexadecimal notation of
/// `/proc/net/tcp`.
const HTTPS: &str = ":20FB";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 2] = [
        (
            "leader_applies_new_ca_and_certificate_on_reload",
            certificates,
        ),
        ("refused_reload_leaves_running_daemon_unchanged", refused),
    ];
    let tests = tests.map(|(name, test)| {
        let setup = Setup::new().tls();
        let setup = setup.consul(json!({ "verify_incoming_https": true }));
        Trial::test(name, move || run_on(setup, test))
    });
    let listens = Trial::test("leader_listens_on_new_port_after_reload", || {
        single_host::run(listens)
    });
    let early = Trial::test("daemon_survives_sighup_right_after_start", || {
        single_host::run(early)
    });
    let still = Trial::test("reload_is_not_blocked_by_stalled_log_disk", || {
        single_host::run(log_stands_still)
    });
    let together = Trial::test("all_hosts_can_reload_simultaneously", || {
        let program = Program::manager(DAEMON);
        Setup::new()
            .daemon(program)
            .run(all_at_once)
            .map_err(Failed::from)
    });
    let alone = [listens, early, still, together];
    tests.into_iter().chain(alone).collect()
}

fn certificates(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let pki = pki(host);
    let mut daemon = lead(cluster, host)?;
    let before = State::of(cluster, host)?;

    // Rotate the CA as an operator would: first make both the daemon and Consul trust the old and
    // the new CA.
    let both = [
        read(&pki, "consul-agent-ca.pem")?,
        read(&pki, "other-agent-ca.pem")?,
    ]
    .concat();
    fs::write(host.directory().join("ca.pem"), &both)?;
    hang_up(&daemon, "was reloaded")?;
    let server = ["dc1-server-other-0.pem", "dc1-server-other-0-key.pem"];
    fs::copy(pki.join(server[0]), pki.join("dc1-server-consul-0.pem"))?;
    fs::copy(pki.join(server[1]), pki.join("dc1-server-consul-0-key.pem"))?;
    fs::write(pki.join("consul-agent-ca.pem"), &both)?;
    reload_consul(host)?;
    identify(host, "other")?;
    fs::copy(
        pki.join("other-agent-ca.pem"),
        host.directory().join("ca.pem"),
    )?;
    // From here on, a handshake with the old certificate fails.
    fs::copy(
        pki.join("other-agent-ca.pem"),
        pki.join("consul-agent-ca.pem"),
    )?;
    reload_consul(host)?;
    let old = connections(host)?;
    assert!(!old.is_empty(), "the leader talks to consul");
    hang_up(&daemon, "was reloaded")?;
    // Pending blocking queries keep the old connections open. Change a key and a check, so that
    // those queries return.
    let news = format!("/v1/kv/{}/news", cluster.key());
    host.agent().put(&news, "")?;
    let check = json!({ "Name": "news", "TTL": "1h", "Status": "passing" });
    host.agent()
        .put("/v1/agent/check/register", &check.to_string())?;
    still_leads(cluster, host, &daemon)?;
    until("all connections to be new ones", LIMIT, || {
        let now = connections(host).map_err(|error| error.to_string())?;
        let new = !now.is_empty() && now.is_disjoint(&old);
        new.then_some(())
            .ok_or_else(|| format!("{now:?}, and before {old:?}"))
    })?;
    still_leads(cluster, host, &daemon)?;
    assert_eq!(State::of(cluster, host)?, before);
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)
}

fn refused(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = lead(cluster, host)?;
    let before = State::of(cluster, host)?;
    let file = host.directory().join("vip-manager.yml");
    let good = fs::read_to_string(&file)?;
    let chatty = "vip-elector: {log-level: trace, log-format: json}\n";

    let chattier = chatty.replace('{', "{check-mode: watch, check-id: vip-http, ");
    fs::write(&file, format!("{good}{chattier}"))?;
    let mark = daemon.log.len();
    hang_up(&daemon, "reload failed")?;
    let why = "this change needs a restart: check-mode from session to watch, because the setting is fixed when the session is created";
    daemon.log.wait_for(why, mark, LIMIT)?;
    let doctor = single_host::command(host, DAEMON, &["doctor", "--json"]).output()?;
    let printed = String::from_utf8(doctor.stdout)?;
    assert!(
        printed.contains(&format!("rejected the last reload: {why}")),
        "{printed}"
    );

    fs::write(&file, format!("{chatty}trigger-key: [\n"))?;
    fs::remove_file(host.directory().join("cert.pem"))?;
    let mark = daemon.log.len();
    hang_up(&daemon, "reload failed")?;
    for why in ["is not valid YAML", "cert.pem"] {
        daemon.log.wait_for(why, mark, LIMIT)?;
    }
    // Every SIGHUP must be processed and logged, however many there are.
    for _ in 0..6 {
        hang_up(&daemon, "reload failed")?;
    }

    still_leads(cluster, host, &daemon)?;
    assert_eq!(State::of(cluster, host)?, before);
    let traced = |line: &vip_lab::process::Line| line.text.contains("TRACE");
    let early = daemon.log.read(|lines| lines.iter().any(traced));
    assert!(!early, "a part of what was refused is in force");

    identify(host, "consul")?;
    fs::write(&file, format!("{good}{chatty}"))?;
    let mark = daemon.log.len();
    hang_up(&daemon, "was reloaded")?;
    daemon.log.wait_for(r#""level":"TRACE""#, mark, LIMIT)?;
    still_leads(cluster, host, &daemon)?;
    assert_eq!(State::of(cluster, host)?, before);

    let sick = "vip-elector: {health-command: exit 1, health-interval: 50ms}\n";
    fs::write(&file, format!("{good}{sick}"))?;
    let mark = daemon.log.len();
    hang_up(&daemon, "the new health check fails")?;
    let forced = host.command(DAEMON).args(["reload", "--force"]).output()?;
    assert!(forced.status.success(), "{forced:?}");
    daemon
        .log
        .wait_for("WARN this host is not healthy", mark, LIMIT)?;
    until_up(host, false)
}

fn listens(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let file = host.directory().join("vip-manager.yml");
    let good = fs::read_to_string(&file)?;
    let listen = |at: &str| fs::write(&file, format!("{good}vip-elector: {{listen: '{at}'}}\n"));
    let answers = |port: u16, code: u16| {
        until(&format!("port {port} to answer {code}"), LIMIT, || {
            let url = format!("http://127.0.0.1:{port}/leader");
            match curl(host.command("curl"), &[&url]) {
                Ok(answer) if answer.code == code => Ok(()),
                Ok(answer) => Err(answer.code.to_string()),
                Err(error) => Err(error.to_string()),
            }
        })
    };
    // The status code that curl reports when there is no response.
    const NONE: u16 = 0;
    listen("127.0.0.1:8548")?;
    let daemon = single_host::lead(host, &[])?;
    answers(8548, 200)?;
    let before = State::of(cluster, host)?;
    listen("127.0.0.1:8600")?;
    hang_up(&daemon, "was reloaded")?;
    answers(8600, 200)?;
    answers(8548, NONE)?;
    listen("off")?;
    hang_up(&daemon, "was reloaded")?;
    answers(8600, NONE)?;
    still_leads(cluster, host, &daemon)?;
    assert_eq!(State::of(cluster, host)?, before);
    Ok(())
}

/// The state that a reload must not change.
#[derive(Debug, PartialEq, Eq)]
struct State {
    session: Option<String>,
    /// The number of address additions and removals seen so far, on all hosts.
    moves: usize,
}

impl State {
    fn of(cluster: &Cluster, host: &Host) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            session: host.agent().key(cluster.key())?.and_then(|key| key.session),
            moves: cluster.addresses().events()?.len(),
        })
    }
}

/// Starts a daemon that connects to Consul over TLS with a client certificate, and waits until it
/// has the VIP.
fn lead(cluster: &Cluster, host: &Host) -> Result<Daemon, Box<dyn Error>> {
    let pki = pki(host);
    tool(host, &["ca", "create", "-domain", "other"])?;
    tool(host, &["cert", "create", "-client"])?;
    let other = [
        "-ca",
        "other-agent-ca.pem",
        "-key",
        "other-agent-ca-key.pem",
        "-domain",
        "other",
    ];
    for kind in ["-server", "-client"] {
        tool(host, &[&["cert", "create", kind], &other[..]].concat())?;
    }
    fs::copy(
        pki.join("consul-agent-ca.pem"),
        host.directory().join("ca.pem"),
    )?;
    identify(host, "consul")?;
    let free = format!("/v1/kv/{}?flags={LOCK_FLAG}", cluster.key());
    host.agent().put(&free, "")?;
    let mut command = host.command(DAEMON);
    let path = |name: &str| host.directory().join(name);
    let config = path("vip-manager.yml").display().to_string();
    command.args(["--manage-vip", "--addr=https://127.0.0.1:8443"]);
    command.arg(format!("--vip-manager-config={config}"));
    command.env("CONSUL_CACERT", path("ca.pem"));
    command.env("CONSUL_CLIENT_CERT", path("cert.pem"));
    command.env("CONSUL_CLIENT_KEY", path("key.pem"));
    let log = Log::default();
    let process = Process::start(command, &log, &path("daemon.log"))?;
    until_up(host, true)?;
    Ok(Daemon { process, log })
}

/// Sends SIGHUP, and waits for a new log line that contains `printed`.
fn hang_up(daemon: &Daemon, printed: &str) -> Result<(), Box<dyn Error>> {
    let mark = daemon.log.len();
    daemon.process.signal(Signal::SIGHUP)?;
    daemon.log.wait_for(printed, mark, LIMIT)?;
    Ok(())
}

/// Checks that the daemon has never lost the lock and can still write to Consul. The test
/// overwrites the trigger key's value, which only a working leader restores.
fn still_leads(cluster: &Cluster, host: &Host, daemon: &Daemon) -> Result<(), Box<dyn Error>> {
    host.agent()
        .put(&format!("/v1/kv/{}", cluster.key()), "vandal")?;
    until("the leader to set its key right", LIMIT, || {
        match host.agent().key(cluster.key()) {
            Ok(Some(key)) if key.value.as_deref() == Some("web1") => Ok(()),
            key => Err(format!("{key:?}")),
        }
    })?;
    let lost = |line: &vip_lab::process::Line| line.text.contains("LOCK LOST");
    assert!(
        !daemon.log.read(|lines| lines.iter().any(lost)),
        "{}",
        daemon.log.tail(20)
    );
    Ok(())
}

/// Installs the client certificate and key issued by the CA of `domain` as the daemon's `cert.pem`
/// and `key.pem`.
fn identify(host: &Host, domain: &str) -> Result<(), Box<dyn Error>> {
    for (from, to) in [("", "cert.pem"), ("-key", "key.pem")] {
        let from = format!("dc1-client-{domain}-0{from}.pem");
        fs::copy(pki(host).join(from), host.directory().join(to))?;
    }
    Ok(())
}

fn reload_consul(host: &Host) -> Result<(), Box<dyn Error>> {
    let output = host.command(parts::consul()?).arg("reload").output()?;
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Returns the local ends of all established connections to Consul's TLS port.
fn connections(host: &Host) -> Result<BTreeSet<String>, Box<dyn Error>> {
    let output = host.command("cat").arg("/proc/net/tcp").output()?;
    let table = String::from_utf8(output.stdout)?;
    let up = table.lines().filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (own, other, state) = (fields.next()?, fields.next()?, fields.next()?);
        (other.ends_with(HTTPS) && state == "01").then(|| own.to_owned())
    });
    Ok(up.collect())
}

fn tool(host: &Host, arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let mut command = host.command(parts::consul()?);
    command.arg("tls").args(arguments).current_dir(pki(host));
    let output = command.output()?;
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Returns the directory with the cluster's certificates.
fn pki(host: &Host) -> PathBuf {
    host.directory().join("..")
}

fn read(directory: &Path, name: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    Ok(fs::read(directory.join(name))?)
}

/// Tests a reload while the disk that the log is written to does not respond.
fn log_stands_still(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let free = format!("/v1/kv/{}?flags={LOCK_FLAG}", cluster.key());
    host.agent().put(&free, "")?;
    let (log, command) = (
        Log::default(),
        single_host::command(host, DAEMON, &["--manage-vip"]),
    );
    let file = host.directory().join("daemon.log");
    let (process, disk) = Process::start_on_disk(command, &log, &file)?;
    until_up(host, true)?;
    let start = Instant::now();
    // Stall the disk for longer than any lease.
    disk.stall(Duration::from_secs(5));
    process.signal(Signal::SIGHUP)?;
    log.wait_for("the configuration was reloaded", 0, LIMIT)?;
    let end = Instant::now();
    assert!(
        end - start > Duration::from_secs(4),
        "the disk did not stand still"
    );
    assert!(
        !cluster.has_lost_an_address(start..end)?,
        "{}",
        log.tail(20)
    );
    Ok(())
}

/// Sends SIGHUP at the earliest safe moment: as soon as the process handles or blocks the signal.
/// Any earlier, SIGHUP would terminate it.
fn early(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = single_host::start(host, &["--manage-vip", "--lock-delay=1s"])?;
    let status = format!("/proc/{}/status", daemon.process.id());
    until("it to be prepared", LIMIT, || {
        let status = fs::read_to_string(&status).map_err(|error| error.to_string())?;
        let signals = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            u64::from_str_radix(line.unwrap_or_default().trim(), 16).unwrap_or_default()
        };
        match (signals("SigBlk:") | signals("SigCgt:")) & 1 {
            0 => Err("a SIGHUP would end it".to_owned()),
            _ => Ok(()),
        }
    })?;
    daemon.process.signal(Signal::SIGHUP)?;
    daemon
        .log
        .wait_for("the configuration was reloaded", 0, LIMIT)?;
    until_up(host, true)
}

/// Reloads all hosts at once with a new lock-delay, which requires new sessions. The leader must
/// replace its session last, so that a standby is already ready to take over.
fn all_at_once(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let mut leader = leader.to_owned();
    for round in 0..2 {
        until_all_stand(cluster, &leader)?;
        let before = leader.clone();
        let (start, mut marks) = (Instant::now(), Vec::new());
        for host in cluster.hosts() {
            let file = host.directory().join("vip-manager.yml");
            let text = fs::read_to_string(&file)?;
            let kept = text
                .lines()
                .filter(|line| !line.starts_with("vip-elector:"));
            let kept: String = kept.flat_map(|line| [line, "\n"]).collect();
            let delay = 3100 + round;
            fs::write(
                &file,
                format!("{kept}vip-elector: {{lock-delay: {delay}ms}}\n"),
            )?;
            marks.push(host.log().len());
        }
        for host in cluster.hosts() {
            host.daemon().signal(Signal::SIGHUP)?;
        }
        let (mut ready, mut lost) = (Vec::new(), None);
        for (host, mark) in cluster.hosts().iter().zip(marks) {
            let log = host.log();
            log.wait_for("was reloaded", mark, LIMIT)?;
            if host.name() == leader {
                lost = Some(log.wait_for("*** LOCK LOST ***", mark, LIMIT)?.at);
            } else {
                ready.push(log.wait_for("standing by", mark, LIMIT)?.at);
            }
        }
        assert!(ready.iter().min() < lost.as_ref(), "{}", cluster.logs());
        leader = cluster.settle(LIMIT)?;
        let events = cluster.addresses().events()?;
        let arrived = |event: &&AddressEvent| {
            event.at > start && event.change == Change::Appeared && *event.host != *before
        };
        let moves = events.iter().filter(arrived).count();
        assert_eq!(moves, 1, "{}", cluster.logs());
        let outage = cluster.outage(start..Instant::now());
        assert!(
            outage < Duration::from_secs(1),
            "{outage:?}\n{}",
            cluster.logs()
        );
        assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    }
    Ok(())
}
