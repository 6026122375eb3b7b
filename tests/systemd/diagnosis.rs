//! Breaks the private etcd in various ways, and follows the advice of `status` and `doctor`
//! literally, as an administrator with no knowledge of etcd would.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::hosts::{Hosts, VIP};
use crate::setup::{HAPROXY, NAMES, lead, trial, until_ready, watch};
use crate::site::Outcome;

const STATUS: &str = "vip-elector status || true";
const CHECK: &str = "timeout 5 vip-elector status --check || true";

/// Phrases that advise bringing the other machines back when etcd has no quorum. They must not
/// appear while the VIP is added manually, because following them would cause a split brain.
const BRING_BACK: [&str; 2] = ["power on ", "which machines are down"];

/// A script that drops all pings except those from the test harness. Without that exception, the
/// harness would consider every leader muted and could miss a split brain.
const DROP_PINGS: &str =
    "nft 'add table inet own; add chain inet own in { type filter hook input priority 0; }
add rule inet own in ip saddr 10.77.0.99 accept; add rule inet own in ip6 saddr fd00:77::99 accept
add rule inet own in meta l4proto icmp drop; add rule inet own in icmpv6 type echo-request drop'";

/// A script that adds hooks, routes, and VIPs in subnets where the hosts have no address of their
/// own. It also makes the health check mandatory for leading.
const MORE: &str = r#"sed -i /health-mode/d /etc/vip-elector/vip.yml
cat >>/etc/vip-elector/vip.yml <<'END'
  addresses: [10.9.0.200/24, 'fd00::200/64']
  routes: [10.8.0.0/16 via 10.9.0.1, 'default via fd00::1']
  on-leader: echo "it's $VIP_ELECTOR_ROLE of $VIP_ELECTOR_ADDRESS"
  on-standby: echo "it's $VIP_ELECTOR_ROLE"
END
systemctl restart vip-elector@vip"#;

const CONNECT: &str = "for address in 192.168.227.200 10.9.0.200; do timeout 2 bash -c \": </dev/tcp/$address/8080\"; done";

pub(crate) fn trials() -> Vec<Trial> {
    let page = ("setup.md", NAMES);
    vec![
        trial(
            "diagnosis_advice_restores_vip_on_last_surviving_machine_and_lets_it_rejoin",
            page,
            Part::Etcd,
            "/usr/sbin/nft",
            last_machine,
        ),
        trial(
            "diagnosis_lists_etcd_member_fault_as_first_problem",
            page,
            Part::Etcd34,
            HAPROXY,
            faults,
        ),
    ]
}

/// Returns the `sudo` command lines in `text`, which is output of `status`.
fn commands(text: &str) -> String {
    Vec::from_iter(text.lines().filter(|line| line.starts_with("    sudo "))).join("\n")
}

fn offers_nothing(hosts: &Hosts, host: &str) -> Outcome {
    assert_eq!(commands(&hosts.run(host, STATUS)?), "");
    Ok(())
}

fn last_machine(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    hosts.everywhere(MORE)?;
    lead(hosts, "lb1")?;
    hosts.everywhere(DROP_PINGS)?;
    hosts.run(
        "client",
        "ip address add 10.9.0.1/24 dev eth0; ip address add fd00::1/64 dev eth0 nodad",
    )?;
    hosts.run("client", &format!("{CONNECT}; echo >/dev/udp/fd00::200/9"))?;
    hosts.shows(
        "lb2",
        "! vip-elector announce 192.168.227.200",
        "...nothing was announced...",
    )?;

    // When etcd loses its quorum, the leader keeps the VIP, so `status` must not offer to add it
    // manually.
    let signal = |name| format!("systemctl kill --signal={name} vip-elector-etcd");
    hosts.run("lb1", &signal("STOP"))?;
    hosts.run("arb", &signal("STOP"))?;
    offers_nothing(hosts, "lb2")?;
    hosts.machines[0].power_off();
    hosts.shows("arb", STATUS, "...(this host) is a witness...")?;
    offers_nothing(hosts, "arb")?;
    hosts.machines[2].power_off();
    hosts.shows("lb2", STATUS, "...powered off...sudo ip address add...")?;
    hosts.run("lb2", "systemctl stop haproxy; sleep 4")?;
    offers_nothing(hosts, "lb2")?;

    hosts.machines[1].power_off();
    hosts.machines[1].power_on()?;
    hosts.run("lb2", DROP_PINGS)?;
    hosts.shows("lb2", STATUS, "...sudo ip address add...")?;
    for advice in BRING_BACK {
        hosts.shows(
            "lb2",
            "vip-elector doctor || true",
            &format!("...{advice}..."),
        )?;
    }
    let (addresses, since) = (watch(hosts)?, Instant::now());
    let network = "ip -brief address; ip route; ip -6 route";
    let (before, output) = (hosts.run("lb2", network)?, hosts.run("lb2", STATUS)?);
    let (serve, back) = output.split_once("To undo:").ok_or("no way back")?;
    assert_eq!(
        hosts.run("lb2", &commands(serve))?,
        "it's leader of 192.168.227.200\n"
    );
    // The client's neighbour entries can only have changed through a gratuitous ARP or neighbour
    // advertisement.
    let mac = hosts.run("lb2", "ip -brief link show eth0")?;
    let mac = mac.split_whitespace().nth(2).ok_or("no MAC address")?;
    for address in ["192.168.227.200", "10.9.0.200", "fd00::200"] {
        let known = hosts.run("client", &format!("ip neighbour show {address}"))?;
        assert!(known.contains(mac), "{known}");
    }
    hosts.run("client", CONNECT)?;
    hosts.shows(
        "lb2",
        "ip route get 10.8.0.1; ip route get fd01::1",
        "...via 10.9.0.1...via fd00::1...",
    )?;
    // Simulate a keepalived that only runs virtual servers (LVS). The VIP must still be reported as
    // added manually.
    hosts.run(
        "lb2",
        "cp /bin/sleep /opt/keepalived; systemd-run --unit=lvs /opt/keepalived 60",
    )?;
    hosts.shows("lb2", CHECK, "AT RISK: ...added manually...BEFORE...")?;
    assert_eq!(commands(&hosts.run("lb2", STATUS)?), commands(back));
    hosts.run("lb2", "systemctl stop lvs")?;
    let output = hosts.run("lb2", "vip-elector doctor || true")?;
    assert!(!output.contains("stop the program that adds"), "{output}");
    assert!(
        output.contains("BEFORE") && !BRING_BACK.iter().any(|phrase| output.contains(phrase)),
        "{output}"
    );

    assert_eq!(hosts.run("lb2", &commands(back))?, "it's standby\n");
    assert_eq!(hosts.run("lb2", network)?, before);

    // Add the VIP manually again, and this time bring the witness back before undoing that.
    hosts.run("lb2", &commands(serve))?;
    hosts.machines[2].power_on()?;
    hosts.shows("lb2", STATUS, "...arb witness...To undo:...")?;
    hosts.run("lb2", &commands(back))?;
    hosts.shows("lb2", STATUS, "...lb2 leads...")?;
    hosts.machines[0].power_on()?;
    until_ready(hosts)?;
    let tenures = measure::tenures(&addresses.events()?, VIP);
    assert!(tenures.len() >= 2);
    assert_eq!(
        measure::overlap(&tenures, &[], since..Instant::now()),
        Duration::ZERO
    );
    Ok(())
}

/// Checks that both `status --check` and `doctor` on lb2 report `cause` first. Returns the command
/// that `doctor` advises.
fn advice(hosts: &Hosts, cause: &str) -> Result<String, Box<dyn Error>> {
    hosts.shows("lb2", CHECK, &format!("...AT RISK: vip/vip: {cause}..."))?;
    let output = hosts.run("lb2", "vip-elector doctor 2>/dev/null || true")?;
    let lines = Vec::from_iter(output.lines());
    assert!(
        lines[0].contains(cause) && !output.contains("etcdctl"),
        "{output}"
    );
    Ok(lines[1]
        .rsplit("run: ")
        .next()
        .unwrap_or_default()
        .to_owned())
}

fn faults(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    lead(hosts, "lb1")?;
    hosts.run("lb2", "! vip-elector doctor | grep upgrade")?;
    let with_data = |script: &str| {
        hosts.run("lb2", &format!("systemctl stop vip-elector-etcd; cd /var/lib/vip-elector-etcd; {script}; systemctl start vip-elector-etcd || true"))
    };
    with_data("cp -a member /var/old")?;
    for (verb, unit, state) in [
        ("stop", "vip-elector-etcd", "stopped"),
        ("mask --now", "vip-elector-etcd", "masked"),
        ("disable", "vip-elector-etcd", "disabled"),
        ("disable --now", "vip-elector@vip", "disabled"),
    ] {
        hosts.run("lb2", &format!("systemctl {verb} {unit}"))?;
        hosts.run(
            "lb2",
            &advice(hosts, &format!("the service {unit} is {state}"))?,
        )?;
        hosts.shows("lb2", CHECK, "READY...")?;
    }

    let (second, route) = (
        "192.168.227.92/24 dev eth0",
        "192.168.227.11 dev eth0 src 192.168.227.92",
    );
    hosts.run(
        "lb2",
        &format!("ip address add {second}; ip route add {route}"),
    )?;
    advice(
        hosts,
        "this machine connects to 192.168.227.11 from 192.168.227.92",
    )?;
    hosts.run(
        "lb2",
        &format!("ip route del {route}; ip address del {second}"),
    )?;
    hosts.shows(
        "lb2",
        "! vip-elector doctor --health-unit haproxi",
        "...unit haproxi.service does not exist...",
    )?;

    // Restart the member so that it catches up under the current raft leader. Only a leader that
    // has seen the member's newer data can detect the rollback below.
    with_data("true")?;
    hosts.shows("lb2", CHECK, "READY...")?;
    let garble = "yes | dd iflag=fullblock conv=notrunc";
    let restore = "rm -rf member; cp -a /var/good member";
    for (fault, cause) in [
        (
            "mv member /var/good; mv /var/old member".to_owned(),
            "is damaged, or was rolled back",
        ),
        (
            format!("{restore}; {garble} of=$(ls member/wal/*.wal) bs=512 seek=6 count=1"),
            "is damaged",
        ),
        ("rm -r member".to_owned(), "is missing"),
    ] {
        with_data(&fault)?;
        let command = advice(hosts, &format!("etcd's data on this machine {cause}"))?;
        assert_eq!(command, "sudo vip-elector join --repair");
    }
    hosts.shows(
        "lb1",
        CHECK,
        "...down on lb2...run `sudo vip-elector doctor` there...",
    )?;
    with_data(&format!("{restore}; chown -R root member"))?;
    hosts.run(
        "lb2",
        &advice(hosts, "etcd's data on this machine belongs to another user")?,
    )?;
    hosts.shows("lb2", CHECK, "READY...")?;

    hosts.run(
        "lb2",
        "systemctl stop vip-elector-etcd; rm /etc/vip-elector/etcd/etcd.env",
    )?;
    let remedy = advice(hosts, "etcd's settings file on this machine is missing")?;
    assert!(remedy.contains("`sudo vip-elector join FILE`"), "{remedy}");
    hosts.shows("lb2", "vip-elector join lb2.join", "...READY...")?;

    with_data(restore)?;
    hosts.run(
        "lb2",
        &advice(
            hosts,
            "etcd's data on this machine is damaged, or was rolled back",
        )?,
    )?;
    until_ready(hosts)?;

    with_data("mount -t tmpfs -o size=150m,mode=700 tmpfs $PWD; cp -a member $PWD")?;
    hosts.shows(
        "lb1",
        CHECK,
        "AT RISK: vip/vip: lb2: its disk is full or nearly full...",
    )?;
    advice(hosts, "this machine's disk is nearly full").map(drop)
}
