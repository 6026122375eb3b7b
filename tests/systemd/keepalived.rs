//! Runs docs/keepalived.md from top to bottom, on hosts that have the real keepalived and the shipped unit.

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::{Hosts, VIP};
use crate::recipes::{blocks, trial_of};
use crate::setup;
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    let page = ("keepalived.md", ["web1", "web2"]);
    let name = "documented_import_of_keepalived_config_works";
    vec![
        trial_of(page, name, Some("/usr/sbin/keepalived"), carried_over),
        setup::trial(
            "fresh_machines_take_over_from_running_keepalived",
            ("keepalived.md", ["web1", "web2", "arb"]),
            Part::Etcd,
            "/usr/sbin/keepalived",
            without_a_store,
        ),
        setup::trial(
            "each_machine_reports_remaining_step_while_keepalived_serves",
            ("keepalived.md", ["web1", "web2", "arb"]),
            Part::Etcd,
            "/usr/sbin/keepalived",
            |hosts| {
                start_keepalived(hosts)?;
                hosts.stay_connected_during(|| master_last(hosts))
            },
        ),
        setup::trial(
            "one_daemon_takes_over_several_instances_from_running_keepalived",
            ("keepalived.md", ["web1", "web2", "arb"]),
            Part::Etcd,
            "/usr/sbin/keepalived",
            several_instances,
        ),
    ]
}

/// A script that sets up what the manual's example assumes: a running HAProxy and a second network
/// interface.
const BEFORE: &str = "printf 'defaults\\n timeout client 5s\\nfrontend web\\n bind :8080\\n' >/etc/haproxy/haproxy.cfg
ip link add eth1 type veth peer name wan
ip link set eth1 up; ip link set wan up
systemctl start haproxy
mkdir -p /etc/keepalived";

/// Starts keepalived on both hosts. An overlap is tolerated, because both may become master until
/// they receive each other's advertisements.
fn start_keepalived(hosts: &Hosts) -> Outcome {
    hosts.provoke_overlap("web2", VIP, || {
        start_both(hosts)?;
        hosts.shows("web2", "ip -brief address show to 192.168.227.200", "")
    })
}

fn start_both(hosts: &Hosts) -> Outcome {
    let blocks = hosts.blocks("The example")?;
    let file = blocks
        .iter()
        .find_map(|block| block.strip_prefix("text\n"))
        .ok_or("no file of keepalived")?;
    for (host, file) in [
        ("web1", file),
        ("web2", &file.replace("priority 101", "priority 100")),
    ] {
        hosts
            .machine(host)?
            .write("/etc/keepalived/keepalived.conf", &format!("{file}\n"))?;
        hosts.run(host, "systemctl enable --now keepalived")?;
    }
    hosts.shows("web1", "ip -brief address", "...192.168.227.200...")
}

fn without_a_store(hosts: &mut Hosts) -> Outcome {
    start_keepalived(hosts)?;
    hosts.run(
        "web2",
        "vip-elector init --ip 192.168.227.200/24 --host backup=192.168.227.12",
    )?;
    hosts.shows(
        "web2",
        "! vip-elector join backup.join",
        "...keepalived could add 192.168.227.200 here...",
    )?;
    hosts.stay_connected_during(|| master_first(hosts))?;
    fail_over_and_back(hosts)
}

/// The witness joins last, and must find out from etcd where keepalived holds each VIP.
fn several_instances(hosts: &mut Hosts) -> Outcome {
    start_keepalived(hosts)?;
    hosts.run("web2", "systemctl disable --now keepalived")?;
    let add = "printf '%s\\n' 'vrrp_instance www {' 'interface eth0' 'virtual_router_id 52' \
        'virtual_ipaddress {' 192.168.227.201/24 '}' '}' >>/etc/keepalived/keepalived.conf
        systemctl reload keepalived";
    hosts.run("web1", add)?;
    hosts.shows("web1", "ip -brief address", "...192.168.227.201...")?;
    let init = &hosts.blocks("Without a store")?[0];
    hosts.run("client", init.trim_start_matches("sh"))?;
    for host in ["web1", "web2"] {
        hosts.run(host, &format!("vip-elector join {host}.join"))?;
    }
    let output = hosts.run("arb", "vip-elector join arb.join")?;
    assert!(output.contains("stop it on web1"), "{output}");
    // Without the switchover that `join` has prepared, each group would first probe for 8 s.
    let stop = "systemctl disable --now keepalived
        timeout 5 sh -c 'until [ $(ip -o address | grep -c 227.20[01]/32) = 2 ]; do sleep .1; done'";
    hosts.run("web1", stop)?;
    hosts.shows("arb", "vip-elector status --check", "READY: 2 groups...")?;
    hosts.shows("web1", "pgrep -cx vip-elector", "1")
}

fn fail_over_and_back(hosts: &Hosts) -> Outcome {
    hosts.fail_over("haproxy")?;
    let unfit = "...web1 unfit ... health-unit haproxy.service is not running...";
    hosts.shows("web2", "vip-elector status", unfit)?;
    hosts.run("web1", "systemctl start haproxy")?;
    hosts.shows(
        "web1",
        "vip-elector switchover web1",
        "...web1 leads now...",
    )?;
    hosts.shows("web1", "vip-elector doctor", "...")
}

/// Follows the manual's section "Without a store", and checks `status` on the keepalived master
/// while it is the only machine that has joined.
fn master_first(hosts: &Hosts) -> Outcome {
    let blocks = hosts.blocks("Without a store")?;
    hosts.script(blocks[0].trim_start_matches("sh\n"))?;
    let steps = blocks[1].trim_start_matches("console\n");
    let second = steps.find("web2$ sudo vip-elector join");
    let (first, rest) = steps.split_at(second.ok_or("no join of web2")?);
    hosts.session(first)?;
    let left = "AT RISK: ...leave keepalived running, and run `sudo vip-elector join FILE` on the other hosts...";
    hosts.shows("web1", "vip-elector status --check || true", left)?;
    hosts.session(rest)?;
    hosts.session(blocks[2].trim_start_matches("console\n"))
}

fn master_last(hosts: &Hosts) -> Outcome {
    let init = &hosts.blocks("Without a store")?[0];
    hosts.run("client", init.trim_start_matches("sh"))?;
    hosts.run(
        "web2",
        "systemctl disable --now keepalived; vip-elector join web2.join",
    )?;
    hosts.run("arb", "vip-elector join arb.join")?;
    let check = "vip-elector status --check || true";
    for host in ["web2", "arb"] {
        hosts.shows(host, check, "UNKNOWN: ...join FILE` on web1...")?;
    }
    hosts.shows("web1", "vip-elector join web1.join", "...stop it here: ...")?;
    for host in ["web1", "web2", "arb"] {
        let left = "...keepalived still has the VIP on web1...disable --now keepalived...";
        hosts.shows(host, check, &format!("AT RISK: {left}"))?;
        let output = hosts.run(host, "vip-elector doctor || true")?;
        assert!(!output.contains("stop the program that adds"), "{output}");
    }
    hosts.run("web1", "systemctl disable --now keepalived")?;
    hosts.shows("arb", check, "READY: ...")
}

fn carried_over(hosts: &Hosts) -> Outcome {
    hosts.everywhere(BEFORE)?;
    start_keepalived(hosts)?;
    hosts.follow("Write the file")?;
    let without_daemon = "vip-elector: using /etc/vip-elector/vip.yml, because vip-elector is not running on this host ...no leader...";
    hosts.shows("web1", "vip-elector status || true", without_daemon)?;

    hosts.stay_connected("Replace keepalived without an outage")?;
    let without_sudo =
        "vip-elector: only root can query the local daemon; run: sudo vip-elector status";
    hosts.shows(
        "web1",
        "setpriv --reuid=1000 --regid=1000 --clear-groups vip-elector status || true",
        without_sudo,
    )?;

    fail_over_and_back(hosts)?;
    sandbox_is_explained(hosts)?;
    sandbox_is_lifted(hosts)?;
    hosts.shows(
        "web2",
        "vip-elector doctor --verbose",
        "...is-active haproxy' passes...",
    )?;
    hosts.follow("Routes and a second network")
}

/// Checks that failures caused by the unit's sandbox are explained. The health command reads
/// `/proc/1/status`, which any user can do outside the sandbox.
fn sandbox_is_explained(hosts: &Hosts) -> Outcome {
    let doctor = "vip-elector doctor --health-command='cat /proc/1/status' || true";
    hosts.shows(
        "web2",
        doctor,
        "...exited with status 1, and said \"cat: /proc/1/status: No such file...",
    )?;
    let hook = "cp /etc/vip-elector/vip.yml /root/; echo '  on-standby: ip link set eth1 mtu 1400' >>/etc/vip-elector/vip.yml";
    hosts.run(
        "web1",
        &format!("{hook}; systemctl reload vip-elector@vip; vip-elector switchover web2"),
    )?;
    hosts.shows(
        "web1",
        "journalctl -u vip-elector@vip -p warning -o cat",
        "...hook failed...scripts.conf...Operation not permitted...",
    )?;
    hosts
        .run(
            "web1",
            "cp /root/vip.yml /etc/vip-elector/; vip-elector switchover web1",
        )
        .map(drop)
}

/// A script that configures a health command and two hooks that cannot work inside the unit's
/// sandbox.
const SCRIPTS: &str = r#"cat >>/etc/vip-elector/vip.yml <<'END'
  health-command: pgrep -x haproxy && systemctl is-active haproxy
  on-leader: echo "$VIP_ELECTOR_ROLE" >/run/vip.state
  on-standby: echo "$VIP_ELECTOR_ROLE" >/run/vip.state
END"#;

fn sandbox_is_lifted(hosts: &Hosts) -> Outcome {
    hosts.everywhere(SCRIPTS)?;
    hosts.run("web2", "systemctl reload vip-elector@vip")?;
    let fails = "...health-command exited with status 1...scripts.conf...";
    hosts.shows("web2", "vip-elector status", fails)?;
    let drop_in = &blocks("security.md", "Commands")?[0];
    for host in ["web2", "web1"] {
        hosts.run(host, drop_in.trim_start_matches("sh"))?;
    }
    hosts.shows("web2", "vip-elector status | grep -c healthy", "2")?;
    hosts.shows("web1", "vip-elector drain", "...web1...drained...")?;
    hosts.shows("web1", "cat /run/vip.state", "standby")?;
    hosts.shows("web2", "cat /run/vip.state", "leader")?;
    hosts.shows("web1", "vip-elector resume", "...is no longer drained...")
}
