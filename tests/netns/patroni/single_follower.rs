//! Tests of a single `vip-elector follow` daemon on a real kernel, with the test writing the leader
//! key in place of Patroni. They cover which existing addresses the daemon takes over, and Hetzner
//! failover IPs.

use std::error::Error;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::Duration;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::observer::{Addresses, Change};
use vip_lab::process::{Log, Process};

use crate::DAEMON;
use crate::single_host::{Daemon, LIMIT, Test, ends_with, run, shown, until_up};

type TestResult = Result<(), Box<dyn Error>>;

const VIP: &str = "10.77.0.200";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 9] = [
        (
            "follower_leaves_vip_untouched_while_leader_is_unknown",
            unknown,
        ),
        (
            "follower_with_config_of_other_host_does_not_take_vip",
            copied,
        ),
        (
            "follower_adopts_leftover_vip_that_lacks_kernel_ownership_tag",
            unmarked,
        ),
        (
            "follower_does_not_remove_address_that_may_be_the_hosts_own",
            guards,
        ),
        ("follower_takes_over_existing_vip_without_gap", taken_over),
        ("follower_removes_leftover_vip_on_replica", left_behind),
        ("follower_keeps_route_to_ipv6_subnet_of_host", route_kept),
        ("killed_and_restarted_follower_keeps_vip", inherited),
        (
            "follower_retries_until_hetzner_routes_vip_to_its_host",
            hetzner,
        ),
    ];
    let trial = |(name, test): (&str, Test)| Trial::test(name, move || run(test));
    tests.into_iter().map(trial).collect()
}

pub(crate) fn choose(host: &Host, leader: &str) -> TestResult {
    host.agent().put("/v1/kv/service/pg/leader", leader)?;
    Ok(())
}

/// Starts `vip-elector follow`. The environment `variables` are added to the defaults, and override
/// them.
pub(crate) fn follow(host: &Host, variables: &[(&str, &str)]) -> Result<Daemon, Box<dyn Error>> {
    let mut command = host.command(DAEMON);
    command.arg("follow").envs([
        ("VIP_IP", VIP),
        ("VIP_NETMASK", "24"),
        ("VIP_INTERFACE", "eth0"),
        ("VIP_DCS_TYPE", "consul"),
        ("VIP_TRIGGER_KEY", "/service/pg/leader"),
        ("VIP_TRIGGER_VALUE", "web1"),
    ]);
    command.envs(variables.iter().copied());
    let log = Log::default();
    let process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
    Ok(Daemon { process, log })
}

/// Runs the semicolon-separated ip(8) `commands` on `host`, and returns their output.
fn ip(host: &Host, commands: &str) -> Result<String, Box<dyn Error>> {
    let run = |command: &str| {
        host.namespace()
            .ip(&Vec::from_iter(command.split_whitespace()))
    };
    Ok(commands.split(';').map(run).collect::<Result<_, _>>()?)
}

fn removals(addresses: &Addresses) -> Result<usize, Box<dyn Error>> {
    let (vip, events) = (VIP.parse::<IpAddr>()?, addresses.events()?);
    Ok(events
        .iter()
        .filter(|event| event.address == vip && event.change == Change::Gone)
        .count())
}

fn guards(_: &Cluster, host: &Host) -> TestResult {
    choose(host, "web2")?;
    let member = r#"{"conn_url": "postgres://10.88.0.7:5432/postgres"}"#;
    host.agent().put("/v1/kv/service/pg/members/web1", member)?;
    // The kernel records an address's creation time in hundredths of a second, so pause to give
    // each address a distinct time.
    let later = |command: &str| {
        std::thread::sleep(Duration::from_millis(30));
        ip(host, &format!("address add {command} dev lan0"))
    };
    for (address, there, why) in [
        (
            "10.88.0.5",
            &["10.88.0.5/24"][..],
            "the only or the first address",
        ),
        (
            "10.88.0.5",
            &["10.88.0.5/24", "10.99.0.1/24"],
            "the only or the first address",
        ),
        (
            "10.88.0.5",
            &["10.99.0.1/24", "10.88.0.5/24", "10.88.0.1/24"],
            "promote_secondaries",
        ),
        (
            "10.88.0.5",
            &[
                "10.88.0.1/24",
                "10.88.0.5/24 valid_lft 900 preferred_lft 900",
            ],
            "a lifetime",
        ),
        (
            "10.88.0.5",
            &["10.88.0.1/24", "10.88.0.5/25"],
            "sets netmask to 24",
        ),
        (
            "10.88.0.7",
            &["10.88.0.1/24", "10.88.0.7/24"],
            "Patroni uses it as a member's address",
        ),
    ] {
        ip(
            host,
            "link add lan0 type veth peer name lan1; link set lan1 up; link set lan0 up",
        )?;
        for address in there {
            later(address)?;
        }
        let addresses = || {
            ip(
                host,
                "-4 -brief address show lan0; -4 -brief address show lan0 permanent",
            )
        };
        let words = |text: String| {
            Vec::from_iter(text.split_whitespace().filter(|word| word.contains('/'))).join(" ")
        };
        let before = words(addresses()?);
        let mut daemon = follow(host, &[("VIP_IP", address), ("VIP_INTERFACE", "lan0")])?;
        ends_with(&mut daemon, 64)?;
        let output = daemon.log.wait_for(why, 0, LIMIT)?.text;
        assert!(
            output.contains(&format!("ip address del {address}/")),
            "{output}"
        );
        assert_eq!(words(addresses()?), before, "{why}");
        ip(host, "link del lan0")?;
    }
    Ok(())
}

fn taken_over(cluster: &Cluster, host: &Host) -> TestResult {
    choose(host, "web1")?;
    ip(host, &format!("address add {VIP}/24 dev eth0"))?;
    let daemon = follow(host, &[])?;
    daemon.log.wait_for("adding the VIP", 0, LIMIT)?;
    // Wait longer than any lifetime that the daemon has set on the VIP so far.
    std::thread::sleep(Duration::from_secs(6));
    assert_eq!(removals(cluster.addresses())?, 0, "{}", daemon.log.tail(20));
    assert!(!shown(host)?.concat().contains("forever"));
    // The VIP now has a lifetime, so the kernel removes it when the daemon dies. A VIP left by
    // vip-manager would have stayed.
    daemon.process.signal(Signal::SIGSTOP)?;
    until_up(host, false)
}

fn left_behind(_: &Cluster, host: &Host) -> TestResult {
    choose(host, "web2")?;
    ip(host, &format!("address add {VIP}/24 dev eth0"))?;
    let _daemon = follow(host, &[])?;
    until_up(host, false)?;
    // A vip-manager that is still running may add the VIP again at any time, so the daemon must
    // keep removing it.
    ip(host, &format!("address add {VIP}/24 dev eth0"))?;
    until_up(host, false)
}

/// A daemon that cannot tell who the primary is must leave an existing VIP alone, because
/// vip-manager may still be running and may have added it correctly.
fn unknown(cluster: &Cluster, host: &Host) -> TestResult {
    ip(host, &format!("address add {VIP}/24 dev eth0"))?;
    let mut daemon = follow(host, &[])?;
    ends_with(&mut daemon, 1)?;
    daemon.log.wait_for("is left unchanged", 0, LIMIT)?;
    assert!(shown(host)?.concat().contains("forever"));

    ip(host, &format!("address del {VIP}/24 dev eth0"))?;
    let daemon = follow(host, &[])?;
    daemon
        .log
        .wait_for("no leader: Patroni's leader key is missing", 0, LIMIT)?;
    ip(host, &format!("address add {VIP}/24 dev eth0"))?;
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(removals(cluster.addresses())?, 1);
    choose(host, "web2")?;
    until_up(host, false)
}

fn copied(_: &Cluster, host: &Host) -> TestResult {
    choose(host, "web2")?;
    let member = r#"{"api_url": "http://10.77.0.99:8008/patroni"}"#;
    host.agent().put("/v1/kv/service/pg/members/web2", member)?;
    let of_key = [("VIP_TRIGGER_VALUE", "web2")];
    let of_patroni = [
        ("VIP_DCS_TYPE", "patroni"),
        ("VIP_DCS_ENDPOINTS", "http://10.77.0.99:8008"),
        ("VIP_TRIGGER_KEY", "/leader"),
        ("VIP_TRIGGER_VALUE", "200"),
    ];
    for variables in [&of_key[..], &of_patroni] {
        let daemon = follow(host, variables)?;
        daemon
            .log
            .wait_for("10.77.0.99, which is not this host", 0, LIMIT)?;
        // Wait longer than the daemon would before adding the VIP.
        std::thread::sleep(Duration::from_secs(5));
        assert_eq!(shown(host)?, [""; 0], "{}", daemon.log.tail(20));
    }
    Ok(())
}

/// Starts with a VIP that has a short lifetime but no protocol ID. Before Linux 6.4, a killed
/// daemon leaves a VIP that it had taken over in this state.
fn unmarked(cluster: &Cluster, host: &Host) -> TestResult {
    choose(host, "web1")?;
    ip(
        host,
        &format!("address add {VIP}/24 dev eth0 valid_lft 3 preferred_lft 3"),
    )?;
    let daemon = follow(host, &[])?;
    daemon.log.wait_for("adding the VIP", 0, LIMIT)?;
    assert_eq!(removals(cluster.addresses())?, 0, "{}", daemon.log.tail(20));
    Ok(())
}

fn route_kept(_: &Cluster, host: &Host) -> TestResult {
    choose(host, "web1")?;
    ip(host, "address add fd77::1/64 dev eth0 nodad")?;
    std::thread::sleep(Duration::from_millis(30));
    ip(host, "address add fd77::200/64 dev eth0 nodad")?;
    let route = ip(host, "-6 route show fd77::/64")?;
    let mut daemon = follow(host, &[("VIP_IP", "fd77::200"), ("VIP_NETMASK", "64")])?;
    daemon.log.wait_for("adding the VIP", 0, LIMIT)?;
    assert_eq!(ip(host, "-6 route show fd77::/64")?, route);
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    assert!(!ip(host, "-6 address show eth0")?.contains("fd77::200"));
    assert_eq!(ip(host, "-6 route show fd77::/64")?, route);
    Ok(())
}

fn inherited(cluster: &Cluster, host: &Host) -> TestResult {
    choose(host, "web1")?;
    let lock_delay = host.directory().join("follow.yml");
    // With the default lock-delay, a busy machine might not start the second daemon before the VIP
    // expires.
    fs::write(&lock_delay, "vip-elector:\n  lock-delay: 8s\n")?;
    let variables = [("VIP_CONFIG", &*lock_delay.to_string_lossy())];
    let mut first = follow(host, &variables)?;
    until_up(host, true)?;
    first.process.signal(Signal::SIGKILL)?;
    let _ = first.process.wait(LIMIT)?;
    let second = follow(host, &variables)?;
    second.log.wait_for("adding the VIP", 0, LIMIT)?;
    assert_eq!(removals(cluster.addresses())?, 0, "{}", second.log.tail(20));
    Ok(())
}

fn hetzner(_: &Cluster, host: &Host) -> TestResult {
    let routed_to = |server: &str| {
        format!(r#"{{"failover": {{"ip": "{VIP}", "active_server_ip": "{server}"}}}}"#)
    };
    let error = |code: &str| format!(r#"{{"error": {{"code": "{code}", "message": "no"}}}}"#);
    let own = host.address().to_string();
    let answers = [
        (500, 0, error("INTERNAL_ERROR")),
        (200, 0, routed_to("10.77.0.99")),
        (409, 0, error("FAILOVER_LOCKED")),
        (200, 0, routed_to("10.77.0.99")),
        (200, 5, routed_to(&own)),
        (200, 0, routed_to(&own)),
    ];
    let listener = host
        .namespace()
        .enter(|| TcpListener::bind("127.0.0.1:8099"))??;
    let (heard, requests) = mpsc::channel();
    std::thread::spawn(move || -> std::io::Result<()> {
        for (status, seconds, body) in answers {
            let (mut client, _) = listener.accept()?;
            let _ = heard.send(request(&client)?);
            std::thread::sleep(Duration::from_secs(seconds));
            write!(client, "HTTP/1.0 {status} Whatever\r\n\r\n{body}")?;
        }
        Ok(())
    });
    let credentials = host.directory().join("hetzner");
    fs::write(&credentials, "user=\"#ws+a\"\npass=\"s3\\cret $x\"\n")?;
    ip(
        host,
        &format!("route replace default via 10.77.0.254; address add {VIP}/32 dev eth0"),
    )?;
    choose(host, "web2")?;
    let mut daemon = follow(
        host,
        &[
            ("VIP_MANAGER_TYPE", "hetzner"),
            ("HETZNER_URL", "http://127.0.0.1:8099"),
            ("HETZNER_CREDENTIALS", &credentials.to_string_lossy()),
        ],
    )?;
    daemon.log.wait_for("web2 is the leader", 0, LIMIT)?;
    assert_eq!(requests.try_recv().ok(), None);
    choose(host, "web1")?;
    for words in [
        "INTERNAL_ERROR",
        "FAILOVER_LOCKED",
        "Hetzner routes the VIP to this host",
    ] {
        daemon.log.wait_for(words, 0, LIMIT)?;
    }
    let requests = Vec::from_iter(requests.try_iter());
    let methods = Vec::from_iter(
        requests
            .iter()
            .filter_map(|request| request.split(&format!(" /failover/{VIP} ")).next()),
    );
    assert_eq!(methods, ["GET", "GET", "POST", "GET", "POST", "GET"]);
    assert!(
        requests[4].ends_with(&format!("active_server_ip={own}")),
        "{requests:?}"
    );
    assert!(
        requests
            .iter()
            .all(|request| request.contains("Basic I3dzK2E6czNcY3JldCAkeA==")),
        "{requests:?}"
    );
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    assert!(!daemon.log.tail(usize::MAX).contains("cret"));
    assert!(
        shown(host)?.concat().contains("forever"),
        "every host keeps the address"
    );
    Ok(())
}

/// Reads an HTTP request.
pub(crate) fn request(client: &TcpStream) -> std::io::Result<String> {
    let (mut reader, mut text) = (BufReader::new(client), String::new());
    while reader.read_line(&mut text)? > 2 {}
    let length = text
        .lines()
        .find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut text)?;
    Ok(text)
}
