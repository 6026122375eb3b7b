//! Single-host tests with the VIP on a separate interface that is connected directly to a
//! neighbour. They cover carrier loss, address conflicts, and a host without IPv4.

use std::error::Error;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, SocketAddrV6, TcpStream};
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::netns::Namespace;
use vip_lab::parts;
use vip_lab::process::{Line, Log, Process};
use vip_lab::time::until;
use vip_netlink::{Announcer, Link, Mac, NodeKind};

use crate::DAEMON;
use crate::single_host::{Daemon, LIMIT, Test, release_lock, run};
use crate::status::http_endpoints::curl;

type TestResult<T> = Result<T, Box<dyn Error>>;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 12] = [
        (
            "leader_survives_carrier_flap_but_gives_up_lock_on_carrier_loss",
            carrier,
        ),
        ("carrier_loss_on_parent_interface_applies_to_child", parent),
        (
            "conflicting_announcement_is_reported_and_vip_is_kept",
            conflict,
        ),
        (
            "conflicting_host_is_detected_without_its_announcement",
            |cluster, host| quiet(cluster, host, V4),
        ),
        (
            "conflicting_ipv6_host_is_detected_without_its_announcement",
            |cluster, host| quiet(cluster, host, V6),
        ),
        (
            "vip_conflict_is_reported_as_long_as_it_lasts",
            stays_and_goes,
        ),
        (
            "gateway_answering_for_every_ip_is_not_reported_as_conflict",
            answers_for_all,
        ),
        (
            "vip_is_not_added_while_another_machine_answers_probes_for_it",
            answered,
        ),
        ("vip_is_withdrawn_if_ipv6_dad_finds_duplicate", detected),
        ("ipv6_only_host_takes_part_in_election", without_ipv4),
        (
            "interface_with_only_link_local_address_can_hold_vips",
            link_local,
        ),
        (
            "host_is_not_candidate_while_ipv6_is_disabled_on_interface",
            disabled,
        ),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

pub(crate) const V4: &str = "192.0.2.9";
pub(crate) const V6: &str = "2001:db8::9";
const NEIGHBOUR: [u8; 6] = [2, 0, 0, 0, 0, 0x99];

/// A veth pair that connects the host's `eth9` to `eth8` in the client's namespace, which acts as
/// the neighbour.
pub(crate) struct Cable<'a> {
    host: &'a Host,
    pub(crate) neighbour: &'a Namespace,
}

impl<'a> Cable<'a> {
    pub(crate) fn lay(cluster: &'a Cluster, host: &'a Host) -> TestResult<Self> {
        let neighbour = cluster.client();
        let ends = [
            "link", "add", "eth9", "type", "veth", "peer", "name", "eth8",
        ];
        host.namespace()
            .ip(&[&ends[..], &["netns", neighbour.name()]].concat())?;
        neighbour.ip(&["link", "set", "eth8", "address", "02:00:00:00:00:99"])?;
        for (namespace, link, v4, v6) in [
            (host.namespace(), "eth9", "192.0.2.1/24", "2001:db8::1/64"),
            (neighbour, "eth8", "192.0.2.2/24", "2001:db8::2/64"),
        ] {
            namespace.ip(&["link", "set", link, "up"])?;
            namespace.ip(&["address", "add", v4, "dev", link])?;
            namespace.ip(&["address", "add", v6, "dev", link, "nodad"])?;
        }
        Ok(Self { host, neighbour })
    }

    /// Starts a daemon that competes for `vip` on `interface`.
    pub(crate) fn start(
        &self,
        vip: &str,
        interface: &str,
        arguments: &[&str],
    ) -> TestResult<Daemon> {
        let text = std::fs::read_to_string(self.host.directory().join("vip-manager.yml"))?;
        let other = |line: &str| {
            let own = ["ip:", "netmask:", "interface:"];
            !own.iter().any(|key| line.starts_with(key))
        };
        let mut lines: Vec<&str> = text.lines().filter(|line| other(line)).collect();
        let ours = format!("ip: {vip}\nnetmask: 24\ninterface: {interface}");
        lines.push(&ours);
        start(self.host, &lines.join("\n"), arguments)
    }

    pub(crate) fn has(&self, vip: &str) -> TestResult<bool> {
        let shown = self.host.namespace().ip(&["-o", "address", "show"])?;
        Ok(shown.contains(&format!(" {vip}/")))
    }

    pub(crate) fn until_has(&self, vip: &str) -> TestResult<()> {
        Ok(until("the address to come up", LIMIT, || {
            match self.has(vip) {
                Ok(true) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })?)
    }

    /// Waits until the neighbour gets a reply from `vip`.
    pub(crate) fn until_answered(&self, vip: &str) -> TestResult<()> {
        let closed = match vip.parse()? {
            IpAddr::V4(v4) => SocketAddr::from((v4, 9)),
            IpAddr::V6(v6) => SocketAddrV6::new(v6, 9, 0, self.index()?).into(),
        };
        // Nothing listens on port 9, so a refused connection shows that a host has the VIP.
        Ok(until("the neighbour to be answered", LIMIT, || {
            let asked = || TcpStream::connect_timeout(&closed, Duration::from_secs(1));
            match self.neighbour.enter(asked) {
                Ok(Err(refused)) if refused.kind() == ErrorKind::ConnectionRefused => Ok(()),
                other => Err(format!("{vip}: {other:?}")),
            }
        })?)
    }

    /// Returns a description of the neighbour's interface, `eth8`.
    pub(crate) fn far_end(&self) -> TestResult<Link> {
        Ok(Link {
            index: self.index()?,
            name: "eth8".to_owned(),
            other_names: Vec::new(),
            mac: Some(Mac(NEIGHBOUR)),
            up: true,
            carrier: true,
            arp: true,
            table: None,
            is_port: false,
            notify_peers_count: 0,
        })
    }

    /// Returns the interface index of `eth8`.
    fn index(&self) -> TestResult<u32> {
        let shown = self.neighbour.ip(&["-o", "link", "show", "dev", "eth8"])?;
        Ok(shown.split(':').next().unwrap_or_default().parse()?)
    }

    fn neighbour_takes(&self, verb: &str, vip: &str) -> TestResult<()> {
        let prefix = if vip == V4 { 32 } else { 128 };
        let vip = format!("{vip}/{prefix}");
        self.neighbour.ip(&["address", verb, &vip, "dev", "eth8"])?;
        Ok(())
    }
}

pub(crate) fn start(host: &Host, text: &str, arguments: &[&str]) -> TestResult<Daemon> {
    let file = host.directory().join("cable.yml");
    std::fs::write(&file, text)?;
    let mut command = host.command(DAEMON);
    command
        .args(["--manage-vip", "--lock-delay=3s", "--vip-manager-config"])
        .arg(file)
        .args(arguments);
    let log = Log::default();
    let process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
    Ok(Daemon { process, log })
}

fn lost_the_lock(daemon: &Daemon, from: usize) -> bool {
    daemon.log.read(|lines| {
        let mut since = lines.iter().skip(from);
        since.any(|line| line.text.contains("LOCK LOST"))
    })
}

fn carrier(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let daemon = cable.start(V4, "eth9", &["--carrier-delay=3s", "--log-level=debug"])?;
    cable.until_has(V4)?;
    daemon.log.wait_for("address added", 0, LIMIT)?;
    let eth8 = |state| cable.neighbour.ip(&["link", "set", "eth8", state]);
    let mark = daemon.log.len();
    let lost = Instant::now();
    eth8("down")?;
    eth8("up")?;
    if lost.elapsed() < Duration::from_secs(2) {
        // After a brief carrier loss, the daemon announces the VIP again and keeps the lock.
        daemon.log.wait_for("Announce", mark, LIMIT)?;
        assert!(!lost_the_lock(&daemon, mark), "{}", daemon.log.tail(20));
    }
    let mark = daemon.log.len();
    let lost = Instant::now();
    eth8("down")?;
    let printed = daemon.log.wait_for("has no carrier", mark, LIMIT)?;
    assert!(
        printed.at - lost >= Duration::from_secs(3),
        "{}",
        printed.text
    );
    daemon.log.wait_for("address removed", mark, LIMIT)?;
    assert!(!cable.has(V4)?);
    let mark = daemon.log.len();
    eth8("up")?;
    daemon.log.wait_for("address added", mark, LIMIT)?;
    Ok(())
}

fn parent(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let ip = |words: &[&str]| host.namespace().ip(words);
    let child = [
        "link", "add", "child0", "link", "eth9", "type", "macvlan", "mode", "bridge",
    ];
    ip(&child)?;
    ip(&["link", "set", "child0", "up"])?;
    let daemon = cable.start("198.51.100.9", "child0", &["--carrier-delay=0s"])?;
    cable.until_has("198.51.100.9")?;
    daemon.log.wait_for("address added", 0, LIMIT)?;
    let mark = daemon.log.len();
    cable.neighbour.ip(&["link", "set", "eth8", "down"])?;
    daemon.log.wait_for("has no carrier", mark, LIMIT)?;
    daemon.log.wait_for("address removed", mark, LIMIT)?;
    let mark = daemon.log.len();
    cable.neighbour.ip(&["link", "set", "eth8", "up"])?;
    daemon.log.wait_for("address added", mark, LIMIT)?;
    // Recreate the interface under the same name. It gets a new index, but the daemon must treat it
    // as the configured interface.
    ip(&["link", "delete", "child0"])?;
    daemon
        .log
        .wait_for("the interface does not exist", mark, LIMIT)?;
    let mark = daemon.log.len();
    ip(&child)?;
    ip(&["link", "set", "child0", "up"])?;
    daemon.log.wait_for("address added", mark, LIMIT)?;
    Ok(())
}

fn conflict(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let daemon = cable.start(V4, "eth9", &["--listen=127.0.0.1:8548"])?;
    cable.until_has(V4)?;
    let eth8 = cable.far_end()?;
    let announcer = cable.neighbour.enter(Announcer::open)??;
    let address = V4.parse()?;
    // Announce repeatedly, because the daemon ignores claims during its first second with the VIP:
    // they may have been sent before it took over.
    until("the conflict to be told", LIMIT, || {
        let printed = announcer.announce(&eth8, address, NodeKind::Host);
        printed.map_err(|error| error.to_string())?;
        daemon.log.read(|lines| {
            let told = |line: &vip_lab::process::Line| {
                line.text.contains("another machine claims the VIP")
                    && line.text.contains("02:00:00:00:00:99")
            };
            lines
                .iter()
                .any(told)
                .then_some(())
                .ok_or("not yet".to_owned())
        })
    })?;
    assert!(conflicts(host)? > 0);
    // The leader must keep the VIP despite the conflict.
    assert!(cable.has(V4)?);
    assert!(!lost_the_lock(&daemon, 0), "{}", daemon.log.tail(20));
    Ok(())
}

/// Returns the value of the daemon's `vip_elector_address_conflicts_total` metric.
fn conflicts(host: &Host) -> TestResult<u64> {
    let metrics = curl(host.command("curl"), &["http://127.0.0.1:8548/metrics"])?;
    let counted = metrics.body.lines().find_map(|line| {
        let rest = line.strip_prefix("vip_elector_address_conflicts_total{")?;
        rest.rsplit_once(' ')?.1.parse().ok()
    });
    Ok(counted.ok_or(metrics.body)?)
}

/// Checks that the daemon detects another machine that has the VIP but never announces it.
fn quiet(cluster: &Cluster, host: &Host, vip: &str) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let daemon = cable.start(vip, "eth9", &["--listen=127.0.0.1:8548"])?;
    cable.until_has(vip)?;
    let prefix = if vip == V4 { 32 } else { 128 };
    let vip_there = format!("{vip}/{prefix}");
    let words = ["address", "add", &vip_there, "dev", "eth8", "nodad"];
    cable.neighbour.ip(&words)?;
    let told = "another machine claims the VIP";
    let told = daemon.log.wait_for(told, 0, LIMIT)?;
    assert!(told.text.contains(vip), "{}", told.text);
    assert!(told.text.contains("02:00:00:00:00:99"), "{}", told.text);
    assert!(conflicts(host)? > 0);
    assert!(cable.has(vip)?);
    assert!(!lost_the_lock(&daemon, 0), "{}", daemon.log.tail(20));
    Ok(())
}

fn stays_and_goes(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let daemon = cable.start(V4, "eth9", &[])?;
    cable.until_has(V4)?;
    let there = format!("{V4}/32");
    let change = |verb| {
        cable
            .neighbour
            .ip(&["address", verb, &there, "dev", "eth8"])
    };
    let is_reported = || -> TestResult<bool> {
        let output = host
            .command(crate::DAEMON)
            .args(["status", "--json"])
            .output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains("\"verdict\""), "{printed}");
        Ok(printed.contains("two-holders"))
    };
    change("add")?;
    daemon
        .log
        .wait_for("another machine claims the VIP", 0, LIMIT)?;
    // The other machine never announces the VIP. The conflict must stay reported for longer than an
    // unconfirmed one would take to expire.
    for _ in 0..50 {
        assert!(is_reported()?);
        std::thread::sleep(Duration::from_millis(500));
    }
    change("delete")?;
    until(
        "the verdict to forget it",
        Duration::from_secs(25),
        || match is_reported() {
            Ok(false) => Ok(()),
            other => Err(format!("{other:?}")),
        },
    )?;
    let from = daemon.log.len();
    change("add")?;
    daemon
        .log
        .wait_for("another machine claims the VIP", from, LIMIT)?;
    assert!(is_reported()?);
    Ok(())
}

/// Tests a network whose gateway answers ARP for every address, which must not be counted as a
/// conflict.
fn answers_for_all(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let all = ["route", "add", "local", "192.0.2.0/24", "dev", "lo"];
    cable.neighbour.ip(&all)?;
    let daemon = cable.start(
        V4,
        "eth9",
        &["--listen=127.0.0.1:8548", "--log-level=debug"],
    )?;
    cable.until_has(V4)?;
    let told = "another machine responds for this host's own address";
    let told = daemon.log.wait_for(told, 0, LIMIT)?;
    assert!(told.text.contains("02:00:00:00:00:99"), "{}", told.text);
    daemon.log.wait_for("ignoring a reply", 0, LIMIT)?;
    assert_eq!(conflicts(host)?, 0);
    assert!(cable.has(V4)?);
    Ok(())
}

fn answered(cluster: &Cluster, host: &Host) -> TestResult<()> {
    release_lock(host)?;
    let cable = Cable::lay(cluster, host)?;
    cable.neighbour_takes("add", V4)?;
    let daemon = cable.start(V4, "eth9", &["--probe-before-takeover=1s"])?;
    let printed = daemon.log.wait_for("responds for 192.0.2.9", 0, LIMIT)?;
    assert!(
        printed.text.contains("02:00:00:00:00:99"),
        "{}",
        printed.text
    );
    daemon.log.wait_for(
        "this host cannot hold the VIP, and cannot be the leader",
        0,
        LIMIT,
    )?;
    assert!(!cable.has(V4)?);
    cable.neighbour_takes("delete", V4)?;
    cable.until_has(V4)
}

fn detected(cluster: &Cluster, host: &Host) -> TestResult<()> {
    release_lock(host)?;
    let cable = Cable::lay(cluster, host)?;
    cable.neighbour_takes("add", V6)?;
    // Wait for the neighbour's duplicate address detection to finish. Until then it would give up
    // the address instead of defending it.
    until("the neighbour to use the address", LIMIT, || {
        match cable
            .neighbour
            .ip(&["address", "show", "dev", "eth8", "tentative"])
        {
            Ok(shown) if shown.trim().is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    let daemon = cable.start(
        V6,
        "eth9",
        &[
            "--ipv6-dad=on",
            "--probe-before-takeover=0s",
            "--log-level=debug",
        ],
    )?;
    daemon
        .log
        .wait_for("another machine has the VIP", 0, LIMIT)?;
    let announced = daemon
        .log
        .read(|lines| lines.iter().any(|line| line.text.contains("Announce")));
    assert!(!announced, "{}", daemon.log.tail(20));
    until("the address to go", LIMIT, || match cable.has(V6) {
        Ok(false) => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    cable.neighbour_takes("delete", V6)?;
    // The daemon announces the VIP only once duplicate address detection has passed.
    daemon.log.wait_for("Announce", 0, LIMIT)?;
    let shown = host
        .namespace()
        .ip(&["-o", "address", "show", "dev", "eth9"])?;
    let own = shown.lines().find(|line| line.contains(V6)).ok_or("gone")?;
    assert!(!own.contains("tentative"), "{own}");
    assert!(own.contains("deprecated"), "{own}");
    Ok(())
}

/// Tests a host that uses only IPv6 for Consul, heartbeats and the VIP. Its interface has just one
/// address apart from the VIP.
fn without_ipv4(cluster: &Cluster, _: &Host) -> TestResult<()> {
    let six = Namespace::new("six")?;
    let directory = cluster.host("web1")?.directory().join("six");
    std::fs::create_dir_all(&directory)?;
    six.ip(&["address", "flush", "dev", "lo", "scope", "host"])?;
    six.ip(&["address", "add", "::1/128", "dev", "lo"])?;
    six.ip(&[
        "link", "add", "eth0", "type", "veth", "peer", "name", "eth1",
    ])?;
    six.ip(&["link", "set", "eth1", "up"])?;
    six.ip(&["link", "set", "eth0", "up"])?;
    six.ip(&["address", "add", "fd00::1/64", "dev", "eth0", "nodad"])?;
    assert_eq!(six.ip(&["-4", "-o", "address", "show"])?, "");
    let mut consul = six.command(parts::consul()?);
    consul.args(["agent", "-dev", "-bind=fd00::1", "-client=::1", "-node=six"]);
    let consul_log = Log::default();
    let _consul = Process::start(consul, &consul_log, &directory.join("consul.log"))?;
    consul_log.wait_for("Synced node info", 0, LIMIT)?;
    let file = directory.join("vip-manager.yml");
    std::fs::write(
        &file,
        "ip: fd00::9\nnetmask: 64\ninterface: eth0\ntrigger-key: six/leader\ndcs-type: consul\n\
         dcs-endpoints:\n  - http://[::1]:8500\n",
    )?;
    let mut daemon = six.command(DAEMON);
    daemon
        .args([
            "--manage-vip",
            "--peer-listen=[::]:8547",
            "--log-level=debug",
        ])
        .arg("--vip-manager-config")
        .arg(&file)
        .env("RUNTIME_DIRECTORY", &directory);
    let log = Log::default();
    let _daemon = Process::start(daemon, &log, &directory.join("daemon.log"))?;
    log.wait_for("address=[fd00::1]:8547", 0, LIMIT)?;
    log.wait_for("address added", 0, LIMIT)?;
    let shown = six.ip(&["-o", "address", "show", "dev", "eth0"])?;
    assert!(shown.contains("fd00::9/128"), "{shown}");
    Ok(())
}

/// Tests one link-local and one global IPv6 VIP on an interface whose only own address is
/// link-local.
fn link_local(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    for [family, address] in [["-4", "192.0.2.1/24"], ["-6", "2001:db8::1/64"]] {
        host.namespace()
            .ip(&[family, "address", "delete", address, "dev", "eth9"])?;
    }
    let text = format!(
        "ip: fe80::9\nnetmask: 64\ninterface: eth9\ntrigger-key: link/leader\ndcs-type: consul\nvip-elector:\n  \
         addresses: [{{ip: '{V6}', netmask: 64}}]\n"
    );
    let _daemon = start(host, &text, &[])?;
    cable.until_has("fe80::9")?;
    cable.until_has(V6)?;
    for vip in ["fe80::9", V6] {
        cable.until_answered(vip)?;
    }
    Ok(())
}

/// With IPv6 disabled on the interface, the daemon must not take the lock for an IPv6 VIP. It must
/// take the lock once IPv6 is enabled.
fn disabled(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let setting = |value| {
        host.namespace()
            .sysctl("net/ipv6/conf/eth9/disable_ipv6", value)
    };
    setting("1")?;
    let daemon = cable.start(V6, "eth9", &[])?;
    daemon.log.wait_for("IPv6 is disabled", 0, LIMIT)?;
    std::thread::sleep(Duration::from_secs(2));
    let led = |lines: &[Line]| lines.iter().any(|line| line.text.contains("LOCK ACQUIRED"));
    assert!(!daemon.log.read(led), "{}", daemon.log.tail(20));
    setting("0")?;
    cable.until_has(V6)
}
