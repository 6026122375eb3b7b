//! Tests of the routes that are added and removed together with a VIP, and of the `on-address`
//! hook.

use std::error::Error;
use std::fs;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::{Daemon, LIMIT, Test, ends_with, lead, release_lock, run};

type TestResult = Result<(), Box<dyn Error>>;

const FILE: &str = "ip: 10.88.0.5/24
interface: eth0
trigger-key: service/demo/leader
dcs-type: consul
vip-elector:
  manage-vip: true
  addresses: [fd88::5/64]
  routes:
    - 198.51.100.0/24 via 10.88.0.1
    - 203.0.113.0/24 via 10.77.0.1 metric 7 table 9
    - fd99::/64 via fd88::1
";

const BLOCK: &str = "routes: |
    198.51.100.0/24 via 10.77.0.1 proto static table main
    198.51.101.0/24 via 10.88.0.1 scope site proto 42 mtu 1400 advmss 1300
    198.51.102.0/24 dev eth0 scope host mtu lock 1300 table default
    198.51.103.0/24 via 10.77.0.1 proto static
    fd99::/64 via fe80::1 proto static scope global mtu 1400 pref medium
";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 3] = [
        (
            "route_attributes_reach_kernel_and_foreign_routes_are_kept",
            attributes,
        ),
        ("routes_are_added_and_removed_with_vip", routes),
        ("hook_runs_each_time_vip_is_added", hook),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

fn start_with(host: &Host, text: &str, more: &[&str]) -> Result<Daemon, Box<dyn Error>> {
    let file = host.directory().join("routes.yml");
    fs::write(&file, text)?;
    let (mut command, log) = (host.command(DAEMON), Log::default());
    command.arg("--config").arg(&file).args(more);
    let process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
    Ok(Daemon { process, log })
}

fn attributes(_: &Cluster, host: &Host) -> TestResult {
    let ip = |command: &str| host.namespace().ip(&Vec::from_iter(command.split(' ')));
    let until_shown = |count: usize, parts: &[&str]| {
        until(&format!("{count} routes with {parts:?}"), LIMIT, || {
            let all = ip("route show table all").unwrap_or_default();
            let found = all.matches("198.51.").count() + all.matches("fd99::").count();
            (found == count && parts.iter().all(|part| all.contains(part)))
                .then_some(())
                .ok_or(all)
        })
    };
    // Pre-existing routes that the daemon must leave alone. They differ from the daemon's routes
    // only in the metric, or in nothing that ip(8) shows.
    let others = [
        "198.51.100.0/24 via 10.77.0.1 dev eth0 proto static metric 100",
        "198.51.103.0/24 via 10.77.0.1 dev eth0 proto static",
        "fd99::/64 via fe80::1 dev eth0 proto static metric 1024",
    ];
    for route in others {
        ip(&format!("route add {route}"))?;
    }
    let ours = [
        "198.51.100.0/24 via 10.77.0.1 dev eth0 proto static \n",
        "scope site src 10.88.0.5 mtu 1400 advmss 1300",
        "198.51.102.0/24 dev eth0 table default proto 118 scope host mtu lock 1300",
        "fd99::/64 via fe80::1 dev eth0 proto static metric 1 ",
        "mtu 1400 pref medium",
    ];
    let text = format!(
        "{}{BLOCK}",
        FILE.split_once("routes:").ok_or("no routes")?.0
    );
    release_lock(host)?;
    let mut daemon = start_with(host, &text, &[])?;
    until_shown(8, &ours)?;
    assert!(ip("route show proto 42")?.starts_with("198.51.101.0/24"));

    fs::write(
        host.directory().join("routes.yml"),
        text.replace("lock 1300", "1290"),
    )?;
    daemon.process.signal(Signal::SIGHUP)?;
    until_shown(8, &["scope host mtu 1290"])?;
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    until_shown(3, &others)?;

    let mut daemon = start_with(host, &text, &[])?;
    until_shown(8, &ours)?;
    daemon.process.signal(Signal::SIGKILL)?;
    daemon.process.wait(LIMIT)?;
    let _unfit = start_with(host, &text, &["--health-interface=missing0"])?;
    Ok(until_shown(3, &others)?)
}

fn routes(_: &Cluster, host: &Host) -> TestResult {
    let ip = |command: &str| host.namespace().ip(&Vec::from_iter(command.split(' ')));
    let start = |more: &[&str]| start_with(host, FILE, more);
    let until_there = |count: usize| {
        until(&format!("{count} routes"), LIMIT, || {
            let shown = ["-4", "-6"].map(|family| {
                ip(&format!("{family} route show table all proto 118")).unwrap_or_default()
            });
            let shown = shown.concat();
            (shown.matches(" via ").count() == count)
                .then(|| shown.clone())
                .ok_or(shown)
        })
    };
    // A manually added route to the same network must survive the daemon's cleanup.
    ip("route add 203.0.113.0/24 via 10.77.0.1 metric 7 table 9")?;
    release_lock(host)?;
    let mut daemon = start(&[])?;
    let shown = until_there(3)?;
    assert!(
        shown.contains("198.51.100.0/24 via 10.88.0.1 dev eth0 src 10.88.0.5"),
        "{shown}"
    );

    ip("address del 10.88.0.5/32 dev eth0")?;
    until_there(3)?;
    ip("route del 203.0.113.0/24 table 9 proto 118")?;
    until_there(3)?;

    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    until_there(0)?;
    assert_eq!(ip("route show table 9")?.lines().count(), 1);

    // A new daemon must remove the routes that a killed one has left behind.
    let daemon = start(&[])?;
    until_there(3)?;
    daemon.process.signal(Signal::SIGKILL)?;
    until_there(2)?;
    let _unfit = start(&["--health-interface=missing0"])?;
    until_there(0)?;
    Ok(())
}

fn hook(_: &Cluster, host: &Host) -> TestResult {
    let file = host.directory().join("hooks");
    let note = |what| {
        format!(
            "--on-{what}=echo {what} $VIP_ELECTOR_ADDRESS >>{}",
            file.display()
        )
    };
    let until_noted = |expected: &str| {
        until("the hooks to run", LIMIT, || {
            let noted = fs::read_to_string(&file)
                .unwrap_or_default()
                .replace(" 10.77.0.200\n", ";");
            (noted == expected).then_some(()).ok_or(noted)
        })
    };
    let _daemon = lead(host, &[&note("leader"), &note("address")])?;
    until_noted("leader;address;")?;
    // Use `del`, because `ip address flush` loops until no address is left, and could also delete
    // the VIP that the daemon has just restored.
    host.namespace()
        .ip(&["address", "del", "10.77.0.200/32", "dev", "eth0"])?;
    Ok(until_noted("leader;address;address;")?)
}
