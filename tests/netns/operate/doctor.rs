//! Tests of `vip-elector doctor` on a host with a real Consul and a real kernel, both with and
//! without a running daemon.

use std::error::Error;
use std::fs;
use std::process::Command;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use vip_lab::cluster::{Cluster, Host, Setup, Store};

use crate::DAEMON;
use crate::single_host::{Test, command, ends_with, lead, run, run_on, shown};

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 4] = [
        ("doctor_recognises_witness_host", witness),
        ("doctor_finds_problems_without_changing_anything", examined),
        ("doctor_runs_health_probe_once", probed),
        ("doctor_distinguishes_host_address_from_stray_vip", spared),
    ];
    let mut trials: Vec<_> = tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into();
    trials.push(Trial::test(
        "consul_agent_without_bind_address_causes_warning",
        || {
            run_on(
                Setup::new().consul(json!({ "bind_addr": "0.0.0.0" })),
                unbound,
            )
        },
    ));
    let everywhere = Setup::new().consul(json!({ "client_addr": "0.0.0.0" }));
    let stores: [(&str, Setup, Test); 3] = [
        ("consul_on_loopback", Setup::new(), |_, host| {
            is_open(host, None)
        }),
        ("consul", everywhere, |_, host| is_open(host, Some(":8500"))),
        ("etcd", Setup::new().store(Store::Etcd), open_etcd),
    ];
    trials.extend(stores.map(|(name, setup, test)| {
        Trial::test(
            format!("doctor_checks_who_may_write_to_{name}"),
            move || run_on(setup, test),
        )
    }));
    trials
}

pub(crate) fn doctor_of_file(host: &Host) -> Result<Found, Box<dyn Error>> {
    let file = host.directory().join("vip-manager.yml");
    run_doctor(
        host.command(DAEMON)
            .args(["doctor", "--json", "--manage-vip", "--config"])
            .arg(file),
    )
}

fn is_open(host: &Host, at: Option<&str>) -> Result<(), Box<dyn Error>> {
    let (_, found) = doctor_of_file(host)?;
    match at {
        Some(at) => has(&found, "warning", "access", at),
        None => assert!(
            found.iter().all(|finding| finding["about"] != "access"),
            "{found:#?}"
        ),
    }
    Ok(())
}

fn open_etcd(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let (file, own) = (
        host.directory().join("vip-manager.yml"),
        format!("{}:2379", host.store_address()),
    );
    let text = fs::read_to_string(&file)?.replace(&own, "127.0.0.1:2379");
    for endpoint in [&own, "localhost:2379", "127.0.0.1:2379"] {
        fs::write(&file, text.replace("127.0.0.1:2379", endpoint))?;
        is_open(host, Some(&own))?;
    }
    for words in ["user add root:secret", "auth enable"] {
        let output = host
            .command(vip_lab::parts::etcdctl()?)
            .args(words.split(' '))
            .output()?;
        assert!(output.status.success(), "{output:?}");
    }
    let password = host.directory().join("password");
    fs::write(&password, "secret")?;
    fs::write(
        &file,
        format!(
            "{text}vip-elector: {{etcd-user: root, etcd-password-file: {}}}\n",
            password.display()
        ),
    )?;
    has(&doctor_of_file(host)?.1, "ok", "user", "may read and write");
    is_open(host, None)
}

fn witness(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let file = host.directory().join("vip-manager.yml");
    let text = fs::read_to_string(&file)?.replace("eth0", "missing0");
    fs::write(
        file,
        format!("{text}vip-elector: {{witness: true, health-port: 1, check-id: missing}}\n"),
    )?;
    let (_, found) = doctor(host)?;
    let subjects = [
        "health",
        "check",
        "interface",
        "network",
        "address",
        "rivals",
    ];
    assert!(
        found
            .iter()
            .all(|finding| subjects.iter().all(|subject| finding["about"] != *subject)),
        "{found:#?}"
    );
    has(&found, "ok", "witness", "this host is a witness");
    let daemon = crate::single_host::start(host, &["--manage-vip"])?;
    daemon
        .log
        .wait_for("session created", 0, crate::single_host::LIMIT)?;
    assert!(!daemon.log.tail(100).contains("not healthy"));
    Ok(())
}

fn unbound(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let (_, found) = doctor(host)?;
    has(&found, "warning", "agent", "has no bind_addr");
    Ok(())
}

fn examined(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let before = state(cluster, host)?;
    let (code, found) = doctor(host)?;
    has(&found, "ok", "address", "no machine uses 10.77.0.200");
    has(
        &found,
        "ok",
        "network",
        "10.77.0.200/24 is in the subnet of",
    );
    has(&found, "ok", "interface", "eth0 is up");
    has(
        &found,
        "ok",
        "agent",
        "has an explicit bind or advertise address",
    );
    has(&found, "ok", "privileges", "are available");
    has(&found, "ok", "heartbeats", "is free");
    has(&found, "ok", "daemon", "no daemon is running");
    assert_eq!(code, Some(0), "{found:#?}");
    assert_eq!(state(cluster, host)?, before);

    // A leftover neighbour table entry for the VIP's previous holder must not make the VIP look in
    // use.
    let before = ["lladdr", "02:00:00:00:00:09", "dev", "eth0", "nud"];
    for state in ["stale", "reachable"] {
        let neighbour = ["neighbour", "replace", "10.77.0.200"];
        host.namespace()
            .ip(&[&neighbour[..], &before, &[state]].concat())?;
        let (code, found) = doctor(host)?;
        has(&found, "ok", "address", "no machine uses 10.77.0.200");
        assert_eq!(code, Some(0), "{state}: {found:#?}");
    }

    let address = |word: &str| {
        let arguments = ["address", word, "10.77.0.200/24", "dev", "eth0"];
        host.namespace().ip(&arguments)
    };
    address("add")?;
    let (code, found) = doctor(host)?;
    has(&found, "problem", "address", "vip-elector did not add it");
    assert_eq!(code, Some(1), "{found:#?}");
    address("del")?;

    let mut daemon = lead(host, &["--lock-delay=20s", "--ttl=20s"])?;
    address("add")?;
    let (_, found) = doctor(host)?;
    has(
        &found,
        "problem",
        "address",
        "will stay on this host after a failover",
    );
    address("del")?;
    let before = (shown(host)?.len(), host.agent().key(cluster.key())?);
    let (code, found) = doctor(host)?;
    let held = format!("is on eth0, held by process {}", daemon.process.id());
    has(&found, "ok", "address", &held);
    has(&found, "ok", "lock", "is held by web1");
    has(&found, "ok", "heartbeats", "the daemon is listening on UDP");
    let (_, found) = doctor_of_another_group(host)?;
    let taken = format!(
        "managed by another vip-elector on this host (process {})",
        daemon.process.id()
    );
    has(&found, "problem", "address", &taken);
    assert_eq!(code, Some(0), "{found:#?}");
    let after = (shown(host)?.len(), host.agent().key(cluster.key())?);
    assert_eq!(after, before);
    assert_eq!(host.agent().sessions()?.len(), 1);
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    let printed = daemon.log.tail(usize::MAX);
    assert!(
        !printed.contains("LOST") || printed.contains("reason=stopping"),
        "{printed}"
    );
    Ok(())
}

fn probed(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let tries = host.directory().join("tries");
    let command = format!(
        "--health-command=grep CapEff /proc/self/status >>{}; exit 3",
        tries.display()
    );
    let (code, found) = doctor_with(host, &[&command], &[])?;
    has(&found, "problem", "health", "exited with status 3");
    assert_eq!(code, Some(1), "{found:#?}");
    assert_eq!(fs::read_to_string(&tries)?, "CapEff:\t0000000000000000\n");

    let (_, found) = doctor_with(
        host,
        &["--health-url=http://127.0.0.1:8500/v1/status/leader"],
        &[],
    )?;
    has(&found, "ok", "health", "passes");
    let _daemon = lead(host, &["--health-command=true"])?;
    let (code, found) = doctor_with(host, &["--health-command=false"], &[])?;
    has(
        &found,
        "warning",
        "health",
        "the daemon still reports this host as healthy",
    );
    assert_eq!(code, Some(0), "{found:#?}");
    Ok(())
}

/// Tests that `doctor` never advises removing the host's own address, which would cut the host off.
fn spared(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let ip = |arguments: &[&str]| host.namespace().ip(arguments);
    let shown = ip(&["-4", "-o", "address", "show", "dev", "eth0"])?;
    let own = shown.split_whitespace().nth(3).ok_or("no address")?;
    let own = own.split('/').next().unwrap_or_default();
    let add = |address: &str, more: &[&str]| {
        ip(&[&["address", "add", address, "dev", "eth0"], more].concat())
    };
    add(
        "10.77.0.201/24",
        &["valid_lft", "600", "preferred_lft", "600"],
    )?;
    add("10.77.0.202/24", &[])?;
    for (address, words, removes) in [
        (own, "the first IP address on eth0", false),
        ("10.77.0.201", "as with DHCP", false),
        ("10.77.0.202", "vip-elector did not add it", true),
    ] {
        let (_, found) = doctor_with(host, &[], &[("VIP_IP", address)])?;
        has(&found, "problem", "address", words);
        let mut remedies = found
            .iter()
            .filter_map(|finding| finding["remedy"].as_str());
        assert_eq!(
            remedies.any(|remedy| remedy.contains("address del")),
            removes,
            "{found:#?}"
        );
    }
    Ok(())
}

/// Returns a snapshot of the host's addresses and routes, and of Consul's trigger key, sessions and
/// services.
fn state(cluster: &Cluster, host: &Host) -> Result<String, Box<dyn Error>> {
    let addresses = host.namespace().ip(&["-o", "address", "show"])?;
    let routes = host
        .namespace()
        .ip(&["-o", "route", "show", "table", "all"])?;
    let key = host.agent().key(cluster.key())?;
    let sessions = host.agent().sessions()?;
    let services = host.agent().text("/v1/agent/services")?;
    Ok(format!("{addresses}{routes}{key:?}{sessions:?}{services}"))
}

type Found = (Option<i32>, Vec<Value>);

pub(crate) fn doctor(host: &Host) -> Result<Found, Box<dyn Error>> {
    doctor_with(host, &[], &[])
}

fn doctor_with(
    host: &Host,
    flags: &[&str],
    variables: &[(&str, &str)],
) -> Result<Found, Box<dyn Error>> {
    let arguments = [&["doctor", "--json", "--manage-vip"], flags].concat();
    let mut command = command(host, DAEMON, &arguments);
    run_doctor(command.envs(variables.iter().copied()))
}

/// Runs `doctor` on a copy of the host's config file that has a different trigger key.
fn doctor_of_another_group(host: &Host) -> Result<Found, Box<dyn Error>> {
    let file = host.directory().join("vip-manager.yml");
    let text = fs::read_to_string(file)?.replace("service/demo/", "service/other/");
    let copy = host.directory().join("copy.yml");
    fs::write(&copy, text)?;
    let mut command = host.command(DAEMON);
    command.args(["doctor", "--json", "--manage-vip", "--addr=127.0.0.1:8500"]);
    run_doctor(command.arg(format!("--vip-manager-config={}", copy.display())))
}

pub(crate) fn run_doctor(command: &mut Command) -> Result<Found, Box<dyn Error>> {
    let output = command.output()?;
    let report: Value =
        serde_json::from_slice(&output.stdout).map_err(|error| format!("{error}: {output:?}"))?;
    let findings = report["findings"].as_array().ok_or("no findings")?;
    Ok((output.status.code(), findings.clone()))
}

pub(crate) fn has(found: &[Value], level: &str, about: &str, words: &str) {
    let is = |finding: &Value| {
        finding["level"] == level
            && finding["about"] == about
            && finding["what"]
                .as_str()
                .is_some_and(|what| what.contains(words))
    };
    assert!(found.iter().any(is), "{level} {about} {words}: {found:#?}");
}
